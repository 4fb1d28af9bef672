"""Runs clusters with default settings, whose three nodes have a network namespace each. The clients run in the caller's namespace."""
import asyncio
import contextlib
import ctypes
import itertools
import os
import signal
import socket
import struct
import subprocess
import threading
from pathlib import Path

from compat.amqp import rabbitmq
from support import install
from support.wait import waiter

NODES = (1, 2, 3)
PORTS = {"kafka": 9092, "amqp": 5672, "nats": 4222, "native": 9192}
TIMEOUT_S = 300
FIND_COORDINATOR = 10
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000

interrupted = threading.Event()


def sleep(seconds):
    """Ends the calling thread if the run is interrupted."""
    if interrupted.wait(seconds):
        raise SystemExit("interrupted")


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def isolate():
    """Moves this process, which must have one thread, into a network of its own. Returns False if that is not permitted."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        return False
    shell("""mount --make-rprivate /
             mount -t tmpfs none /run  # ip(8) keeps the names of namespaces there.
             ip link set lo up
             ip link add switch up address 02:00:00:00:00:01 type bridge
             ip address add 10.77.0.1/16 dev switch""")
    return True


# A cluster that is starting fails in many ways.
wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.5, ignore=Exception, error=RuntimeError, sleep=sleep)


class Cluster(contextlib.ExitStack):
    """Leaving it ends all its processes. A subclass has `protocols`, and launch(node), which returns the process."""
    _subnets = itertools.count(1)

    def __init__(self, build, directory):
        super().__init__()
        self.build, self.directory, self.subnet = build, directory, next(self._subnets)
        self.hosts = {node: f"10.77.{self.subnet}.{node}" for node in NODES}

    def spawn(self, command, log, **options):
        with open(self.directory / log, "a") as file:
            process = subprocess.Popen(command, **{"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, **options}, process_group=0)

        @self.callback
        def end():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        return process

    def spawn_on(self, node, *command, **options):
        return self.spawn(["ip", "netns", "exec", self.hosts[node], *command], f"node-{node}.log", **options)

    def start(self):
        self.directory.mkdir()
        for node, host in self.hosts.items():
            # With a permanent neighbour, a lost packet causes no "host unreachable", as behind a router.
            mac = f"02:00:00:00:{self.subnet:02x}:{node:02x}"
            shell(f"""ip netns add {host}
                      ip link add {host} up master switch type veth peer name eth0 address {mac} netns {host}
                      ip -n {host} address add {host}/16 dev eth0
                      ip -n {host} link set eth0 up
                      ip -n {host} link set lo up
                      ip neighbour replace {host} lladdr {mac} dev switch""")
        self.processes = {node: self.launch(node) for node in NODES}

    def servers(self, protocol, first=1):
        return ",".join(f"{self.hosts[node]}:{PORTS[protocol]}" for node in NODES[first - 1:] + NODES[:first - 1])

    def signal(self, node, number):
        os.kill(self.processes[node].pid, number)

    def set_cable(self, node, is_plugged):
        shell(f"ip link set {self.hosts[node]} {'master switch' if is_plugged else 'nomaster'}")

    def create_lanes(self, protocol, prefix, coordinator):
        """Returns a driver's NAME. The node `coordinator` coordinates the group, if the protocol has groups."""
        if protocol in ("kafka", "native"):
            return self._create_topic(prefix, coordinator)
        for lane, node in enumerate(NODES):
            self.create_lane(protocol, f"{prefix}-{lane}", node)
        return prefix

    def _find_coordinator(self, group):
        request = struct.pack(">hhihh", FIND_COORDINATOR, 0, 0, -1, len(group)) + group.encode()
        with socket.create_connection((self.hosts[1], PORTS["kafka"]), TIMEOUT_S) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            error, node = struct.unpack(">8xhi", connection.makefile("rb").read(14))
        return error == 0 and node

    def _create_topic(self, prefix, coordinator):
        from confluent_kafka.admin import AdminClient, NewTopic
        admin = AdminClient({"bootstrap.servers": self.servers("kafka"), "log_level": 0, "error_cb": lambda _: None})
        wait_until(lambda: len(admin.list_topics(timeout=5).brokers) == len(NODES), "all brokers")
        name = next(name for name in (f"{prefix}-{n}" for n in range(100))
                    if wait_until(lambda: self._find_coordinator(name), "a coordinator") == coordinator)
        admin.create_topics([NewTopic(name, len(NODES), replica_assignment=[list(NODES[i:] + NODES[:i]) for i in range(len(NODES))])])[name].result()
        wait_until(lambda: sorted(p.leader for p in admin.list_topics(timeout=5).topics[name].partitions.values()) == list(NODES), "a leader on each node")
        return name

    def create_lane(self, protocol, name, node):
        """Declares a queue. RabbitMQ makes the node of the connection its leader."""
        import pika
        with wait_until(lambda: pika.BlockingConnection(pika.ConnectionParameters(self.hosts[node])), "AMQP") as connection:
            connection.channel().queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})


