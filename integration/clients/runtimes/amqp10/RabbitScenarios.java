package amqp10;

import static amqp10.Scenarios.await;
import static amqp10.Scenarios.equal;
import static amqp10.Scenarios.fails;
import static amqp10.Scenarios.next;
import static com.rabbitmq.client.amqp.ConsumerBuilder.StreamOffsetSpecification.FIRST;
import static com.rabbitmq.client.amqp.ConsumerBuilder.StreamOffsetSpecification.NEXT;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.amqp.AmqpException;
import com.rabbitmq.client.amqp.AmqpException.AmqpEntityDoesNotExistException;
import com.rabbitmq.client.amqp.Connection;
import com.rabbitmq.client.amqp.Consumer;
import com.rabbitmq.client.amqp.ConsumerBuilder;
import com.rabbitmq.client.amqp.ConsumerBuilder.StreamOptions;
import com.rabbitmq.client.amqp.Environment;
import com.rabbitmq.client.amqp.Management;
import com.rabbitmq.client.amqp.Message;
import com.rabbitmq.client.amqp.Publisher;
import com.rabbitmq.client.amqp.Publisher.Status;
import com.rabbitmq.client.amqp.Requester;
import com.rabbitmq.client.amqp.Resource;
import com.rabbitmq.client.amqp.Responder;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;

/** RabbitMQ's AMQP 1.0 client for Java. */
final class RabbitScenarios {
    private final Connection publishing;
    private final Connection consuming;
    private final Management management;
    /** A publisher without a target. Each message has its own address. */
    private final Publisher anonymous;

    private RabbitScenarios(Connection publishing, Connection consuming) {
        this.publishing = publishing;
        this.consuming = consuming;
        management = publishing.management();
        anonymous = publishing.publisherBuilder().build();
    }

    public static void main(String[] args) {
        Scenarios scenarios = new Scenarios(args);
        try (Environment environment = new AmqpEnvironmentBuilder().build()) {
            var client = new RabbitScenarios(
                environment.connectionBuilder().uri(scenarios.publishTo.toString()).build(),
                environment.connectionBuilder().uri(scenarios.consumeFrom.toString()).build());
            scenarios.run(Map.of(
                "management", client::management, "outcomes", client::outcomes, "annotations", client::annotations,
                "large", client::large, "batches", client::batches, "pause", client::pause,
                "request", client::request, "stream", client::stream, "deleted", client::deleted));
        }
    }

    private void management(String name) throws Exception {
        String queue = name + " orders/é"; // needs percent-encoding
        management.exchange(name).type(Management.ExchangeType.TOPIC).declare();
        var info = management.queue(queue).maxLength(100).quorum().deliveryLimit(5).queue().declare();
        equal(info.name(), queue);
        equal(info.type(), Management.QueueType.QUORUM);
        equal(management.queueInfo(queue).arguments().get("x-max-length"), 100L);
        var conflict = fails(AmqpException.class, () -> management.queue(queue).stream().queue().declare());
        equal(conflict.getMessage().contains("409"), true);

        management.binding().sourceExchange(name).destinationQueue(queue).key("order.*").bind();
        try (Publisher publisher = publishing.publisherBuilder().exchange(name).key("order.new").build()) {
            equal(await(publish(publisher, message("routed"))), Status.ACCEPTED);
            equal(management.queuePurge(queue).messageCount(), 1L);
            management.unbind().sourceExchange(name).destinationQueue(queue).key("order.*").unbind();
            equal(await(publish(publisher, message("unroutable"))), Status.RELEASED);
        }
        management.queueDelete(queue);
        management.exchangeDelete(name);
        fails(AmqpEntityDoesNotExistException.class, () -> management.queueInfo(queue));
        fails(AmqpEntityDoesNotExistException.class, () -> publishing.publisherBuilder().exchange(name).build());
    }

    private void outcomes(String queue) throws Exception {
        try (Inbox inbox = new Inbox(from(queue)); Inbox dead = new Inbox(from(queue + "-dead"))) {
            send(queue, message("good"));
            inbox.expect("good").context.accept();
            send(queue, message("bad"));
            Delivery first = inbox.expect("bad");
            equal(first.message.firstAcquirer(), true);
            first.context.requeue();
            Delivery second = inbox.expect("bad");
            equal(second.message.firstAcquirer(), false);
            equal(second.message.deliveryCount(), 0L);
            second.context.discard();
            equal(dead.expect("bad").message.annotation("x-first-death-reason"), "rejected");
        }
        expectEmpty(queue);
    }

    private void annotations(String queue) throws Exception {
        try (Inbox inbox = new Inbox(from(queue)); Inbox dead = new Inbox(from(queue + "-dead"))) {
            send(queue, message("job").annotation("x-opt-origin", "shop"));
            inbox.expect("job").context.requeue(Map.of("x-opt-reason", "busy"), true);
            Delivery again = inbox.expect("job");
            equal(again.message.annotation("x-opt-reason"), "busy");
            equal(again.message.deliveryCount(), 1L);
            again.context.discard(Map.of("x-opt-reason", "invalid"));
            Message discarded = dead.expect("job").message;
            equal(discarded.annotation("x-opt-reason"), "invalid");
            equal(discarded.annotation("x-opt-origin"), "shop");
        }
    }

    private void large(String queue) throws Exception {
        UUID id = UUID.randomUUID();
        send(queue, anonymous.message(Scenarios.largeBody()).messageId(id).subject("scan").property("pages", 7));
        try (Inbox inbox = new Inbox(from(queue))) {
            Message got = next(inbox.deliveries).message;
            equal(got.body(), Scenarios.largeBody());
            equal(List.of(got.messageId(), got.subject(), got.property("pages")), List.of(id, "scan", 7));
        }
    }

