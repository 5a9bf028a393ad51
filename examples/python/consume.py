import signal
import threading

from confluent_kafka import Consumer, KafkaException

stop = threading.Event()
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: stop.set())

consumer = Consumer({
    "bootstrap.servers": "127.0.0.1:9092",
    "group.id": "readers",
    "auto.offset.reset": "earliest",
    "enable.auto.offset.store": False,  # Commit only the offsets stored below.
    "socket.timeout.ms": 3000,
})
consumer.subscribe(["carts"])
try:
    while not stop.is_set():
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error():
            raise KafkaException(record.error())
        print("received", (record.value() or b"").decode())
        consumer.store_offsets(record)
finally:
    consumer.close()
