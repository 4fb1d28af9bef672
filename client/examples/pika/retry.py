"""Retries with back-off and a dead letter, with a RabbitMQ client (docs/how-to/work-queue.md)."""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.queue_declare("sms.failed", durable=True)
channel.queue_declare("sms", durable=True, arguments={
    "x-queue-type": "quorum",
    "x-delivery-limit": 2,  # Two redeliveries make three attempts.
    "x-delayed-retry-type": "failed",
    "x-delayed-retry-min": 100,
    "x-delayed-retry-max": 1000,
    "x-dead-letter-exchange": "",
    "x-dead-letter-routing-key": "sms.failed",
})
channel.basic_publish("", "sms", "your code is 1234")

deliveries = channel.consume("sms")
for attempt in (1, 2, 3):
    delivery, properties, body = next(deliveries)
    print("attempt", attempt, "failed")
    channel.basic_reject(delivery.delivery_tag, requeue=True)  # basic_nack would not count a failure.
channel.cancel()

delivery, properties, body = next(channel.consume("sms.failed"))
print("dead letter:", properties.headers["x-death"][0]["reason"])
channel.basic_ack(delivery.delivery_tag)
connection.close()
