"""Qpid Proton, with its blocking API."""

import uuid

from proton import Delivery, Described, Message, int32, symbol, timestamp, ulong
from proton.reactor import AtMostOnce, Filter, ReceiverOption
from proton.utils import BlockingConnection, BlockingReceiver

from scenarios import CONSUME_FROM, LARGE_BODY, PUBLISH_TO, equal, fails, run

publishing = BlockingConnection(PUBLISH_TO)
consuming = BlockingConnection(CONSUME_FROM)


def send(queue: str, *messages: Message) -> None:
    sender = publishing.create_sender(f"/queues/{queue}", name=str(uuid.uuid4()))
    for message in messages:
        equal(sender.send(message).remote_state, Delivery.ACCEPTED)
    sender.close()


def attach(queue: str, options: ReceiverOption | None = None) -> BlockingReceiver:
    """Returns a receiver that grants one credit for each call of receive."""
    return consuming.create_receiver(f"/queues/{queue}", name=str(uuid.uuid4()), options=options)


def expect(receiver: BlockingReceiver, body: object) -> Message:
    message = receiver.receive()
    equal(message.body, body)
    return message


def types(queue: str) -> None:
    bodies = ["grüße", b"\x00\x01", 7, [1, "two"], {"item": "tea", "sizes": [1.5, None]}]
    properties = {"id": uuid.uuid4(), "at": timestamp(1700000000123), "count": int32(2), "kind": symbol("order")}
    send(queue, *(Message(body, properties=properties, group_id="g", durable=True) for body in bodies))
    receiver = attach(queue)
    for body in bodies:
        message = expect(receiver, body)
        equal(repr(message.properties), repr(properties))  # repr includes the AMQP types
        equal((message.group_id, message.durable), ("g", True))
        receiver.accept()
    receiver.close()


def large(queue: str) -> None:
    send(queue, Message(LARGE_BODY, inferred=True))
    receiver = attach(queue)
    expect(receiver, LARGE_BODY)
    receiver.close()


def outcomes(queue: str) -> None:
    unroutable = publishing.create_sender(f"/exchanges/amq.direct/{queue}")
    equal(unroutable.send(Message("lost"), error_states=[]).remote_state, Delivery.RELEASED)
    send(queue, Message("bad"))
    receiver, dead = attach(queue), attach(f"{queue}-dead")
    equal(expect(receiver, "bad").first_acquirer, True)
    receiver.release(delivered=False)
    equal(expect(receiver, "bad").first_acquirer, False)
    receiver.reject()
    (death,) = expect(dead, "bad").annotations["x-opt-deaths"]
    equal((death["queue"], death["reason"], death["count"]), (queue, "rejected", 1))
    receiver.close()
    dead.close()


def drain(queue: str) -> None:
    send(queue, Message("tea"), Message("milk"))
    receiver = attach(queue)
    for credit, total in (1, 1), (10, 2), (10, 2):
        receiver.link.drain(credit)
        consuming.wait(lambda: receiver.link.credit == 0)
        equal(receiver.fetcher.has_message, total)
    receiver.close()


def presettled(queue: str) -> None:
    sender = publishing.create_sender(f"/queues/{queue}", options=AtMostOnce())
    for body in "tea", "milk":
        sender.send(Message(body))
    send(queue, Message("bread"))
    for body in "tea", "milk", "bread":  # closing a receiver does not return its message
        receiver = attach(queue, AtMostOnce())
        expect(receiver, body)
        receiver.close()


def stream(queue: str) -> None:
    send(queue, *(Message(n, properties={"n": n}) for n in range(6)))
    receiver = attach(queue, Filter({
        symbol("rabbitmq:stream-offset-spec"): Described(symbol("rabbitmq:stream-offset-spec"), ulong(2)),
        symbol("sql-filter"): Described(symbol("amqp:sql-filter"), "n % 2 = 1"),
    }))
    for n in 3, 5:
        equal(expect(receiver, n).annotations["x-stream-offset"], n)
        receiver.accept()
    receiver.close()


def missing(queue: str) -> None:
    fails("amqp:not-found", lambda: send(f"{queue}-none"))
    send(queue, Message("the session is still usable"))


run(types, large, outcomes, drain, presettled, stream, missing)
publishing.close()
consuming.close()
