#!/usr/bin/env python3
"""test_pipe_faults.py BUILD_DIR [CASE...]: runs the example of docs/how-to/pipes.md as the guide tells it, with the guide's ACLs, and
while nodes, pipes and workers fail. The variable SEED repeats a choice of faults."""
import collections
import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import threading

from cluster.cli.pipes import TIMEOUT_S, Process, read
from support import ROOT
from support.cases import run_cases
from support.cluster import cluster
from support.wait import wait_until

EXAMPLE = ROOT / "client/examples/orders"
GUIDE = (ROOT / "docs/how-to/pipes.md").read_text()
WAREHOUSES = ("north", "south")
BACKLOG_LIMIT = 30  # Ready messages in a queue.
ORDERS_PER_BACKLOG_CHECK = 20
# The example's aggregate step would hide duplicates, so this pipe shows whether a pipe between topics writes any.
COPY_PIPE = "{name: copy, from: {topic: orders}, steps: [{split: '.lines[] | {sku}'}], to: {topic: copies}}"


def skus_of(number):
    return [f"{number}-{line}" for line in range(1 + number % 4)]


def headers_of(number):
    return {"correlation-id": f"c{number}", "traceparent": f"00-{number + 1:032x}-{number + 1:016x}-01"}


def order_record(number):
    lines = [{"sku": sku, "warehouse": WAREHOUSES[i % 2]} for i, sku in enumerate(skus_of(number))]
    return json.dumps({"key": str(number), "value": json.dumps({"id": str(number), "lines": lines}),
                       "headers": [{"name": name, "value": value} for name, value in headers_of(number).items()]}) + "\n"


def workers_are_behind(c):
    """Returns False while a fault hides the counts, so that orders arrive during the fault."""
    try:
        return any((queue.get("ready") or 0) > BACKLOG_LIMIT for queue in json.loads(c.tool("queue", "list", "--json"))["items"])
    except subprocess.CalledProcessError:
        return False


def place_orders(c, stop):
    """Places orders until `stop` is set, and returns their number. The workers start processes for each line, so on a busy machine a
    fixed rate would build a backlog that outlasts any timeout."""
    count = 0
    with subprocess.Popen(["flotilla", "produce", "orders", "--from-json"], env=c.environment, stdin=subprocess.PIPE, text=True,
                          bufsize=1) as producer:
        while not stop.wait(0.15):
            producer.stdin.write(order_record(count))
            count += 1
            while count % ORDERS_PER_BACKLOG_CHECK == 0 and not stop.is_set() and workers_are_behind(c):
                stop.wait(1)
    assert producer.returncode == 0
    return count


def run_from_guide(c, pattern):
    subprocess.run(["bash", "-ec", "\n".join(re.findall(pattern, GUIDE))], env=c.environment, cwd=ROOT, check=True,
                   stdout=subprocess.DEVNULL)


def create_topics_and_queues(c):
    run_from_guide(c, r"for .* create .*; done|flotilla (?:schema register|topic alter) .*")


def check_invalid_order_is_rejected(c):
    result = c.run_tool("produce", "orders", '{"id": "-1", "lines": [{"sku": 7, "warehouse": "north"}]}')
    assert result.returncode == 1 and "$.lines[0].sku" in result.stderr, result


def check_once_each(found, expected):
    found, expected = collections.Counter(found), collections.Counter(expected)
    assert found == expected, f"missing: {list(expected - found)}; surplus: {list(found - expected)}"


def check_confirmations(c, count):
    records = read(c, "confirmations")
    check_once_each((int(record["key"]) for record in records), range(count))
    for record in records:
        number = int(record["key"])
        assert json.loads(record["value"]) == {"order": str(number), "complete": True, "skus": skus_of(number)}, record
        assert headers_of(number).items() <= {(header["name"], header["value"]) for header in record["headers"]}, record


def test_guide_works_as_told():
    for path in EXAMPLE.glob("*.yaml"):
        assert path.read_text().split("\n", 1)[1] in GUIDE, f"the guide differs from {path}"
    with cluster() as c:
        subprocess.run(["timeout", str(TIMEOUT_S), ROOT / "tests/cluster/support/run_markdown.sh"], input=GUIDE, text=True,
                       env=c.environment, check=True)


def test_rights_of_guide_suffice():
    with cluster("--nodes", "1", "--secure") as c, contextlib.ExitStack() as stack:
        users = {name: dict(c.environment, FLOTILLA_USER=name, FLOTILLA_PASSWORD_FILE=f"{c.directory}/{name}.password")
                 for name in ("split", "confirm", "picker")}
        for name, environment in users.items():
            c.tool("user", "create", name, "--generate", "--new-password-file", environment["FLOTILLA_PASSWORD_FILE"])
        create_topics_and_queues(c)
        run_from_guide(c, r"flotilla acl grant .*")
        assert stack.enter_context(Process(users["split"], "pipe", "-f", EXAMPLE / "confirm.yaml")).child.wait(TIMEOUT_S) == 1

        unroutable = '{"id": "-1", "lines": [{"sku": "sail", "warehouse": "west"}]}'
        for topic in ("orders", "picked"):
            c.tool("produce", topic, unroutable)
        c.tool("produce", "orders", "--from-json", input="".join(map(order_record, range(4))))
        c.tool("produce", "orders", "--from-json", "--schema", "orders-value", input="".join(map(order_record, range(4, 8))))
        for name in ("split", "confirm"):
            stack.enter_context(Process(users[name], "pipe", "-f", EXAMPLE / f"{name}.yaml"))
        for name in WAREHOUSES:
            stack.enter_context(Process(users["picker"], "queue", "work", f"warehouse.{name}", "--", EXAMPLE / "pick.sh"))
        wait_until(lambda: len(read(c, "confirmations")) >= 8, timeout_s=TIMEOUT_S)
        check_confirmations(c, 8)
        for queue in ("split-orders.dead", "confirm-orders.dead"):
            assert c.tool("queue", "receive", queue) == unroutable + "\n"


