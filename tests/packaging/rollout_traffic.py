#!/usr/bin/env python3
"""rollout_traffic.py HOST,...: three clients each send 20 messages a second and receive them. It writes a line once they run,
and stops them when it reads one (see under_traffic in common.sh).

Prints each client's longest time from when a message was due until it arrived. Fails if a sender fails, or if a message is lost,
or repeated in a topic. Without an argument, it only installs the clients.
"""
import itertools
import os
import ssl
import subprocess
import sys
import threading
import time
import warnings

from support.install import VENV, pip, use_venv
from support.wait import wait_until

pip("confluent-kafka", "confluent_kafka")()
pip("pika", "pika")()
if len(sys.argv) == 1:
    sys.exit()
use_venv(VENV)
import confluent_kafka
import pika

warnings.simplefilter("ignore", DeprecationWarning)
RATE, PARTITIONS, PATIENCE_S = 20, 12, 120
CA_FILE, PASSWORD_FILE = "flotilla-cluster/admin/ca.crt", "flotilla-cluster/admin/password"
PASSWORD = open(PASSWORD_FILE).read().strip()
HOSTS = sys.argv[1].split(",")
NATIVE, KAFKA = (",".join(f"{host}:{port}" for host in HOSTS) for port in (9192, 9092))
AMQP_HOSTS = [host for host in HOSTS if not host.endswith("-nodes")]  # A headless Service also lists pods that are gone.
LOGIN = ["--bootstrap", NATIVE, "--ca-file", CA_FILE, "--user", "admin", "--password-file", PASSWORD_FILE]


def background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class Native:
    may_repeat = False

    def __init__(self, name):
        subprocess.check_call(["flotilla", "topic", "create", name, "--partitions", str(PARTITIONS), *LOGIN])
        self.producer = subprocess.Popen(["flotilla", "produce", name, "--key-separator", "=", *LOGIN], stdin=subprocess.PIPE, bufsize=0)
        self.consumer = subprocess.Popen(["flotilla", "consume", name, "--group", name, *LOGIN], stdout=subprocess.PIPE)
        children.extend((self.producer, self.consumer))

    def send(self, number):
        self.producer.stdin.write(b"%d=%d\n" % (number, number))

    def receive(self):
        return self.consumer.stdout


class Librdkafka:
    may_repeat = False

    def __init__(self, name):
        subprocess.check_call(["flotilla", "topic", "create", name, "--partitions", str(PARTITIONS), *LOGIN])
        options = {"bootstrap.servers": KAFKA, "security.protocol": "SASL_SSL", "ssl.ca.location": CA_FILE,
                   "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "admin", "sasl.password": PASSWORD, "log_level": 2}
        self.name = name
        self.producer = confluent_kafka.Producer({**options, "enable.idempotence": True})
        self.consumer = confluent_kafka.Consumer({**options, "group.id": name, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([name])

    def send(self, number):
        self.producer.produce(self.name, b"%d" % number, partition=number % PARTITIONS)
        self.producer.poll(0)

    def receive(self):
        while True:
            message = self.consumer.poll(1)
            if message is not None and not message.error():
                yield message.value()


class Pika:
    may_repeat = True  # AMQP repeats what was not confirmed or acknowledged when a connection ended.

    def __init__(self, name):
        self.name, self.publisher, self.hosts = name, None, itertools.cycle(AMQP_HOSTS)

    def connect(self):
        host = next(self.hosts)
        tls = pika.SSLOptions(ssl.create_default_context(cafile=CA_FILE), host)
        parameters = pika.ConnectionParameters(host, 5672, credentials=pika.PlainCredentials("admin", PASSWORD), ssl_options=tls)
        channel = pika.BlockingConnection(parameters).channel()
        channel.queue_declare(self.name, durable=True)
        channel.confirm_delivery()
        return channel

    def send(self, number):
        while True:
            try:
                self.publisher = self.publisher or self.connect()
                return self.publisher.basic_publish("", self.name, b"%d" % number)
            except (pika.exceptions.AMQPError, OSError):
                self.publisher = None
                time.sleep(0.1)

    def receive(self):
        while True:
            try:
                channel = self.connect()
                for method, _, body in channel.consume(self.name):
                    yield body
                    channel.basic_ack(method.delivery_tag)
            except (pika.exceptions.AMQPError, OSError):
                time.sleep(0.1)


class Traffic:
    def __init__(self, kind):
        self.label = kind.__name__.lower()
        self.client = kind(f"{self.label}-{int(time.time())}")
        self.start, self.sent, self.repeated, self.arrivals = time.time(), 0, 0, {}
        self.has_sent_all = False
        background(self.send)
        background(self.receive)

    def due(self, number):
        return self.start + number / RATE

    def send(self):
        while not finished.wait(max(0, self.due(self.sent) - time.time())):
            self.client.send(self.sent)
            self.sent += 1
        self.has_sent_all = True

    def receive(self):
        for number in map(int, self.client.receive()):
            self.repeated += number in self.arrivals
            self.arrivals.setdefault(number, time.time())

    def has_caught_up(self):
        return int((time.time() - self.start - 1) * RATE) in self.arrivals

    def is_complete(self):
        return self.has_sent_all and len(self.arrivals) == self.sent

    def report(self, since):
        """Returns true if the messages arrived as the protocol promises."""
        delays = [(time_s - self.due(n), self.due(n)) for n, time_s in list(self.arrivals.items()) if self.due(n) >= since]
        delay, due = max(delays, default=(float("inf"), since))
        print(f"{self.label}: longest pause {delay:.2f} s at {time.strftime('%T', time.localtime(due))}; {self.sent} sent, "
              f"{self.sent - len(self.arrivals)} missing, {self.repeated} repeated", flush=True)
        if not self.has_sent_all:
            print(f"{self.label}: the sender has failed or is blocked", flush=True)
        return self.is_complete() and (self.client.may_repeat or not self.repeated)


def await_all(condition):
    try:
        return wait_until(lambda: all(map(condition, traffic)), timeout_s=PATIENCE_S, interval_s=0.2, error=TimeoutError)
    except TimeoutError:
        return False


children, finished, is_correct = [], threading.Event(), False
control = os.dup(1)
os.dup2(2, 1)
try:
    traffic = [Traffic(kind) for kind in (Native, Librdkafka, Pika)]
    if not await_all(Traffic.has_caught_up):
        print("the clients are behind before the command starts, so the pauses mean nothing", flush=True)
    begin = time.time()
    os.write(control, b"running\n")
    input()
    finished.set()
    await_all(Traffic.is_complete)
    is_correct = all([each.report(begin) for each in traffic])
finally:
    for child in children:
        child.kill()
os._exit(not is_correct)  # The clients' threads are still running.
