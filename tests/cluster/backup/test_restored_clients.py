#!/usr/bin/env python3
"""test_restored_clients.py BUILD_DIR: real clients (restored_clients.py) keep running while their cluster is lost and restored.

They have read records that the archive lacks, and reconnect only after the new cluster has stored more than that."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from cluster.backup.restored_clients import TOPIC
from compat.restored import await_restore_point
from support import install
from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

HERE = os.path.dirname(os.path.abspath(__file__))

SKIPPED = 77
APPLICATION = [install.PYTHON, os.path.join(HERE, "restored_clients.py")]
READERS = {name: [*APPLICATION, name] for name in ("watcher", "kafka", "kafka_without_reset", "kafka_without_epochs", "amqp", "pulsar", "events")}
READERS["native"] = ["flotilla", "consume", TOPIC, "--from", "beginning"]
READERS["worker"] = ["flotilla", "queue", "receive", "work", "--follow"]
GROUP_PROTOCOLS = "classic", "consumer"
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
            wait_until(lambda: values[-1] in self.values() or self.process.poll() is not None, timeout_s=60)
        assert self.values() == values, (self.name, self.values(), open(self.errors.name).read())


def run(c, *arguments):
    return subprocess.check_output([*APPLICATION, *map(str, arguments)], env=c.environment, text=True).split()


def write(c, values):
    """Returns the revisions."""
    c.tool("queue", "send", "work", *values)
    return run(c, "put", *values)


def consume(c, *options):
    return c.tool("consume", TOPIC, *options).split()


def open_origin(root):
    return cluster("--nodes", "1", "--archive", root + "/archive", "--node-option=--archive-interval=500ms")


def keep_archive(old, root):
    """Later writes will be lost."""
    await_restore_point(old.environment)
    with old.frozen(1):
        shutil.copytree(root + "/archive", root + "/survivor")


@contextlib.contextmanager
def open_restored(old, root, *options):
    port_base = old.environment["FLOTILLA_BOOTSTRAP"].rpartition(":")[2]
    with cluster("--nodes", "1", "--archive-key-file", root + "/archive.key", "--port-base", port_base, *options) as new:
        assert new.addresses == old.addresses
        new.restore_output = new.tool("restore", root + "/survivor")
        new.tool("restore", "finish")
        yield new


def test_clients_that_are_ahead_get_every_new_record():
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        with open_origin(root) as old:
            old.tool("queue", "create", "work")
            write(old, KEPT)
            readers = [stack.enter_context(Reader(old, name)) for name in READERS]
            for reader in readers:
                reader.expect(KEPT)
            keep_archive(old, root)
            lost_revisions = write(old, LOST)
            for reader in readers:
                reader.expect(KEPT + LOST)
                reader.process.send_signal(signal.SIGSTOP)
            old.local("kill", "1")
        with open_restored(old, root) as new:
            run(new, "check_before_writes", len(KEPT))
            assert consume(new, "--from", "beginning", "--exit-at-end") == KEPT
            write(new, NEW)
            for reader in readers:
                reader.process.send_signal(signal.SIGCONT)
            for reader in readers:
                reader.expect(KEPT + LOST + NEW)
                assert reader.name != "kafka_without_reset" or "truncated" in open(reader.errors.name).read().split("\n")
            assert consume(new, "--last", str(len(NEW) + 2)) == KEPT[-2:] + NEW
            run(new, "check_after_writes", len(KEPT + NEW), NEW[0], lost_revisions[0])


def test_transactions_share_groups_and_sqs_cross_the_skip():
    with tempfile.TemporaryDirectory() as root:
        with open_origin(root) as old:
            old.tool("topic", "create", "ledger", "--partitions", "1")
            run(old, "write_before_loss")
            keep_archive(old, root)
            lost = run(old, "receive_lost_message")
        with open_restored(old, root) as new:
            run(new, "check_transactions_and_share_group")
            assert new.tool("consume", "ledger", "--from", "beginning", "--exit-at-end").split() == ["old", "new"]
            run(new, "check_sqs", *lost)


def test_membership_or_printed_reset_gives_groups_without_a_commit_the_new_records():
    with tempfile.TemporaryDirectory() as root:
        with open_origin(root) as old:
            old.tool("topic", "create", "orders", "--partitions", "2")
            run(old, "write_orders", 0, "kept")
            for group in "helped", "unhelped":
                old.tool("group", "reset", group, "--topic", "orders", "--partition", "0", "--to", "beginning")
            for protocol in GROUP_PROTOCOLS:
                run(old, "kafka_member", protocol)
            keep_archive(old, root)
        with open_restored(old, root) as new:
            run(new, "write_orders", 1, "new")
            for protocol in GROUP_PROTOCOLS:
                assert run(new, "kafka_group", protocol) == ["new"]
            remedy = re.search(r"flotilla (group reset .*)", new.restore_output)[1].replace("TOPIC", "orders")
            new.tool(*remedy.replace("GROUP", "helped").replace("--partition N", "--partition 1").split())
            new.tool(*remedy.replace("GROUP", "missing").replace("--partition N", "").split())
            run(new, "write_orders", 0, "later")
            assert sorted(run(new, "kafka_group", "helped")) == ["kept", "later", "new"]
            assert sorted(run(new, "kafka_group", "missing")) == ["later", "new"]
            assert run(new, "kafka_group", "unhelped") == ["kept", "later"]


def test_reader_of_offset_ranges_crosses_the_jump_with_either_remedy():
    max_offsets, triggers = 300, 5
    with tempfile.TemporaryDirectory() as root:
        with open_origin(root) as old:
            old.tool("topic", "create", "orders", "--partitions", "1")
            run(old, "write_orders", 0, "kept")
            keep_archive(old, root)
        with open_restored(old, root) as new:
            run(new, "write_orders", 0, "new")
            assert run(new, "micro_batches", 0, max_offsets, triggers) == ["kept"]
            (gap,) = Client(new.addresses[0])("GET", "/topics/orders/offsets")["items"][0]["skipped"]
            assert run(new, "micro_batches", gap["end_offset"], max_offsets, 1) == ["new"]
        with open_restored(old, root, "--node-option=--unsafe-offset-jump=1000") as new:
            run(new, "write_orders", 0, "new")
            assert run(new, "micro_batches", 0, max_offsets, triggers) == ["kept", "new"]


if __name__ == "__main__":
    try:
        for package in [("nats-py", "nats.js"), ("confluent-kafka", "confluent_kafka"), ("aiokafka", "aiokafka"), ("pika", "pika"),
                        ("boto3", "boto3"), ("pulsar-client", "pulsar")]:
            install.pip(*package)()
    except install.NotInstalled as error:
        print(f"cannot install the clients: {error}")
        sys.exit(SKIPPED)
    run_cases(globals())
