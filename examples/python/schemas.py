"""Writes two Avro records and reads them back, with the schema in Balsa's registry.

    pip install 'confluent-kafka[avro]'
    python3 schemas.py 127.0.0.1:9092 http://127.0.0.1:9644/registry
    balsa consume purchases --decode
"""

import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

SCHEMA = """{
  "type": "record", "name": "Purchase", "namespace": "shop",
  "fields": [{"name": "item", "type": "string"}, {"name": "count", "type": "int"}]
}"""

brokers: str = sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:9092"
url: str = sys.argv[2] if len(sys.argv) > 2 else "http://127.0.0.1:9644/registry"
topic = "purchases"

registry = SchemaRegistryClient({"url": url})
serialize = AvroSerializer(registry, SCHEMA)  # registers the schema under the subject purchases-value
deserialize = AvroDeserializer(registry)      # fetches the schema that each record names
context = SerializationContext(topic, MessageField.VALUE)


def delivered(error: KafkaError | None, record: Message) -> None:
    if error is not None:
        raise KafkaException(error)


producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True})
for purchase in ({"item": "tea", "count": 2}, {"item": "milk", "count": 1}):
    producer.produce(topic, key="ada", value=serialize(purchase, context), on_delivery=delivered)
if producer.flush(30) > 0:
    sys.exit("some records were not acknowledged in time")

consumer = Consumer({"bootstrap.servers": brokers, "group.id": "billing", "auto.offset.reset": "earliest"})
consumer.subscribe([topic])
try:
    for _ in range(2):
        record = consumer.poll(30)
        if record is None:
            sys.exit("no record came in time")
        if record.error():
            raise KafkaException(record.error())
        print("read", deserialize(record.value(), context))
finally:
    consumer.close()
