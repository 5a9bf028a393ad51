import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.amqp.Connection;
import com.rabbitmq.client.amqp.Environment;
import com.rabbitmq.client.amqp.Management;
import com.rabbitmq.client.amqp.Publisher;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Publishes three messages to an exchange with AMQP 1.0, and consumes them from a bound queue.
 *
 * Needs com.rabbitmq.client:amqp-client and its dependencies on the class path:
 *   java -cp 'libs/*' Amqp10.java amqp://127.0.0.1:5672
 */
public class Amqp10 {
    public static void main(String[] args) throws Exception {
        String url = args.length > 0 ? args[0] : "amqp://127.0.0.1:5672";
        try (Environment environment = new AmqpEnvironmentBuilder().build()) {
            Connection connection = environment.connectionBuilder().uri(url).build();

            Management management = connection.management();
            management.exchange("shop").type(Management.ExchangeType.TOPIC).declare();
            management.queue("shipping").type(Management.QueueType.QUORUM).declare();
            management.binding().sourceExchange("shop").destinationQueue("shipping").key("order.*").bind();

            Publisher publisher = connection.publisherBuilder().exchange("shop").key("order.new").build();
            for (String order : List.of("tea", "milk", "bread")) {
                var outcome = new CompletableFuture<Publisher.Status>();
                publisher.publish(publisher.message(order.getBytes(UTF_8)), sent -> outcome.complete(sent.status()));
                if (outcome.get() != Publisher.Status.ACCEPTED) { // accepted: a majority has the message on disk
                    throw new IllegalStateException(order + " was " + outcome.get());
                }
                System.out.println("published " + order);
            }

            var remaining = new CountDownLatch(3);
            connection.consumerBuilder().queue("shipping").messageHandler((context, message) -> {
                System.out.println("took " + new String(message.body(), UTF_8));
                context.accept(); // accept only after the work is done
                remaining.countDown();
            }).build();
            if (!remaining.await(30, TimeUnit.SECONDS)) {
                throw new IllegalStateException("no message came in time");
            }
        }
    }
}
