#!/usr/bin/env python3
"""test_upgrade_from_rc1.py BUILD_DIR [CASE...]: upgrades three secure nodes from the real programs of 1.0.0-rc.1, with one stop.

It runs the commands of docs/how-to/upgrade.md, while clients of 1.0.0-rc.1 write and hold leases and transactions. Then it accounts for
every record and message, in the cluster and in a restore of its backup. The first run builds 1.0.0-rc.1 from the Git history."""
import contextlib
import http.client
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

from support import ROOT
from support.cases import BUILD, run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import values
from support.secure_cluster import connect
from support.wait import attempts, retry, wait_for_result, wait_for_value, wait_until

RC1_COMMIT = "29f156d570b3eedba7700db7a88318f1e8353a52"
NODES = 1, 2, 3
SYSTEM_PATH = os.environ["PATH"]
TIMEOUT_S = 180
PATIENT = f"--timeout={TIMEOUT_S}s"
SHORT_S = 60  # Leases, delays and transactions of this length are open at the stop, and end during the test.
LONG_S = 900  # These outlast the test.


def named(kind, count=10):
    return [f"{kind}-{i}" for i in range(count)]


def assert_same(actual, expected):
    """Ignores the order, but not duplicates."""
    missing, unexpected = set(expected) - set(actual), set(actual) - set(expected)
    assert sorted(actual) == sorted(expected), f"{len(actual)} instead of {len(expected)}: {missing=}, {unexpected=}"


# ---- the programs and the procedure ----

def install(programs, c=None):
    """Selects the tool, which starts the flotillad beside it."""
    for environment in os.environ, c.environment if c else {}:
        environment["PATH"] = f"{programs}:{SYSTEM_PATH}"


def programs_of_nodes(c):
    def program(node):
        with open(f"/proc/{c.pid(node)}/cmdline") as file:
            return os.path.dirname(file.read().split("\0")[0])
    return [program(node) for node in NODES]


def log_of(c, node):
    with open(f"{c.directory}/node-{node}/log", errors="replace") as file:
        return file.read()


def follow_guide(c, stop, start):
    """Runs the guide's commands. stop() and start() take the place of systemd on all hosts."""
    section = (ROOT / "docs/how-to/upgrade.md").read_text().split("\n## Upgrade from 1.0.0-rc.1\n")[1].split("\n## ")[0]
    on_hosts = {"systemctl stop": stop, "apt install": lambda: install(BUILD, c), "systemctl start": start}
    for line in re.findall(r"^ {4,}([a-z].*?)(?: +#.*)?$", section, re.M):
        print("  $", line, flush=True)
        program, *arguments = line.split()
        if program == "flotilla":  # A status command fails until the cluster is healthy.
            wait_for_result(lambda: c.run_tool(*arguments), lambda done: done.returncode == 0, line, timeout_s=TIMEOUT_S, interval_s=1)
        else:
            on_hosts.pop(f"{program} {arguments[0]}")()
    assert not on_hosts, f"the guide lacks {list(on_hosts)}"


def await_restore_point(c):
    """Waits until the backup has everything that has been acknowledged."""
    def archived_until_ms():
        status = c.poll_json("backup", "status")
        return status["time_ms"] - status["lag_ms"] if "lag_ms" in status else 0
    now_ms = c.tool_json("backup", "status")["time_ms"] + 1000  # The nodes' estimates of the cluster's time differ.
    wait_until(lambda: archived_until_ms() > now_ms, "a new restore point", timeout_s=TIMEOUT_S, interval_s=0.5)


# ---- clients ----

def records(c, topic, *options):
    lines = c.tool("consume", topic, "--exit-at-end", "--json", PATIENT, *options).splitlines()
    return [(record["partition"], record["offset"], record["value"]) for record in map(json.loads, lines)]


def read(c, topic, *options):
    return [value for _, _, value in records(c, topic, *options)]


def listed(c, *command):
    return values(map(json.loads, c.tool(*command, "--count=0", "--export", PATIENT).splitlines()))


class Writer(contextlib.AbstractContextManager):
    """A command that sends the lines of its input, and succeeds only if all of them are acknowledged."""

    def __init__(self, c, *command):
        self.process = subprocess.Popen(["flotilla", *command, f"--timeout={LONG_S}s"], env=c.environment, stdin=subprocess.PIPE,
                                        stdout=subprocess.DEVNULL, text=True, bufsize=1)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def send(self, *lines):
        self.process.stdin.write("".join(line + "\n" for line in lines))

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait(TIMEOUT_S) == 0, self.process.args


