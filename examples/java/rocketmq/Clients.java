import java.nio.charset.StandardCharsets;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * What the examples in this directory share. They use only RocketMQ's own client, and run on RocketMQ and on Balsa.
 *
 *   mvn dependency:copy-dependencies -DoutputDirectory=lib
 *   javac -cp 'lib/*' -d classes *.java
 *   NAMESRV_ADDR=127.0.0.1:9876 java -cp 'classes:lib/*' Producer
 *
 * For a secured cluster, also set ROCKETMQ_ACCESS_KEY and ROCKETMQ_SECRET_KEY, and pass -Dtls.enable=true to java.
 */
final class Clients {
    /** The name servers, separated by semicolons. A client without this setting would search the network for them. */
    static final String NAME_SERVERS = System.getenv().getOrDefault("NAMESRV_ADDR", "127.0.0.1:9876");

    private Clients() {}

    /** Returns the hook that signs requests, or null if there are no credentials. */
    static RPCHook signer() {
        String user = System.getenv("ROCKETMQ_ACCESS_KEY");
        if (user == null) {
            return null;
        }
        return new AclClientRPCHook(new SessionCredentials(user, System.getenv("ROCKETMQ_SECRET_KEY")));
    }

    /** Returns a started producer. Its first send to a topic creates that topic. */
    static DefaultMQProducer producer(String group) throws MQClientException {
        DefaultMQProducer producer = new DefaultMQProducer(group, signer());
        producer.setNamesrvAddr(NAME_SERVERS);
        producer.setSendMsgTimeout(30_000); // long enough to create a topic on a busy machine
        producer.start();
        return producer;
    }

    /** Returns a push consumer that is not started yet. A new group reads its topics from the beginning. */
    static DefaultMQPushConsumer pushConsumer(String group) {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group, signer(), new AllocateMessageQueueAveragely());
        consumer.setNamesrvAddr(NAME_SERVERS);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        return consumer;
    }

    /** Returns a listener that prints each message after a label, and counts it. */
    static MessageListenerConcurrently printer(String label, CountDownLatch remaining) {
        return (messages, context) -> {
            for (MessageExt message : messages) {
                System.out.println(label + " " + text(message));
                remaining.countDown();
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        };
    }

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static String text(Message message) {
        return new String(message.getBody(), StandardCharsets.UTF_8);
    }

    static void await(CountDownLatch remaining) throws InterruptedException {
        if (!remaining.await(2, TimeUnit.MINUTES)) {
            throw new IllegalStateException(remaining.getCount() + " messages did not arrive in time");
        }
    }
}
