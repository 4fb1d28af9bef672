#!/usr/bin/env python3
"""Runs the subcommands stream, consumer, kv, object and bench of the `nats` command against a local cluster.

Exits with 77 if a program cannot be installed."""
import argparse
import concurrent.futures
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import threading

from compat.nats import nats_server
from compat.nats.driver import FlotillaCluster, eventually
from compat.program import TIMEOUT_S, fails, has, passes, same
from compat.secure import Failure
from support.install import CACHE, TREE, NotInstalled, go_program

VERSION = "0.5.1"
PROGRAM = os.path.join(CACHE, "natscli-" + VERSION, "nats")


class Command:
    """nats(LINE, PATTERN) returns the output, which must match the pattern, or raises Failure."""

    def __init__(self, url, directory):
        self.words, self.directory = [PROGRAM, "--no-context", "--server", url, "--timeout", "30s"], directory

    def start(self, line):
        return subprocess.Popen(self.words + line.split(), cwd=self.directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True)

    def __call__(self, line, pattern=""):
        with self.start(line) as process:
            try:
                output = process.communicate(timeout=TIMEOUT_S)[0]
            finally:
                process.kill()
        if process.returncode != 0 or not re.search(pattern, output, re.S):
            raise Failure("nats %s: expected '%s', got: %s" % (line, pattern, output[-700:]))
        return output

    def watch(self, line, pattern):
        """Runs a command that does not end by itself, until a line matches."""
        with self.start(line) as process:
            timer = threading.Timer(TIMEOUT_S, process.kill)
            timer.start()
            is_found = any(re.search(pattern, text) for text in process.stdout)
            timer.cancel()
            process.kill()
        same((line, is_found), (line, True))


def stream(nats):
    nats("stream add ORDERS --subjects orders.> --defaults --max-msgs-per-subject 3", "ORDERS was created")
    nats("pub --jetstream --count 5 orders.eu eu-{{Count}}")
    nats("pub --jetstream --count 2 orders.us us-{{Count}}")
    nats("stream info ORDERS", r"Messages: 5\b.*First Sequence: 3\b.*Last Sequence: 7\b")
    nats("stream state ORDERS", "Number of Subjects: 2")
    nats("stream subjects ORDERS", r"orders.eu\W+3")
    for line in "stream ls", "stream report", "stream find --subject orders.>", "account info":
        nats(line, "Streams: " if line.startswith("account") else "ORDERS")
    nats("stream get ORDERS 4", "eu-4")
    nats("stream get ORDERS --last-for orders.us", "us-2")
    nats("stream rmm ORDERS 4 --force")
    fails(lambda: nats("stream get ORDERS 4"), "no message found")
    nats("stream gaps ORDERS --force --no-progress --json", r"\b4\b")
    nats("stream purge ORDERS --subject orders.eu --force", r"Messages: 2\b")
    nats("stream edit ORDERS --max-msgs 1 --force", r"Maximum Messages: 1\b")
    eventually(lambda: nats("stream state ORDERS", r"Messages: 1\b"))
    nats("stream copy ORDERS COPY --subjects copy.>", r"Maximum Messages: 1\b")
    nats("stream seal ORDERS --force", "Sealed: true")
    nats("stream rm COPY --force")
    fails(lambda: nats("stream info COPY"), "COPY|not found|pick a Stream")


def consumer(nats):
    nats("stream add JOBS --subjects jobs.* --retention work --storage memory --defaults")
    nats("pub --jetstream --count 4 jobs.mail mail-{{Count}}")
    nats("consumer add JOBS mail --pull --filter jobs.mail --defaults", "Unprocessed Messages: 4")
    nats("consumer next JOBS mail --count 2", "mail-1.*mail-2")
    nats("consumer next JOBS mail --nak", "mail-3")
    eventually(lambda: nats("stream state JOBS", r"Messages: 2\b"))
    nats("consumer next JOBS mail --term", "tries: 2.*mail-3")
    nats("consumer edit JOBS mail --max-deliver 7 --force", "Maximum Deliveries: 7")
    for line in "consumer info JOBS mail", "consumer state JOBS mail":
        nats(line, "Unprocessed Messages: 1")
    for line in "consumer ls JOBS", "consumer report JOBS", "consumer find JOBS --pull":
        nats(line, "mail")
    nats("consumer copy JOBS mail print --filter jobs.print", "jobs.print")
    nats("consumer rm JOBS print --force")
    nats("consumer add JOBS sms --target deliver.sms --filter jobs.sms --ack explicit --heartbeat 1s --flow-control --defaults")
    nats("pub --jetstream jobs.sms hello")
    nats("sub deliver.sms --count 1 --ack", "hello")
    nats("stream add LOG --subjects log --defaults")
    nats("pub --jetstream --count 3 log line-{{Count}}")
    nats("sub --stream LOG --all --count 3", "line-1.*line-2.*line-3")


