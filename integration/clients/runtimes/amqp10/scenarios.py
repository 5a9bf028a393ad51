"""The arguments and the assertions that the Python programs share. The protocol is documented in ../doc.go."""

import random
import sys
import traceback
from collections.abc import Callable

PUBLISH_TO, CONSUME_FROM, PREFIX, *NAMES = sys.argv[1:]
LARGE_BODY = random.Random(1).randbytes(3 << 20)  # needs several frames


def run(*scenarios: Callable[[str], None]) -> None:
    """Runs the requested scenarios. It continues after a failure."""
    by_name = {scenario.__name__: scenario for scenario in scenarios}
    for name in NAMES:
        try:
            by_name[name](PREFIX + name)
            print("ok", name, flush=True)
        except BaseException:  # the base class of the errors of RabbitMQ's client
            traceback.print_exc()


def equal(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got!r:.200}, want {want!r:.200}")


def fails(text: str, action: Callable[[], object]) -> None:
    """Checks that action raises an exception whose description contains text."""
    try:
        action()
    except BaseException as error:
        if text not in repr(error):
            raise
    else:
        raise AssertionError(f"got no exception, want {text}")
