"""Controls a client's program, which hosts any number of connections; ../program.py defines the format.

The first word of each command names the connection. HEADERS is NAME=VALUE,... or "-", and CONFIG is JetStream's JSON.
A message is SUBJECT|BODY|HEADERS. That of a consumer continues with |STREAM|CONSUMER|SEQUENCE|CONSUMER_SEQUENCE|DELIVERIES|PENDING|TIME_S.

    connect URL [USER PASSWORD]          a user implies TLS with FLOTILLA_CA_FILE
    port                                 returns the connected port
    subscribe PATTERN GROUP|- LIMIT      collects messages, and replies to a request with its body and headers
    publish SUBJECT HEADERS BODY...      also flushes
    request SUBJECT HEADERS BODY         returns the reply
    received, errors                     return all collected messages, or all asynchronous errors
    drain, close

    add-stream CONFIG, update-stream CONFIG, purge-stream STREAM, delete-stream STREAM, streams
    stream STREAM                        returns MESSAGES FIRST LAST CONSUMERS SUBJECT...
    add-consumer STREAM CONFIG           creates or updates
    delete-consumer STREAM CONSUMER, consumers STREAM
    consumer STREAM CONSUMER             returns PENDING ACK_PENDING MAX_DELIVER WAITING_PULLS
    store SUBJECT HEADERS BODY           returns STREAM SEQUENCE IS_DUPLICATE
    store-async SUBJECT BODY...          returns each sequence, or 0 for a message that was not confirmed
    bucket NAME                          with a history of 2, writes a=1,2,3, fails an update, and purges b. Returns VALUE REVISION,
                                         the history of a, and the keys; once for each API of the client
    objects NAME SIZE                    writes an object twice, and deletes another. Returns SIZE and the names, likewise
    bind STREAM CONSUMER                 selects the consumer for the following commands
    fetch COUNT                          waits for at most a second, and returns messages
    ack|nak|delay|term|progress BODY     settles a fetched message; ack waits for its confirmation, and delay lasts an hour
    consume                              collects and acknowledges messages continuously
    push STREAM SUBJECT DURABLE|- GROUP|-  the same, with a push consumer
    ordered STREAM SUBJECT push|pull     collects messages with an ordered consumer, whose heartbeat is a second"""
import collections
import contextlib
import functools
import json
import os

from compat.harness import Cluster
from compat.program import TIMEOUT_S, numbers, until_timeout
from compat.secure import Failure
from support.install import CACHE, COMPAT, PYTHON, go, javac, maven, pip
from support.wait import wait_for_result

NATS_GO = "github.com/nats-io/nats.go", "v1.55.0"
INSTALLERS = {"go": go(*NATS_GO, "go-nats", "nats"),
              "python": pip("nats-py", "nats.js"),
              "java": javac(maven("nats/pom.xml", "jars-nats", "jnats"), "nats/*.java", "jars-nats", "nats")}
COMMANDS = {"go": [os.path.join(CACHE, "go-nats", "compat")],
            "python": [PYTHON, os.path.join(COMPAT, "nats", "client.py")],
            "java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp",
                     "{0}/jars-nats/*:{0}/nats".format(os.path.join(CACHE, "java")), "Client"]}

Message = collections.namedtuple("Message", "subject body headers stream consumer sequence consumer_sequence deliveries pending time_s",
                                 defaults=[None] * 7)


def parse_message(word):
    subject, body, headers, *metadata = word.split("|")
    return Message(subject, body, ",".join(sorted(headers.split(","))), *metadata[:2], *map(int, metadata[2:]))


def eventually(action, is_expected=lambda _: True):
    """Repeats the action until it succeeds with an expected result, and returns that result."""
    return wait_for_result(action, is_expected, ignore=Failure, timeout_s=TIMEOUT_S, interval_s=0.1, error=Failure)


class FlotillaCluster(Cluster):
    """Adds the methods of NatsCluster."""

    def start(self):
        self.local("start")

    def kill(self, number):
        self.local("kill", str(number))

    def pids(self):
        return [node["pid"] for node in json.loads(self.local("status", "--json"))["nodes"]]

    def leader(self, stream):
        return json.loads(self.flotilla("topic", "describe", stream, "--json"))["partition_details"][0]["leader"]


class Connection(contextlib.AbstractContextManager):
    """connection(COMMAND, WORD...) returns the response's words, or raises Failure. A map is sent as JSON."""

    may_lack_responder = False  # A NATS cluster confirms a consumer before all of its nodes know the subject for pull requests.

    def __init__(self, program, url, *login):
        self.program, self.name = program, "connection-%d" % next(numbers)
        self("connect", url, *login)

    def __exit__(self, *_):
        self("close")

    def __call__(self, command, *words):
        return self.program.call(command, self.name, *(json.dumps(w, separators=",:") if isinstance(w, dict) else w for w in words))

    def messages(self, *command):
        return [parse_message(word) for word in self(*command)]

    def bodies(self):
        return [message.body for message in self.messages("received")]

    def receive(self, count):
        return eventually(lambda: self.messages("received"), lambda messages: len(messages) >= count)

    def fetch(self, count):
        messages = []
        for _ in until_timeout(lambda: "fetched only %s" % messages):
            pull = functools.partial(self.messages, "fetch", count - len(messages))
            messages += eventually(pull) if self.may_lack_responder else pull()
            self.may_lack_responder = False
            if len(messages) >= count:
                return messages
