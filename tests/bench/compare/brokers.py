"""Installs and starts each broker of the comparison, and lists its loads."""
import contextlib
import json
import os
import struct
import tempfile
from pathlib import Path
from types import SimpleNamespace

from bench.compare.measure import Load, PerfTest, Server, Side
from bench.features.report import Failed
from compat.amqp import rabbitmq
from compat.amqp1.artemis_server import ArtemisServer
from compat.nats import nats_server
from compat.pulsar.pulsar_server import PulsarServer
from support.install import CACHE, go, javac, maven, pip, shell, use_venv
from support.tool import flotilla, local_environment

HERE = Path(__file__).resolve().parent
JAVA = Path(CACHE, "java")
NETTY = ["--enable-native-access=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow"]  # Without these, it may avoid its fastest code.
# The launchers' own options favour a quick start, and leave out the optimizing compiler.
BROKER_JVM = ["-Xms2g", "-Xmx2g", "-XX:+UseParallelGC", *NETTY]
THROUGHPUT = ("per_s", "cpu_us")
BULK = ("mb_per_s", "cpu_s_per_gb")
LATENCY = ("p50_ms", "p99_ms", "cpu_us")
MEMORY = ("memory_mib",)


def jars(name, artifact):
    return maven(str(HERE / "maven" / f"{name}.xml"), f"bench-{name}", artifact)


def stored_messages(options):
    """Returns how many messages a consumer reads again and again. They fit into the page cache, and a short test stores fewer."""
    return str(min(int(options.seconds * 25_000), 500_000))


@contextlib.contextmanager
def start_flotilla(build):
    """Yields three new nodes with default settings. BENCH_CLUSTER in the environment is their directory."""
    def local(*words):
        return flotilla("local", *words, "--dir", directory, env=environment)

    def start():
        local("start", "--nodes", "3")
        server.environment.update(local_environment(directory, environment))
        server.pids[:] = [node["pid"] for node in json.loads(local("status", "--json"))["nodes"]]

    def renew():  # Flotilla frees a deleted topic's files slowly, which would last into the other broker's run.
        local("destroy")
        start()

    with tempfile.TemporaryDirectory(prefix="flotilla-bench-") as parent:
        directory = os.path.join(parent, "c")
        environment = dict(os.environ, PATH=f"{build}:{os.environ['PATH']}", BENCH_CLUSTER=directory)
        server = Server({}, [], renew)
        try:
            start()
            yield server
        finally:
            local("destroy")


class Broker:
    """A subclass has `loads`, install(), which returns versions by name, and start(), a context manager that yields a Server."""

    warm_ups = (0, 0)  # Before each load of Flotilla and of this broker, in multiples of --warm-up. Only a JVM needs one.
    start_s = 5  # For the estimate of the remaining time.

    def __init__(self, options):
        self.options = options


class Kafka(Broker):
    warm_ups = (0, 2)  # Three JVMs share the CPUs for compiling.
    start_s = 40
    RATE = 500

    @property
    def loads(self):
        program = self.options.build / "bench_kafka_load"
        return [Load("produce", [program, "produce"], BULK + MEMORY, keeps_client=False),
                Load("consume from the page cache", [program, "consume", stored_messages(self.options)], BULK),
                Load(f"{self.RATE} records/s", [program, "rate", str(self.RATE)], LATENCY, self.RATE)]

    def install(self):
        venv = os.path.join(CACHE, "venv-bench")
        pip("confluent-kafka", "confluent_kafka", venv=venv)()  # It only waits for the cluster.
        use_venv(venv)
        return {"Kafka": jars("kafka", "kafka_2.13")(), "librdkafka": shell(["pkg-config", "--modversion", "rdkafka"]).strip()}

    @contextlib.contextmanager
    def start(self):
        from bench.features import clusters  # It needs the installed package.

        settings = {"log.segment.delete.delay.ms": 0}  # Otherwise Kafka would delete a topic's files during a later run.
        with tempfile.TemporaryDirectory(prefix="flotilla-kafka-") as parent:
            with contextlib.closing(clusters.Kafka(SimpleNamespace(jars=JAVA / "bench-kafka"), Path(parent, "c"), settings)) as cluster:
                cluster.start()
                yield Server(dict(os.environ, KAFKA_BOOTSTRAP=cluster.bootstrap), list(cluster.pids.values()))


class QuorumQueue(PerfTest):
    def __init__(self, command, environment):
        # With one URL, the publisher and the consumer use the node that declares the queue, and not two random ones.
        super().__init__([*command, "--uri", environment["AMQP_URL"].split(",")[0]], environment)


class RabbitMQ(Broker):
    warm_ups = (1, 1)
    start_s = 40
    RATE = 500

    @staticmethod
    def perftest(queue, options, *jvm_options):
        return ["java", "-XX:+UseSerialGC", *jvm_options, "-cp", f"{JAVA}/bench-perftest/*", "com.rabbitmq.perf.PerfTest", "--queue", queue,
                *f"--metrics-format compact --quorum-queue --size 1024 --confirm 1000 --qos 1000 {options}".split()]

    @property
    def loads(self):
        # At a fixed rate, PerfTest would make up for each pause with a burst, so every run gets a new one. That leaves no time for
        # the optimizing compiler, which this rate does not need.
        return [Load(f"{self.RATE} messages/s", self.perftest("steady", f"--rate {self.RATE}", "-XX:TieredStopAtLevel=1"), LATENCY, self.RATE,
                     keeps_client=False, program=QuorumQueue),
                Load("one queue", self.perftest("full", "--multi-ack-every 100"), THROUGHPUT + MEMORY, program=QuorumQueue)]

    def install(self):
        rabbitmq.install()
        return {"RabbitMQ": rabbitmq.VERSION, "PerfTest": maven(str(HERE.parent / "queues/pom.xml"), "bench-perftest", "perf-test")()}

    @contextlib.contextmanager
    def start(self):
        with rabbitmq.running_cluster(3) as (urls, pids):
            yield Server(dict(os.environ, AMQP_URL=urls[0]), pids)


