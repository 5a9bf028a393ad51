import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.AbstractConnectionFactory.AddressShuffleMode;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;

/** Spring AMQP: a RabbitTemplate with correlated confirms, and a listener container. */
final class SpringClient {
    private SpringClient() {}

    static void run(Workload workload) throws Exception {
        var factory = RabbitClient.factory(workload);
        factory.setAutomaticRecoveryEnabled(false); // Spring reconnects by itself
        var connections = new CachingConnectionFactory(factory);
        connections.setAddresses(workload.addresses);
        connections.setAddressShuffleMode(AddressShuffleMode.NONE);
        connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        new RabbitAdmin(connections).declareQueue(new Queue(workload.name));

        var container = new SimpleMessageListenerContainer(connections);
        container.setQueueNames(workload.name);
        container.setPrefetchCount(Workload.PREFETCH);
        container.setRecoveryInterval(500);
        container.setMessageListener(message -> workload.process(new String(message.getBody(), StandardCharsets.UTF_8)));
        container.start();

        var template = new RabbitTemplate(connections);
        workload.produce(number -> {
            var correlation = new CorrelationData();
            try {
                template.convertAndSend("", workload.name, String.valueOf(number), correlation);
            } catch (AmqpException error) {
                workload.tolerate(error);
                return false;
            }
            return correlation.getFuture().get(60, TimeUnit.SECONDS).ack();
        });
        workload.awaitClose();
        container.stop();
        connections.destroy();
    }
}
