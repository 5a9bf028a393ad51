"""An application of Qpid Proton, with all its links in one session. ../doc.go describes the arguments and the output.

It connects again when its connection ends, and attaches a link again when the broker ends that link.
"""
import os
import sys
import threading
from collections import Counter
from collections.abc import Callable

from proton import Connection, Delivery, Event, Link, Message
from proton.handlers import MessagingHandler
from proton.reactor import Container

_, NAME, ADDRESS = sys.argv[1:]
TARGETS = {"to-jobs": "/queues/jobs", "to-replies": "/queues/replies", "to-news": "/exchanges/news"}
SOURCES = {"from-jobs": "/queues/jobs", "from-replies": "/queues/replies"}
SEND_SECONDS = 0.05
RETRY_SECONDS = 0.3


def report(line: str) -> None:
    os.write(1, line.encode() + b"\n")


class Timer:
    def __init__(self, action: Callable[[], None]) -> None:
        self.action = action

    def on_timer_task(self, _: Event) -> None:
        self.action()


class Application(MessagingHandler):
    def __init__(self) -> None:
        super().__init__()
        self.container = Container(self)
        self.connection: Connection | None = None
        self.established = False
        self.links: dict[str, Link] = {}
        self.attaches = 0
        self.sent: Counter[str] = Counter()
        self.pending: set[str] = set()  # "LINK NUMBER" for each message without an outcome

    def on_start(self, _: Event) -> None:
        self.connect()
        self.send()

    def connect(self) -> None:
        self.connection = self.container.connect(ADDRESS, reconnect=False)
        for name in TARGETS | SOURCES:
            self.attach(name)

    def attach(self, name: str) -> None:
        if self.connection is None or name in self.links:
            return
        self.attaches += 1
        unique = f"{name} {self.attaches}"
        if name in TARGETS:
            self.links[name] = self.container.create_sender(self.connection, TARGETS[name], name=unique)
        else:
            self.links[name] = self.container.create_receiver(self.connection, SOURCES[name], name=unique)

    def send(self) -> None:
        for name, link in self.links.items():
            if name in TARGETS and link.state & Link.REMOTE_ACTIVE and link.credit > 0:
                number = self.sent[name]
                self.sent[name] += 1
                report(f"sent {name} {number + 1}")
                self.pending.add(f"{name} {number}")
                link.send(Message(body=f"{NAME}/{name}/{number}", durable=True)).key = f"{name} {number}"
        self.container.schedule(SEND_SECONDS, Timer(self.send))

    def settle(self, delivery: Delivery, outcome: str) -> None:
        self.pending.discard(delivery.key)
        report(f"outcome {delivery.key} {outcome}")

    def on_accepted(self, event: Event) -> None:
        self.settle(event.delivery, "accepted")

    def on_released(self, event: Event) -> None:
        self.settle(event.delivery, "released")

    def on_rejected(self, event: Event) -> None:
        self.settle(event.delivery, f"rejected {event.delivery.remote.condition}")

    def on_message(self, event: Event) -> None:
        report(f"got {event.link.name.split()[0]} {event.message.body}")

    def on_link_error(self, event: Event) -> None:
        name = event.link.name.split()[0]
        report(f"detached {name} {event.link.remote_condition}")
        self.links.pop(name, None)
        self.container.schedule(RETRY_SECONDS, Timer(lambda: self.attach(name)))

    on_link_closing = on_link_error

    def on_session_error(self, event: Event) -> None:
        report(f"detached session {event.session.remote_condition}")

    on_session_closing = on_session_error

    def on_connection_opened(self, _: Event) -> None:
        self.established = True

    def on_disconnected(self, event: Event) -> None:
        if self.connection is None or event.connection != self.connection:
            return
        if self.established:
            report(f"disconnected - {self.connection.remote_condition}")
        for key in self.pending:
            report(f"outcome {key} abandoned")

        self.connection.close()
        self.connection = None
        self.established = False
        self.pending.clear()
        self.links.clear()
        self.container.schedule(RETRY_SECONDS, Timer(self.connect))

    on_connection_error = on_connection_closing = on_disconnected


def end_with_input() -> None:
    sys.stdin.read()
    os._exit(0)


threading.Thread(target=end_with_input, daemon=True).start()
Application().container.run()