class Feeder(contextlib.AbstractContextManager):
    """Calls send(value) with new values on a thread of its own."""

    def __init__(self, kind, send):
        def feed():
            while not self.is_ending.wait(0.02):
                self.sent.append(f"{kind}-{len(self.sent)}")
                send(self.sent[-1])
        self.sent, self.is_ending, self.thread = [], threading.Event(), threading.Thread(target=feed, daemon=True)
        self.thread.start()

    def __exit__(self, *_):
        self.is_ending.set()

    def finish(self):
        self.is_ending.set()
        self.thread.join()


# ---- the state. Each class creates its part under 1.0.0-rc.1, and check() requires it after the upgrade. ----

class Orders:
    """A topic and a queue that are written through the stop, and a user whose consumer group has read a part of the topic."""

    def __init__(self, c, stack):
        self.c, self.api, password = c, connect(c), c.directory + "/billing.password"
        self.as_billing = "--user=billing", "--password-file=" + password
        c.tool("topic", "create", "orders", "--partitions=3", PATIENT)
        c.tool("queue", "create", "mail", "--partitions=3", "--dedup-window=1h", PATIENT)
        c.tool("user", "create", "billing", "--generate", "--new-password-file", password, PATIENT)
        c.tool("acl", "grant", "billing", "--consumer", "--topic=orders", "--group=billing", PATIENT)
        self.producer = stack.enter_context(Writer(c, "produce", "orders", f"--delivery-timeout={LONG_S}s"))
        self.records = stack.enter_context(Feeder("order", self.producer.send))
        self.mail = stack.enter_context(Feeder("mail", self.publish))
        self.billed = c.tool("consume", "orders", "--group=billing", "--from=beginning", "--count=100", *self.as_billing, PATIENT).split()
        self.old_records = records(c, "orders")
        assert len(self.old_records) >= len(self.billed) == 100
        wait_until(lambda: len(self.mail.sent) > 1, "an acknowledged message", timeout_s=TIMEOUT_S)

    def publish(self, value):
        retry(lambda: self.api("POST", "/queues/mail/messages", {"value": value}, headers={"Idempotency-Key": value}),
              (OSError, http.client.HTTPException, AssertionError), timeout_s=TIMEOUT_S, interval_s=0.2)

    def check(self):
        for client in self.records, self.mail, self.producer:
            client.finish()
        self.api = connect(self.c)
        self.publish(self.mail.sent[0])  # The queue must still know the key.
        self.c.tool("produce", "orders", *named("new"), PATIENT)
        self.c.tool("queue", "send", "mail", *named("new"), PATIENT)
        self.check_content(self.c)
        rest = read(self.c, "orders", "--group=billing", *self.as_billing)
        assert_same(self.billed + rest, self.records.sent + named("new"))
        denied = self.c.run_tool("produce", "orders", "forged", *self.as_billing, PATIENT)
        assert denied.returncode != 0 and "acl explain" in denied.stderr, denied

    def check_content(self, c):
        now = records(c, "orders", *self.as_billing)
        assert_same([value for _, _, value in now], self.records.sent + named("new"))
        assert set(self.old_records) <= set(now), "records have moved"
        assert_same(listed(c, "queue", "peek", "mail"), self.mail.sent + named("new"))

    def check_restored(self, c):
        self.check_content(c)
        assert read(c, "orders", "--group=billing", *self.as_billing) == []