    /** Publishes without waiting, and settles ten messages at a time. Both links need more credit several times. */
    private void batches(String queue) throws Exception {
        final int count = 2000;
        try (Publisher publisher = publishing.publisherBuilder().queue(queue).build();
                Inbox inbox = new Inbox(from(queue))) {
            List<CompletableFuture<Status>> outcomes = new ArrayList<>();
            for (int i = 0; i < count; i++) {
                outcomes.add(publish(publisher, message("m" + i)));
            }
            for (var outcome : outcomes) {
                equal(await(outcome), Status.ACCEPTED);
            }
            for (int i = 0; i < count; i += 10) {
                Consumer.Context first = inbox.expect("m" + i).context;
                Consumer.BatchContext batch = first.batch(10);
                batch.add(first);
                for (int j = 1; j < 10; j++) {
                    batch.add(inbox.expect("m" + (i + j)).context);
                }
                batch.accept();
            }
        }
        expectEmpty(queue);
    }

    /** A paused consumer has withdrawn its credit, so it withholds no message from another consumer. */
    private void pause(String queue) throws Exception {
        try (Inbox paused = new Inbox(from(queue))) {
            paused.consumer.pause();
            expectEmpty(queue);
            paused.consumer.unpause();
            send(queue, message("later"));
            paused.expect("later");
        }
    }

    private void request(String queue) throws Exception {
        Responder responder = consuming.responderBuilder().requestQueue(queue)
            .handler((context, request) -> context.message(("re: " + text(request)).getBytes(UTF_8))).build();
        var builder = publishing.requesterBuilder().requestTimeout(Duration.ofMillis(Scenarios.PATIENCE_MILLIS));
        try (responder; Requester requester = builder.requestAddress().queue(queue).requester().build()) {
            var tea = requester.publish(message("tea"));
            var milk = requester.publish(message("milk"));
            equal(text(await(tea)), "re: tea");
            equal(text(await(milk)), "re: milk");
        }
    }

    private void stream(String queue) throws Exception {
        for (int i = 0; i < 6; i++) {
            String region = i % 2 == 0 ? "east" : "west";
            send(queue, message("m" + i).subject(region).property("n", i).annotation("x-stream-filter-value", region));
        }
        expectOffsets(from(queue).stream().offset(FIRST), 0, 1, 2, 3, 4, 5);
        expectOffsets(from(queue).stream().offset(4), 4, 5);
        expectOffsets(from(queue).stream().offset(Instant.now().minus(Duration.ofDays(1))), 0, 1);
        expectOffsets(from(queue).stream().offset("1D"), 0, 1);
        expectOffsets(from(queue).stream().offset(FIRST).filterValues("west"), 1, 3, 5);
        expectOffsets(from(queue).stream().offset(FIRST).filter().subject("&p:ea").stream(), 0, 2, 4);
        expectOffsets(from(queue).stream().offset(FIRST).filter().property("n", 3).stream(), 3);
        expectOffsets(from(queue).stream().offset(FIRST).filter().sql("p.subject = 'west' AND n > 1").stream(), 3, 5);
        try (Inbox inbox = new Inbox(from(queue).stream().offset(NEXT).builder())) {
            send(queue, message("new"));
            inbox.expect("new");
        }
    }

    /** Deleting a queue closes its consumers. */
    private void deleted(String queue) throws Exception {
        var closed = new CompletableFuture<Throwable>();
        Resource.StateListener listener = change -> {
            if (change.currentState() == Resource.State.CLOSED) {
                closed.complete(change.failureCause());
            }
        };
        try (Inbox inbox = new Inbox(from(queue).listeners(listener))) {
            send(queue, message("last"));
            inbox.expect("last").context.accept();
            management.queueDelete(queue);
            equal(await(closed).getClass(), AmqpEntityDoesNotExistException.class);
        }
    }

    private static void expectOffsets(StreamOptions options, long... offsets) throws Exception {
        try (Inbox inbox = new Inbox(options.builder())) {
            for (long offset : offsets) {
                equal(inbox.expect("m" + offset).message.annotation("x-stream-offset"), offset);
            }
        }
    }

    /** Checks that a new message is the first one that a new consumer receives. */
    private void expectEmpty(String queue) throws Exception {
        send(queue, message("marker"));
        try (Inbox inbox = new Inbox(from(queue))) {
            inbox.expect("marker").context.accept();
        }
    }

    private ConsumerBuilder from(String queue) {
        return consuming.consumerBuilder().queue(queue);
    }

    private Message message(String text) {
        return anonymous.message(text.getBytes(UTF_8));
    }

    private static String text(Message message) {
        return new String(message.body(), UTF_8);
    }

    private void send(String queue, Message message) throws Exception {
        equal(await(publish(anonymous, message.toAddress().queue(queue).message())), Status.ACCEPTED);
    }

    private static CompletableFuture<Status> publish(Publisher publisher, Message message) {
        var outcome = new CompletableFuture<Status>();
        publisher.publish(message, context -> outcome.complete(context.status()));
        return outcome;
    }

    private record Delivery(Consumer.Context context, Message message) {}

    /** A consumer that collects its deliveries without settling them. */
    private static final class Inbox implements AutoCloseable {
        final BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
        final Consumer consumer;

        Inbox(ConsumerBuilder builder) {
            consumer = builder.messageHandler((context, got) -> deliveries.add(new Delivery(context, got))).build();
        }

        Delivery expect(String body) throws InterruptedException {
            Delivery delivery = next(deliveries);
            equal(text(delivery.message), body);
            return delivery;
        }

        @Override
        public void close() {
            consumer.close();
        }
    }
}
