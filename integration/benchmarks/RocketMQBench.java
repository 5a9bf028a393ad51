import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import java.util.Scanner;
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
 * Measures brokers with RocketMQ's Java client. It reads one command per line, and answers each with "result NUMBER" or
 * "failure TEXT":
 *
 *   connect NAME_SERVERS
 *   disconnect
 *   create TOPIC
 *   send TOPIC SIZE MILLISECONDS   returns messages per second
 *   consume TOPIC                  reads what the last send wrote, and returns messages per second
 *   unsubscribe                    stops the consumer
 *   trim BROKER                    makes a broker of RocketMQ delete its expired log files
 */
public class RocketMQBench {
    private static final int QUEUES = 8, THREADS = 8, BATCH = 100;

    private String nameServers;
    private DefaultMQProducer producer;
    private DefaultMQPushConsumer consumer;
    private int lastSent;

    public static void main(String[] args) {
        RocketMQBench bench = new RocketMQBench();
        for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
            try {
                System.out.println("result " + bench.run(in.nextLine().split(" ")));
            } catch (Exception e) {
                e.printStackTrace();
                System.out.println("failure " + e);
            }
        }
        System.exit(0);
    }

    private long run(String[] words) throws Exception {
        switch (words[0]) {
            case "send" -> {
                return sendInParallel(words[1], Integer.parseInt(words[2]), Long.parseLong(words[3]));
            }
            case "consume" -> {
                return consume(words[1], lastSent);
            }
            case "connect" -> connect(words[1]);
            case "disconnect" -> disconnect();
            case "create" -> createTopic(words[1]);
            case "unsubscribe" -> consumer.shutdown();
            case "trim" -> producer.getDefaultMQProducerImpl().getMqClientFactory().getMQClientAPIImpl()
                    .deleteExpiredCommitLog(words[1], 30_000);
            default -> throw new IllegalArgumentException(words[0]);
        }
        return 0;
    }

    private void connect(String nameServers) throws Exception {
        this.nameServers = nameServers;
        producer = new DefaultMQProducer("bench");
        producer.setNamesrvAddr(nameServers);
        producer.setDefaultTopicQueueNums(QUEUES);
        producer.setSendMsgTimeout(30_000);
        producer.start();
    }

    private void disconnect() {
        producer.shutdown();
        if (consumer != null) {
            consumer.shutdown();
        }
    }

    private long sendInParallel(String topic, int size, long millis) throws Exception {
        long began = System.nanoTime(), end = began + TimeUnit.MILLISECONDS.toNanos(millis);
        ExecutorService threads = Executors.newFixedThreadPool(THREADS);
        Callable<Integer> sender = () -> send(topic, size, end);
        int count = 0;
        for (Future<Integer> sent : threads.invokeAll(Collections.nCopies(THREADS, sender))) {
            count += sent.get();
        }
        long sendRate = perSecond(count, began);
        threads.shutdown();
        lastSent = count;
        return sendRate;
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
        consumer = new DefaultMQPushConsumer(topic);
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
        return perSecond(count, began.get());
    }

    private static long perSecond(int count, long began) {
        return Math.round(count * 1e9 / (System.nanoTime() - began));
    }
}
