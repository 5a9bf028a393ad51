import java.nio.charset.StandardCharsets;
import java.util.TreeSet;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Consumes with POP over remoting, fails one message once, and prints each delivery with its count of retries. */
public class Pop {
    public static void main(String[] args) throws Exception {
        var name = args[0];
        var seen = new LinkedBlockingQueue<String>();
        var consumer = new DefaultMQPushConsumer(name);
        consumer.setClientRebalance(false);
        consumer.subscribe(name, "a || b");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            var m = messages.getFirst();
            seen.add(m.getTags() + m.getReconsumeTimes() + (m.getProperty("POP_CK") == null ? " pulled" : ""));
            return m.getTags().equals("b") && m.getReconsumeTimes() == 0
                ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();

        var producer = new DefaultMQProducer(name);
        producer.setSendMsgTimeout(30_000);
        producer.start();
        for (var tag : new String[] {"a", "skipped", "b"}) {
            producer.send(new Message(name, tag, tag.getBytes(StandardCharsets.UTF_8)));
        }
        var all = new TreeSet<String>();
        while (all.size() < 3) {
            all.add(seen.take());
        }
        System.out.println(all);
        System.in.read(); // The test waits for the last acknowledgement.
    }
}
