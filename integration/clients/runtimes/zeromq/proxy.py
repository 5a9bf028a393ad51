"""Runs zmq.proxy until it is killed.

    proxy.py FRONT_TYPE FRONT_ADDRESS BACK_TYPE BACK_ADDRESS
"""

import sys

import zmq


def main(front_type: str, front_address: str, back_type: str, back_address: str) -> None:
    context = zmq.Context.instance()
    with context.socket(getattr(zmq, front_type)) as front, context.socket(getattr(zmq, back_type)) as back:
        front.bind(front_address)
        back.bind(back_address)
        zmq.proxy(front, back)


if __name__ == "__main__":
    main(*sys.argv[1:])
