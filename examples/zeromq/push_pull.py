"""Push and pull: a PUSH socket sends tasks, and each task reaches one of two PULL workers.

    python3 push_pull.py SENDER_ADDRESS WORKER_ADDRESS
"""

import sys

import zmq

TASKS = [[b"resize", b"photo %d" % number] for number in range(100)]
TASKS += [[b"clean up"], [b""], [b"", b""], [b"merge", b"", b"photo 1", b"photo 2", b""]]


def main(sender_address: str, worker_address: str) -> None:
    context = zmq.Context.instance()
    with context.socket(zmq.PUSH) as sender, context.socket(zmq.PULL) as first, context.socket(zmq.PULL) as second:
        sender.connect(sender_address)
        for task in TASKS:
            sender.send_multipart(task)

        workers = zmq.Poller()
        for worker in (first, second):
            worker.connect(worker_address)
            workers.register(worker, zmq.POLLIN)
        done: list[list[bytes]] = []
        while len(done) < len(TASKS):
            ready = workers.poll(60_000)
            assert ready, f"only {len(done)} tasks arrived"
            done += [worker.recv_multipart() for worker, _ in ready]
        assert sorted(done) == sorted(TASKS), done
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
