"""A librdkafka consumer that prints the partition and the offset of each record, until its standard input ends."""

import sys
import threading

from confluent_kafka import Consumer, KafkaError


def main(brokers: str, group: str, topic: str) -> None:
    consumer = Consumer(
        {
            "bootstrap.servers": brokers,
            "group.id": group,
            "isolation.level": "read_committed",
            "auto.offset.reset": "error",
            "auto.commit.interval.ms": 500,
        }
    )
    watcher = threading.Thread(target=sys.stdin.read, daemon=True)
    watcher.start()
    consumer.subscribe([topic])
    while watcher.is_alive():
        message = consumer.poll(0.1)
        if message is None:
            continue
        error = message.error()
        if error is None:
            print(message.partition(), message.offset(), flush=True)
        elif error.fatal() or error.code() == KafkaError._AUTO_OFFSET_RESET:
            sys.exit(str(error))
        else:
            print(error, file=sys.stderr)
    consumer.close()  # This commits the offsets.


if __name__ == "__main__":
    main(*sys.argv[1:])
