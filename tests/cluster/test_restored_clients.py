#!/usr/bin/env python3
"""test_restored_clients.py BUILD_DIR: real clients (restored_clients.py) keep running while their cluster is lost and restored.

They have read records that the archive lacks, and reconnect only after the new cluster has stored more than that."""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "..", "compat"))
import install  # noqa: E402
from restored_clients import TOPIC  # noqa: E402
from test_http_api import cluster, eventually, run_cases  # noqa: E402

SKIPPED = 77
APPLICATION = [install.PYTHON, os.path.join(HERE, "restored_clients.py")]
READERS = {name: [*APPLICATION, name] for name in ("watcher", "kafka", "kafka_without_epochs", "amqp", "pulsar", "events")}
READERS["native"] = ["flotilla", "consume", TOPIC, "--from", "beginning"]
KEPT, LOST, NEW = ([f"{word}{i}" for i in range(count)] for word, count in [("kept", 10), ("lost", 10), ("new", 15)])


class Reader(contextlib.AbstractContextManager):
    def __init__(self, c, name):
        self.name, self.output, self.errors = name, tempfile.NamedTemporaryFile(), tempfile.NamedTemporaryFile()
        self.process = subprocess.Popen(READERS[name], env=c.environment, stdout=self.output, stderr=self.errors)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def values(self):
        with open(self.output.name) as file:
            return file.read().split()

    def expect(self, values):
        with contextlib.suppress(AssertionError):
            eventually(lambda: values[-1] in self.values() or self.process.poll() is not None, 60)
        assert self.values() == values, (self.name, self.values(), open(self.errors.name).read())


def run(c, *arguments):
    return subprocess.check_output([*APPLICATION, *map(str, arguments)], env=c.environment, text=True).split()


def await_restore_point(c):
    def archived_until_ms():
        now_ms = time.time() * 1000
        status = json.loads(subprocess.run(["flotilla", "backup", "status", "--json"], env=c.environment, stdout=subprocess.PIPE).stdout)
        return now_ms - status.get("lag_ms", now_ms)
    wanted_ms = time.time() * 1000 + 1000
    eventually(lambda: archived_until_ms() > wanted_ms)


def consume(c, *options):
    return c.tool("consume", TOPIC, *options).split()


def test_clients_that_are_ahead_get_every_new_record():
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        with cluster("--nodes", "1", "--archive", root + "/archive", "--node-option=--archive-interval=500ms") as old:
            run(old, "put", *KEPT)
            readers = [stack.enter_context(Reader(old, name)) for name in READERS]
            for reader in readers:
                reader.expect(KEPT)
            await_restore_point(old)
            with old.frozen(1):
                shutil.copytree(root + "/archive", root + "/survivor")
            lost_revisions = run(old, "put", *LOST)
            for reader in readers:
                reader.expect(KEPT + LOST)
                reader.process.send_signal(signal.SIGSTOP)
            old.local("kill", "1")
        port_base = old.environment["FLOTILLA_BOOTSTRAP"].rpartition(":")[2]
        with cluster("--nodes", "1", "--archive-key", root + "/archive.key", "--port-base", port_base) as new:
            assert new.addresses == old.addresses
            new.tool("restore", root + "/survivor")
            new.tool("restore", "finish")
            run(new, "check_before_writes", len(KEPT))
            assert consume(new, "--from", "beginning", "--exit-at-end") == KEPT
            run(new, "put", *NEW)
            for reader in readers:
                reader.process.send_signal(signal.SIGCONT)
            for reader in readers:
                reader.expect(KEPT + LOST + NEW)
            assert consume(new, "--last", str(len(NEW) + 2)) == KEPT[-2:] + NEW
            run(new, "check_after_writes", len(KEPT + NEW), NEW[0], lost_revisions[0])


if __name__ == "__main__":
    try:
        for package in [("nats-py", "nats.js"), ("confluent-kafka", "confluent_kafka"), ("aiokafka", "aiokafka"), ("pika", "pika"), ("pulsar-client", "pulsar")]:
            install.pip(*package)()
    except install.NotInstalled as error:
        print(f"cannot install the clients: {error}")
        sys.exit(SKIPPED)
    run_cases(globals())
