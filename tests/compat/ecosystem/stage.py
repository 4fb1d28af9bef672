"""The environment of a scenario: its processes, its waits, and its access to a cluster through librdkafka."""
import collections
import contextlib
import json
import logging
import subprocess
import time
import urllib.error
import urllib.request

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from support.ports import free_port
from support.wait import attempts

TIMEOUT_S = 300
# The programs are short-lived, so an optimizing compiler would only cost time.
JAVA = ["java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
        "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"]
# Topic settings with which the cleaner compacts even a small, recent log.
EAGER_COMPACTION = {"segment.ms": "2000", "min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "2000"}
# librdkafka logs every failed connection to a killed node.
QUIET = logging.Logger("librdkafka")
QUIET.addHandler(logging.NullHandler())


class Failed(Exception):
    pass


class NotYet(Exception):
    """Raised by a condition of Stage.wait that does not hold, with the state that it found."""


def require(condition, problem):
    if not condition:
        raise Failed(problem)


def expect(found, expected):
    """Raises NotYet unless both are equal."""
    if found != expected:
        raise NotYet("found %.500r, expected %.500r" % (found, expected))


def expect_sequences(found, model):
    """Compares two maps of lists. Raises NotYet if values are missing at the end of a list, and Failed for any other difference."""
    for key, values in found.items():
        for index, value in enumerate(values):
            expected = model.get(key, [])[index:index + 1]
            require([value] == expected, "value %d of %r is %r, but the model has %r" % (index, key, value, expected))
    expect(sum(map(len, found.values())), sum(map(len, model.values())))


def values_by_key(records):
    values = collections.defaultdict(list)
    for record in records:
        values[record.key].append(record.value)
    return values


def prefixed(prefix, settings):
    return {prefix + name: value for name, value in settings.items()}


Record = collections.namedtuple("Record", "partition offset timestamp key value headers")


def decode(message):
    key, value = (None if data is None else data.decode(errors="replace") for data in (message.key(), message.value()))
    return Record(message.partition(), message.offset(), message.timestamp()[1], key, value, message.headers())


class Clients:
    """Produces to, reads from and administers the cluster at `bootstrap`."""

    def __init__(self, bootstrap):
        self.settings = {"bootstrap.servers": bootstrap, "logger": QUIET, "reconnect.backoff.max.ms": 500}
        self.admin = AdminClient(self.settings)
        self.producer = Producer(self.settings | {"enable.idempotence": True})
        self.errors = []

    def create(self, topic, partitions, settings=None):
        self.admin.create_topics([NewTopic(topic, partitions, config=settings or {})])[topic].result()

    def send(self, topic, key, value, **more):
        self.producer.produce(topic, value, key, on_delivery=lambda error, _: error and self.errors.append(error), **more)

    def flush(self):
        require(self.producer.flush(TIMEOUT_S) == 0 and not self.errors, "records were not acknowledged: %s" % self.errors[:3])

    def consumer(self, group):
        return contextlib.closing(Consumer(self.settings | {
            "group.id": group, "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest",
            "isolation.level": "read_committed", "fetch.wait.max.ms": 50}))

    def partitions(self, topic):
        metadata = self.admin.list_topics(timeout=30).topics.get(topic)  # A request for one topic would create it.
        if metadata is None or not metadata.partitions:
            raise NotYet("%s does not exist" % topic)
        return sorted(metadata.partitions)

    def read(self, topic):
        """Returns all committed records of a topic."""
        partitions = self.partitions(topic)
        with self.consumer("reader") as consumer:
            consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in partitions])
            return read_to_end(consumer, partitions)

    def committed(self, group, topic):
        """Returns the group's offset for each partition. It is negative if the group has none."""
        with self.consumer(group) as consumer:
            return [p.offset for p in consumer.committed([TopicPartition(topic, p) for p in self.partitions(topic)], timeout=30)]

    def expect_consumed(self, group, topic):
        committed = self.committed(group, topic)
        expect([r for r in self.read(topic) if r.offset >= committed[r.partition]], [])


def read_to_end(consumer, partitions):
    records, unfinished, deadline = [], set(partitions), time.monotonic() + 60
    while unfinished:
        if time.monotonic() > deadline:
            raise NotYet("a consumer did not reach the end of the partitions %s" % unfinished)
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error() is None:
            records.append(decode(message))
        elif message.error().code() == KafkaError._PARTITION_EOF:
            unfinished.discard(message.partition())
        else:
            raise KafkaException(message.error())
    return records


