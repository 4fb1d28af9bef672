"""One adapter for each protocol. All of them meet in one topic, which is also a JetStream stream.

send(message) returns after the confirmation. receive() waits briefly, and acknowledges and returns the next messages of the topic.
An adapter translates only what docs/reference/messages.md asks of an application."""
import asyncio
import base64
import collections
import json
import queue as queues
import subprocess
import urllib.parse
import urllib.request

import boto3
import confluent_kafka
import nats
import pika
import proton.utils
import pulsar
import stomp

from support.install import CACHE

TOPIC = "matrix"
KEY_HEADER = "flotilla-key"
BINARY_HEADER = "flotilla-amqp1"
TIMEOUT_S = 30

# The body is bytes, the key is text or None, and the headers map text to text.
Message = collections.namedtuple("Message", "body key headers")


def encode(data):
    return base64.b64encode(data).decode()


def headers_with_key(message):
    return {**message.headers, **({KEY_HEADER: message.key} if message.key else {})}


def from_headers(body, headers):
    return Message(body, headers.pop(KEY_HEADER, None), headers)


def from_json(fields, body):
    return Message(fields[body].encode() if body in fields else base64.b64decode(fields[body + "_base64"]), fields.get("key"),
                   {header["name"]: header["value"] for header in fields["headers"] if header["name"] != BINARY_HEADER})


def from_record(record):
    if record.error():
        raise confluent_kafka.KafkaException(record.error())
    return Message(record.value(), record.key() and record.key().decode(), {name: value.decode() for name, value in record.headers() if name != BINARY_HEADER})


class Adapter:
    send = None  # Takes a message and the name of a queue.
    sends_to_topic = False  # If true, `send` ignores the queue.
    queue = None  # The one from which it receives, unless it reads the topic.
    added_headers = ()  # The protocol adds these to each message that it sends.
    lacking_headers = ()  # The client's API can neither set nor read these.

    def __init__(self, cluster):
        self.cluster = cluster
        self.open()

    def address(self, variable):
        return self.cluster.environment[variable].split(",")[0]

    def attach(self, queue):
        self.queue = queue
        self.cluster.flotilla("queue", "create", queue, "--topic", TOPIC, "--from", "beginning")

    def close(self):
        pass


class Nats(Adapter):
    name = "NATS"
    sends_to_topic = True
    queue = TOPIC + ":" + name

    def open(self):
        self.wait = asyncio.new_event_loop().run_until_complete
        self.connection = self.wait(nats.connect(self.address("NATS_URL")))
        self.js = self.connection.jetstream(timeout=TIMEOUT_S)
        self.wait(self.js.add_stream(name=TOPIC, subjects=["orders.>"]))
        self.consumer = self.wait(self.js.pull_subscribe("", self.name, TOPIC))

    def send(self, message, queue):
        self.wait(self.js.publish("orders.new", message.body, headers=headers_with_key(message)))

    def receive(self):
        try:
            [message] = self.wait(self.consumer.fetch())
        except asyncio.TimeoutError:
            return []
        self.wait(message.ack_sync(TIMEOUT_S))
        return [from_headers(message.data, message.headers)]

    def close(self):
        self.wait(self.connection.close())


class Native(Adapter):
    name = "native"

    def open(self):
        self.attach(self.name)

    def send(self, message, queue):
        subprocess.run(["flotilla", "queue", "send", queue, "--file", "-", *(["--key", message.key] if message.key else []),
                        *("--header=%s=%s" % header for header in message.headers.items())],
                       input=message.body, env=self.cluster.environment, check=True, capture_output=True)

    def receive(self):
        return [from_json(json.loads(self.cluster.flotilla("queue", "receive", self.name, "--json")), "body")]


