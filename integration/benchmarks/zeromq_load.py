"""The programs of the section zeromq. PATTERN is push, publish or request.

    proxy PATTERN FRONT BACK         runs zmq.proxy between two addresses
    load PATTERN FRONT BACK COUNT    sends to FRONT while a second process receives from BACK, and prints JSON

The proxy uses CURVE if the environment has its CURVE_SECRETKEY, and the load if it has a CURVE_SERVERKEY.
"""
import json
import multiprocessing
import os
import statistics
import sys
import time
from collections.abc import Callable
from multiprocessing.connection import Connection

import zmq

BODY = os.urandom(100)
START, END = os.urandom(16), b""
TIMEOUT_MILLIS = 60_000

# The socket types of the sender, the proxy's two sides, and the receiver.
PATTERNS = {
    "push": (zmq.PUSH, zmq.PULL, zmq.PUSH, zmq.PULL),
    "publish": (zmq.PUB, zmq.XSUB, zmq.XPUB, zmq.SUB),
    "request": (zmq.REQ, zmq.ROUTER, zmq.DEALER, zmq.REP),
}


def new_socket(kind: int) -> "zmq.Socket[bytes]":
    socket = zmq.Context.instance().socket(kind)
    socket.sndtimeo = socket.rcvtimeo = TIMEOUT_MILLIS
    socket.linger = 0
    if kind in (zmq.PUB, zmq.XPUB):
        socket.set(zmq.XPUB_NODROP, 1)  # Block instead of dropping, so that every message can be counted.
    if kind == zmq.SUB:
        socket.subscribe(b"")
    if secret := os.environ.get("CURVE_SECRETKEY"):
        socket.curve_secretkey = secret.encode()
        socket.curve_server = True
    elif server := os.environ.get("CURVE_SERVERKEY"):
        socket.curve_publickey, socket.curve_secretkey = zmq.curve_keypair()
        socket.curve_serverkey = server.encode()
    return socket


def receive(kind: int, address: str, sender: Connection) -> None:
    """Reports its first message, and then the number of messages between START and END with their CPU time."""
    socket = new_socket(kind)
    socket.connect(address)

    def echo() -> bytes:
        message = socket.recv()
        socket.send(message)
        return message

    recv: Callable[[], bytes] = socket.recv
    if kind == zmq.REP:
        recv = echo
    recv()
    sender.send(None)
    while recv() != START:
        pass
    count, cpu = 0, time.process_time()
    while recv():
        count += 1
    sender.send((count, time.process_time() - cpu))
    socket.context.destroy(linger=TIMEOUT_MILLIS)


def load(pattern: str, front: str, back: str, count: int) -> None:
    kind, _, _, receiver_kind = PATTERNS[pattern]
    reports, writer = multiprocessing.Pipe(duplex=False)
    receiver = multiprocessing.get_context("fork").Process(
        target=receive, args=(receiver_kind, back, writer), daemon=True)
    receiver.start()
    writer.close()
    socket = new_socket(kind)
    socket.connect(front)
    latencies = []

    def request(message: bytes) -> None:
        sent = time.perf_counter()
        socket.send(message)
        socket.recv()
        latencies.append(time.perf_counter() - sent)

    # The base class has the compiled method. Its wrapper in Python would slow the sender down.
    send: Callable[[bytes], object] = super(zmq.Socket, socket).send
    if kind == zmq.REQ:
        send = request
    while not reports.poll(0.05):
        send(b"probe")
    reports.recv()
    send(START)
    start, cpu = time.perf_counter(), time.process_time()
    for _ in range(count):
        send(BODY)
    send(END)
    received, receiver_cpu = reports.recv()
    seconds, cpu = time.perf_counter() - start, time.process_time() - cpu + receiver_cpu
    receiver.join()
    if received != count:
        sys.exit(f"sent {count} messages, but received {received}")
    print(json.dumps({"Seconds": seconds, "CPUSeconds": cpu, "LatencySeconds": statistics.median(latencies or [0])}))


def proxy(pattern: str, front: str, back: str) -> None:
    frontend, backend = map(new_socket, PATTERNS[pattern][1:3])
    frontend.bind(front)
    backend.bind(back)
    zmq.proxy(frontend, backend)


if sys.argv[1] == "proxy":
    proxy(*sys.argv[2:])
else:
    load(sys.argv[2], sys.argv[3], sys.argv[4], int(sys.argv[5]))
