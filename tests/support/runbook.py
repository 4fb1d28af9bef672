"""The harness of the runbook tests, which tests/cluster/runbooks.txt lists.

A runbook test makes one mistake on real nodes under real clients, and then does only what Flotilla prints:

    def test_node_is_killed():
        with rehearsal() as r:
            r.local("kill", "3")
            r.expect("node_down", "Start the node")
            r.local("restart", "3")

Leaving the block checks that the cluster is healthy, that the expected codes are gone, and that every message is accounted for."""
import collections
import contextlib
import itertools
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading

from support import ROOT
from support.cases import BUILD
from support.cluster import Cluster
from support.wait import waiter

TIMEOUT_S = 120
TOPIC, GROUP, QUEUE = "payments", "books", "receipts"


wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.2)


def command_in(text, start):
    """Returns the first command that `text` quotes in backticks and that begins with `start`. It must have no placeholder."""
    commands = [command for command in re.findall(r"`([^`]+)`", text) if command.startswith(start)]
    assert commands, f"no `{start}` is advised in: {text}"
    assert not re.search(r" [A-Z]{2,}\b", commands[0]), f"`{commands[0]}` cannot be pasted"
    return commands[0]


def guide_in(text):
    """Returns the content of the first page of the documentation that `text` names, with each paragraph on one line."""
    with open(ROOT / re.search(r"docs/[\w/-]+\.md", text)[0]) as file:
        return re.sub(r"(?<=\S)\n {0,3}(?=\S)", " ", file.read())


def wrapper(r, script):
    """Returns a program for the variable FLOTILLAD. It runs `script`, which may change "$@", and then the node."""
    path = pathlib.Path(r.scratch, "flotillad")
    path.write_text(f'#!/usr/bin/env bash\n{script}\nexec {BUILD}/flotillad "$@"\n')
    path.chmod(0o700)
    return str(path)


