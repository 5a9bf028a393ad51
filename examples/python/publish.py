import pika

url = "amqp://127.0.0.1:5672/?heartbeat=10"
with pika.BlockingConnection(pika.URLParameters(url)) as connection:
    channel = connection.channel()
    channel.confirm_delivery()  # basic_publish now waits, and raises an exception if it fails.
    channel.basic_publish("orders", "order.new", b"bread", mandatory=True)
    print("stored bread")
