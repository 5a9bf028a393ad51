"""Runs one scenario with the package rocketmq, and exits with 0 if it passes. See released_test.go."""
import os
import queue
import sys

from rocketmq.client import Message, Producer, PushConsumer, RecvMessage

SUCCESS, RECONSUME_LATER = 0, 1
scenario, topic = sys.argv[1:]
received = queue.Queue()


def start(client):
    client.set_namesrv_addr(os.environ["NAMESRV_ADDR"])
    client.set_session_credentials(os.environ["ROCKETMQ_ACCESS_KEY"], os.environ["ROCKETMQ_SECRET_KEY"], "ALIYUN")
    client.start()
    return client


def listen(_, handle):
    m = RecvMessage(handle)
    received.put((m.body, m.reconsume_times))
    return SUCCESS if scenario == "reset" or m.reconsume_times == 2 else RECONSUME_LATER


producer = start(Producer(topic + "-producers", timeout=30000))
message = Message(topic)
message.set_body("hard")
producer.send_sync(message)

consumer = PushConsumer(topic)
consumer.set_thread_count(1)
consumer.subscribe(topic, None)
# The package's own callback raises the listener's exception into C, so its result is undefined.
consumer._register_callback(listen)
start(consumer)

wanted = {(b"hard", retries) for retries in range(3)} if scenario == "retry" else {(b"hard", 0)}
seen = []
while len(seen) < 2 or not wanted <= set(seen):
    seen.append(received.get())
    print(seen[-1], flush=True)
os._exit(0)  # A shutdown would wait for the pulls.
