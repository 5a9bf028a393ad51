import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Sends many messages in one request, and consumes them in batches. */
public class Batches {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("sensors");
        DefaultMQPushConsumer consumer = Clients.pushConsumer("statistics");
        try {
            List<Message> batch = new ArrayList<>();
            for (int reading = 1; reading <= 100; reading++) {
                batch.add(new Message("readings", Clients.bytes(Integer.toString(reading))));
            }
            System.out.println("sent 100 readings: " + producer.send(batch).getSendStatus());

            AtomicLong sum = new AtomicLong();
            Set<String> seen = ConcurrentHashMap.newKeySet();
            CountDownLatch remaining = new CountDownLatch(batch.size());
            consumer.subscribe("readings", "*");
            consumer.setConsumeMessageBatchMaxSize(32);
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                for (MessageExt message : messages) {
                    // Delivery is at least once, so duplicates are skipped.
                    if (seen.add(message.getQueueId() + ":" + message.getQueueOffset())) {
                        sum.addAndGet(Long.parseLong(Clients.text(message)));
                        remaining.countDown();
                    }
                }
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();
            Clients.await(remaining);
            System.out.println("their sum is " + sum);
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