class Ledger:
    """Transactions over three partitions: one committed, one aborted, one whose producer is gone, and one that commits later."""
    COMMITTED = named("committed") + named("continued", 20) + named("behind")

    def __init__(self, c, stack):
        self.c, self.stack = c, stack
        c.tool("topic", "create", "ledger", "--partitions=3", PATIENT)
        self.begin("committed", LONG_S).finish()
        self.begin("aborted", LONG_S).process.kill()
        c.tool("transaction", "abort", "aborted", PATIENT)
        self.continued = self.begin("continued", LONG_S)

    def start_timers(self):
        self.begin("abandoned", SHORT_S).process.kill()
        self.c.tool("produce", "ledger", "--from-json", PATIENT, input="\n".join(self.spread(named("behind"))))

    @staticmethod
    def spread(entries):
        return [json.dumps({"partition": i % 3, "value": value}) for i, value in enumerate(entries)]

    def begin(self, name, timeout_s):
        writer = self.stack.enter_context(Writer(self.c, "produce", "ledger", "--from-json", f"--transactional-id={name}",
                                                 f"--transaction-timeout={timeout_s}s", f"--delivery-timeout={timeout_s}s"))
        writer.send(*self.spread(named(name)))
        wait_until(lambda: set(named(name)) <= set(read(self.c, "ledger", "--isolation=read-uncommitted")), name, timeout_s=TIMEOUT_S)
        return writer

    def ongoing(self):
        return [item["id"] for item in connect(self.c)("GET", "/transactions?state=ongoing")["items"]]

    def check_open(self):
        assert_same(self.ongoing(), ["continued", "abandoned"])

    def check(self):
        assert_same(read(self.c, "ledger"), named("committed"))
        self.continued.send(*self.spread(named("continued", 20)[10:]))
        self.continued.finish()
        wait_for_value(self.ongoing, [], timeout_s=TIMEOUT_S, interval_s=1)
        wait_until(lambda: set(named("behind")) <= set(read(self.c, "ledger")), "readers pass the transactions", timeout_s=TIMEOUT_S)
        self.check_restored(self.c)

    def check_restored(self, c):
        assert_same(read(c, "ledger"), self.COMMITTED)
        assert_same(read(c, "ledger", "--isolation=read-uncommitted"), self.COMMITTED + named("aborted") + named("abandoned"))


class Jobs:
    """A queue with ten messages in each state."""

    def __init__(self, c):
        self.c, self.api = c, connect(c)
        c.tool("queue", "create", "jobs", "--partitions=3", PATIENT)
        self.settle(self.send_and_take("done"))
        for kind in "mended", "dead":
            self.settle(self.send_and_take(kind), outcome="dead", error="no such user")
        wait_for_value(lambda: len(listed(c, "queue", "dead", "list", "jobs")), 20, timeout_s=TIMEOUT_S)
        self.held = self.send_and_take("held")
        self.send("postponed", f"--delay={LONG_S}s")

    def start_timers(self):
        self.settle(self.send_and_take("leased"), outcome="retry", delay_ms=0)
        self.due = time.time() + SHORT_S
        assert_same(values(self.take(10, SHORT_S)), named("leased"))
        self.send("delayed", f"--delay={SHORT_S}s")
        self.send("ready")

    def send(self, kind, *options):
        self.c.tool("queue", "send", "jobs", *named(kind), f"--header=kind={kind}", PATIENT, *options)

    def take(self, count, lease_s=LONG_S):
        taken = []
        for _ in attempts(lambda: f"{count} messages, of which these came: {values(taken)}", timeout_s=TIMEOUT_S):
            batch = self.api("POST", "/queues/jobs/receive", {"limit": 100, "wait_ms": 500, "lease_ms": lease_s * 1000})["messages"]
            taken += [{**message, "taken_at": time.time()} for message in batch]
            if len(taken) >= count:
                return taken

    def send_and_take(self, kind):
        self.send(kind)
        assert_same(values(taken := self.take(10)), named(kind))
        return taken

    def settle(self, messages, **outcome):
        for message in messages:
            self.api("POST", "/queues/jobs/settle", {"receipt": message["receipt"], **outcome})

    @staticmethod
    def await_counts(c, **counts):
        api = connect(c)
        wait_for_value(lambda: {name: value for name, value in api("GET", "/queues/jobs").items() if name in counts}, counts,
                       timeout_s=TIMEOUT_S, interval_s=0.5)

    def check_open(self):
        self.await_counts(self.c, ready=10, in_flight=20, delayed=20)

    def check(self):
        self.api = connect(self.c)
        assert_same(listed(self.c, "queue", "dead", "list", "jobs"), named("mended") + named("dead"))
        self.c.tool("queue", "dead", "redrive", "jobs", "--filter=kind = 'mended'", PATIENT)
        taken = self.take(40)
        # A message of "leased" has failed once before the stop, and again when its lease has ended.
        history = {"ready": (1, 0), "mended": (1, 0), "delayed": (1, 0), "leased": (3, 2)}
        assert_same([(m["value"], m["deliveries"], m["failures"]) for m in taken],
                    [(value, *counts) for kind, counts in history.items() for value in named(kind)])
        early = [m["value"] for m in taken if m["value"].startswith(("delayed", "leased")) and m["taken_at"] < self.due - 1]
        assert not early, f"delivered too early: {early}"
        self.settle(taken + self.held)
        self.check_restored(self.c)

    def check_restored(self, c):
        self.await_counts(c, ready=0, in_flight=0, delayed=10)
        assert_same(listed(c, "queue", "peek", "jobs"), named("postponed"))
        assert_same(listed(c, "queue", "dead", "list", "jobs"), named("dead"))