class Flotilla(Cluster):
    """It gives the nodes the leaderships of new queues and streams in turn."""
    protocols = tuple(PORTS)

    def launch(self, node):
        return self.spawn_on(node, self.build / "flotillad", f"--node-id={node}", f"--data-dir={self.directory / str(node)}", "--insecure=true", "--cores=1",
                             "--peers=" + ",".join(f"{n}@{host}:9292" for n, host in self.hosts.items()), f"--listen-host={self.hosts[node]}",
                             f"--nats-port={PORTS['nats']}")

    def create_lane(self, protocol, name, node):
        async def create_stream():
            import nats
            async with await nats.connect(f"nats://{self.hosts[node]}") as connection:
                await connection.jetstream().add_stream(name=name, num_replicas=len(NODES))
        asyncio.run(create_stream()) if protocol == "nats" else super().create_lane(protocol, name, node)


class Kafka(Cluster):
    protocols = ("kafka",)

    def launch(self, node):
        properties = self.directory / f"{node}.properties"
        properties.write_text("\n".join([
            "process.roles=broker,controller", f"node.id={node}", "controller.listener.names=CONTROLLER", "min.insync.replicas=2",
            "controller.quorum.voters=" + ",".join(f"{n}@{host}:9093" for n, host in self.hosts.items()),
            f"listeners=PLAINTEXT://{self.hosts[node]}:{PORTS['kafka']},CONTROLLER://{self.hosts[node]}:9093", f"log.dirs={self.directory / str(node)}"]))
        return self.spawn_on(node, "sh", "-ec", 'java -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format --config "$0" --cluster-id client-pauses-00000000; exec java -Xmx1g kafka.Kafka "$0"',
                             properties, env=dict(os.environ, CLASSPATH=os.path.join(install.CACHE, "java/jars/*")))


class RabbitMQ(Cluster):
    protocols = ("amqp",)

    def _environment(self, node):
        stem = self.directory / str(node)
        return dict(PATH=f"{rabbitmq.PREFIX}/bin:{os.environ['PATH']}", HOME=self.directory, LANG="C.UTF-8", RABBITMQ_CONF_ENV_FILE="/dev/null",
                    RABBITMQ_LOGS="-", RABBITMQ_LOG_BASE=stem, RABBITMQ_MNESIA_BASE=stem, RABBITMQ_ENABLED_PLUGINS_FILE=f"{stem}.plugins",
                    RABBITMQ_CONFIG_FILE=f"{stem}.conf", RABBITMQ_PID_FILE=f"{stem}.pid", RABBITMQ_USE_LONGNAME="true",
                    RABBITMQ_NODENAME=f"rabbit@{self.hosts[node]}")

    def launch(self, node):
        if not (cookie := self.directory / ".erlang.cookie").exists():
            cookie.write_text("pauses")
            cookie.chmod(0o400)
        peers = [f"cluster_formation.classic_config.nodes.{n} = rabbit@{host}" for n, host in self.hosts.items()]
        (self.directory / f"{node}.conf").write_text("\n".join([*peers, "loopback_users = none", ""]))
        self.spawn_on(node, "epmd", env=self._environment(node))  # Erlang would otherwise start it as a daemon.
        return self.spawn_on(node, rabbitmq.SERVER, env=self._environment(node))

    def start(self):
        super().start()
        for node, process in self.processes.items():
            rabbitmq.wait_until_started(process, self.directory / f"node-{node}.log")
        if self.spawn_on(1, Path(rabbitmq.SERVER).with_name("rabbitmqctl"), "await_online_nodes", str(len(NODES)), env=self._environment(1)).wait() != 0:
            raise RuntimeError("RabbitMQ's nodes did not form a cluster")

    def signal(self, node, number):
        os.kill(int((self.directory / f"{node}.pid").read_text()), number)  # The process that we started is a script.
