import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DefaultConsumer;
import com.rabbitmq.client.Envelope;
import java.io.IOException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Publishes three messages to an exchange, and consumes them from a bound queue.
 *
 * Needs com.rabbitmq:amqp-client and a binding of slf4j on the class path:
 *   java -cp 'libs/*' Queues.java amqp://127.0.0.1:5672
 * With Debian's packages (apt-get install librabbitmq-client-java):
 *   java -cp /usr/share/java/amqp-client.jar:/usr/share/java/slf4j-simple.jar:/usr/share/java/slf4j-api.jar Queues.java
 */
public class Queues {
    public static void main(String[] args) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(args.length > 0 ? args[0] : "amqp://127.0.0.1:5672");
        factory.setRequestedHeartbeat(10); // seconds; two missed heartbeats reveal a frozen broker
        try (Connection connection = factory.newConnection()) { // reconnects automatically if its broker fails
            Channel channel = connection.createChannel();
            channel.exchangeDeclare("orders", "topic", true);
            channel.queueDeclare("packing", true, false, false, null);
            channel.queueBind("packing", "orders", "order.*");

            channel.confirmSelect();
            for (String order : new String[] {"tea", "milk", "bread"}) {
                channel.basicPublish("orders", "order.new", null, order.getBytes("UTF-8"));
                System.out.println("published " + order);
            }
            channel.waitForConfirmsOrDie(30_000); // returns when a majority has the messages on disk

            CountDownLatch taken = new CountDownLatch(3);
            channel.basicQos(100); // at most 100 unacknowledged messages
            String tag = channel.basicConsume("packing", false, new DefaultConsumer(channel) {
                @Override
                public void handleDelivery(String tag, Envelope envelope, AMQP.BasicProperties properties, byte[] body) throws IOException {
                    System.out.println("took " + new String(body, "UTF-8"));
                    channel.basicAck(envelope.getDeliveryTag(), false); // acknowledge only after the work is done
                    taken.countDown();
                }
            });
            if (!taken.await(30, TimeUnit.SECONDS)) {
                throw new IllegalStateException("no message came in time");
            }
            channel.basicCancel(tag);
        }
    }
}