# ---- the upgrade ----

@contextlib.contextmanager
def restored(archive, key):
    """Yields a new cluster with the content of an archive."""
    with cluster("--nodes=1", "--secure", "--archive-key-file", key, PATIENT) as c:
        c.tool("restore", archive, "--keep-login", PATIENT)
        c.tool("restore", "finish", PATIENT)
        yield c


def start_all(c):
    c.local("start", PATIENT)


def upgrade(stop, start=start_all):
    install(RC1)
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        archive, key = root + "/archive", root + "/archive.key"
        c = stack.enter_context(cluster("--secure", "--archive", archive, "--node-option=--archive-interval=1s", STABLE_LEADERS, PATIENT))
        assert programs_of_nodes(c) == [RC1] * 3
        orders, ledger, jobs = Orders(c, stack), Ledger(c, stack), Jobs(c)
        await_restore_point(c)
        old_point_ms = c.tool_json("backup", "status")["newest_ms"]

        def stop_and_copy_archive():
            ledger.start_timers()
            jobs.start_timers()
            ledger.check_open()
            jobs.check_open()
            stop(c)
            shutil.copytree(archive, root + "/copy")
        follow_guide(c, stop_and_copy_archive, lambda: start(c))
        assert programs_of_nodes(c) == [BUILD] * 3
        for state in orders, ledger, jobs:
            print("  checking", type(state).__name__, flush=True)
            state.check()

        print("  checking the backup", flush=True)
        await_restore_point(c)
        c.tool("backup", "verify", PATIENT)
        assert c.tool_json("backup", "list", "-n", "1")["oldest_ms"] <= old_point_ms, "the backup has lost its old restore points"
        wait_for_value(lambda: c.tool_json("cluster", "status")["problems"], [], timeout_s=TIMEOUT_S, interval_s=1)
        c.local("stop")
        with restored(archive, key) as new:
            for state in orders, ledger, jobs:
                state.check_restored(new)

        install(RC1)  # The guide's way back.
        with restored(root + "/copy", key) as old:
            assert set(orders.old_records) <= set(records(old, "orders"))
        print(f"  {len(orders.records.sent)} records and {len(orders.mail.sent)} messages were written through the upgrade")


def stop_cleanly(c):
    c.local("stop")
    assert all("clean=1" in log_of(c, node) for node in NODES)


def test_clean_stop():
    upgrade(stop_cleanly)


def test_kill():
    upgrade(lambda c: c.local("stop", "--now"))


def test_leftover_node_is_rejected():
    def start_with_leftover(c):
        c.local("restart", "1")
        c.local("restart", "2")
        c.run_tool("local", "restart", "3", program=RC1 + "/flotilla")  # It fails, because the cluster does not become complete.
        assert programs_of_nodes(c) == [BUILD, BUILD, RC1]
        rejection = r"node 3 \(flotillad/1\.0\.0-rc\.1\) supports peer protocols 1 to 1, .* install the later one on all nodes"
        wait_until(lambda: all(re.search(rejection, log_of(c, node)) for node in NODES), "each node logs why", timeout_s=TIMEOUT_S)
        assert c.run_tool("cluster", "status").returncode != 0
        stored = len(read(c, "orders"))
        wait_until(lambda: len(read(c, "orders")) > stored, "the other two nodes store records", timeout_s=TIMEOUT_S)
        c.local("restart", "3")
    upgrade(stop_cleanly, start_with_leftover)


if __name__ == "__main__":
    build = subprocess.run([ROOT / "tests/runner/build_commit.sh", RC1_COMMIT], stdout=subprocess.PIPE, text=True)
    if build.returncode != 0:
        sys.exit(build.returncode)
    RC1 = build.stdout.strip()
    run_cases(globals())
