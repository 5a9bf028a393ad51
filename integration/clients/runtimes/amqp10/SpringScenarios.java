package amqp10;

import static amqp10.Scenarios.await;
import static amqp10.Scenarios.equal;
import static amqp10.Scenarios.fails;
import static amqp10.Scenarios.next;

import java.net.URI;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.springframework.amqp.client.AmqpClient;
import org.springframework.amqp.client.AmqpClientNackReceivedException;
import org.springframework.amqp.client.annotation.AmqpListener;
import org.springframework.amqp.core.AmqpAcknowledgment;
import org.springframework.amqp.core.Message;
import org.springframework.amqp.core.MessageBuilder;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.handler.annotation.Header;

/** A Spring Boot application with spring-boot-starter-amqp, which is configured only by properties. */
@EnableAutoConfiguration
public class SpringScenarios {
    private final BlockingQueue<String> orders = new LinkedBlockingQueue<>();
    private final BlockingQueue<AmqpAcknowledgment> unsettled = new LinkedBlockingQueue<>();

    @Autowired
    private AmqpClient client;

    public static void main(String[] args) {
        Scenarios scenarios = new Scenarios(args);
        URI url = scenarios.publishTo;
        try (var context = SpringApplication.run(SpringScenarios.class,
                "--spring.main.banner-mode=off", "--logging.level.root=warn", "--prefix=" + scenarios.prefix,
                "--spring.amqp.host=" + url.getHost(), "--spring.amqp.port=" + url.getPort(),
                "--spring.amqp.username=" + Scenarios.user(url), "--spring.amqp.password=" + Scenarios.password(url))) {
            var app = context.getBean(SpringScenarios.class);
            scenarios.run(Map.of(
                "listener", app::listener, "outcomes", app::outcomes, "request", app::request, "large", app::large));
        }
    }

    @AmqpListener(addresses = "/queues/${prefix}listener", initialCredits = "5")
    void onOrder(String item, @Header("count") int count) {
        orders.add(count + " " + item);
    }

    private void listener(String queue) throws Exception {
        for (int i = 0; i < 20; i++) {
            equal(await(client.to("/queues/" + queue).body("tea").header("count", i).send()), true);
        }
        for (int i = 0; i < 20; i++) {
            equal(next(orders), i + " tea");
        }
    }

    @AmqpListener(addresses = "/queues/${prefix}outcomes", autoAccept = "false")
    void onJob(String job, AmqpAcknowledgment acknowledgment) {
        unsettled.add(acknowledgment);
    }

    private void outcomes(String queue) throws Exception {
        fails(AmqpClientNackReceivedException.class,
            () -> await(client.to("/exchanges/amq.direct/" + queue).body("unroutable").send()));
        equal(await(client.to("/queues/" + queue).body("bad").send()), true);
        next(unsettled).acknowledge(AmqpAcknowledgment.Status.REQUEUE);
        next(unsettled).acknowledge(AmqpAcknowledgment.Status.REJECT);
        equal(await(client.from("/queues/" + queue + "-dead").receiveAndConvert()), "bad");
    }

    @AmqpListener(addresses = "/queues/${prefix}request")
    String onRequest(String request) {
        return "re: " + request;
    }

    private void request(String queue) throws Exception {
        String replies = "/queues/" + queue + "-replies";
        Message request = MessageBuilder.withBody("tea".getBytes()).setContentType("text/plain")
            .setReplyTo(replies).setCorrelationId("c1").build();
        equal(await(client.to("/queues/" + queue).message(request).send()), true);
        Message reply = await(client.from(replies).receive());
        equal(new String(reply.getBody()), "re: tea");
        equal(reply.getMessageProperties().getCorrelationId(), "c1");
    }

    private void large(String queue) throws Exception {
        equal(await(client.to("/queues/" + queue).body(Scenarios.largeBody()).send()), true);
        equal(await(client.from("/queues/" + queue).receive()).getBody(), Scenarios.largeBody());
    }
}
