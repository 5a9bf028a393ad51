"""Binds a socket to which a cluster connects, and checks that the cluster passes on each message once and in order.

    source.py PUB|PUSH SOURCE_ADDRESS RECEIVER_ADDRESS
"""

import sys

import zmq

PROBE = [b"probe"]
READINGS = [[b"sensor", b"", b"%d" % number] for number in range(20)]


def main(source_type: str, source_address: str, receiver_address: str) -> None:
    context = zmq.Context.instance()
    receiver_type = zmq.SUB if source_type == "PUB" else zmq.PULL
    with context.socket(getattr(zmq, source_type)) as source, context.socket(receiver_type) as receiver:
        source.bind(source_address)
        receiver.connect(receiver_address)
        if receiver_type == zmq.SUB:
            receiver.subscribe(b"")
            while not receiver.poll(50):  # PUB drops messages until the subscription has arrived
                source.send_multipart(PROBE)
        # Readings are sent one at a time, so that duplicates cannot all arrive after the last one.
        for reading in READINGS:
            source.send_multipart(reading)
            received = receiver.recv_multipart()
            while received == PROBE:
                received = receiver.recv_multipart()
            assert received == reading, received


if __name__ == "__main__":
    main(*sys.argv[1:])
