"""peers.py kafka|amqp SOURCE TARGET: sends a job to SOURCE with an ordinary client, and prints the first message of TARGET.

The job passes a message on to TARGET. Over AMQP, the program then makes a request with direct reply-to."""
import json
import os
import sys

protocol, source, target = sys.argv[1:]


def job(*steps):
    return json.dumps({"steps": [steps]})


def forward(op):
    return job({"do": "call", "op": op, "to": target, "key": "k", "json": {"from": "worker"}})


def kafka():
    from confluent_kafka import Consumer, Producer, TopicPartition
    settings = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"]}
    producer = Producer(settings)
    producer.produce(source, key="A17", value=forward("publish"), headers={"content-type": "application/json", "correlation-id": "c-1", "raw": b"\xff\0"})
    producer.flush()
    consumer = Consumer({**settings, "group.id": target})
    consumer.assign([TopicPartition(target, 0, 0)])
    record = consumer.poll(60)
    headers = {name: value.decode() for name, value in record.headers()}
    return {"body": json.loads(record.value()), "key": record.key().decode(), "type": headers["content-type"], "correlation": headers["correlation-id"]}


def amqp():
    import pika
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
    channel.basic_publish("", source, forward("send"), pika.BasicProperties("application/json", correlation_id="c-1", message_id="m-1"))
    _, properties, body = next(channel.consume(target, auto_ack=True, inactivity_timeout=60))
    channel.cancel()
    replies = []
    channel.basic_consume("amq.rabbitmq.reply-to", lambda _, __, p, reply: replies.append([p.correlation_id, reply.decode()]), auto_ack=True)
    channel.basic_publish("", source, job({"do": "return", "text": "pong"}),
                          pika.BasicProperties("application/json", correlation_id="c-2", reply_to="amq.rabbitmq.reply-to"))
    while not replies:
        channel.connection.process_data_events(1)
    return {"body": json.loads(body), "type": properties.content_type, "correlation": properties.correlation_id, "reply": replies[0]}


print(json.dumps({"kafka": kafka, "amqp": amqp}[protocol]()))
