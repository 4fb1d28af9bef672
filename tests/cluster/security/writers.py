"""Every way in which a client can store a message, for test_forgery.py.

A way is a generator. It logs in as USER, and yields a function that sends a body with headers to a target of its kind.
That function returns once the message is stored, and raises an exception if the node rejects it."""
import asyncio
import collections
import contextlib
import json
import socket
import subprocess
import urllib.parse

import boto3
import confluent_kafka
import nats
import pika
import proton
import proton.utils
import pulsar

from support.http_api import Client

USER, PASSWORD = "mallory", "mallory's-long-password"
TIMEOUT_S = 30

# A verbatim way passes on all headers of a record, so its clients also receive and copy the reserved ones.
Way = collections.namedtuple("Way", "name frontend kind is_verbatim open")
WAYS = []


def way(frontend, kind, is_verbatim=False, **options):
    def register(generator):
        WAYS.append(Way(f"{generator.__name__} to a {kind} {options or ''}".strip(), frontend, kind, is_verbatim,
                        lambda c: contextlib.contextmanager(generator)(c, **options)))
        return generator
    return register


def port(c, variable):
    return urllib.parse.urlsplit(c.environment[variable].split(",")[0]).port


def run_as_user(c, *arguments):
    with open(path := c.directory + "/password", "w") as file:
        file.write(PASSWORD)
    return subprocess.run(["flotilla", *arguments], env=dict(c.environment, FLOTILLA_USER=USER, FLOTILLA_PASSWORD_FILE=path),
                          capture_output=True, text=True)


@way("native", "queue", True, command="queue send")
@way("native", "topic", True, command="produce")
@way("native", "topic", True, command="produce --compression zstd --transactional-id native")
def tool(c, command):
    yield lambda target, body, headers: run_as_user(
        c, *command.split(), target, body, *(f"--header={name}={value}" for name, value in headers.items())).check_returncode()


@way("kafka", "topic", True)
@way("kafka", "topic", True, settings={"enable.idempotence": True, "compression.type": "gzip"})
@way("kafka", "topic", True, settings={"transactional.id": "kafka", "compression.type": "lz4"})
def kafka(c, settings=()):
    def send(target, body, headers):
        nonlocal producer
        errors = []
        if is_transactional:
            producer.begin_transaction()
        for value, own in ("before" * 99, {"a": "b"}), (body, headers), ("after", None):
            producer.produce(target, value, headers=own, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT_S) == 0
        if is_transactional:
            (producer.abort_transaction if any(errors) else producer.commit_transaction)()
            if any(errors):  # librdkafka would skip the rejected sequence numbers, which fails its next transaction too.
                producer = connect()
        assert not any(errors), errors

    def connect():
        producer = confluent_kafka.Producer({
            "bootstrap.servers": c.environment["KAFKA_BOOTSTRAP"], "security.protocol": "SASL_SSL", "ssl.ca.location": c.ca_file,
            "sasl.mechanism": "PLAIN", "sasl.username": USER, "sasl.password": PASSWORD, "log_level": 0, **dict(settings)})
        if is_transactional:
            producer.init_transactions()
        return producer

    is_transactional = "transactional.id" in settings
    producer = connect()
    yield send


@way("http", "queue", True, path="/queues/{}/messages")
@way("http", "topic", True, path="/topics/{}/records")
def http(c, path):
    yield lambda target, body, headers: c.user("POST", path.format(target), {"value": body, "headers": headers})


@way("http", "queue")
def edit(c):
    def send(target, body, headers):
        c.admin("POST", "/queues/edited/messages", {"value": "", "headers": {"flotilla-import": "", "flotilla-dead-queue": target}})
        c.user("POST", "/queues/edited/edit", {"partition": 0, "offset": next(offsets), "value": body, "headers": headers})

    c.admin("PUT", "/queues/edited", {})
    offsets = iter(range(1000))
    yield send


@way("management", "queue")
def management(c):
    def send(target, body, headers):
        message = {"routing_key": target, "payload": body, "payload_encoding": "string", "properties": {"headers": headers}}
        response = api.send("POST", "/api/exchanges/%2F/amq.default/publish", json.dumps(message), {"Content-Type": "application/json"})
        assert response[0] == 200, response

    api = Client(c.addresses[0], c.tls, f"{USER}:{PASSWORD}")
    api.address = f"127.0.0.1:{port(c, 'RABBITMQ_MANAGEMENT_URL')}"
    yield send


def amqp_connection(c):
    return pika.BlockingConnection(pika.ConnectionParameters(
        "127.0.0.1", port(c, "AMQP_URL"), credentials=pika.PlainCredentials(USER, PASSWORD), ssl_options=pika.SSLOptions(c.tls)))


