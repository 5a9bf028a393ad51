"""Publish and subscribe: each SUB socket receives, in order, the messages whose first frame starts with its prefix.

    python3 publish_subscribe.py PUBLISHER_ADDRESS SUBSCRIBER_ADDRESS
"""

import sys

import zmq

PROBE = [b"weather.probe"]
EVENTS = [
    [b"weather.oslo", b"snow"],
    [b"traffic.oslo", b"weather.related delays"],
    [b"weather.rome sunny"],
    [b"weather"],
    [b"", b"no subject"],
    [b"weather.lima", b"", b"fog", b""],
]


def main(publisher_address: str, subscriber_address: str) -> None:
    context = zmq.Context.instance()
    context.setsockopt(zmq.RCVTIMEO, 60_000)  # recv raises zmq.Again instead of waiting forever
    with context.socket(zmq.PUB) as publisher, context.socket(zmq.SUB) as weather, context.socket(zmq.SUB) as archive:
        publisher.connect(publisher_address)
        subscribers = {b"weather.": weather, b"": archive}
        for prefix, subscriber in subscribers.items():
            subscriber.connect(subscriber_address)
            subscriber.subscribe(prefix)
            # ZeroMQ does not confirm a subscription. It is in effect once a message has arrived.
            while not subscriber.poll(50):
                publisher.send_multipart(PROBE)

        for event in EVENTS:
            publisher.send_multipart(event)

        for prefix, subscriber in subscribers.items():
            expected = [event for event in EVENTS if event[0].startswith(prefix)]
            received: list[list[bytes]] = []
            while len(received) < len(expected):
                event = subscriber.recv_multipart()
                if event != PROBE:
                    received.append(event)
            assert received == expected, received
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
