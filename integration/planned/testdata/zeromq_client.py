"""One ZeroMQ socket with default options. ../doc.go describes the arguments and the output.

The sleeps only limit the load.
"""
import itertools
import os
import sys
import threading
import time

import zmq
from zmq.utils.monitor import recv_monitor_message

ROLE, NAME, ADDRESS = sys.argv[1:]
REPLY_TIMEOUT_SECONDS = 3
SLOW = threading.Event()


def report(line: str) -> None:
    os.write(1, line.encode() + b"\n")


def message(number: int) -> bytes:
    return f"{NAME}/socket/{number}".encode()


def watch(monitor: "zmq.Socket[bytes]", lost: threading.Event) -> None:
    """Reports the end of each connection that has completed its handshake."""
    established = False
    while (event := recv_monitor_message(monitor)["event"]) != zmq.EVENT_MONITOR_STOPPED:
        if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
            established = True
        elif event == zmq.EVENT_DISCONNECTED and established:
            established = False
            report("disconnected - by the broker")
            lost.set()
    monitor.close()


MONITORS = (f"inproc://monitor-{number}" for number in itertools.count())


def open_socket(kind: int, binds: bool = False) -> "tuple[zmq.Socket[bytes], threading.Event]":
    """Returns a socket, and an event that is set when it loses a connection."""
    socket = zmq.Context.instance().socket(kind)
    lost = threading.Event()
    threading.Thread(target=watch, args=(socket.get_monitor_socket(addr=next(MONITORS)), lost), daemon=True).start()
    if binds:
        socket.bind(ADDRESS)
    else:
        socket.connect(ADDRESS)
    return socket, lost


def push(socket: "zmq.Socket[bytes]", burst: int, pause: float) -> None:
    for first in itertools.count(step=burst):
        for number in range(first, first + burst):
            socket.send(message(number))
        report(f"sent socket {first + burst}")
        time.sleep(pause)


def pusher() -> None:
    push(open_socket(zmq.PUSH)[0], burst=5, pause=0.05)


def source() -> None:
    """Sends often enough to have messages in transit whenever its connection is replaced."""
    push(open_socket(zmq.PUSH, binds=True)[0], burst=20, pause=0.01)


def request(timeout: float) -> None:
    """Replaces the socket when it gives up a request, as the ZeroMQ guide recommends."""
    socket, lost = open_socket(zmq.REQ)
    for number in itertools.count():
        report(f"sent socket {number + 1}")
        socket.send(message(number))
        deadline = time.monotonic() + timeout
        while not socket.poll(100) and not lost.is_set() and time.monotonic() < deadline:
            pass

        if socket.poll(0):
            answer = socket.recv()
            report(f"outcome socket {number} {'answered' if answer == message(number) else answer.decode()}")
        else:
            report(f"outcome socket {number} abandoned")
            socket.disable_monitor()
            socket.close(linger=0)
            socket, lost = open_socket(zmq.REQ)
        time.sleep(0.05)


def confirmed() -> None:
    """Has no timeout, so that the test notices a request that gets no answer on a healthy connection."""
    request(timeout=float("inf"))


def caller() -> None:
    """Needs a timeout, because a worker's reply can be lost."""
    request(REPLY_TIMEOUT_SECONDS)


def replier() -> None:
    socket, _ = open_socket(zmq.REP)
    while True:
        body = socket.recv()
        report(f"got socket {body.decode()}")
        socket.send(body)


def puller() -> None:
    """Is slower than the broker, so that its buffer is always full."""
    socket, _ = open_socket(zmq.PULL)
    while True:
        for _ in range(10):
            report(f"got socket {socket.recv().decode()}")
        time.sleep(0.1 if SLOW.is_set() else 0.01)


def subscriber() -> None:
    socket, _ = open_socket(zmq.SUB)
    socket.subscribe(b"")
    while True:
        report(f"got socket {socket.recv().decode()}")


def follow_input() -> None:
    for line in sys.stdin:
        if line == "slow\n":
            SLOW.set()
        else:
            SLOW.clear()
    os._exit(0)


threading.Thread(target=follow_input, daemon=True).start()
{role.__name__: role for role in (pusher, source, confirmed, caller, replier, puller, subscriber)}[ROLE]()
