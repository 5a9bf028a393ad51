package amqp10;

import static amqp10.Scenarios.await;
import static amqp10.Scenarios.equal;
import static amqp10.Scenarios.next;

import java.net.URI;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.ImmediateRequeueAmqpException;
import org.springframework.amqp.rabbit.annotation.Exchange;
import org.springframework.amqp.rabbit.annotation.Queue;
import org.springframework.amqp.rabbit.annotation.QueueBinding;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbitmq.client.RabbitAmqpAdmin;
import org.springframework.amqp.rabbitmq.client.RabbitAmqpTemplate;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** A Spring Boot application with spring-boot-starter-amqp-rabbitmq, which is configured only by properties. */
@EnableAutoConfiguration
public class SpringRabbitScenarios {
    private final BlockingQueue<String> orders = new LinkedBlockingQueue<>();
    private final AtomicInteger attempts = new AtomicInteger();

    @Autowired
    private RabbitAmqpTemplate template;
    @Autowired
    private RabbitAmqpAdmin admin;

    public static void main(String[] args) {
        Scenarios scenarios = new Scenarios(args);
        URI url = scenarios.publishTo;
        try (var context = SpringApplication.run(SpringRabbitScenarios.class,
                "--spring.main.banner-mode=off", "--logging.level.root=warn", "--prefix=" + scenarios.prefix,
                "--spring.amqp.rabbitmq.host=" + url.getHost(), "--spring.amqp.rabbitmq.port=" + url.getPort(),
                "--spring.amqp.rabbitmq.username=" + Scenarios.user(url),
                "--spring.amqp.rabbitmq.password=" + Scenarios.password(url))) {
            var app = context.getBean(SpringRabbitScenarios.class);
            scenarios.run(Map.of(
                "management", app::management, "outcomes", app::outcomes, "request", app::request,
                "large", app::large));
        }
    }

    /** Spring declares the queue, the exchange and the binding at startup. */
    @RabbitListener(bindings = @QueueBinding(
        value = @Queue("${prefix}management"),
        exchange = @Exchange(name = "${prefix}management", type = "topic"),
        key = "order.*"))
    void onOrder(String order) {
        orders.add(order);
    }

    private void management(String name) throws Exception {
        equal(await(template.convertAndSend(name, "order.new", "tea")), true);
        equal(next(orders), "tea");
        equal(admin.getQueueInfo(name).getConsumerCount(), 1);
    }

    @RabbitListener(queues = "${prefix}outcomes")
    void onJob(String job) {
        if (attempts.incrementAndGet() == 1) {
            throw new ImmediateRequeueAmqpException("the scenario requeues " + job);
        }
        throw new AmqpRejectAndDontRequeueException("the scenario rejects " + job);
    }

    private void outcomes(String queue) throws Exception {
        equal(await(template.convertAndSend(queue, "bad")), true);
        equal(await(template.receiveAndConvert(queue + "-dead")), "bad");
        equal(attempts.get(), 2);
    }

    @RabbitListener(queues = "${prefix}request")
    String onRequest(String request) {
        return "re: " + request;
    }

    private void request(String queue) throws Exception {
        equal(await(template.convertSendAndReceive(queue, "tea")), "re: tea");
        equal(await(template.convertSendAndReceive(queue, "milk")), "re: milk");
    }

    private void large(String queue) throws Exception {
        equal(await(template.convertAndSend(queue, Scenarios.largeBody())), true);
        equal(await(template.receive(queue)).getBody(), Scenarios.largeBody());
    }
}
