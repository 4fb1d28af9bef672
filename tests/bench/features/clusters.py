"""Runs a Flotilla or Kafka cluster on loopback. Nodes are numbered from 1. Call close() even if start() fails."""
import contextlib
import json
import os
import signal
import subprocess
import urllib.request
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from bench.features.report import Failed
from differential import wire
from support.ports import free_ports
from support.wait import waiter

HOST = "127.0.0.1"
TIMEOUT_S = 180
QUIET = {"log_level": 0, "error_cb": lambda _: None}


def run(*command):
    """Returns the command's output."""
    result = subprocess.run([str(word) for word in command], capture_output=True, text=True)
    if result.returncode != 0:
        raise Failed(f"{' '.join(result.args)} failed:\n{(result.stdout + result.stderr)[-2000:]}")
    return result.stdout


wait_until = waiter(timeout_s=TIMEOUT_S, error=Failed)


class Cluster:
    rounds_max = None  # A limit on the repetitions of a measurement.

    def __init__(self, options, directory, nodes=3):
        self.options, self.directory = options, directory
        self.nodes = range(1, nodes + 1)
        self.ports, self.pids = {}, {}  # By node.

    @property
    def bootstrap(self):
        return ",".join(f"{HOST}:{port}" for port in self.ports.values())

    def rounds(self, wanted):
        return range(min(wanted, self.rounds_max or wanted))

    def kill(self, node):
        os.kill(self.pids[node], signal.SIGKILL)

    def cpu_seconds(self):
        """Returns the user and system time of all nodes."""
        stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids.values()]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def _admin(self):
        return AdminClient({"bootstrap.servers": self.bootstrap, **QUIET})

    def create_topic(self, name, partitions):
        admin = self._admin()
        admin.create_topics([NewTopic(name, partitions, len(self.nodes))])[name].result(TIMEOUT_S)
        self.wait_in_sync()

    def wait_in_sync(self):
        admin = self._admin()

        def is_in_sync():
            with contextlib.suppress(KafkaException):
                metadata = admin.list_topics(timeout=5)
                return len(metadata.brokers) == len(self.nodes) and all(
                    p.leader > 0 and len(p.isrs) == len(p.replicas)
                    for topic in metadata.topics.values() for p in topic.partitions.values())

        wait_until(is_in_sync, f"all nodes and replicas of {self.name}", interval_s=0.2)

    def transaction_coordinator(self, transactional_id):
        schemas = wire.load_schemas(self.options.jars)

        def find():
            with contextlib.closing(wire.Connection((HOST, self.ports[1]), schemas)) as connection:
                connection.send("FindCoordinator", 2, {"key": transactional_id, "key_type": 1}, "bench")
                response = connection.receive("FindCoordinator", 2)
                return response["error_code"] == 0 and response["node_id"]

        return wait_until(find, "a transaction coordinator")


class Flotilla(Cluster):
    name = "Flotilla"

    def _local(self, *arguments):
        return run(self.options.build / "flotilla", "local", *arguments, "--dir", self.directory)

    def _read_status(self):
        self._status = json.loads(self._local("status", "--json"))["nodes"]
        self.ports = {node["id"]: node["kafka_port"] for node in self._status}
        self.pids = {node["id"]: node["pid"] for node in self._status}

    def start(self, *node_options):
        self._local("start", "--nodes", len(self.nodes), *(f"--node-option={o}" for o in node_options))
        self._read_status()

    def kill(self, node):
        (self.directory / f"node-{node}" / "sent-kill").touch()  # As `local kill` does, which would add to the measured time.
        super().kill(node)

    def restart(self, node):
        self._local("restart", node)
        self._read_status()

    def close(self):
        if self.directory.exists():
            self._local("destroy")

    @property
    def native_address(self):
        return f"{HOST}:{self._status[0]['client_port']}"

    def tool(self, *arguments):
        return run(self.options.build / "flotilla", *arguments, "--bootstrap", self.native_address)

    def metrics(self):
        """Returns each metric's sum over all nodes and labels."""
        sums = {}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for node in self._status:
            with opener.open(f"http://{HOST}:{node['http_port']}/metrics", timeout=TIMEOUT_S) as response:
                samples = [line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line[:1] not in "#"]
            for series, value in samples:
                name = series.partition("{")[0]
                sums[name] = sums.get(name, 0) + float(value)
        return sums


class Kafka(Cluster):
    """Has Kafka's defaults, so it does not sync before it acknowledges. Each node is also a controller."""
    name = "Kafka"
    rounds_max = 2  # Each failover or rebalance takes many seconds, and the targets do not depend on them.

    def __init__(self, options, directory, settings=()):
        super().__init__(options, directory)
        self._processes, self._settings = {}, dict(settings)

    def _java(self, *arguments):
        return ["java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-cp", f"{self.options.jars}/*", *arguments]

    def _format(self, node, controller_ports):
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{n}@{HOST}:{port}" for n, port in controller_ports.items()),
            "listeners": f"PLAINTEXT://{HOST}:{self.ports[node]},CONTROLLER://{HOST}:{controller_ports[node]}",
            "log.dirs": self.directory / str(node),
            "min.insync.replicas": 2,
            **self._settings,
        }
        properties = self.directory / f"{node}.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        run(*self._java("kafka.tools.StorageTool", "format", "--config", properties, "--cluster-id",
                        "features-benchmark-000"))

    def start(self):
        ports = free_ports(2 * len(self.nodes))
        self.ports = dict(zip(self.nodes, ports))
        self.directory.mkdir()
        for node in self.nodes:
            self._format(node, dict(zip(self.nodes, ports[len(self.nodes):])))
        for node in self.nodes:
            self.restart(node)
        self.wait_in_sync()

    def restart(self, node):
        self._end(node)
        with (self.directory / f"{node}.log").open("a") as log:
            # Linux shares the CPU by session, so each node gets its own, as Flotilla's do.
            process = subprocess.Popen(self._java("kafka.Kafka", self.directory / f"{node}.properties"),
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self._processes[node], self.pids[node] = process, process.pid

    def _end(self, node):
        if process := self._processes.pop(node, None):
            process.kill()
            process.wait()

    def close(self):
        for node in self.nodes:
            self._end(node)
