package shop;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.stereotype.Component;

/** A Spring Boot application with tags, JSON payloads, a delay, a retry, an orderly listener and transactions. */
@SpringBootApplication
public class Shop {
    private static final CountDownLatch REMAINING = new CountDownLatch(6);

    private static void report(String line) {
        System.out.println("Shop> " + line);
        REMAINING.countDown();
    }

    public static class Order {
        public String item;
        public int count;

        static Order of(String item, int count) {
            Order order = new Order();
            order.item = item;
            order.count = count;
            return order;
        }
    }

    @Component
    @RocketMQMessageListener(topic = "spring-orders", consumerGroup = "spring-packing", selectorExpression = "new",
            delayLevelWhenNextConsume = 1)
    public static class Packing implements RocketMQListener<Order> {
        private final AtomicBoolean failed = new AtomicBoolean();

        @Override
        public void onMessage(Order order) {
            if (order.item.startsWith("retried") && !failed.getAndSet(true)) {
                throw new IllegalStateException("the first attempt fails on purpose");
            }
            report("order " + order.count + " x " + order.item);
        }
    }

    @Component
    @RocketMQMessageListener(topic = "spring-steps", consumerGroup = "spring-tracking", consumeMode = ConsumeMode.ORDERLY)
    public static class Tracking implements RocketMQListener<String> {
        private final List<String> steps = Collections.synchronizedList(new ArrayList<>());

        @Override
        public void onMessage(String step) {
            steps.add(step);
            if (steps.size() == 3) {
                report("steps " + String.join(", ", steps));
            }
        }
    }

    @Component
    @RocketMQMessageListener(topic = "spring-payments", consumerGroup = "spring-accounting")
    public static class Accounting implements RocketMQListener<String> {
        @Override
        public void onMessage(String payment) {
            report("payment " + payment);
        }
    }

    @RocketMQTransactionListener
    public static class Payments implements RocketMQLocalTransactionListener {
        @Override
        public RocketMQLocalTransactionState executeLocalTransaction(org.springframework.messaging.Message message, Object unused) {
            return checkLocalTransaction(message);
        }

        @Override
        public RocketMQLocalTransactionState checkLocalTransaction(org.springframework.messaging.Message message) {
            boolean accepted = new String((byte[]) message.getPayload(), StandardCharsets.UTF_8).equals("accepted");
            return accepted ? RocketMQLocalTransactionState.COMMIT : RocketMQLocalTransactionState.ROLLBACK;
        }
    }

    public static void main(String[] args) throws Exception {
        SpringApplication application = new SpringApplication(Shop.class);
        application.setDefaultProperties(Map.of("rocketmq.producer.group", "spring-shop",
                "rocketmq.producer.send-message-timeout", "30000", "logging.level.root", "warn"));
        boolean complete;
        try (ConfigurableApplicationContext context = application.run(args)) {
            RocketMQTemplate template = context.getBean(RocketMQTemplate.class);
            template.convertAndSend("spring-orders:canceled", Order.of("coffee", 1));
            template.convertAndSend("spring-orders:new", Order.of("tea", 2));
            template.syncSend("spring-orders:new", Order.of("milk", 1));
            template.syncSend("spring-orders:new", Order.of("retried jam", 1));
            template.syncSendDelayTimeSeconds("spring-orders:new", Order.of("delayed bread", 5), 2);
            for (String step : List.of("created", "paid", "shipped")) {
                template.syncSendOrderly("spring-steps", step, "order-1");
            }
            for (String payment : List.of("declined", "accepted")) {
                template.sendMessageInTransaction("spring-payments", MessageBuilder.withPayload(payment).build(), null);
            }
            complete = REMAINING.await(2, TimeUnit.MINUTES);
        }
        System.exit(complete ? 0 : 1);
    }
}
