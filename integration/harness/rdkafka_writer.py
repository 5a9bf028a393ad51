"""A harness.Writer that uses librdkafka without retries. The arguments are the brokers and the topic.

It calls the C library directly, because confluent_kafka does not expose the persistence status of a message.
"""
import os
import sys
import threading
from ctypes import CDLL, CFUNCTYPE, POINTER, Structure, c_int, c_int32, c_int64, c_size_t, c_void_p, create_string_buffer

PRODUCER, COPY = 0, 2
OUTCOMES = ["not-stored", "unknown", "stored"]  # NOT_PERSISTED, POSSIBLY_PERSISTED and PERSISTED

lib = CDLL("librdkafka.so.1")
for constructor in lib.rd_kafka_conf_new, lib.rd_kafka_new, lib.rd_kafka_topic_new:
    constructor.restype = c_void_p


class Message(Structure):
    _fields_ = [("err", c_int), ("topic", c_void_p), ("partition", c_int32), ("payload", c_void_p), ("len", c_size_t),
                ("key", c_void_p), ("key_len", c_size_t), ("offset", c_int64)]


def report(partition, outcome, offset):
    os.write(1, f"{partition} {outcome} {offset}\n".encode())


@CFUNCTYPE(None, c_void_p, POINTER(Message), c_void_p)
def delivered(_client, message, _opaque):
    report(message.contents.partition, OUTCOMES[lib.rd_kafka_message_status(message)], message.contents.offset)


def connect(brokers):
    conf, error = c_void_p(lib.rd_kafka_conf_new()), create_string_buffer(512)
    settings = {"bootstrap.servers": brokers, "retries": "0", "message.timeout.ms": "10000", "log_level": "0",
                "allow.auto.create.topics": "false", "reconnect.backoff.max.ms": "500"}
    for name, value in settings.items():
        if lib.rd_kafka_conf_set(conf, name.encode(), value.encode(), error, c_size_t(len(error))):
            sys.exit(error.value.decode())
    lib.rd_kafka_conf_set_dr_msg_cb(conf, delivered)
    return c_void_p(lib.rd_kafka_new(PRODUCER, conf, error, c_size_t(len(error))) or sys.exit(error.value.decode()))


def poll(client):
    while True:
        lib.rd_kafka_poll(client, 1000)


def main():
    client = connect(sys.argv[1])
    topic = c_void_p(lib.rd_kafka_topic_new(client, sys.argv[2].encode(), None))
    threading.Thread(target=poll, args=(client,), daemon=True).start()
    for line in sys.stdin.buffer:
        partition, value = line.split()
        if lib.rd_kafka_produce(topic, int(partition), COPY, value, c_size_t(len(value)), None, c_size_t(0), None):
            report(int(partition), "not-stored", -1)
    os._exit(0)  # without waiting for the library's threads


main()
