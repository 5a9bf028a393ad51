import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Retries messages whose processing fails. After the last retry, a message moves to %DLQ%mailers. */
public class Retries {
    private static final int ONE_SECOND = 1; // a delay level; the default delays grow from 10 s to 2 h

    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("newsletter");
        DefaultMQPushConsumer consumer = Clients.pushConsumer("mailers");
        try {
            producer.send(new Message("mails", Clients.bytes("busy@example.org")));
            producer.send(new Message("mails", Clients.bytes("unknown@example.org")));

            CountDownLatch attempts = new CountDownLatch(5);
            consumer.subscribe("mails", "*");
            consumer.setMaxReconsumeTimes(2);
            consumer.setAwaitTerminationMillisWhenShutdown(30_000); // lets the last failure reach the broker
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                MessageExt mail = messages.get(0); // by default, each call has one message
                int attempt = mail.getReconsumeTimes() + 1;
                boolean delivered = Clients.text(mail).startsWith("busy") && attempt == 2;
                System.out.printf("attempt %d for %s %s%n", attempt, Clients.text(mail), delivered ? "succeeded" : "failed");
                attempts.countDown();
                context.setDelayLevelWhenNextConsume(ONE_SECOND);
                return delivered ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER;
            });
            consumer.start();
            Clients.await(attempts);
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
