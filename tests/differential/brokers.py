"""Starts one Kafka node and one Flotilla node with equivalent settings, on free loopback ports."""
import contextlib
import re
import socket
import subprocess
from typing import NamedTuple

from support.ports import free_ports
from support.wait import attempts

HOST = "127.0.0.1"
START_TIMEOUT_S = 180
SCRAM_LOGIN_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required;"

KAFKA_SETTINGS = {
    "process.roles": "broker,controller",
    "node.id": 1,
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.assignment.interval.ms": 0,  # Otherwise Kafka delays the second assignment by a second.
    "group.share.assignment.interval.ms": 0,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": SCRAM_LOGIN_MODULE,
    "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": SCRAM_LOGIN_MODULE,
    "connections.max.reauth.ms": 3600 * 1000,  # Without a limit, Kafka rejects re-authentication.
    # Retention must not delete records with old timestamps while a scenario reads them.
    "log.initial.task.delay.ms": 24 * 3600 * 1000,
    # The remaining settings only save time and memory.
    "group.coordinator.append.linger.ms": 0,
    "controller.quorum.append.linger.ms": 0,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 100,
    "log.cleaner.backoff.ms": 100,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
    "connection.failed.authentication.delay.ms": 0,
}
JVM_OPTIONS = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
FLOTILLA_SETTINGS = {
    "default-replicas": 1,
    "offsets-partitions": 1,
    "transaction-state-partitions": 1,
    "group-initial-delay": "0ms",
    "retention-check": "24h",
    "cleaner-check": "100ms",
    "access-control": "permissive",
    "super-users": "ANONYMOUS",
    "session-lifetime": "1h",
}


class Ports(NamedTuple):
    """Kafka needs a separate listener for logins. Flotilla serves both kinds of client on one port."""
    anonymous: int
    sasl: int


class StartFailed(Exception):
    pass


def _wait_until_listening(process, port, log):
    def describe():
        return f"{process.args[0]} did not start (exit status {process.returncode}):\n{log.read_text()[-2000:]}"

    for _ in attempts(describe, timeout_s=START_TIMEOUT_S, interval_s=0.1, error=StartFailed):
        if process.poll() is not None:
            raise StartFailed(describe())
        with socket.socket() as probe:
            if probe.connect_ex((HOST, port)) == 0:
                return


@contextlib.contextmanager
def _running(command, ports, log):
    with log.open("a") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        for port in ports:
            _wait_until_listening(process, port, log)
        yield ports
        if process.poll() is not None:
            raise RuntimeError(f"{process.args[0]} was lost:\n{log.read_text()[-2000:]}")
    finally:
        if process.poll() is not None:
            print(f"{process.args[0]} ended with status {process.returncode} (a signal, if negative)", flush=True)
        process.kill()  # The data is disposable.
        process.wait()


def kafka_version(jars):
    return re.fullmatch(r"kafka-clients-(.*)\.jar", next(jars.glob("kafka-clients-*.jar")).name).group(1)


def kafka(jars, directory, more_settings=None):
    """Returns a context manager that runs Kafka and yields its Ports. The setting `listeners` adds to those."""
    port, sasl_port, controller_port = free_ports(3)
    settings = KAFKA_SETTINGS | (more_settings or {})
    listeners = f"PLAINTEXT://{HOST}:{port},SASL_PLAINTEXT://{HOST}:{sasl_port},CONTROLLER://{HOST}:{controller_port}"
    settings |= {
        "listeners": ",".join(filter(None, (listeners, settings.get("listeners")))),
        "controller.quorum.voters": f"1@{HOST}:{controller_port}",
        "log.dirs": directory / "kafka",
    }
    properties = directory / "kafka.properties"
    properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    java = ["java", *JVM_OPTIONS, "-cp", f"{jars}/*"]
    formatted = subprocess.run([*java, "kafka.tools.StorageTool", "format", "--config", properties,
                                "--cluster-id", "differential-test-0000"], capture_output=True, text=True)
    if formatted.returncode != 0:
        raise StartFailed(f"cannot format Kafka's data directory:\n{formatted.stdout}{formatted.stderr}")
    return _running([*java, "kafka.Kafka", properties], Ports(port, sasl_port), directory / "kafka.log")


def flotilla(program, directory):
    """Returns a context manager that runs flotillad and yields its Ports."""
    ports = dict(zip(("kafka-port", "client-port", "peer-port", "http-port", "amqp-port"), free_ports(5)))
    settings = FLOTILLA_SETTINGS | ports | {"listen-host": HOST, "data-dir": directory / "flotilla"}
    command = [program, *(f"--{name}={value}" for name, value in settings.items())]
    return _running(command, Ports(ports["kafka-port"], ports["kafka-port"]), directory / "flotilla.log")
