import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.tools.command.MQAdminStartup;

/**
 * Runs one command for each line of its input, and prints END after its output. The words of a line are separated by
 * spaces. Starting a JVM for each command would take much longer.
 *
 * <p>"send TOPIC KEY", "consume TOPIC", "consumed" and "stop" control a producer and a consumer. "monitor TOPIC GROUP"
 * runs Monitor. All other lines are arguments of mqadmin.
 */
public class Admin {
    private static DefaultMQProducer producer;
    private static DefaultMQPushConsumer consumer;
    private static final StringBuffer consumed = new StringBuffer();

    public static void main(String[] arguments) throws Exception {
        System.setErr(System.out);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                run(line.split(" "));
            } catch (Exception e) {
                e.printStackTrace();
            }
            System.out.println("\nEND");
        }
        System.exit(0);
    }

    private static void run(String[] words) throws Exception {
        switch (words[0]) {
            case "send" -> send(words[1], words[2]);
            case "consume" -> consume(words[1]);
            case "consumed" -> System.out.println(consumed);
            case "stop" -> consumer.shutdown();
            case "monitor" -> Monitor.run(words[1], words[2]);
            default -> MQAdminStartup.main0(words, null);
        }
    }

    private static void send(String topic, String key) throws Exception {
        if (producer == null) {
            producer = new DefaultMQProducer("shop", true, null);
            producer.setSendMsgTimeout(30_000);
            producer.start();
        }
        SendResult sent = producer.send(new Message(topic, "tag", key, key.getBytes(StandardCharsets.UTF_8)));
        System.out.println(sent.getMsgId() + " " + sent.getOffsetMsgId());
    }

    private static void consume(String topic) throws Exception {
        consumer = new DefaultMQPushConsumer("billing");
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setPersistConsumerOffsetInterval(500);
        consumer.subscribe(topic, "tag");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            // Several threads run this listener at once, so a key and its separator are appended in one call.
            messages.forEach(message -> consumed.append(message.getKeys() + " "));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }
}
