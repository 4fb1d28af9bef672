"""Delayed delivery with a RabbitMQ client (docs/how-to/delays-and-rates.md)."""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.exchange_declare("later", "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
channel.queue_declare("follow-ups", durable=True)
channel.queue_bind("follow-ups", "later", "follow-up")

channel.basic_publish("later", "follow-up", "second", pika.BasicProperties(headers={"x-delay": 1000}))
channel.basic_publish("later", "follow-up", "first")

deliveries = channel.consume("follow-ups")
for _ in range(2):
    delivery, properties, body = next(deliveries)
    print(body.decode())
    channel.basic_ack(delivery.delivery_tag)
connection.close()