class Kafka(Adapter):
    name = "Kafka"
    sends_to_topic = True

    def open(self):
        settings = {"bootstrap.servers": self.address("KAFKA_BOOTSTRAP")}
        self.producer = confluent_kafka.Producer({**settings, "compression.type": "zstd", "enable.idempotence": True})
        self.consumer = confluent_kafka.Consumer({**settings, "group.id": self.name, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([TOPIC])

    def send(self, message, queue):
        errors = []
        self.producer.produce(TOPIC, message.body, message.key, headers=message.headers, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush(TIMEOUT_S)
        assert errors == [None], errors

    def receive(self):
        return map(from_record, self.consumer.consume(1, 1))

    def close(self):
        self.consumer.close()
        del self.producer


class ShareGroup(Adapter):
    name = "share group"

    def open(self):
        self.attach("share@" + TOPIC)
        self.consumer = confluent_kafka.ShareConsumer({"bootstrap.servers": self.address("KAFKA_BOOTSTRAP"), "group.id": "share"})
        self.consumer.subscribe([TOPIC])

    def receive(self):
        return map(from_record, self.consumer.poll(1))

    def close(self):
        self.consumer.close()


class Amqp(Adapter):
    name = "AMQP"
    PROPERTIES = {"content_type": "content-type", "correlation_id": "correlation-id"}

    def open(self):
        self.attach(self.name)
        self.channel = pika.BlockingConnection(pika.URLParameters(self.address("AMQP_URL"))).channel()
        self.channel.confirm_delivery()

    def send(self, message, queue):
        headers = headers_with_key(message)
        properties = {field: headers.pop(name, None) for field, name in self.PROPERTIES.items()}
        self.channel.basic_publish("", queue, message.body, pika.BasicProperties(headers=headers, **properties), mandatory=True)

    def receive(self):
        method, properties, body = next(self.channel.consume(self.name, auto_ack=True, inactivity_timeout=1))
        if not method:
            return []
        headers = {name: value for field, name in self.PROPERTIES.items() if (value := getattr(properties, field))}
        return [from_headers(body, {**(properties.headers or {}), **headers})]

    def close(self):
        self.channel.connection.close()


class Amqp1(Adapter):
    name = "AMQP1"
    added_headers = ("delivery-mode",)

    def open(self):
        self.attach(self.name)
        self.connection = proton.utils.BlockingConnection(self.address("AMQP_URL"), timeout=TIMEOUT_S)
        self.sender = self.connection.create_sender(None)
        self.receiver = self.connection.create_receiver(self.name, credit=0)

    def send(self, message, queue):
        headers = dict(message.headers)
        fields = {name.replace("-", "_"): headers.pop(name) for name in ("correlation-id", "content-type") if name in headers}
        sent = proton.Message(message.body, inferred=True, address=queue, group_id=message.key, properties=headers, **fields)
        if error := self.sender.send(sent, error_states=[]).remote.condition:
            raise proton.ProtonException(error.name, error.description)

    def receive(self):
        try:
            message = self.receiver.receive(timeout=1)
        except proton.Timeout:
            return []
        self.receiver.accept()
        fields = {"correlation-id": message.correlation_id, "content-type": message.content_type}
        headers = {**(message.properties or {}), **{name: value for name, value in fields.items() if value not in (None, "None")}}
        return [Message(message.body.encode() if isinstance(message.body, str) else bytes(message.body), message.group_id, headers)]

    def close(self):
        self.connection.close()


class Jms(Adapter):
    name = "JMS"
    added_headers = ("JMSCorrelationID", "JMSDeliveryMode", "JMSMessageID", "JMSPriority", "JMSTimestamp", "delivery-mode")
    lacking_headers = ("content-type",)

    def open(self):
        self.attach(self.name)
        self.process = subprocess.Popen(["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp",
                                         "{0}/java/jars-jms/*:{0}/java/matrix-classes".format(CACHE), "JmsAdapter",
                                         self.address("AMQP_URL"), self.name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call(self, *fields):
        print(*map(encode, fields), sep=",", file=self.process.stdin, flush=True)
        return next(self.process.stdout).strip()

    def send(self, message, queue):
        self.call(queue.encode(), message.body, *(text.encode() for header in headers_with_key(message).items() if header[0] not in self.lacking_headers
                                  for text in header))

    def receive(self):
        if line := self.call():
            body, *fields = map(base64.b64decode, line.split(","))
            yield from_headers(body, {name.decode(): value.decode() for name, value in zip(fields[::2], fields[1::2])})

    def close(self):
        self.process.communicate(timeout=TIMEOUT_S)


class Http(Adapter):
    name = "HTTP"

    def open(self):
        self.attach(self.name)

    def post(self, queue, operation, **fields):
        url = "%s/v1/queues/%s/%s" % (self.address("FLOTILLA_HTTP"), queue, operation)
        with urllib.request.urlopen(url, json.dumps(fields).encode(), TIMEOUT_S) as response:
            return json.loads(response.read() or "{}")

    def send(self, message, queue):
        self.post(queue, "messages", value_base64=encode(message.body), headers=message.headers, **({"key": message.key} if message.key else {}))

    def receive(self):
        for fields in self.post(self.queue, "receive", wait_ms=1000)["messages"]:
            self.post(self.queue, "settle", receipt=fields["receipt"])
            yield from_json(fields, "value")


class StompError(Exception):
    pass


class Stomp(Adapter, stomp.ConnectionListener):
    name = "STOMP"
    added_headers = ("delivery-mode",)
    FRAME_HEADERS = "subscription message-id destination content-length priority timestamp expires persistent".split()

    def open(self):
        self.attach(self.name)
        self.messages, self.responses = queues.Queue(), queues.Queue()
        self.on_message, self.on_receipt, self.on_error = self.messages.put, self.responses.put, self.responses.put
        self.connect()
        self.connection.subscribe("/queue/" + self.name, "1")

    def connect(self):
        url = urllib.parse.urlsplit(self.address("STOMP_URL"))
        self.connection = stomp.Connection12([(url.hostname, url.port)], auto_decode=False)
        self.connection.set_listener("", self)
        self.connection.connect(wait=True)

    def send(self, message, queue):
        self.connection.send("/queues/" + queue, message.body, headers=headers_with_key(message), receipt="1")
        if (frame := self.responses.get(timeout=TIMEOUT_S)).cmd == "ERROR":
            self.connect()
            raise StompError(frame.headers["receipt-id"], frame.headers["message"])

    def receive(self):
        try:
            frame = self.messages.get(timeout=1)
        except queues.Empty:
            return []
        headers = {name: value for name, value in frame.headers.items() if name not in self.FRAME_HEADERS}
        return [Message(frame.body, headers.pop("JMSXGroupID", None), headers)]

    def close(self):
        self.connection.disconnect()


class Pulsar(Adapter):
    name = "Pulsar"
    sends_to_topic = True
    queue = "pulsar:%s:%s" % (TOPIC, name)

    def open(self):
        self.client = pulsar.Client(self.address("PULSAR_URL"), logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))
        self.producer = self.client.create_producer(TOPIC, compression_type=pulsar.CompressionType.LZ4)
        self.consumer = self.client.subscribe(TOPIC, self.name, initial_position=pulsar.InitialPosition.Earliest)

    def send(self, message, queue):
        self.producer.send(message.body, message.headers, message.key)

    def receive(self):
        try:
            message = self.consumer.receive(1000)
        except pulsar.Timeout:
            return []
        self.consumer.acknowledge(message)
        return [Message(message.data(), message.partition_key() or None, message.properties())]

    def close(self):
        self.client.close()


class Sqs(Adapter):
    name = "SQS"
    added_headers = ("message-id",)

    def open(self):
        self.attach(self.name)
        self.sqs = boto3.client("sqs", "us-east-1", endpoint_url=self.address("SQS_ENDPOINT"), aws_access_key_id="any",
                                aws_secret_access_key="any")
        self.url = self.sqs.get_queue_url(QueueName=self.name)["QueueUrl"]

    def send(self, message, queue):
        try:
            body, headers = message.body.decode(), message.headers
        except UnicodeDecodeError:
            body, headers = encode(message.body), {**message.headers, "flotilla-encoding": "base64"}
        url = self.sqs.get_queue_url(QueueName=queue)["QueueUrl"]
        self.sqs.send_message(QueueUrl=url, MessageBody=body, **({"MessageGroupId": message.key} if message.key else {}),
                              MessageAttributes={name: {"DataType": "String", "StringValue": value} for name, value in headers.items()})

    def receive(self):
        for fields in self.sqs.receive_message(QueueUrl=self.url, WaitTimeSeconds=1, MessageAttributeNames=["All"],
                                               MessageSystemAttributeNames=["All"]).get("Messages", []):
            self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=fields["ReceiptHandle"])
            headers = {name: value["StringValue"] for name, value in fields["MessageAttributes"].items()}
            body = base64.b64decode(fields["Body"]) if headers.pop("flotilla-encoding", None) else fields["Body"].encode()
            yield Message(body, fields["Attributes"].get("MessageGroupId"), headers)


ADAPTERS = [Nats, Native, Kafka, ShareGroup, Amqp, Amqp1, Jms, Stomp, Pulsar, Http, Sqs]  # The first creates the topic.
