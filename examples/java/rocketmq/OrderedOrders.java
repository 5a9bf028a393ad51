import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Processes the steps of each order in sequence. Different orders are processed in parallel. */
public class OrderedOrders {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("order-service");
        DefaultMQPushConsumer consumer = Clients.pushConsumer("order-tracking");
        try {
            // All steps of an order go to the same queue, and each send waits for the previous one.
            MessageQueueSelector byOrder = (queues, message, order) -> queues.get((Integer) order % queues.size());
            for (String step : List.of("created", "paid", "shipped")) {
                for (int order = 1; order <= 3; order++) {
                    producer.send(new Message("order-steps", step, "order-" + order, Clients.bytes(step)), byOrder, order);
                }
            }

            // An orderly listener locks its queues at the broker, and handles one message of a queue at a time.
            Map<String, String> steps = new ConcurrentHashMap<>();
            CountDownLatch remaining = new CountDownLatch(9);
            consumer.subscribe("order-steps", "*");
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                for (MessageExt message : messages) {
                    steps.merge(message.getKeys(), Clients.text(message), (earlier, next) -> earlier + ", " + next);
                    remaining.countDown();
                }
                return ConsumeOrderlyStatus.SUCCESS;
            });
            consumer.start();
            Clients.await(remaining);
            steps.forEach((order, history) -> System.out.println(order + ": " + history));
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
