"""One socket of TestZeroMQFaults. The arguments are its role, its name and its address.

Every message starts with a unique ID. An output line has an ID, followed by the answer if the socket is a client.
The sleeps only limit the load.
"""
import itertools
import os
import sys
import time

import zmq

ROLE, NAME, ADDRESS = sys.argv[1:]
TIMEOUT_MILLIS = 2000
PIPELINE = 8
OVERSIZED = os.urandom(40_000)


def report(*fields: bytes) -> None:
    os.write(1, b" ".join(fields) + b"\n")


def connect(kind: int) -> "zmq.Socket[bytes]":
    socket = zmq.Context.instance().socket(kind)
    socket.linger = 0
    socket.connect(ADDRESS)
    return socket


def message_id(number: int) -> bytes:
    return f"{NAME}-{number:08}".encode()


def message(number: int) -> bytes:
    """Some messages exceed the size limit of their topic, so that refusals occur between confirmations."""
    if "calls" not in NAME and number % 13 == 0:
        return message_id(number) + b" " + OVERSIZED
    return message_id(number)


def req() -> None:
    """Has no REQ_CORRELATE, so it depends on the broker to drop the replies to earlier requests."""
    socket = connect(zmq.REQ)
    for number in itertools.count():
        socket.send(message(number))
        if socket.poll(TIMEOUT_MILLIS):
            report(message_id(number), socket.recv())
        else:
            report(message_id(number), b"timeout")
            socket.close()
            socket = connect(zmq.REQ)
        if "calls" not in NAME:  # A caller always has a request open, which a late reply could be mistaken for.
            time.sleep(0.04)


def dealer() -> None:
    """Uses the same envelopes as all other dealers, and also reports late and repeated answers."""
    socket = connect(zmq.DEALER)
    for first in itertools.count(step=PIPELINE):
        waiting = set(range(first, first + PIPELINE))
        for number in sorted(waiting):
            socket.send_multipart([b"%d" % number, b"", message(number)])
        while waiting and socket.poll(TIMEOUT_MILLIS):
            envelope, _, answer = socket.recv_multipart()
            report(message_id(int(envelope)), answer)
            waiting.discard(int(envelope))
        time.sleep(0.25)


def worker() -> None:
    socket = connect(zmq.REP)
    while True:
        request = socket.recv()
        if "calls" in NAME:
            time.sleep(0.01)
        report(request)
        socket.send(request)


def holder() -> None:
    """A worker that holds its first request from a REQ socket until its input ends."""
    socket = connect(zmq.REP)
    has_held = False
    while True:
        request = socket.recv()
        if request.startswith(b"req") and not has_held:
            report(request, b"held")
            sys.stdin.read()
            has_held = True
        else:
            report(request)
        socket.send(request)


def subscriber() -> None:
    socket = connect(zmq.SUB)
    socket.subscribe(b"")
    while True:
        report(socket.recv().split()[0])


def source() -> None:
    socket = zmq.Context.instance().socket(zmq.PUB)
    socket.bind(ADDRESS)
    for number in itertools.count():
        report(message_id(number))
        socket.send(message_id(number))
        time.sleep(0.01)


{role.__name__: role for role in (req, dealer, worker, holder, subscriber, source)}[ROLE]()
