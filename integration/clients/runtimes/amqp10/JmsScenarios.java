package amqp10;

import static amqp10.Scenarios.PATIENCE_MILLIS;
import static amqp10.Scenarios.equal;
import static amqp10.Scenarios.fails;

import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import jakarta.jms.TemporaryQueue;
import java.net.URI;
import java.util.Map;
import java.util.Objects;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.message.JmsMessageSupport;

/** Qpid JMS. */
final class JmsScenarios {
    private final JMSContext publishing;
    private final URI consumeFrom;

    private JmsScenarios(JMSContext publishing, URI consumeFrom) {
        this.publishing = publishing;
        this.consumeFrom = consumeFrom;
    }

    public static void main(String[] args) {
        Scenarios scenarios = new Scenarios(args);
        try (JMSContext publishing = connect(scenarios.publishTo, 100)) {
            var client = new JmsScenarios(publishing, scenarios.consumeFrom);
            scenarios.run(Map.of(
                "types", client::types, "large", client::large, "outcomes", client::outcomes, "drain", client::drain,
                "request", client::request, "missing", client::missing, "delay", client::delay));
        }
    }

    private void types(String name) throws JMSException {
        Queue queue = queue(name);
        Map<String, Object> map = Map.of("item", "tea", "count", 2);
        Message sent = publishing.createTextMessage("grüße");
        publishing.createProducer().setJMSType("order").setProperty("total", 2.5).send(queue, sent);
        publishing.createProducer().send(queue, map).send(queue, new byte[] {0, 1}).send(queue, Long.valueOf(7));
        try (JMSContext context = connect(consumeFrom, 100); JMSConsumer consumer = context.createConsumer(queue)) {
            Message got = expect(consumer, "grüße");
            equal(got.getJMSMessageID(), sent.getJMSMessageID());
            equal(got.getJMSTimestamp(), sent.getJMSTimestamp());
            equal(got.getJMSType(), "order");
            equal(got.getObjectProperty("total"), 2.5);
            expect(consumer, map);
            expect(consumer, new byte[] {0, 1});
            expect(consumer, 7L);
        }
    }

    private void large(String name) throws JMSException {
        publishing.createProducer().send(queue(name), Scenarios.largeBody());
        try (JMSContext context = connect(consumeFrom, 100)) {
            expect(context.createConsumer(queue(name)), Scenarios.largeBody());
        }
    }

    private void outcomes(String name) throws JMSException {
        publishing.createProducer().send(queue(name), "good").send(queue(name), "bad");
        // With a prefetch, the closing consumer could receive its returned message again, which would count twice.
        try (JMSContext context = connect(consumeFrom, 0)) {
            JMSConsumer consumer = context.createConsumer(queue(name));
            expect(consumer, "good").acknowledge();
            equal(expect(consumer, "bad").getJMSRedelivered(), false);
        }
        try (JMSContext context = connect(consumeFrom, 100)) {
            Message again = expect(context.createConsumer(queue(name)), "bad");
            equal(again.getJMSRedelivered(), true);
            equal(again.getIntProperty("JMSXDeliveryCount"), 2);
            again.setIntProperty(JmsMessageSupport.JMS_AMQP_ACK_TYPE, JmsMessageSupport.REJECTED);
            again.acknowledge();
            expect(context.createConsumer(queue(name + "-dead")), "bad");
        }
    }

    /** receiveNoWait drains the link. It must return a message that was accepted before, even by another broker. */
    private void drain(String name) throws JMSException {
        for (int prefetch : new int[] {0, 100}) {
            try (JMSContext idle = connect(consumeFrom, 0); JMSContext context = connect(consumeFrom, prefetch)) {
                // This consumer stays attached without credit, and must not withhold a message.
                equal(idle.createConsumer(queue(name)).receive(10), null);
                JMSConsumer consumer = context.createConsumer(queue(name));
                for (int i = 0; i < 10; i++) {
                    equal(consumer.receiveNoWait(), null);
                    publishing.createProducer().send(queue(name), "m" + i);
                    equal(consumer.receiveBodyNoWait(String.class), "m" + i);
                    context.acknowledge();
                }
                equal(consumer.receiveNoWait(), null);
            }
        }
    }

    private void request(String name) throws JMSException {
        TemporaryQueue replies = publishing.createTemporaryQueue();
        try (JMSContext server = connect(consumeFrom, 100); JMSConsumer consumer = publishing.createConsumer(replies)) {
            Message sent = publishing.createTextMessage("tea");
            publishing.createProducer().setJMSReplyTo(replies).send(queue(name), sent);
            Message request = expect(server.createConsumer(queue(name)), "tea");
            server.createProducer().setJMSCorrelationID(request.getJMSMessageID())
                .send(request.getJMSReplyTo(), "re: tea");
            Message reply = expect(consumer, "re: tea");
            equal(reply.getJMSCorrelationID(), sent.getJMSMessageID());
            reply.acknowledge();
        }
        replies.delete();
    }

    /** A refused link leaves its session usable. */
    private void missing(String name) throws JMSException {
        try (JMSContext context = connect(consumeFrom, 100)) {
            fails(InvalidDestinationException.class, () -> context.createConsumer(queue(name + "-none")));
            context.createProducer().send(queue(name), "tea");
            expect(context.createConsumer(queue(name)), "tea");
        }
    }

    /** A delayed message does not arrive before its time. */
    private void delay(String name) throws JMSException {
        publishing.createProducer().setDeliveryDelay(3_600_000).send(queue(name), "in an hour");
        publishing.createProducer().setDeliveryDelay(1000).send(queue(name), "soon");
        try (JMSContext context = connect(consumeFrom, 100)) {
            JMSConsumer consumer = context.createConsumer(queue(name));
            equal(expect(consumer, "soon").getJMSDeliveryTime() <= System.currentTimeMillis(), true);
            equal(consumer.receiveNoWait(), null);
        }
    }

    private Queue queue(String name) {
        return publishing.createQueue("/queues/" + name);
    }

    private static Message expect(JMSConsumer consumer, Object body) throws JMSException {
        Message message = Objects.requireNonNull(consumer.receive(PATIENCE_MILLIS), "no message arrived");
        equal(message.getBody(Object.class), body);
        return message;
    }

    private static JMSContext connect(URI url, int prefetch) {
        String address = "amqp://%s:%d?jms.prefetchPolicy.all=%d".formatted(url.getHost(), url.getPort(), prefetch);
        return new JmsConnectionFactory(address)
            .createContext(Scenarios.user(url), Scenarios.password(url), JMSContext.CLIENT_ACKNOWLEDGE);
    }
}