class Deployment:
    """Runs two instances of each pipe, and a worker for each warehouse."""

    def __init__(self, c, stack):
        self.c = c
        create_topics_and_queues(c)
        # The delay keeps aggregates open at the time of each fault.
        c.tool("queue", "alter", "warehouse.south", "--delay", "1s")
        c.tool("topic", "create", "copies", "--partitions", "4")
        self.files = {"split-orders": EXAMPLE / "split.yaml", "confirm-orders": EXAMPLE / "confirm.yaml",
                      "copy": pathlib.Path(c.directory, "copy.yaml")}
        self.files["copy"].write_text(COPY_PIPE)
        self.pairs = {name: [stack.enter_context(Process(c.environment, "pipe", "-f", path)) for _ in range(2)]
                      for name, path in self.files.items()}
        self.pipes = sum(self.pairs.values(), [])
        self.workers = [stack.enter_context(Process(c.environment, "queue", "work", f"warehouse.{name}", "--concurrency", "4",
                                                    "--lease", "5s", "--", EXAMPLE / "pick.sh")) for name in WAREHOUSES]

    def wait_until(self, condition):
        def check():
            for process in self.pipes + self.workers:
                process.check_running()
            return condition()
        wait_until(check, timeout_s=TIMEOUT_S)

    def wait_for_confirmations(self, count):
        def missing():
            return set(range(count)) - {int(record["key"]) for record in read(self.c, "confirmations")}

        try:
            self.wait_until(lambda: not missing())
        except AssertionError:
            print(f"unconfirmed among {count} orders: {sorted(missing())}", self.c.tool("queue", "list"), self.c.tool("group", "list"),
                  sep="\n", flush=True)
            raise

    def wait_for_progress(self):
        """Waits for the confirmation of all orders so far, and of some that are yet to be placed."""
        self.wait_for_confirmations(len(read(self.c, "orders")) + 8)

    def wait_for_members(self, count):
        self.wait_until(lambda: {group["member_count"] for group in json.loads(self.c.tool("group", "list", "--json"))["items"]} == {count})

    def kill_node(self, node):
        self.c.local("kill", str(node))
        self.wait_for_progress()
        check_invalid_order_is_rejected(self.c)
        self.c.local("start")

    def try_to_stop_in_transaction(self, pipe, name):
        def is_open(*options):
            return f'"pipe.{name}.' in self.c.tool("transaction", "list", "--state", "Ongoing", "--json", *options)

        pipe.child.send_signal(signal.SIGSTOP)
        while is_open():
            if is_open("--older-than", "500ms"):  # The running instance commits sooner.
                return True
        pipe.child.send_signal(signal.SIGCONT)
        return False

    def stop_in_transactions(self, instance):
        """Stops one instance of each pipe, and each before the pipe that provides its input."""
        self.wait_for_members(2)
        for name, pair in reversed(self.pairs.items()):
            self.wait_until(lambda: self.try_to_stop_in_transaction(pair[instance], name))

    def kill_clients(self, instance):
        self.stop_in_transactions(instance)
        for pair in (*self.pairs.values(), self.workers):
            pair[instance].restart()
        self.wait_for_progress()

    def freeze_pipes(self, instance):
        """Stops one instance of each pipe until the other has done its work, so that it continues with outdated state."""
        self.stop_in_transactions(instance)
        self.wait_for_members(1)
        self.wait_for_progress()
        for pair in self.pairs.values():
            pair[instance].child.send_signal(signal.SIGCONT)
        self.wait_for_members(2)

    def finish(self):
        """Ends the pipes. New instances then get every result a second time, and process all input that remains."""
        for pipe in self.pipes:
            pipe.child.terminate()
        assert [pipe.child.wait(TIMEOUT_S) for pipe in self.pipes] == [0] * len(self.pipes)
        self.c.tool("produce", "picked", "--from-json", input=self.c.tool("consume", "picked", "--exit-at-end", "--json"))
        for path in self.files.values():
            self.c.tool("pipe", "-f", path, "--exit-at-end")


def test_each_order_is_confirmed_once_despite_faults():
    seed = int(os.environ.get("SEED", random.randrange(1 << 32)))
    print("seed", seed, flush=True)
    with cluster() as c, concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        d, stop = Deployment(c, stack), threading.Event()
        stack.callback(stop.set)
        placing = pool.submit(place_orders, c, stop)
        d.wait_for_progress()
        faults = [(d.kill_node, 1), (d.kill_node, 2), (d.kill_node, 3), (d.kill_clients, 0), (d.kill_clients, 1), (d.freeze_pipes, 0)]
        random.Random(seed).shuffle(faults)
        for fault, target in faults:
            print(fault.__name__, target, flush=True)
            fault(target)
        d.wait_for_progress()
        stop.set()
        d.wait_for_confirmations(count := placing.result())
        d.finish()

        check_confirmations(c, count)
        check_once_each((json.loads(record["value"])["sku"] for record in read(c, "copies")),
                        (sku for number in range(count) for sku in skus_of(number)))
        for queue in ("overdue", "split-orders.dead", "confirm-orders.dead", "copy.dead"):
            assert not (messages := json.loads(c.tool("queue", "peek", queue, "--json"))["messages"]), messages
        aborted = {topic: len(read(c, topic, "--isolation", "read-uncommitted")) - len(read(c, topic))
                   for topic in ("confirmations", "copies")}
        print(f"{count} orders; aborted records: {aborted}")


if __name__ == "__main__":
    run_cases(globals())
