import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.client.apis.ClientException;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;

/** Sends and consumes ordered messages in the topic and group of the given name, and sends no more once stdin ends. */
public class Steady {
    public static void main(String[] args) throws Exception {
        var name = args[0];
        Scenarios.push(name, m -> {
            System.out.println("got " + Scenarios.body(m));
            return ConsumeResult.SUCCESS;
        });
        var sending = new AtomicBoolean(true);
        var producer = Scenarios.producer(name);
        var sender = Thread.ofPlatform().start(() -> {
            for (int i = 0; sending.get(); ) {
                try {
                    Thread.sleep(100);
                    producer.send(Scenarios.message(name, "" + i).setMessageGroup("only").build());
                    System.out.println("sent " + i++);
                } catch (ClientException | InterruptedException | RuntimeException e) {
                    System.out.println("failed " + i);
                }
            }
        });
        System.in.readAllBytes();
        sending.set(false);
        sender.join();
        System.out.println("stopped 0");
        Thread.sleep(Long.MAX_VALUE);
    }
}
