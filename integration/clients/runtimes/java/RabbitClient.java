import com.rabbitmq.client.Address;
import com.rabbitmq.client.AddressResolver;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import com.rabbitmq.client.ShutdownSignalException;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.util.List;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLContext;

/** RabbitMQ's Java client, with publisher confirms and its automatic recovery. */
final class RabbitClient {
    private RabbitClient() {}

    static void run(Workload workload) throws Exception {
        ConnectionFactory factory = factory(workload);
        factory.setNetworkRecoveryInterval(500);
        try (Connection connection = factory.newConnection(inOrder(workload.addresses))) {
            Channel consumer = connection.createChannel();
            consumer.queueDeclare(workload.name, true, false, false, null);
            consumer.basicQos(Workload.PREFETCH);
            consumer.basicConsume(workload.name, false, (tag, delivery) -> {
                workload.process(new String(delivery.getBody(), StandardCharsets.UTF_8));
                try {
                    consumer.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
                } catch (IOException | ShutdownSignalException error) {
                    workload.tolerate(error);
                }
            }, tag -> {});

            Channel producer = connection.createChannel();
            producer.confirmSelect();
            workload.produce(number -> publish(workload, producer, number));
            workload.awaitClose();
        }
    }

    private static boolean publish(Workload workload, Channel channel, int number) throws InterruptedException {
        try {
            byte[] body = String.valueOf(number).getBytes(StandardCharsets.UTF_8);
            long sequence = channel.getNextPublishSeqNo();
            channel.basicPublish("", workload.name, MessageProperties.PERSISTENT_BASIC, body);
            // A recovered channel starts again at 1. It has nothing to wait for, which does not mean that this message is confirmed.
            return channel.waitForConfirms(60_000) && sequence > 0 && channel.getNextPublishSeqNo() == sequence + 1;
        } catch (IOException | ShutdownSignalException | IllegalStateException | TimeoutException error) {
            workload.tolerate(error);
            Thread.sleep(200);
            return false;
        }
    }

    static ConnectionFactory factory(Workload workload) throws GeneralSecurityException {
        ConnectionFactory factory = new ConnectionFactory();
        if (workload.secure) {
            factory.useSslProtocol(SSLContext.getDefault());
            factory.enableHostnameVerification();
            factory.setUsername(Workload.USER);
            factory.setPassword(Workload.PASSWORD);
        }
        return factory;
    }

    /** Tries the brokers in the given order, so that the client is connected to the broker that is killed first. */
    private static AddressResolver inOrder(String addresses) {
        return new AddressResolver() {
            @Override
            public List<Address> getAddresses() {
                return List.of(Address.parseAddresses(addresses));
            }

            @Override
            public List<Address> maybeShuffle(List<Address> input) {
                return input;
            }
        };
    }
}
