"""Checks that a message written by one protocol is readable by the others, with its body, key, properties and headers.

AMQP reads Kafka's topics through attached queues, and writes to them through a pipe.
AMQP and the native protocol meet in an ordinary queue."""
import json
import os

import confluent_kafka
import pika

from compat.amqp.common import TIMEOUT_S, URLS, expect, new_name, run_features, wait_for
from support.tool import flotilla

KAFKA = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"]}
BINARY, TEXT, KEY = bytes(range(256)), "grüße", "customer-7"
PROPERTIES = dict(content_type="text/plain", correlation_id="c-1", reply_to="replies", message_id="m-1", type="order", app_id="shop")
# The same properties as headers of a record, followed by the application's headers.
HEADERS = {**{name.replace("_", "-"): value for name, value in PROPERTIES.items()}, "tenant": "ünï", "attempt": "3"}


def declare(arguments=None):
    return channel.queue_declare(new_name(), durable=True, arguments=arguments).method.queue


def topic_with_queue():
    topic = new_name()
    flotilla("topic", "create", topic, "--partitions", "1")
    return topic, declare({"x-topic": topic})


def amqp_send(queue, body):
    channel.basic_publish("", queue, body, pika.BasicProperties(headers={"flotilla-key": KEY, "tenant": "ünï", "attempt": 3}, **PROPERTIES))


def amqp_expect(queue, wanted_body, **more_properties):
    method, properties, body = wait_for(lambda: (message := channel.basic_get(queue, auto_ack=True))[0] and message, "a message")
    expect((body, method.exchange, method.routing_key), (wanted_body, "", queue))
    expect({name: value for name, value in vars(properties).items() if value is not None},
           dict(PROPERTIES, headers={"flotilla-key": KEY, "tenant": "ünï", "attempt": "3"}, **more_properties))


def unreserved(headers):
    return {name: value for name, value in headers if not name.startswith("flotilla-")}


def test_amqp_to_kafka():
    topic, queue = new_name(), declare()
    flotilla("topic", "create", topic, "--partitions", "1")
    amqp_send(queue, BINARY)
    flotilla("pipe", "-f", "/dev/stdin", "--exit-at-end", input=json.dumps({"name": topic, "from": {"queue": queue}, "to": {"topic": topic}}))
    consumer = confluent_kafka.Consumer({**KAFKA, "group.id": topic, "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
    record = consumer.poll(TIMEOUT_S)
    expect((record.value(), record.key().decode()), (BINARY, KEY))
    expect(unreserved((name, value.decode()) for name, value in record.headers()), HEADERS)
    consumer.close()


def test_kafka_to_amqp():
    topic, first = topic_with_queue()
    second = declare({"x-topic": topic, "x-filter": "tenant = 'ünï'"})
    producer = confluent_kafka.Producer({**KAFKA, "compression.type": "zstd"})
    for body in BINARY, BINARY * 100:
        producer.produce(topic, body, KEY, headers=HEADERS)
    expect(producer.flush(TIMEOUT_S), 0)
    for queue in first, second:
        amqp_expect(queue, BINARY)
        amqp_expect(queue, BINARY * 100)


def test_amqp_to_native():
    queue = declare()
    amqp_send(queue, TEXT)
    message = json.loads(flotilla("queue", "receive", queue, "--json"))
    expect((message["body"], message["key"], unreserved((h["name"], h["value"]) for h in message["headers"])), (TEXT, KEY, HEADERS))


def test_native_to_amqp():
    queue = new_name()
    flotilla("queue", "create", queue)
    flotilla("queue", "send", queue, TEXT, "--key", KEY, "--priority", "2", "--ttl", "1h", *("--header=%s=%s" % h for h in HEADERS.items()))
    amqp_expect(queue, TEXT.encode(), priority=2, expiration="3600000")


channel = pika.BlockingConnection(pika.URLParameters(URLS[0])).channel()
channel.confirm_delivery()
run_features(globals().get)
