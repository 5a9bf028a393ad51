"""Runs the scenarios of grpc_test.go at once, and prints the result of each. The argument is a prefix for names."""

import os
import sys
import threading
import time
import traceback

import rocketmq
from rocketmq.grpc_protocol import FilterType

PREFIX = sys.argv[1]
USER = os.environ.get("ROCKETMQ_ACCESS_KEY", "")
TLS = bool(USER)
CONFIGURATION = rocketmq.ClientConfiguration(
    os.environ["ROCKETMQ_ENDPOINTS"], rocketmq.Credentials(USER, os.environ.get("ROCKETMQ_SECRET_KEY", "")),
    request_timeout=20,  # The machine may be busy.
)
INVISIBLE = 300
starting = threading.Lock()  # The library's first clients must not start concurrently.


class Checker(rocketmq.TransactionChecker):
    def check(self, message):
        return rocketmq.TransactionResolution.COMMIT


class Listener(rocketmq.MessageListener):
    def __init__(self, handle):
        self.handle = handle

    def consume(self, message):
        return rocketmq.ConsumeResult.SUCCESS if self.handle(message) else rocketmq.ConsumeResult.FAILURE


def started(kind, *args, **options):
    with starting:
        client = kind(CONFIGURATION, *args, tls_enable=TLS, **options)
        client.startup()
    time.sleep(2)  # RocketMQ refuses a consumer until its settings have arrived, which startup does not wait for.
    return client


def producer(topic):
    return started(rocketmq.Producer, (topic,), Checker())


def simple(group, topic, *expression):
    return started(rocketmq.SimpleConsumer, group, {topic: rocketmq.FilterExpression(*expression)}, await_duration=5)


def push(name, handle):
    started(rocketmq.PushConsumer, name, Listener(handle), {name: rocketmq.FilterExpression()})


def message(topic, body, properties=(), **fields):
    m = rocketmq.Message()
    m.topic, m.body = topic, body.encode()
    for key, value in properties:
        m.add_property(key, value)
    for key, value in fields.items():
        setattr(m, key, value)
    return m


def receive(consumer, count):
    messages = []
    while len(messages) < count:
        messages += consumer.receive(16, INVISIBLE) or []
    return messages


def consume(consumer, count):
    messages = receive(consumer, count)
    for m in messages:
        consumer.ack(m)
    return sorted(m.body.decode() for m in messages)


def normal(name):
    sent = producer(name).send(message(name, "größe", [("price", "5")], tag="red", keys="k1"))
    consumer = simple(name, name)
    m = receive(consumer, 1)[0]
    consumer.ack(m)
    return [m.body.decode(), m.tag, *m.keys, m.properties["price"], m.delivery_attempt, m.message_id == sent.message_id]


def filter(name):
    p = producer(name)
    for tag in "red", "green", "blue":
        p.send(message(name, tag, [("size", str(len(tag)))], tag=tag))
    by_tag = consume(simple(name, name, "red||blue"), 2)
    return [by_tag, consume(simple(name + "-sql", name, "size > 3", FilterType.SQL), 2)]


def invisible(name):
    producer(name).send(message(name, "body"))
    consumer = simple(name, name)
    first = receive(consumer, 1)[0]
    consumer.change_invisible_duration(first, 1)
    second = receive(consumer, 1)[0]
    consumer.change_invisible_duration(second, INVISIBLE)
    consumer.ack(second)
    return [first.delivery_attempt, second.delivery_attempt]


def fifo(name):
    order, failed, done = dict.fromkeys("abc", ""), set(), threading.Semaphore(0)

    def handle(m):
        body = m.body.decode()
        if body.endswith("2") and body not in failed:
            failed.add(body)
            return False
        order[m.message_group] += body[1:]
        done.release()
        return True

    push(name, handle)
    p = producer(name)
    for i in range(5):
        for group in "abc":
            p.send(message(name, f"{group}{i}", message_group=group))
    for _ in range(15):
        done.acquire()
    return list(order.values())


def delay(name):
    p, due = producer(name), int(time.time()) + 8
    p.recall_message(name, p.send(message(name, "recalled", delivery_timestamp=due)).recall_handle)
    p.send(message(name, "delayed", delivery_timestamp=due + 2))
    return [consume(simple(name, name), 1), time.time() >= due]


def transaction(name):
    p = producer(name)
    for outcome in "rollback", "commit", "checked":
        t = p.begin_transaction()
        p.send(message(name, outcome), t)
        if outcome != "checked":
            getattr(t, outcome)()
    return consume(simple(name, name), 2)


def retry(name):
    attempts = []
    push(name, lambda m: attempts.append(m.delivery_attempt))
    producer(name).send(message(name, "poison"))
    return [attempts, consume(simple(name + "-audit", "%DLQ%" + name), 1)]


def text(value):
    return "[" + " ".join(map(text, value)) + "]" if isinstance(value, list) else str(value).lower()


def run(scenario):
    try:
        sys.stdout.write(f"{scenario.__name__}: {text(scenario(PREFIX + scenario.__name__))}\n")
        sys.stdout.flush()
    except Exception:
        traceback.print_exc()
        os._exit(1)


SCENARIOS = normal, filter, invisible, fifo, delay, transaction, retry
threads = [threading.Thread(target=run, args=(s,)) for s in SCENARIOS]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
os._exit(0)
