"""One reader of every kind, for tests/cluster/monitoring/test_one_answer.py. Each uses its protocol's real client with the default settings,
apart from those that select the kind.

A reader is a generator. It connects, and yields a function that waits briefly for a message of TOPIC, acknowledges it and
returns true. The test stops calling that function, so that the reader falls behind, and finally resumes the generator."""
import asyncio
import collections
import contextlib
import queue as queues
import threading
import urllib.parse

import boto3
import confluent_kafka
import nats
import pika
import proton.utils
import pulsar
import stomp

from support.http_api import Client

TOPIC = "orders"
TIMEOUT_S = 30

# `group` and `queue` are the names under which Flotilla must report the reader. One of them may be None.
Reader = collections.namedtuple("Reader", "protocol group queue open")
READERS = []
OWN_QUEUES = "classic-queue", "transient-queue"  # These are not attached to TOPIC, and get copies of its messages.


def reader(protocol, group=None, queue=None, **options):
    def register(generator):
        READERS.append(Reader(protocol, group, queue, lambda c: generator(c, group or queue, **options)))
        return generator
    return register


def address(c, variable):
    return c.environment[variable].split(",")[0]


def attach(c, queue):
    c.tool("queue", "create", queue, "--topic", TOPIC)


def amqp_connection(c):
    """pika sends no heartbeats between calls, so they are off."""
    parameters = pika.URLParameters(address(c, "AMQP_URL"))
    parameters.heartbeat = 0
    return pika.BlockingConnection(parameters)


@contextlib.contextmanager
def publisher(c):
    """Yields a function that sends `count` messages to every reader."""
    producer = confluent_kafka.Producer({"bootstrap.servers": address(c, "KAFKA_BOOTSTRAP"), "enable.idempotence": True})

    def publish(count, correlation_id="any"):
        for _ in range(count):
            producer.produce(TOPIC, b"order", headers={"correlation-id": correlation_id})
            for queue in OWN_QUEUES:
                channel.basic_publish("", queue, b"order", pika.BasicProperties(correlation_id=correlation_id))
        assert producer.flush(TIMEOUT_S) == 0

    with amqp_connection(c) as connection:
        channel = connection.channel()
        yield publish


@reader("nats", queue=TOPIC + ":pull")
@reader("nats", queue=TOPIC + ":push")
def jetstream_consumer(c, queue):
    """It comes first, because the topic must be created as a stream."""
    loop, name = asyncio.new_event_loop(), queue.split(":")[1]
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def wait(coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, loop).result()

    async def read():
        with contextlib.suppress(asyncio.TimeoutError):
            await ((await consumer.fetch())[0] if name == "pull" else await consumer.next_msg()).ack()
            return True

    connection = wait(nats.connect(address(c, "NATS_URL")))
    js = connection.jetstream(timeout=TIMEOUT_S)
    wait(js.add_stream(name=TOPIC, subjects=[TOPIC]))
    consumer = wait((js.pull_subscribe if name == "pull" else js.subscribe)("", durable=name, stream=TOPIC))
    yield lambda: wait(read())
    wait(connection.close())


@reader("kafka", group="classic")
@reader("kafka", group="classic-without-commit", settings={"enable.auto.commit": False})
@reader("kafka", group="kip-848", settings={"group.protocol": "consumer"})
@reader("kafka", group="kip-848-without-commit", settings={"group.protocol": "consumer", "enable.auto.commit": False})
@reader("kafka", group="manual-assignment", assigns=True)
def kafka_consumer(c, group, settings=(), assigns=False):
    consumer = confluent_kafka.Consumer({"bootstrap.servers": address(c, "KAFKA_BOOTSTRAP"), "group.id": group, **dict(settings)})
    if assigns:
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, 0)])
    else:
        consumer.subscribe([TOPIC])
    yield lambda: any(not record.error() for record in consumer.consume(1, 1))
    consumer.close()


@reader("kafka", group="share", queue="share@" + TOPIC)
def share_consumer(c, group):
    with confluent_kafka.ShareConsumer({"bootstrap.servers": address(c, "KAFKA_BOOTSTRAP"), "group.id": group}) as consumer:
        consumer.subscribe([TOPIC])
        yield lambda: len(consumer.poll(1)) > 0 and consumer.commit_sync()


@reader("native", group="native")
def native_consumer(c, group):
    yield lambda: c.tool("consume", TOPIC, "--group", group, "--from", "beginning", "--count", "1")


@reader("native", queue="native")
def native_receiver(c, queue):
    attach(c, queue)
    yield lambda: c.tool("queue", "receive", queue)


@reader("http", queue="http")
def http_receiver(c, queue):
    attach(c, queue)
    api = Client(c.addresses[0])
    yield lambda: [api("POST", f"/queues/{queue}/settle", {"receipt": message["receipt"]})
                   for message in api("POST", f"/queues/{queue}/receive", {})["messages"]]


@reader("amqp", queue="classic-queue")
@reader("amqp", queue="transient-queue", auto_delete=True)
def amqp_consumer(c, queue, **flags):
    """Without a prefetch limit, its backlog is in flight instead of ready."""
    def read():
        if method := next(channel.consume(queue, inactivity_timeout=1))[0]:
            channel.basic_ack(method.delivery_tag)
        return method

    with amqp_connection(c) as connection:
        channel = connection.channel()
        channel.queue_declare(queue, **flags)
        yield read


@reader("amqp1", queue="amqp1")
def amqp1_receiver(c, queue):
    def read():
        receiver.receive()
        receiver.accept()
        return True

    attach(c, queue)
    connection = proton.utils.BlockingConnection(address(c, "AMQP_URL"), timeout=TIMEOUT_S)
    receiver = connection.create_receiver(queue)
    yield read
    with contextlib.suppress(proton.ProtonException):  # It sends no heartbeats between calls, so the node may have closed it.
        connection.close()


@reader("stomp", queue="stomp")
def stomp_subscriber(c, queue):
    """With the default, ack=auto, a message counts as consumed when it is sent."""
    def read():
        connection.ack(frames.get(timeout=TIMEOUT_S).headers["ack"])
        return True

    attach(c, queue)
    url, listener, frames = urllib.parse.urlsplit(address(c, "STOMP_URL")), stomp.ConnectionListener(), queues.Queue()
    listener.on_message = frames.put
    connection = stomp.Connection12([(url.hostname, url.port)])
    connection.set_listener("", listener)
    connection.connect(wait=True)
    connection.subscribe("/queue/" + queue, "1", ack="client")
    yield read
    connection.disconnect()


@reader("sqs", queue="sqs")
def sqs_receiver(c, queue):
    attach(c, queue)
    sqs = boto3.client("sqs", "us-east-1", endpoint_url=address(c, "SQS_ENDPOINT"), aws_access_key_id="any", aws_secret_access_key="any")
    url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
    yield lambda: [sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
                   for message in sqs.receive_message(QueueUrl=url).get("Messages", [])]


@reader("pulsar", queue=f"pulsar:{TOPIC}:billing")
def pulsar_subscription(c, queue):
    def read():
        consumer.acknowledge(consumer.receive(1000 * TIMEOUT_S))
        return True

    with contextlib.closing(pulsar.Client(address(c, "PULSAR_URL"), logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))) as client:
        consumer = client.subscribe(TOPIC, queue.split(":")[-1])
        yield read