def kv(nats):
    nats("kv add settings --history 5", "History Kept: 5")
    nats("kv create settings color red")
    fails(lambda: nats("kv create settings color green"), "key exists")
    nats("kv update settings color blue 1")
    fails(lambda: nats("kv update settings color green 1"), "wrong last sequence: 2")
    nats("kv put settings size large")
    nats("kv get settings color --raw", "^blue$")
    nats("kv history settings color", "red.*blue")
    nats("kv revert settings color 1 --force")
    nats("kv get settings color --raw", "^red$")
    nats.watch("kv watch settings", "size: large")
    nats("kv ls", "settings")
    nats("kv del settings size --force")
    same(nats("kv ls settings").split(), ["color"])
    nats("kv purge settings color --force")
    fails(lambda: nats("kv get settings color"), "key not found")
    nats("kv compact settings --force")
    nats("kv edit settings --history 2 --ttl 1h")
    nats("kv info settings", "History Kept: 2.*Maximum Age: 1h")
    nats("kv del settings --force")
    fails(lambda: nats("kv info settings"), "not found")


def objects(nats):
    content = random.Random(1).randbytes(3_000_000)
    with open(os.path.join(nats.directory, "photo"), "wb") as file:
        file.write(content)
    nats("object add files")
    for _ in range(2):
        nats("object put files photo --force --no-progress", "Chunks: 23")
    nats("object get files photo --output copy --no-progress")
    with open(os.path.join(nats.directory, "copy"), "rb") as file:
        same(file.read() == content, True)
    nats("stream state OBJ_files", r"Messages: 24\b")
    nats("object info files photo", "SHA-256")
    nats("object ls", "files")
    nats("object ls files", "photo")
    nats.watch("object watch files", "photo")
    nats("object edit files --description pictures")
    nats("object del files photo --force")
    fails(lambda: nats("object get files photo --output gone"), "not found")
    nats("object seal files --force", "Sealed: true")
    nats("object del files --force")


def bench(nats):
    nats("stream add benchstream --subjects bench.js --defaults")  # `--create` asks for atomic batches, which Flotilla lacks.
    for line in ("pub bench.core", "js pub async bench.js", "js pub sync bench.js", "js ordered", "js consume", "js fetch",
                 "kv put", "kv get"):
        has(nats("bench %s --msgs 300 --clients 2 --no-progress" % line), "msgs/sec")


def main():
    scenarios = {scenario.__name__: scenario for scenario in (stream, consumer, kv, objects, bench)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=os.path.join(TREE, "build", "release"))
    parser.add_argument("--nats-server", action="store_true", help="test nats-server 2.10 instead of Flotilla")
    parser.add_argument("--only", nargs="+", choices=scenarios, default=scenarios)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Unwinds, and so stops the cluster.
    try:
        go_program("github.com/nats-io/natscli/nats@v" + VERSION, PROGRAM)()
        if options.nats_server:
            nats_server.install(nats_server.ANNOUNCED)
    except NotInstalled as error:
        print("skipped:", error)
        return 77
    cluster = nats_server.NatsCluster(nats_server.ANNOUNCED, 1) if options.nats_server else FlotillaCluster(options.build, {})
    try:
        with tempfile.TemporaryDirectory() as directory, concurrent.futures.ThreadPoolExecutor() as threads:
            nats = Command(cluster.environment["NATS_URL"], directory)
            return 0 if all(list(threads.map(lambda name: passes("nats", scenarios[name], nats), options.only))) else 1
    finally:
        cluster.destroy()


if __name__ == "__main__":
    sys.exit(main())