class Clients:
    """A producer and a consumer group on TOPIC, and a sender on QUEUE. Each message is a number."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.sent, self.acknowledged = {TOPIC: set(), QUEUE: set()}, {TOPIC: set(), QUEUE: set()}
        self.numbers = itertools.count()
        self.output = tempfile.NamedTemporaryFile("a")
        self.consumer = self.thread = None
        self.stopping = threading.Event()

    def start(self):
        self.stopping.clear()
        self.thread = threading.Thread(target=self.work)
        self.thread.start()

    def work(self):
        while not self.stopping.wait(0.3):
            self.keep_consumer_running()
            self.send(TOPIC)
            self.send(QUEUE)

    def keep_consumer_running(self):
        if self.consumer is None or self.consumer.poll() is not None:
            self.consumer = subprocess.Popen(["flotilla", "consume", TOPIC, "--group", GROUP, "--from", "beginning"],
                                             env=self.cluster.environment, stdout=self.output, stderr=subprocess.DEVNULL)

    def send(self, target):
        """Returns True if new messages were acknowledged. Otherwise their outcome is unknown."""
        values = [str(next(self.numbers)) for _ in range(5 if target == TOPIC else 1)]
        self.sent[target].update(values)
        # A queue recognizes a message that the sender repeats only by its id.
        command = ["produce"] if target == TOPIC else ["queue", "send", "--id", values[0]]
        try:
            subprocess.run(["flotilla", *command, target, *values], env=self.cluster.environment, capture_output=True, timeout=5, check=True)
        except subprocess.SubprocessError:
            return False
        self.acknowledged[target].update(values)
        return True

    def stop(self):
        self.stopping.set()
        if self.thread is not None:
            self.thread.join()
        if self.consumer is not None:
            self.consumer.terminate()
            self.consumer.wait()

    def give_up(self, target):
        """Allows the loss of all that `target` has acknowledged so far. Call it only after Flotilla has announced that loss."""
        self.acknowledged[target] = set()

    def account(self):
        """Checks that writes work, that no acknowledged message is missing, and that none is invented or stored twice."""
        self.stop()
        for target in TOPIC, QUEUE:
            wait_until(lambda: self.send(target), f"{target} accepts no writes")

        stored = {TOPIC: self.cluster.tool("consume", TOPIC, "--from", "beginning", "--exit-at-end").split(), QUEUE: []}

        def drain():
            stored[QUEUE] += self.cluster.tool("queue", "receive", QUEUE, "--count", "0", "--timeout", "1s").split()
            return self.acknowledged[QUEUE] <= set(stored[QUEUE])

        wait_until(drain, lambda: f"{QUEUE} has lost {sorted(self.acknowledged[QUEUE] - set(stored[QUEUE]))}")
        for target, values in stored.items():
            assert not (lost := self.acknowledged[target] - set(values)), f"{target} has lost {sorted(lost)}"
            assert not (invented := set(values) - self.sent[target]), f"{target} has invented {sorted(invented)}"
            assert not (twice := [v for v, n in collections.Counter(values).items() if n > 1]), f"{target} has repeated {twice}"

        def skipped():
            self.keep_consumer_running()
            with open(self.output.name) as file:
                return self.acknowledged[TOPIC] - set(file.read().split())

        wait_until(lambda: not skipped(), lambda: f"the group has skipped {sorted(skipped())}")


class Rehearsal(Cluster):
    """A cluster of `flotilla local` with clients. The files of node N are in `directory`/node-N."""

    def __init__(self, directory, *options):
        super().__init__(directory, *options)
        self.clients = Clients(self)
        self.expected = set()

    def shell(self, command, check=True):
        """Runs a command line as an operator would. Returns its output, including the errors."""
        result = subprocess.run(["bash", "-c", command], env=self.environment, text=True, stdin=subprocess.DEVNULL,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=TIMEOUT_S)
        assert not check or result.returncode == 0, f"`{command}` exited with {result.returncode}: {result.stdout}"
        return result.stdout

    def ports(self, node):
        with open(f"{self.directory}/cluster.json") as file:
            return json.load(file)["nodes"][node - 1]

    def restart(self, node, check=True, **variables):
        """Restarts a node with further environment variables, such as FLOTILLA_ARCHIVE or LD_PRELOAD."""
        subprocess.run(["flotilla", "local", "restart", str(node), "--dir", self.directory], env={**os.environ, **variables},
                       capture_output=True, check=check)

    def report(self, *words):
        """Returns the JSON of a command, whatever its exit status. A single word is a command of `flotilla cluster`."""
        return self.poll_json(*(words if len(words) > 1 else ("cluster", *words)))

    def findings(self):
        """Returns the problems of the status, and then the alerts."""
        return self.report("status").get("problems", []) + self.report("alerts").get("items", [])

    def expect(self, code, *phrases):
        """Waits for a problem or an alert, and returns its message and advice. A step that has no command, such as
        starting a machine, must be one of the `phrases`, which the text must contain."""
        found = wait_until(lambda: [f for f in self.findings() if f["code"] == code], lambda: f"no {code} in {self.findings()}")
        self.expected.add(code)
        text = f"{found[0]['message']}. {found[0]['advice']}"
        for phrase in phrases:
            assert phrase in text, f"{code} does not advise '{phrase}': {text}"
        return text

    def follow(self, text, start, *options, confirm=False, check=True):
        """Runs the command of `text` that begins with `start`, and returns its output. `confirm` answers its question,
        and `options` are those that its previous output has asked for."""
        command = " ".join([command_in(text, start), *options, *(["--yes"] if confirm else [])])
        print(f"  $ {command}", flush=True)
        return self.shell(command, check)

    def wait_until_healthy(self, lasting=()):
        """`lasting` has the codes of alerts that outlast their cause by design."""
        def left():
            return [f for f in self.findings() if f["severity"] == "error" or f["code"] in self.expected - set(lasting)]

        wait_until(lambda: self.report("status").get("healthy") and not left(), lambda: f"the advice has left {left()}")

    @contextlib.contextmanager
    def under_clients(self, lasting=()):
        """Runs the block once the clients have had messages acknowledged, and then checks the health and the messages."""
        self.tool("topic", "create", TOPIC, "--partitions", "3")
        self.tool("queue", "create", QUEUE, "--dedup-window", "1h")
        self.clients.start()
        try:
            wait_until(lambda: all(self.clients.acknowledged.values()), "the clients get no acknowledgement")
            yield
            self.wait_until_healthy(lasting)
            self.clients.account()
        finally:
            self.clients.stop()


@contextlib.contextmanager
def rehearsal(*options, lasting=()):
    """Yields a Rehearsal whose clients have had messages acknowledged. `options` go to `flotilla local start`, with
    {} replaced by a scratch directory, which is also the member `scratch`. The member `cleanup` is an ExitStack.
    See wait_until_healthy for `lasting`."""
    with tempfile.TemporaryDirectory() as scratch, contextlib.ExitStack() as cleanup:
        cleanup.callback(subprocess.run, ["flotilla", "local", "destroy", "--dir", f"{scratch}/c"], capture_output=True)
        r = Rehearsal(f"{scratch}/c", *(option.replace("{}", scratch) for option in options))
        r.scratch, r.cleanup = scratch, cleanup
        with r.under_clients(lasting):
            yield r
