"""Writes three records and reads them back as a consumer group.

    pip install confluent-kafka          # Debian, Ubuntu: apt-get install python3-confluent-kafka
    python3 example.py 127.0.0.1:9092
"""

import sys

from confluent_kafka import Consumer, KafkaException, Producer

brokers = sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:9092"
topic = "greetings"

producer = Producer({
    "bootstrap.servers": brokers,
    "enable.idempotence": True,  # retries create no duplicates; implies acks=all
    "linger.ms": 5,              # collects records into larger batches
    "request.timeout.ms": 3000,  # the time to detect a frozen broker
    "socket.timeout.ms": 3000,
})


def delivered(error, record):
    if error is not None:
        raise KafkaException(error)
    print(f"wrote {record.value().decode()} to partition {record.partition()} at offset {record.offset()}")


for greeting in ("hello", "bonjour", "hallo"):
    producer.produce(topic, key="greeting", value=greeting, on_delivery=delivered)
if producer.flush(30) > 0:
    sys.exit("some records were not acknowledged in time")

consumer = Consumer({
    "bootstrap.servers": brokers,
    "group.id": "readers",
    "auto.offset.reset": "earliest",  # where a new group starts
    "enable.auto.commit": False,      # offsets are committed below, after the work is done
    "socket.timeout.ms": 3000,
})
consumer.subscribe([topic])
try:
    for _ in range(3):
        record = consumer.poll(30)
        if record is None:
            sys.exit("no record came in time")
        if record.error():
            raise KafkaException(record.error())
        print(f"read {record.value().decode()}")
        consumer.commit(record, asynchronous=False)
finally:
    consumer.close()  # leaves the group, so that another member takes over at once
