import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Lets the broker select messages by tag and by an SQL expression. RocketMQ needs enablePropertyFilter=true for SQL. */
public class Filters {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("shop");
        DefaultMQPushConsumer byTag = Clients.pushConsumer("groceries");
        DefaultMQPushConsumer bySql = Clients.pushConsumer("large-purchases");
        try {
            producer.send(purchase("pencil", "office", 1));
            producer.send(purchase("tea", "drink", 3));
            producer.send(purchase("desk", "office", 250));
            producer.send(purchase("truffle", "food", 120));

            CountDownLatch remaining = new CountDownLatch(3);
            byTag.subscribe("purchases", "food || drink");
            byTag.registerMessageListener(Clients.printer("the tags selected", remaining));
            byTag.start();
            bySql.subscribe("purchases", MessageSelector.bySql("price > 100 AND TAGS IN ('office', 'garden')"));
            bySql.registerMessageListener(Clients.printer("the expression selected", remaining));
            bySql.start();
            Clients.await(remaining);
        } finally {
            bySql.shutdown();
            byTag.shutdown();
            producer.shutdown();
        }
    }

    private static Message purchase(String item, String tag, int price) {
        Message message = new Message("purchases", tag, Clients.bytes(item));
        message.putUserProperty("price", Integer.toString(price));
        return message;
    }
}
