import signal
import threading

import pika

stop = threading.Event()
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: stop.set())

url = "amqp://127.0.0.1:5672/?heartbeat=10"
with pika.BlockingConnection(pika.URLParameters(url)) as connection:
    channel = connection.channel()
    channel.basic_qos(prefetch_count=100)
    for delivery, _, body in channel.consume("packing", inactivity_timeout=1):
        if delivery is not None:  # None after an idle second
            print("received", body.decode())
            channel.basic_ack(delivery.delivery_tag)  # only after the work is done
        if stop.is_set():
            break
