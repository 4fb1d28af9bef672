"""The consumer that the programs of docs/queues/from-pulsar.md share. The topic `readings` must exist."""
import os
import sys

import pika

NODES = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]


class Subscriber:
    """Has its own connection to a subscription, which is a queue that is attached to the topic."""

    def __init__(self, subscription, arguments=(), prefetch=10, exclusive=False):
        self.subscription, self.inbox, self.tags = subscription, [], {}
        self.connection = pika.BlockingConnection(NODES)
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.channel.queue_declare(subscription, durable=True, arguments={"x-topic": "readings", **dict(arguments)})
        self.channel.basic_qos(prefetch_count=prefetch)
        self.channel.basic_consume(subscription, self.on_message, exclusive=exclusive)

    def on_message(self, channel, delivery, properties, body):
        self.inbox.append(body.decode())
        self.tags[body.decode()] = delivery.delivery_tag

    def produce(self, *bodies, key="none"):
        """Appends records to the topic, as any Kafka producer could."""
        for body in bodies:
            self.channel.basic_publish("", self.subscription, body, pika.BasicProperties(headers={"flotilla-key": key}))

    def receive(self):
        for _ in range(30):
            if self.inbox:
                return self.inbox.pop(0)
            self.connection.process_data_events(time_limit=1)
        sys.exit(f"no message arrived from {self.subscription}")

    def acknowledge(self, body):
        self.channel.basic_ack(self.tags.pop(body))

    def process(self):
        """Receives and acknowledges a message, and returns its body."""
        body = self.receive()
        self.acknowledge(body)
        return body

    def unsubscribe(self):
        """Deletes the subscription, which would otherwise keep collecting the topic's messages, and closes."""
        self.channel.queue_delete(self.subscription)
        self.close()

    def close(self):
        self.connection.close()
