import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;

/**
 * Measures a broker with RocketMQ's Java client. Its arguments are the name servers, the milliseconds of the warm-up,
 * the milliseconds for which each pass sends, and the message sizes. It prints one line for each size:
 *
 *   rates SIZE SENT_PER_SECOND CONSUMED_PER_SECOND
 */
public class RocketMQBench {
    private static final int QUEUES = 8, THREADS = 8, BATCH = 100;

    private final String nameServers;
    private final DefaultMQProducer producer = new DefaultMQProducer("bench");
    private int topics;

    RocketMQBench(String nameServers) throws Exception {
        this.nameServers = nameServers;
        producer.setNamesrvAddr(nameServers);
        producer.setDefaultTopicQueueNums(QUEUES);
        producer.setSendMsgTimeout(30_000);
        producer.start();
    }

    public static void main(String[] args) {
        try {
            RocketMQBench bench = new RocketMQBench(args[0]);
            int[] sizes = Arrays.stream(args).skip(3).mapToInt(Integer::parseInt).toArray();
            for (int size : sizes) {
                bench.pass(size, Long.parseLong(args[1]) / sizes.length);
            }
            for (int size : sizes) {
                System.out.println(bench.pass(size, Long.parseLong(args[2])));
            }
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    /** Sends batches to a new topic for some time, and then consumes them. */
    private String pass(int size, long millis) throws Exception {
        String topic = "bench-" + ++topics;
        createTopic(topic);
        long began = System.nanoTime(), end = began + TimeUnit.MILLISECONDS.toNanos(millis);
        ExecutorService threads = Executors.newFixedThreadPool(THREADS);
        Callable<Integer> sender = () -> send(topic, size, end);
        int count = 0;
        for (Future<Integer> sent : threads.invokeAll(Collections.nCopies(THREADS, sender))) {
            count += sent.get();
        }
        long sendRate = perSecond(count, began);
        threads.shutdown();
        // A product that does not sync must not be slowed down later by its own writeback.
        new ProcessBuilder("sync").start().waitFor();
        return "rates " + size + " " + sendRate + " " + consume(topic, count);
    }

    /** Creates a topic by a send, and waits until it is replicated and has a route. */
    private void createTopic(String topic) throws Exception {
        for (int attempt = 0; ; attempt++) {
            try {
                check(producer.send(new Message(topic, new byte[1])));
                producer.fetchPublishMessageQueues(topic);
                return;
            } catch (Exception e) {
                if (attempt == 300) {
                    throw e;
                }
                Thread.sleep(200);
            }
        }
    }

    private int send(String topic, int size, long end) throws Exception {
        byte[][] bodies = new byte[BATCH][size];
        Random random = new Random();
        Arrays.stream(bodies).forEach(random::nextBytes);
        int count = 0;
        do {
            List<Message> batch = new ArrayList<>();
            for (byte[] body : bodies) {
                batch.add(new Message(topic, body));
            }
            check(producer.send(batch));
            count += BATCH;
        } while (System.nanoTime() < end);
        return count;
    }

    private static void check(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) {
            throw new IllegalStateException("a send returned " + result.getSendStatus());
        }
    }

    /** Returns the rate of a push consumer, from its first message on. */
    private long consume(String topic, int count) throws Exception {
        AtomicLong began = new AtomicLong();
        AtomicInteger remaining = new AtomicInteger(count);
        CountDownLatch done = new CountDownLatch(1);
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(topic);
        consumer.setNamesrvAddr(nameServers);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeMessageBatchMaxSize(consumer.getPullBatchSize());
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            began.compareAndSet(0, System.nanoTime());
            int measured = (int) messages.stream().filter(message -> message.getBody().length > 1).count();
            if (remaining.addAndGet(-measured) <= 0) {
                done.countDown();
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        if (!done.await(2, TimeUnit.MINUTES)) {
            throw new IllegalStateException(remaining + " of " + count + " messages were not consumed");
        }
        long rate = perSecond(count, began.get());
        consumer.shutdown();
        return rate;
    }

    private static long perSecond(int count, long began) {
        return Math.round(count * 1e9 / (System.nanoTime() - began));
    }
}
