"""Runs a program of examples/zeromq, with a login for all its sockets if there is one. See ../doc.go."""

import os
import runpy
import sys
from pathlib import Path

import zmq

if os.environ.get("TEST_USER"):
    context = zmq.Context.instance()
    context.setsockopt(zmq.PLAIN_USERNAME, os.environ["TEST_USER"].encode())
    context.setsockopt(zmq.PLAIN_PASSWORD, os.environ["TEST_PASSWORD"].encode())
if os.environ.get("CURVE_SERVERKEY"):
    for option in "CURVE_SERVERKEY", "CURVE_PUBLICKEY", "CURVE_SECRETKEY":
        zmq.Context.instance().setsockopt(getattr(zmq, option), os.environ[option].encode())
pattern = sys.argv.pop(1)
repository = Path(__file__).resolve().parents[4]
runpy.run_path(f"{repository}/examples/zeromq/{pattern}.py", run_name="__main__")
