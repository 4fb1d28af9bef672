"""A RabbitMQ client reads a topic through an attached queue (docs/queues/routing.md).

The topic user.registered must exist.
"""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.queue_declare("rewards", durable=True, arguments={"x-topic": "user.registered"})

# A message for an attached queue is a record of its topic, so the topic's other readers receive it too.
channel.basic_publish("", "rewards", "grace")

delivery, properties, body = next(channel.consume("rewards"))
print("rewards received", body.decode())
channel.basic_ack(delivery.delivery_tag)
connection.close()
