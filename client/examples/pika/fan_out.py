"""Fan-out with a RabbitMQ client: one record of a topic reaches the queues of two services (docs/how-to/routing.md)."""
import os

import pika

SERVICES = ("rewards", "onboarding")

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.queue_declare("signups", durable=True, arguments={"x-queue-type": "stream"})  # A stream is a topic of one partition.
for queue in SERVICES:
    channel.queue_declare(queue, durable=True, arguments={"x-topic": "signups"})

# Publish to the topic. A message that is sent to an attached queue would reach that queue alone.
channel.confirm_delivery()
channel.basic_publish("", "signups", "grace")

for queue in SERVICES:
    delivery, properties, body = next(channel.consume(queue))
    print(queue, "received", body.decode())
    channel.basic_ack(delivery.delivery_tag)
    channel.cancel()
connection.close()
