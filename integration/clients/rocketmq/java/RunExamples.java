import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/**
 * Runs examples concurrently in one JVM, and prefixes each line that they print with "NAME> ". Each argument lists
 * examples, joined by plus signs, that run one after the other.
 */
public class RunExamples {
    /** The threads of a client inherit the name of the example that created the client. */
    private static final InheritableThreadLocal<String> EXAMPLE = new InheritableThreadLocal<>();

    public static void main(String[] args) throws Exception {
        PrintStream console = System.out;
        System.setOut(new PrintStream(console) {
            @Override
            public void println(String line) {
                console.println(EXAMPLE.get() + "> " + line);
            }

            @Override
            public PrintStream printf(String format, Object... values) {
                println(String.format(format, values).strip());
                return this;
            }
        });
        AtomicBoolean failed = new AtomicBoolean();
        List<Thread> threads = new ArrayList<>();
        for (String chain : args) {
            threads.add(new Thread(() -> {
                try {
                    for (String name : chain.split("\\+")) {
                        EXAMPLE.set(name);
                        Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) new String[0]);
                    }
                } catch (ReflectiveOperationException e) {
                    System.err.println(EXAMPLE.get() + " failed");
                    (e.getCause() == null ? e : e.getCause()).printStackTrace();
                    failed.set(true);
                }
            }));
        }
        warmUp();
        for (Thread thread : threads) {
            thread.start();
            thread.join(1000); // Starting all at once could make requests time out on a busy machine.
        }
        for (Thread thread : threads) {
            thread.join();
        }
        System.exit(failed.get() ? 1 : 0);
    }

    /** Loads the client's network code. On a busy machine, that takes longer than the 3 s that a route request may take. */
    private static void warmUp() throws Exception {
        DefaultMQProducer producer = Clients.producer("warm-up");
        for (int attempt = 1; ; attempt++) {
            try {
                producer.send(new Message("warm-up", new byte[1]));
                break;
            } catch (Exception e) {
                if (attempt == 20) {
                    e.printStackTrace();
                    System.exit(1);
                }
            }
        }
        producer.shutdown();
    }
}
