import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;

/** Delivers every message to every member of a group. Each member keeps its offsets in a local file. */
public class Broadcasting {
    public static void main(String[] args) throws Exception {
        DefaultMQProducer producer = Clients.producer("pricing");
        List<DefaultMQPushConsumer> members = new ArrayList<>();
        try {
            producer.send(new Message("prices", Clients.bytes("tea costs 3")));
            producer.send(new Message("prices", Clients.bytes("milk costs 2")));

            CountDownLatch remaining = new CountDownLatch(4);
            for (String cache : List.of("east", "west")) {
                DefaultMQPushConsumer member = Clients.pushConsumer("price-caches");
                member.setInstanceName(cache); // members in one process need different names
                // The enum MessageModel is in another package in 5.x than in 4.x, so it is not imported.
                member.setMessageModel(Enum.valueOf(member.getMessageModel().getDeclaringClass(), "BROADCASTING"));
                member.subscribe("prices", "*");
                member.registerMessageListener(Clients.printer(cache + " learned that", remaining));
                member.start();
                members.add(member);
            }
            Clients.await(remaining);
        } finally {
            members.forEach(DefaultMQPushConsumer::shutdown);
            producer.shutdown();
        }
    }
}
