import java.io.Closeable;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import org.apache.rocketmq.client.apis.ClientConfiguration;
import org.apache.rocketmq.client.apis.ClientServiceProvider;
import org.apache.rocketmq.client.apis.StaticSessionCredentialsProvider;
import org.apache.rocketmq.client.apis.consumer.ConsumeResult;
import org.apache.rocketmq.client.apis.consumer.FilterExpression;
import org.apache.rocketmq.client.apis.consumer.FilterExpressionType;
import org.apache.rocketmq.client.apis.consumer.MessageListener;
import org.apache.rocketmq.client.apis.consumer.SimpleConsumer;
import org.apache.rocketmq.client.apis.message.MessageBuilder;
import org.apache.rocketmq.client.apis.message.MessageView;
import org.apache.rocketmq.client.apis.producer.Producer;
import org.apache.rocketmq.client.apis.producer.TransactionResolution;

/** Runs the scenarios of grpc_test.go at once, and prints the result of each. The argument is a prefix for names. */
public class Scenarios {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    static final Duration INVISIBLE = Duration.ofMinutes(5);
    static String prefix;

    public static void main(String[] args) throws Exception {
        prefix = args[0];
        Map<String, Callable<Object>> scenarios = Map.of("normal", Scenarios::normal, "filter", Scenarios::filter,
            "invisible", Scenarios::invisible, "fifo", Scenarios::fifo, "delay", Scenarios::delay,
            "transaction", Scenarios::transaction, "retry", Scenarios::retry);
        try (var threads = Executors.newCachedThreadPool()) {
            scenarios.forEach((name, scenario) -> threads.execute(() -> {
                try {
                    System.out.println(name + ": " + scenario.call().toString().replace(",", ""));
                } catch (Exception e) {
                    e.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            }));
        }
        Runtime.getRuntime().halt(0); // Closing a push consumer waits for its long poll.
    }

    static ClientConfiguration configuration() {
        var builder = ClientConfiguration.newBuilder().setEndpoints(System.getenv("ROCKETMQ_ENDPOINTS"));
        if (System.getenv("ROCKETMQ_ACCESS_KEY") instanceof String user) {
            builder.setCredentialProvider(
                new StaticSessionCredentialsProvider(user, System.getenv("ROCKETMQ_SECRET_KEY")));
        }
        return builder.setRequestTimeout(Duration.ofSeconds(20)).build(); // The machine may be busy.
    }

    static Producer producer(String topic) throws Exception {
        return PROVIDER.newProducerBuilder().setClientConfiguration(configuration()).setTopics(topic)
            .setTransactionChecker(m -> TransactionResolution.COMMIT).build();
    }

    static MessageBuilder message(String topic, String body) {
        return PROVIDER.newMessageBuilder().setTopic(topic).setBody(body.getBytes(StandardCharsets.UTF_8));
    }

    static SimpleConsumer simple(String group, String topic, FilterExpression filter) throws Exception {
        return PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(configuration()).setConsumerGroup(group)
            .setAwaitDuration(Duration.ofSeconds(5)).setSubscriptionExpressions(Map.of(topic, filter)).build();
    }

    static Closeable push(String name, MessageListener listener) throws Exception {
        return PROVIDER.newPushConsumerBuilder().setClientConfiguration(configuration()).setConsumerGroup(name)
            .setSubscriptionExpressions(Map.of(name, FilterExpression.SUB_ALL)).setMessageListener(listener).build();
    }

    static String body(MessageView m) {
        return StandardCharsets.UTF_8.decode(m.getBody()).toString();
    }

    static List<MessageView> receive(SimpleConsumer consumer, int count) throws Exception {
        var all = new ArrayList<MessageView>();
        while (all.size() < count) {
            all.addAll(consumer.receive(16, INVISIBLE));
        }
        return all;
    }

    /** Receives and acknowledges messages, and returns their sorted bodies. */
    static List<String> consume(String group, String topic, FilterExpression filter, int count) throws Exception {
        try (var consumer = simple(group, topic, filter)) {
            var messages = receive(consumer, count);
            for (var m : messages) {
                consumer.ack(m);
            }
            return messages.stream().map(Scenarios::body).sorted().toList();
        }
    }

    static Object normal() throws Exception {
        var name = prefix + "normal";
        try (var producer = producer(name); var consumer = simple(name, name, FilterExpression.SUB_ALL)) {
            var id = producer.send(message(name, "größe").setTag("red").setKeys("k1")
                .addProperty("price", "5").build());
            var m = receive(consumer, 1).getFirst();
            consumer.ack(m);
            return List.of(body(m), m.getTag().get(), String.join(" ", m.getKeys()), m.getProperties().get("price"),
                m.getDeliveryAttempt(), m.getMessageId().equals(id.getMessageId()));
        }
    }

    static Object filter() throws Exception {
        var name = prefix + "filter";
        try (var producer = producer(name)) {
            for (var tag : List.of("red", "green", "blue")) {
                producer.send(message(name, tag).setTag(tag).addProperty("size", "" + tag.length()).build());
            }
        }
        return List.of(consume(name, name, new FilterExpression("red||blue"), 2),
            consume(name + "-sql", name, new FilterExpression("size > 3", FilterExpressionType.SQL92), 2));
    }

    static Object invisible() throws Exception {
        var name = prefix + "invisible";
        try (var producer = producer(name); var consumer = simple(name, name, FilterExpression.SUB_ALL)) {
            producer.send(message(name, "body").build());
            var first = receive(consumer, 1).getFirst();
            consumer.changeInvisibleDuration(first, Duration.ofSeconds(1));
            var second = receive(consumer, 1).getFirst();
            consumer.changeInvisibleDuration(second, INVISIBLE);
            consumer.ack(second);
            return List.of(first.getDeliveryAttempt(), second.getDeliveryAttempt());
        }
    }

    // One of the bodies has a checksum with a leading zero. The listener never sees a message whose checksum differs.
    static Object fifo() throws Exception {
        var name = prefix + "fifo";
        var order = Collections.synchronizedMap(new TreeMap<String, String>());
        Set<String> failed = ConcurrentHashMap.newKeySet();
        var left = new CountDownLatch(15);
        push(name, m -> {
            if (body(m).endsWith("2") && failed.add(body(m))) {
                return ConsumeResult.FAILURE;
            }
            order.merge(m.getMessageGroup().get(), body(m).substring(1), String::concat);
            left.countDown();
            return ConsumeResult.SUCCESS;
        });
        try (var producer = producer(name)) {
            for (int i = 0; i < 5; i++) {
                for (var group : List.of("a", "b", "e")) {
                    producer.send(message(name, group + i).setMessageGroup(group).build());
                }
            }
        }
        left.await();
        return order.values();
    }

    static Object delay() throws Exception {
        var name = prefix + "delay";
        try (var producer = producer(name)) {
            long due = System.currentTimeMillis() + 8000;
            var recalled = producer.send(message(name, "recalled").setDeliveryTimestamp(due).build());
            producer.recallMessage(name, recalled.getRecallHandle());
            producer.send(message(name, "delayed").setDeliveryTimestamp(due + 2000).build());
            return List.of(consume(name, name, FilterExpression.SUB_ALL, 1), System.currentTimeMillis() >= due);
        }
    }

    static Object transaction() throws Exception {
        var name = prefix + "transaction";
        try (var producer = producer(name)) {
            for (var outcome : List.of("rollback", "commit", "checked")) {
                var transaction = producer.beginTransaction();
                producer.send(message(name, outcome).build(), transaction);
                switch (outcome) {
                    case "commit" -> transaction.commit();
                    case "rollback" -> transaction.rollback();
                    default -> { }
                }
            }
            return consume(name, name, FilterExpression.SUB_ALL, 2);
        }
    }

    static Object retry() throws Exception {
        var name = prefix + "retry";
        var attempts = Collections.synchronizedList(new ArrayList<Integer>());
        push(name, m -> {
            attempts.add(m.getDeliveryAttempt());
            return ConsumeResult.FAILURE;
        });
        try (var producer = producer(name)) {
            producer.send(message(name, "poison").build());
        }
        return List.of(attempts, consume(name + "-audit", "%DLQ%" + name, FilterExpression.SUB_ALL, 1));
    }
}
