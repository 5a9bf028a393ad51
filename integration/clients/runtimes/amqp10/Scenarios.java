package amqp10;

import java.net.URI;
import java.util.Arrays;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** The arguments and the assertions that the Java programs share. The protocol is documented in ../doc.go. */
final class Scenarios {
    /** How long a program waits for something that must happen. */
    static final long PATIENCE_MILLIS = 60_000;

    interface Scenario {
        void run(String queue) throws Exception;
    }

    final URI publishTo;
    final URI consumeFrom;
    final String prefix;
    private final String[] names;

    Scenarios(String[] args) {
        publishTo = URI.create(args[0]);
        consumeFrom = URI.create(args[1]);
        prefix = args[2];
        names = Arrays.copyOfRange(args, 3, args.length);
    }

    /** Runs the requested scenarios. It continues after a failure. */
    void run(Map<String, Scenario> all) {
        for (String name : names) {
            try {
                all.get(name).run(prefix + name);
                System.out.println("ok " + name);
            } catch (Exception | AssertionError failure) {
                System.err.println(name + " failed:");
                failure.printStackTrace();
            }
        }
    }

    static String user(URI url) {
        return url.getUserInfo().split(":")[0];
    }

    static String password(URI url) {
        return url.getUserInfo().split(":")[1];
    }

    /** Returns a body that needs several frames. */
    static byte[] largeBody() {
        byte[] body = new byte[3 << 20];
        new Random(1).nextBytes(body);
        return body;
    }

    static <T> T await(Future<T> future) throws Exception {
        return future.get(PATIENCE_MILLIS, TimeUnit.MILLISECONDS);
    }

    static <T> T next(BlockingQueue<T> received) throws InterruptedException {
        return Objects.requireNonNull(received.poll(PATIENCE_MILLIS, TimeUnit.MILLISECONDS), "no message arrived");
    }

    static void equal(Object got, Object want) {
        if (!Objects.deepEquals(got, want)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }

    /** Returns the exception of the given type that the action throws, directly or as a cause. */
    static <T extends Exception> T fails(Class<T> type, Callable<?> action) {
        try {
            action.call();
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (type.isInstance(cause)) {
                    return type.cast(cause);
                }
            }
            throw new AssertionError("want " + type.getName(), error);
        }
        throw new AssertionError("got no exception, want " + type.getName());
    }
}
