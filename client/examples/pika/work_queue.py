"""A work queue with a RabbitMQ client (docs/how-to/work-queue.md)."""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.queue_declare("invoices", durable=True)

channel.confirm_delivery()  # Each publish now waits until the message is on disk.
for number in range(1, 4):
    channel.basic_publish("", "invoices", f"invoice {number}", pika.BasicProperties(delivery_mode=2))

channel.basic_qos(prefetch_count=1)
for delivery, properties, body in channel.consume("invoices"):
    print("printed", body.decode())
    channel.basic_ack(delivery.delivery_tag)
    if body == b"invoice 3":
        break
connection.close()
