"""RabbitMQ's AMQP 1.0 client for Python."""

from collections.abc import Callable
from contextlib import closing, suppress
from datetime import timedelta

import rabbitmq_amqp_python_client as rabbit
from rabbitmq_amqp_python_client import AddressHelper, Event, Message, OutcomeState
from rabbitmq_amqp_python_client.delivery_context import DeliveryContext

from scenarios import CONSUME_FROM, LARGE_BODY, PUBLISH_TO, equal, fails, run

Settle = Callable[[Event], None]
context = DeliveryContext()


class Finished(Exception):
    """Ends Consumer.run."""


class Inbox(rabbit.AMQPMessagingHandler):
    """Collects one message for each step, and settles the message with that step."""

    def __init__(self, *steps: Settle) -> None:
        super().__init__()
        self.steps = list(steps)
        self.messages: list[Message] = []

    def on_amqp_message(self, event: Event) -> None:
        self.messages.append(event.message)
        self.steps.pop(0)(event)
        if not self.steps:
            raise Finished


def connect(url: str) -> rabbit.Connection:
    connection = rabbit.Environment(uri=url).connection()
    connection.dial()
    return connection


def send(queue: str, *messages: Message) -> None:
    with closing(publishing.publisher(AddressHelper.queue_address(queue))) as publisher:
        for message in messages:
            equal(publisher.publish(message).remote_state, OutcomeState.ACCEPTED)


def receive(queue: str, *steps: Settle, options: rabbit.StreamConsumerOptions | None = None) -> list[Message]:
    inbox = Inbox(*steps)
    with closing(connect(CONSUME_FROM)) as connection, suppress(Finished):
        connection.consumer(AddressHelper.queue_address(queue), inbox, options).run()
    return inbox.messages


def management(name: str) -> None:
    admin = publishing.management()
    admin.declare_exchange(rabbit.ExchangeSpecification(name, exchange_type=rabbit.ExchangeType.topic))
    for kind, queue in {
        "quorum": rabbit.QuorumQueueSpecification(f"{name}-q", deliver_limit=5, message_ttl=timedelta(hours=1)),
        "classic": rabbit.ClassicQueueSpecification(f"{name}-c", max_priority=5, max_len=100),
        "stream": rabbit.StreamSpecification(f"{name}-s", max_age=timedelta(days=1), max_len_bytes=1 << 30),
    }.items():
        admin.declare_queue(queue)
        equal(admin.queue_info(queue.name).queue_type.value, kind)
        binding = admin.bind(rabbit.ExchangeToQueueBindingSpecification(name, queue.name, "order.*"))
        with closing(publishing.publisher(AddressHelper.exchange_address(name, "order.new"))) as publisher:
            equal(publisher.publish(Message(body=b"routed")).remote_state, OutcomeState.ACCEPTED)
            admin.unbind(binding)
            fails("RELEASED", lambda: publisher.publish(Message(body=b"unroutable")))
        if kind != "stream":
            equal(admin.purge_queue(queue.name), 1)
        admin.delete_queue(queue.name)
        fails("404", lambda: admin.queue_info(queue.name))
    admin.delete_exchange(name)


def outcomes(queue: str) -> None:
    send(queue, Message(body=b"good"), Message(body=b"bad"))
    got = receive(queue, context.accept, context.requeue, context.discard)
    equal([(bytes(m.body), m.first_acquirer) for m in got], [(b"good", True), (b"bad", True), (b"bad", False)])
    (dead,) = receive(f"{queue}-dead", context.accept)
    equal(bytes(dead.body), b"bad")


def annotations(queue: str) -> None:
    send(queue, Message(body=b"job"))
    reason = rabbit.symbol("x-opt-reason")
    _, again = receive(
        queue,
        lambda event: context.requeue_with_annotations(event, {reason: "busy"}),
        lambda event: context.discard_with_annotations(event, {reason: "invalid"}),
    )
    equal(again.annotations[reason], "busy")
    (dead,) = receive(f"{queue}-dead", context.accept)
    equal(dead.annotations[reason], "invalid")


def large(queue: str) -> None:
    send(queue, Message(body=LARGE_BODY))
    (got,) = receive(queue, context.accept)
    equal(bytes(got.body), LARGE_BODY)


def request(queue: str) -> None:
    replies = Inbox(lambda event: None)  # direct replies arrive settled
    direct = rabbit.ConsumerOptions(rabbit.ConsumerSettleStrategy.DirectReplyTo)
    with closing(connect(CONSUME_FROM)) as requester, suppress(Finished):
        consumer = requester.consumer(message_handler=replies, consumer_options=direct)
        question = Message(body=b"tea", id="r1", reply_to=consumer.address)
        requester.publisher(AddressHelper.queue_address(queue)).publish(question)
        (got,) = receive(queue, context.accept)
        publishing.publisher().publish(Message(body=b"re: tea", correlation_id=got.id, address=got.reply_to))
        consumer.run()
    equal([(bytes(m.body), m.correlation_id) for m in replies.messages], [(b"re: tea", "r1")])


def stream(queue: str) -> None:
    for region in ["east", "west"] * 3:
        send(queue, Message(body=b"order", subject=region, annotations={"x-stream-filter-value": region}))
    first = rabbit.OffsetSpecification.first
    for start, filters, offsets in [
        (4, None, [4, 5]),
        (first, rabbit.StreamFilterOptions(values=["west"]), [1, 3, 5]),
        (first, rabbit.StreamFilterOptions(message_properties=rabbit.MessageProperties(subject="east")), [0, 2, 4]),
        (2, rabbit.StreamFilterOptions(sql="properties.subject LIKE 'w%'"), [3, 5]),
    ]:
        got = receive(queue, *[context.accept] * len(offsets), options=rabbit.StreamConsumerOptions(start, filters))
        equal([message.annotations["x-stream-offset"] for message in got], offsets)


with closing(connect(PUBLISH_TO)) as publishing:
    run(management, outcomes, annotations, large, request, stream)
