import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.amqp.AmqpException;
import com.rabbitmq.client.amqp.BackOffDelayPolicy;
import com.rabbitmq.client.amqp.Connection;
import com.rabbitmq.client.amqp.Environment;
import com.rabbitmq.client.amqp.Publisher;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.SSLContext;
import org.apache.qpid.jms.JmsConnectionFactory;

/** The AMQP 1.0 clients. Each starts with the broker that is killed first, and relies on its library to reconnect. */
final class Amqp10Clients {
    private Amqp10Clients() {}

    /** Runs RabbitMQ's client with its automatic recovery. */
    static void runRabbit(Workload workload) throws Exception {
        try (Environment environment = new AmqpEnvironmentBuilder().build()) {
            var attempts = new AtomicInteger();
            var builder = environment.connectionBuilder()
                .uris(urls(workload, workload.secure ? Workload.USER + ":" + Workload.PASSWORD + "@" : ""))
                .addressSelector(all -> all.get(attempts.getAndIncrement() % all.size()));
            builder.recovery().backOffDelayPolicy(BackOffDelayPolicy.fixed(Duration.ofMillis(500)));
            if (workload.secure) {
                builder.tls().sslContext(SSLContext.getDefault());
            }
            Connection connection = builder.build();
            connection.management().queue(workload.name).quorum().queue().declare();
            // The handler must not block: after a recovery, the library drops the deliveries that do not fit into its
            // work queue beside those of the old connection.
            var worker = Executors.newSingleThreadExecutor();
            connection.consumerBuilder().queue(workload.name).initialCredits(Workload.PREFETCH)
                .messageHandler((context, message) -> worker.execute(() -> {
                    workload.process(new String(message.body(), UTF_8));
                    context.accept();
                })).build();
            Publisher publisher = connection.publisherBuilder().queue(workload.name).build();
            workload.produce(number -> {
                var outcome = new CompletableFuture<Publisher.Status>();
                try {
                    var message = publisher.message(String.valueOf(number).getBytes(UTF_8));
                    publisher.publish(message, context -> outcome.complete(context.status()));
                } catch (AmqpException error) {
                    workload.tolerate(error);
                    Thread.sleep(200);
                    return false;
                }
                return outcome.get() == Publisher.Status.ACCEPTED;
            });
            workload.awaitClose();
        }
    }

    /** Runs Qpid JMS with its failover transport. */
    static void runJms(Workload workload) throws Exception {
        var factory = new JmsConnectionFactory("failover:(" + String.join(",", urls(workload, "")) + ")"
            + "?failover.maxReconnectDelay=500&jms.prefetchPolicy.all=" + Workload.PREFETCH);
        if (workload.secure) {
            factory.setUsername(Workload.USER);
            factory.setPassword(Workload.PASSWORD);
        }
        try (JMSContext producing = factory.createContext();
                JMSContext consuming = producing.createContext(JMSContext.CLIENT_ACKNOWLEDGE)) {
            Queue queue = producing.createQueue("/queues/" + workload.name);
            JMSConsumer consumer = consuming.createConsumer(queue);
            Thread thread = workload.start(() -> consume(workload, consumer));
            workload.produce(number -> {
                try {
                    producing.createProducer().send(queue, String.valueOf(number)); // waits for the outcome
                    return true;
                } catch (JMSRuntimeException error) {
                    workload.tolerate(error);
                    return false;
                }
            });
            thread.join();
        }
    }

    private static void consume(Workload workload, JMSConsumer consumer) throws JMSException {
        while (!workload.isClosed()) {
            Message message = consumer.receive(200); // drains the link if no message arrives
            if (message != null) {
                workload.process(message.getBody(String.class));
                message.acknowledge();
            }
        }
    }

    private static String[] urls(Workload workload, String credentials) {
        String prefix = (workload.secure ? "amqps://" : "amqp://") + credentials;
        return Arrays.stream(workload.addresses.split(",")).map(prefix::concat).toArray(String[]::new);
    }
}
