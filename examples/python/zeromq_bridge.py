"""Stores the messages of ZeroMQ sockets in a durable queue.

    pip install pika pyzmq                # Debian, Ubuntu: apt-get install python3-pika python3-zmq
    python3 zeromq_bridge.py amqp://127.0.0.1:5672 --queue jobs

PUSH sockets connect to --pull. They get no acknowledgement, so messages in transit are lost if the bridge fails.
REQ sockets connect to --rep. They receive "stored" once a majority of the queue's replicas has the message on disk, and
should send the message again if they receive "refused" or no reply. The parts of a multipart message are joined.

The bridge exits if it loses its broker, so run it under a supervisor.
"""

import argparse
import sys

import pika
import pika.exceptions
import zmq
from pika.adapters.blocking_connection import BlockingChannel

MAX_PART_BYTES: int = 1 << 20  # ZeroMQ disconnects a peer that sends a larger part


def store(channel: BlockingChannel, queue: str, body: bytes) -> bool:
    """Publishes a message, waits for its confirm, and reports whether the queue accepted it."""
    try:
        channel.basic_publish("", queue, body, mandatory=True)
    except (pika.exceptions.NackError, pika.exceptions.UnroutableError) as error:
        print(f"the queue refused a message: {error!r}", file=sys.stderr)
        return False
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description="Stores the messages of ZeroMQ sockets in a durable queue.")
    parser.add_argument("url", nargs="?", default="amqp://127.0.0.1:5672")
    parser.add_argument("--queue", default="jobs")
    parser.add_argument("--pull", default="tcp://127.0.0.1:5557", help="the endpoint for PUSH sockets")
    parser.add_argument("--rep", default="tcp://127.0.0.1:5558", help="the endpoint for REQ sockets")
    args = parser.parse_args()

    connection = pika.BlockingConnection(pika.URLParameters(args.url))
    channel = connection.channel()
    channel.queue_declare(args.queue, durable=True)
    channel.confirm_delivery()

    context = zmq.Context()
    poller = zmq.Poller()
    for kind, endpoint in ((zmq.PULL, args.pull), (zmq.REP, args.rep)):
        socket = context.socket(kind)
        socket.setsockopt(zmq.MAXMSGSIZE, MAX_PART_BYTES)
        socket.bind(endpoint)
        poller.register(socket, zmq.POLLIN)

    while True:
        for socket, _ in poller.poll(timeout=1000):
            stored = store(channel, args.queue, b"".join(socket.recv_multipart()))
            if socket.type == zmq.REP:
                socket.send(b"stored" if stored else b"refused")
        connection.process_data_events(0)  # sends AMQP heartbeats while the sockets are idle


if __name__ == "__main__":
    main()
