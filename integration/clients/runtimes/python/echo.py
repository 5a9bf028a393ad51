"""An echo client with librdkafka. The protocol is documented in ../doc.go. Further arguments are producer settings."""

import os
import sys
import threading
from typing import NoReturn, Optional

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition


def say(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def fail(error: object) -> NoReturn:
    print(error, file=sys.stderr, flush=True)
    os._exit(1)


def consume(consumer: Consumer, stop: threading.Event) -> None:
    while not stop.is_set():
        message = consumer.poll(0.2)
        if message is None:
            continue
        if message.error():
            fail(message.error())
        say(f"got {message.value().decode()}")
    consumer.close()


def delivered(error: Optional[KafkaError], _message: Message) -> None:
    if error:
        fail(error)


def main(brokers: str, topic: str, *settings: str) -> None:
    common = {"bootstrap.servers": brokers, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}
    producer = Producer({**common, **dict(setting.split("=") for setting in settings)})
    consumer = Consumer({**common, "group.id": topic, "enable.auto.commit": False, "auto.offset.reset": "error"})
    partitions = consumer.list_topics(topic).topics[topic].partitions
    consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in partitions])
    stop = threading.Event()
    reader = threading.Thread(target=consume, args=(consumer, stop), daemon=True)
    reader.start()
    say("ok")
    for line in sys.stdin:
        if line.strip() == "stop":
            stop.set()
            reader.join()
        else:
            partition, value = line.split()
            producer.produce(topic, value, partition=int(partition), on_delivery=delivered)
            producer.flush()
        say("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
