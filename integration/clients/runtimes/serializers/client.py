"""Runs a job of TestSerializers with the serializers of confluent-kafka. The argument is write or read."""

import base64
import json
import os
import sys
from typing import Any

import confluent_kafka
from confluent_kafka import schema_registry
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

Case = dict[str, Any]

# In old releases, only the Avro deserializer fetches the writer's schema.
OLD = not hasattr(schema_registry, "header_schema_id_serializer")

job = json.load(sys.stdin)
kafka = {"bootstrap.servers": ",".join(job["Brokers"])}
http = {"url": job["Registry"]}
if job["CAFile"]:
    kafka |= {
        "security.protocol": "SASL_SSL", "ssl.ca.location": job["CAFile"], "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": job["User"], "sasl.password": job["Password"],
    }
    http |= {"ssl.ca.location": job["CAFile"], "basic.auth.user.info": f"{job['User']}:{job['Password']}"}
    os.environ["REQUESTS_CA_BUNDLE"] = job["CAFile"]  # in old releases, it overrides ssl.ca.location
registry = schema_registry.SchemaRegistryClient(http)
files = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(job["Descriptors"])).file
pool = message_factory.GetMessages(files)["shop.Order"].DESCRIPTOR.file.pool


def message_class(case: Case) -> type:
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(case["Message"]))


def serialize(case: Case, context: SerializationContext) -> bytes:
    conf = {"normalize.schemas": case["Normalize"]}
    if case["Header"]:
        conf["schema.id.serializer"] = schema_registry.header_schema_id_serializer
    if case["Type"] == "PROTOBUF":
        message = json_format.ParseDict(case["Value"], message_class(case)())
        return ProtobufSerializer(type(message), registry, conf | {"use.deprecated.format": False})(message, context)
    name, imported = case["Import"], schema_registry.Schema(case["ImportText"], case["Type"])
    registry.register_schema(name, imported)
    reference = schema_registry.SchemaReference(name, name, registry.lookup_schema(name, imported).version)
    schema = schema_registry.Schema(case["Text"], case["Type"], [reference])
    if case["Type"] == "AVRO":
        return AvroSerializer(registry, schema, conf=conf)(case["Value"], context)
    return JSONSerializer(schema, registry, conf=conf)(case["Value"], context)


def deserialize(case: Case, data: bytes, context: SerializationContext) -> Any:
    if case["Type"] == "AVRO":
        return AvroDeserializer(registry)(data, context)
    if case["Type"] == "JSON":
        schema = registry.get_latest_version(context.topic + "-value").schema if OLD else None
        return JSONDeserializer(schema, schema_registry_client=registry)(data, context)
    more = {} if OLD else {"schema_registry_client": registry}
    deserializer = ProtobufDeserializer(message_class(case), {"use.deprecated.format": False}, **more)
    return json_format.MessageToDict(deserializer(data, context))


def write() -> None:
    errors = []
    producer = confluent_kafka.Producer(kafka | {"enable.idempotence": True})
    for topic, case in job["Topics"].items():
        context = SerializationContext(topic, MessageField.VALUE, [])
        value = serialize(case, context)
        producer.produce(topic, value, headers=context.headers, on_delivery=lambda error, _: errors.append(error))
    if producer.flush() or any(errors):
        sys.exit(str(errors))


def read() -> None:
    consumer = confluent_kafka.Consumer(kafka | {
        "group.id": "python", "enable.auto.commit": False, "fetch.wait.max.ms": 50,
    })
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0) for topic in job["Topics"]])
    values = {}
    while len(values) < len(job["Topics"]):
        record = consumer.poll()
        if record.error():
            raise confluent_kafka.KafkaException(record.error())
        topic = record.topic()
        context = SerializationContext(topic, MessageField.VALUE, record.headers())
        try:
            values[topic] = deserialize(job["Topics"][topic], record.value(), context)
        except Exception as error:
            values[topic] = repr(error)
    consumer.close()
    json.dump(values, sys.stdout)


{"write": write, "read": read}[sys.argv[1]]()
