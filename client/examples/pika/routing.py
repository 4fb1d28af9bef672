"""A subscriber with a temporary queue on a topic exchange (docs/how-to/routing.md)."""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
channel.exchange_declare("prices", "topic", durable=True)
queue = channel.queue_declare("", exclusive=True).method.queue  # The queue ends with the connection.
channel.queue_bind(queue, "prices", "metal.*")

channel.basic_publish("prices", "grain.wheat", "210")
channel.basic_publish("prices", "metal.copper", "9400")

delivery, properties, body = next(channel.consume(queue, auto_ack=True))
print(delivery.routing_key, body.decode())
connection.close()
