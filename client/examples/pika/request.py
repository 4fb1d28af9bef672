"""Calls the service on the queue uppercase, with direct reply-to (docs/how-to/request-reply.md)."""
import os

import pika

nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
connection = pika.BlockingConnection(nodes)
channel = connection.channel()
REPLY_TO = "amq.rabbitmq.reply-to"


def on_reply(channel, delivery, properties, body):
    print(f"reply to {properties.correlation_id}: {body.decode()}")
    channel.stop_consuming()


channel.basic_consume(REPLY_TO, on_reply, auto_ack=True)
request = pika.BasicProperties(reply_to=REPLY_TO, correlation_id="call-1", expiration="30000")
channel.basic_publish("", "uppercase", "from pika", request)
connection.call_later(30, channel.stop_consuming)
channel.start_consuming()
connection.close()
