import sys

from confluent_kafka import KafkaError, KafkaException, Message, Producer


def report(error: KafkaError | None, record: Message) -> None:
    if error is not None:
        raise KafkaException(error)
    print("stored", (record.value() or b"").decode())


producer = Producer({
    "bootstrap.servers": "127.0.0.1:9092",
    "enable.idempotence": True,
    "partitioner": "murmur2_random",  # as in the other languages
    "request.timeout.ms": 3000,
    "socket.timeout.ms": 3000,
})
for item in ("tea", "milk"):
    producer.produce("carts", key="ann", value=item, on_delivery=report)
    producer.poll(0)  # calls report
if producer.flush(30) > 0:
    sys.exit("some records were not acknowledged")