class Stage(contextlib.ExitStack):
    """Holds the cluster under test and the processes of one scenario, and kills the processes when the scenario ends."""

    def __init__(self, cluster, directory, jars):
        super().__init__()
        self.cluster, self.directory, self.jars = cluster, directory, jars
        self.clients = Clients(cluster.bootstrap)
        self.running = {}  # Maps each process that must stay alive to its name.

    def start(self, name, command, **options):
        with self.log(name).open("a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)
        self.running[process] = name
        self.callback(self.kill, process)
        return process

    def start_java(self, name, main_class, settings, base=None):
        """Runs a class with a properties file that holds the file `base` and then `settings`, which take precedence."""
        path = self.directory / (name + ".properties")
        path.write_text((base.read_text() if base else "") + "".join("%s=%s\n" % item for item in settings.items()))
        return self.start(name, [*JAVA, "-Djava.io.tmpdir=%s" % self.directory, "-cp", "{0}/*:{0}-classes".format(self.jars),
                                 main_class, path])

    def log(self, name):
        return self.directory / (name + ".log")

    def kill(self, process):
        self.running.pop(process, None)
        process.kill()
        process.wait()

    def wait(self, goal, condition):
        """Calls `condition` until it raises no NotYet or client error, and returns its result. Fails if a process exits."""
        begin, state = time.monotonic(), None
        for _ in attempts(lambda: "%s: %s" % (goal, state), timeout_s=TIMEOUT_S, interval_s=1, error=lambda text: require(False, text)):
            for process, name in list(self.running.items()):
                require(process.poll() is None, "%s has exited with %s" % (name, process.returncode))
            try:
                result = condition()
                print("    %s (%.0f s)" % (goal, time.monotonic() - begin), flush=True)
                return result
            except (NotYet, KafkaException) as error:
                state = error

    def kill_each_node(self, feed, complete):
        """Kills each node in the middle of some input, and restarts it when the other nodes have completed the output.

        Every partition leader and every coordinator is therefore killed at least once."""
        for node in (1, 2, 3):
            feed()
            with self.cluster.without(node):
                feed()
                self.wait("the output is complete without node %d" % node, complete)

    def wait_for_compaction(self, topic, superseded):
        """Waits until the topic has no record for which `superseded` is true, and every node has run its cleaner."""
        def compacted():
            expect([record for record in self.clients.read(topic) if superseded(record)], [])
            expect(self.cluster.has_compacted(), True)
        self.wait("%s is compacted" % topic, compacted)


class Worker:
    """A Kafka Connect worker in distributed mode."""

    def __init__(self, stage, name, settings, base=None):
        self.stage, self.name, self.base = stage, name, base
        self.address = "127.0.0.1:%d" % free_port()
        self.settings = settings | connect_settings(stage) | {"bootstrap.servers": stage.cluster.bootstrap,
                                                              "listeners": "http://" + self.address}
        self.start()

    def start(self):
        self.process = self.stage.start_java(self.name, "org.apache.kafka.connect.cli.ConnectDistributed", self.settings, self.base)

    def kill(self):
        self.stage.kill(self.process)

    def request(self, method, path, body=None):
        """Calls the REST API. Raises NotYet for any failure, because a worker rejects requests while it starts or rebalances."""
        request = urllib.request.Request("http://%s/%s" % (self.address, path), body and json.dumps(body).encode(),
                                         {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=120) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            raise NotYet("%s %s: %s" % (method, path, error.read().decode())) from error
        except OSError as error:
            raise NotYet("%s %s: %s" % (method, path, error)) from error

    def configure(self, connector, config):
        self.stage.wait("%s is configured" % connector, lambda: self.request("PUT", "connectors/%s/config" % connector, config))

    def task_address(self, connector):
        """Returns the address of the worker that runs the connector's only task."""
        tasks = self.request("GET", "connectors/%s/status" % connector)["tasks"]
        require(all(task["state"] != "FAILED" for task in tasks), "%s has failed: %.1500s" % (connector, tasks))
        expect([task["state"] for task in tasks], ["RUNNING"])
        return tasks[0]["worker_id"]


def connect_settings(stage):
    """Returns the worker settings that depend on the test's environment."""
    return {"plugin.discovery": "service_load",  # Scanning the class path takes most of a worker's start.
            **{topic + ".storage.replication.factor": stage.cluster.replicas for topic in ("config", "offset", "status")}}