class Nats(Broker):
    VERSION = "2.15.4"
    start_s = 20

    @property
    def loads(self):
        program = f"{CACHE}/bench-nats/compat"
        return [Load("publish", [program, "publish"], THROUGHPUT + MEMORY, keeps_client=False),
                Load("pull and acknowledge", [program, "pull", stored_messages(self.options)], THROUGHPUT),
                Load("key-value gets", [program, "get"], THROUGHPUT)]

    def install(self):
        return {"NATS": nats_server.install(self.VERSION), "nats.go": go("github.com/nats-io/nats.go", "v1.56.0", "bench-nats", HERE / "loads/nats")()}

    @contextlib.contextmanager
    def start(self):
        cluster = nats_server.NatsCluster(self.VERSION, own_sessions=True)
        try:
            yield Server(cluster.environment, cluster.pids())
        finally:
            cluster.destroy()


class SingleNode(Broker):
    """A broker that syncs only if it is configured so. Its start checks that it does, with the command `serial_load`."""

    @contextlib.contextmanager
    def start(self):
        with tempfile.NamedTemporaryFile(prefix="flotilla-syncs-") as meter:
            node = self.launch({"LD_PRELOAD": str(self.options.build / "sync_meter.so"), "SYNC_METER_FILE": meter.name})
            try:
                server = Server(node.environment, [node.process.pid])
                self.check_syncs(server, lambda: struct.unpack("Q", Path(meter.name).read_bytes())[0])
                yield server
            finally:
                node.destroy()

    def check_syncs(self, server, syncs):
        with contextlib.closing(Side(Load("serial", self.serial_load, ()), server, 0)) as side:
            side.request(0.1)
            before = syncs()
            messages = side.request(1)["messages"]
        if syncs() - before < messages / 2:  # With one message in flight, no two can share a sync.
            raise Failed(f"the broker confirmed {messages} messages with {syncs() - before} syncs")


class Pulsar(SingleNode):
    warm_ups = (0, 1)
    start_s = 30
    PROGRAM = f"{CACHE}/bench-pulsar/compat"
    loads = [Load("unbatched", [PROGRAM, "unbatched", "1000"], THROUGHPUT, keeps_client=False),
             Load("batched", [PROGRAM, "batched", "1000"], THROUGHPUT, keeps_client=False)]
    serial_load = [PROGRAM, "unbatched", "1"]

    def install(self):
        return {"Pulsar": jars("pulsar", "pulsar-broker")(),
                "pulsar-client-go": go("github.com/apache/pulsar-client-go", "v0.21.0", "bench-pulsar", HERE / "loads/pulsar")()}

    def launch(self, variables):
        return PulsarServer(BROKER_JVM, variables, settings="", own_session=True, jars="bench-pulsar")


class Artemis(SingleNode):
    warm_ups = (1, 1)
    start_s = 15
    PROGRAM = ["java", "-Xmx512m", "-XX:+UseSerialGC", *NETTY, "-Dslf4j.provider=org.slf4j.helpers.NOP_FallbackServiceProvider",
               "-Dslf4j.internal.verbosity=ERROR", "-cp", f"{JAVA}/bench-qpid-jms/*:{JAVA}/bench-qpid-jms-classes", "JmsLoad"]
    loads = [Load("asynchronous sender", [*PROGRAM, "async", "1000"], THROUGHPUT), Load("16 synchronous senders", [*PROGRAM, "sync", "16"], THROUGHPUT)]
    serial_load = [*PROGRAM, "sync", "1"]

    def install(self):
        return {"Artemis": javac(jars("artemis", "artemis-server"), "amqp1/Artemis.java", "bench-artemis", "bench-artemis-classes")(),
                "Qpid JMS": javac(jars("qpid-jms", "qpid-jms-client"), "../bench/compare/loads/*.java", "bench-qpid-jms", "bench-qpid-jms-classes")()}

    def launch(self, variables):
        return ArtemisServer(BROKER_JVM, variables, own_session=True, jars="bench-artemis")


class Limit(Broker):
    """The same replicated, synced I/O without a broker. The load program is its own server."""

    @property
    def loads(self):
        program = self.options.build / "bench_limit_load"
        return [Load("bulk", [program, "bulk"], BULK, keeps_client=False), Load("one record in flight", [program, "one-in-flight"], LATENCY)]

    def install(self):
        return {}

    def start(self):
        return contextlib.nullcontext(Server({name: value for name, value in os.environ.items() if name != "FLOTILLA_BOOTSTRAP"}, []))


BROKERS = {"Kafka": Kafka, "RabbitMQ": RabbitMQ, "NATS": Nats, "Pulsar": Pulsar, "Artemis": Artemis, "Limit": Limit}
