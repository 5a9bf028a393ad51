"""Request and reply: a REQ client calls a REP worker, which reverses the frames of each request.

    python3 request_reply.py CLIENT_ADDRESS WORKER_ADDRESS
"""

import sys

import zmq

REQUESTS = [[b"hello"], [b""], [b"left", b"right"], [b"", b"one", b"", b"two"], [b"photo", bytes(range(256)) * 400]]


def main(client_address: str, worker_address: str) -> None:
    context = zmq.Context.instance()
    context.setsockopt(zmq.RCVTIMEO, 60_000)  # recv raises zmq.Again instead of waiting forever
    with context.socket(zmq.REQ) as client, context.socket(zmq.REP) as worker:
        client.connect(client_address)
        worker.connect(worker_address)
        for request in REQUESTS:
            client.send_multipart(request)
            worker.send_multipart(worker.recv_multipart()[::-1])
            reply = client.recv_multipart()
            assert reply == request[::-1], reply
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
