import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.common.message.MessageExt;

/** Receives the messages of Producer in a listener. The members of a group share the topic's queues. */
public class PushConsumer {
    public static void main(String[] args) throws Exception {
        CountDownLatch remaining = new CountDownLatch(3);
        DefaultMQPushConsumer consumer = Clients.pushConsumer("push-readers");
        consumer.subscribe("greetings", "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                System.out.printf("received %s, tag %s, key %s%n", Clients.text(message), message.getTags(), message.getKeys());
                remaining.countDown();
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        try {
            Clients.await(remaining);
        } finally {
            consumer.shutdown(); // also commits the group's offsets
        }
    }
}
