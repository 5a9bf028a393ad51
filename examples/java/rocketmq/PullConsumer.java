import java.util.List;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.MessageExt;

/** Polls for the messages of Producer. */
public class PullConsumer {
    public static void main(String[] args) throws Exception {
        DefaultLitePullConsumer consumer = new DefaultLitePullConsumer("pull-readers", Clients.signer());
        consumer.setNamesrvAddr(Clients.NAME_SERVERS);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("greetings", "*");
        consumer.start();
        try {
            for (int received = 0; received < 3; ) {
                List<MessageExt> messages = consumer.poll(120_000);
                if (messages.isEmpty()) {
                    throw new IllegalStateException("no message arrived in time");
                }
                for (MessageExt message : messages) {
                    System.out.println("polled " + Clients.text(message));
                    received++;
                }
            }
        } finally {
            consumer.shutdown();
        }
    }
}
