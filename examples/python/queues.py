"""Publishes three messages to an exchange, and consumes them from a bound queue.

    pip install pika                      # Debian, Ubuntu: apt-get install python3-pika
    python3 queues.py amqp://127.0.0.1:5672
"""

import sys

import pika

url = sys.argv[1] if len(sys.argv) > 1 else "amqp://127.0.0.1:5672"
connection = pika.BlockingConnection(pika.URLParameters(url + "?heartbeat=10"))  # detects a frozen broker after about 20 s
channel = connection.channel()

channel.exchange_declare("orders", "topic", durable=True)
channel.queue_declare("packing", durable=True)
channel.queue_bind("packing", "orders", "order.*")

channel.confirm_delivery()  # basic_publish now returns when a majority has the message on disk
for order in ("tea", "milk", "bread"):
    # mandatory raises an error if the message is unroutable
    channel.basic_publish("orders", "order.new", order.encode(), mandatory=True)
    print(f"published {order}")

channel.basic_qos(prefetch_count=100)  # at most 100 unacknowledged messages
taken = 0
for method, properties, body in channel.consume("packing", inactivity_timeout=30):
    if method is None:
        sys.exit("no message came in time")
    print(f"took {body.decode()}")
    channel.basic_ack(method.delivery_tag)  # acknowledge only after the work is done
    taken += 1
    if taken == 3:
        break
channel.cancel()
connection.close()