@way("amqp", "queue")
@way("amqp", "queue", is_transactional=True)
def amqp(c, is_transactional=False):
    def send(target, body, headers):
        with connection.channel() as channel:
            (channel.tx_select if is_transactional else channel.confirm_delivery)()
            channel.basic_publish("", target, body, pika.BasicProperties(headers=headers))
            if is_transactional:
                channel.tx_commit()

    with amqp_connection(c) as connection:
        yield send


@way("amqp1", "queue")
def amqp1(c):
    def send(target, body, headers):
        annotations = {proton.symbol(name): value for name, value in headers.items()}
        with contextlib.closing(connection.create_sender(target, name=body)) as sender:
            message = proton.Message(body, properties=headers, annotations=annotations, user_id=headers.get("flotilla-user", USER).encode())
            delivery = sender.send(message, error_states=[])
            assert delivery.remote_state == delivery.ACCEPTED, delivery.remote.condition

    domain = proton.SSLDomain(proton.SSLDomain.MODE_CLIENT)
    domain.set_trusted_ca_db(c.ca_file)
    domain.set_peer_authentication(proton.SSLDomain.VERIFY_PEER)
    with contextlib.closing(proton.utils.BlockingConnection(f"amqps://127.0.0.1:{port(c, 'AMQP_URL')}", TIMEOUT_S, ssl_domain=domain,
                                                            user=USER, password=PASSWORD, allowed_mechs="PLAIN")) as connection:
        yield send


@way("stomp", "queue")
def stomp(c):
    def send(target, body, headers):
        """Each message has its own connection, because a rejection ends it."""
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
        with c.tls.wrap_socket(socket.create_connection(("127.0.0.1", port(c, "STOMP_URL")), TIMEOUT_S), server_hostname="127.0.0.1") as s:
            for frame, expected in ((f"CONNECT\naccept-version:1.2\nhost:/\nlogin:{USER}\npasscode:{PASSWORD}\n\n", b"CONNECTED"),
                                    (f"SEND\ndestination:/queue/{target}\nreceipt:1\n{lines}\n{body}", b"RECEIPT")):
                s.sendall(frame.encode() + b"\0")
                assert expected in (response := s.recv(4096)), response

    yield send


def nats_connection(c):
    return nats.connect(f"tls://127.0.0.1:{port(c, 'NATS_URL')}", tls=c.tls, user=USER, password=PASSWORD)


@way("nats", "stream")
def jetstream(c):
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        connection = loop.run_until_complete(nats_connection(c))
        yield lambda target, body, headers: loop.run_until_complete(
            connection.jetstream().publish(target + ".own", body.encode(), TIMEOUT_S, headers=headers))
        loop.run_until_complete(connection.close())


@way("sqs", "queue", service="sqs")
@way("sqs", "queue", service="sns")
def aws(c, service):
    def send(target, body, headers):
        attributes = {name: {"DataType": "String", "StringValue": value} for name, value in headers.items()}
        if service == "sqs":
            return client.send_message(QueueUrl=client.get_queue_url(QueueName=target)["QueueUrl"], MessageBody=body, MessageAttributes=attributes)
        arn = client.create_topic(Name=target)["TopicArn"]
        client.subscribe(TopicArn=arn, Protocol="sqs", Endpoint=arn.replace(":sns:", ":sqs:"), Attributes={"RawMessageDelivery": "true"})
        client.publish(TopicArn=arn, Message=body, MessageAttributes=attributes)

    key, secret = "FLOT" + service.upper().ljust(16, "A"), "s" * 40
    c.admin("PUT", f"/users/{USER}/access-keys/{key}", {"secret_access_key": secret})
    client = boto3.client(service, "us-east-1", endpoint_url=f"https://127.0.0.1:{port(c, 'SQS_ENDPOINT')}", verify=c.ca_file,
                          aws_access_key_id=key, aws_secret_access_key=secret)
    yield send


def pulsar_client(c):
    return pulsar.Client(f"pulsar+ssl://127.0.0.1:{port(c, 'PULSAR_URL')}", pulsar.AuthenticationBasic(USER, PASSWORD),
                         tls_trust_certs_file_path=c.ca_file, logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))


@way("pulsar", "topic")
def pulsar_producer(c):
    def send(target, body, headers):
        with contextlib.closing(client.create_producer(target)) as producer:
            producer.send(body.encode(), properties=headers)

    with contextlib.closing(pulsar_client(c)) as client:
        yield send
