import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs one of Kafka's tools for each line of its input, and prints "END STATUS" after the tool's output. Starting a JVM
 * for each command would take much longer.
 *
 * <p>Tabs separate the fields of a line: the main class, the tool's input with commas for line breaks, and its
 * arguments.
 */
public class Tools {
    private static final class Exited extends Error {}

    private static final List<Runnable> hooks = new ArrayList<>();
    private static Integer status;

    public static void main(String[] arguments) throws Exception {
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        Exit.setExitProcedure((code, message) -> {
            if (status == null) { // A tool may catch Exited, report it, and exit again.
                status = code;
                System.setErr(new PrintStream(OutputStream.nullOutputStream()));
            }
            throw new Exited();
        });
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            System.out.println("\nEND " + run(line.split("\t")));
        }
    }

    private static int run(String[] fields) throws ReflectiveOperationException {
        status = null;
        System.setErr(System.out);
        System.setIn(new ByteArrayInputStream(fields[1].replace(',', '\n').getBytes(StandardCharsets.UTF_8)));
        Object arguments = Arrays.copyOfRange(fields, 2, fields.length);
        try {
            Class.forName(fields[0]).getMethod("main", String[].class).invoke(null, arguments);
        } catch (InvocationTargetException e) {
            if (status == null) {
                e.getCause().printStackTrace();
                return 1;
            }
        } finally {
            // A client that stayed open would write its errors into the output of later tools.
            hooks.forEach(Runnable::run);
            hooks.clear();
        }
        return status == null ? 0 : status;
    }
}
