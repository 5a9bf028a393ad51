"""Router and dealer: two DEALER clients send requests without waiting for the replies, and two REP workers share them.

    python3 router_dealer.py CLIENT_ADDRESS WORKER_ADDRESS
"""

import sys
import threading

import zmq

# Both clients use the same request IDs, and each must still get only its own replies.
REQUEST_IDS = [b"%d" % number for number in range(10)]


def work(address: str) -> None:
    """Replies to each request with its frames in upper case."""
    with zmq.Context.instance().socket(zmq.REP) as worker:
        worker.connect(address)
        while True:
            worker.send_multipart([frame.upper() for frame in worker.recv_multipart()])


def main(client_address: str, worker_address: str) -> None:
    context = zmq.Context.instance()
    for _ in range(2):
        threading.Thread(target=work, args=[worker_address], daemon=True).start()

    with context.socket(zmq.DEALER) as alice, context.socket(zmq.DEALER) as bob:
        clients = {b"alice": alice, b"bob": bob}
        for name, client in clients.items():
            client.setsockopt(zmq.RCVTIMEO, 60_000)  # recv raises zmq.Again instead of waiting forever
            client.connect(client_address)
            for request_id in REQUEST_IDS:
                # The ID and the empty frame are the envelope, which comes back with the reply.
                client.send_multipart([request_id, b"", name, b"order " + request_id])

        for name, client in clients.items():
            replies = [client.recv_multipart() for _ in REQUEST_IDS]  # in any order
            expected = [[request_id, b"", name.upper(), b"ORDER " + request_id] for request_id in REQUEST_IDS]
            assert sorted(replies) == sorted(expected), replies
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
