import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;

/**
 * Sends the numbers 0, 1, 2 and so on to the topic in its argument, and consumes them, until its standard input ends. It
 * prints "confirmed NUMBER" when a send has succeeded, "failed NUMBER" when it has not, and "processed NUMBER".
 */
public class Workload {
    /** Routes and heartbeats are renewed more often than the default of 30 s, which only shortens the test. */
    private static final int RENEWAL_MILLIS = 1000;

    public static void main(String[] args) throws Exception {
        String topic = args[0];
        DefaultMQPushConsumer consumer = Clients.pushConsumer(topic);
        consumer.setPollNameServerInterval(RENEWAL_MILLIS);
        consumer.setHeartbeatBrokerInterval(RENEWAL_MILLIS);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener(Clients.printer("processed", new CountDownLatch(0)));
        consumer.start();

        DefaultMQProducer producer = new DefaultMQProducer(topic);
        producer.setNamesrvAddr(Clients.NAME_SERVERS);
        producer.setPollNameServerInterval(RENEWAL_MILLIS);
        producer.start();
        new Thread(() -> {
            for (int number = 0; ; number++) {
                try {
                    SendStatus status = producer.send(new Message(topic, Clients.bytes(Integer.toString(number)))).getSendStatus();
                    System.out.println((status == SendStatus.SEND_OK ? "confirmed " : "failed ") + number);
                } catch (Exception e) {
                    System.out.println("failed " + number);
                }
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(50));
            }
        }).start();

        System.in.readAllBytes();
        System.exit(0);
    }
}
