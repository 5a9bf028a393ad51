import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Cancels an order that is still unpaid after a delay. */
public class UnpaidOrders {
    private static final int FIVE_SECONDS = 2; // the delay levels are 1s 5s 10s 30s 1m 2m ... 30m 1h 2h

    public static void main(String[] args) throws Exception {
        Set<String> paid = ConcurrentHashMap.newKeySet();
        DefaultMQProducer producer = Clients.producer("checkout");
        DefaultMQPushConsumer consumer = Clients.pushConsumer("payment-deadlines");
        try {
            long ordered = System.nanoTime();
            for (String order : List.of("order-1", "order-2")) {
                Message deadline = new Message("deadlines", Clients.bytes(order));
                deadline.setDelayTimeLevel(FIVE_SECONDS);
                producer.send(deadline);
            }
            paid.add("order-1");

            CountDownLatch remaining = new CountDownLatch(2);
            consumer.subscribe("deadlines", "*");
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                for (MessageExt message : messages) {
                    String order = Clients.text(message);
                    long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - ordered);
                    System.out.printf("%s %s after %d s%n", paid.contains(order) ? "kept" : "canceled", order, seconds);
                    remaining.countDown();
                }
                return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
            });
            consumer.start();
            Clients.await(remaining);
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
