#!/usr/bin/env python3
"""test_pika_examples.py BUILD_DIR: runs each program in client/examples/pika.

What a program prints proves little, so the check of its name also asks the cluster what has happened. Each check then runs again,
on a second cluster and with a sabotaged copy of the program, and must fail."""
import concurrent.futures
import contextlib
import os
import subprocess
import sys

from support import ROOT
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

EXAMPLES = ROOT / "client" / "examples" / "pika"
TIMEOUT_S = 120  # Only for a hang.

# For each program: a part of its source, and a replacement that defeats its purpose without an error.
SABOTAGES = {
    "dead_letter": ('"flotilla-dead-report": "",', ""),
    "delay": ('"x-delay": 1000', '"x-delay": 0'),
    "fan_out": ('channel.basic_publish("", "signups",', 'for queue in SERVICES: channel.basic_publish("", queue,'),
    "request": (", request)", ", request); channel.stop_consuming()"),
    "retry": ('"x-delayed-retry-min": 100', '"x-delayed-retry-min": 1'),
    "routing": ("exclusive=True", "durable=True"),
    "work_queue": ("basic_ack(delivery.delivery_tag)", "basic_reject(delivery.delivery_tag, requeue=False)"),
}


class Mismatch(Exception):
    """The only failure that counts as the detection of a sabotage. A crash or a timeout does not."""


def expect(actual, expected):
    if actual != expected:
        raise Mismatch(f"expected {expected!r}, but got {actual!r}")


def find_python():
    """Another Python on the search path can hide the one for which Debian installs pika."""
    for python in sys.executable, "/usr/bin/python3":
        if subprocess.run([python, "-c", "import pika"], capture_output=True).returncode == 0:
            return python
    sys.exit("FAILED: the examples need the Python package pika")


class Example:
    def __init__(self, c, command):
        self.tool, self.command, self.environment = c.tool, command, os.environ | c.environment
        self.api = Client(c.environment["FLOTILLA_HTTP"].removeprefix("http://"))

    def run(self):
        """Returns the lines of the program's output."""
        return subprocess.check_output(self.command, env=self.environment, text=True, timeout=TIMEOUT_S).splitlines()

    @contextlib.contextmanager
    def in_background(self, command):
        with subprocess.Popen(command, env=self.environment, stdout=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.terminate()

    def totals(self, queue, *names):
        """Waits until the queue is empty, and returns the named counters."""
        path = "/queues/" + queue
        wait_until(lambda: not any(map(self.api("GET", path).get, ("ready", "in_flight", "delayed", "moving"))), timeout_s=TIMEOUT_S)
        return list(map(self.api("GET", path).get, names))


def check_dead_letter(e):
    def letters():
        groups = e.api("GET", "/queues/labels.dead/dead-letters")["groups"]  # The console's table shows these.
        return [(g["queue"], g["reason"], g["error"], g["count"]) for g in groups]

    e.tool("queue", "create", "labels", "--max-attempts", "3", "--backoff-min", "10ms")
    with e.in_background(e.command):
        # Without labels.dead, the worker cannot publish its dead letter. The queue's own one takes its place, and creates labels.dead.
        e.tool("queue", "send", "labels", "Germany")
        expect(e.totals("labels", "delivered", "acknowledged", "dead_lettered"), [3, 0, 1])
        expect(letters(), [("labels", "delivery_limit", "", 1)])
        for rounds in 1, 2:  # A redriven message gets all of its attempts again.
            e.tool("queue", "dead", "redrive", "labels", "--all")
            expect(e.totals("labels", "delivered", "acknowledged", "dead_lettered"), [3 + 3 * rounds, rounds, 1])
            expect(letters(), [("labels", "delivery_limit", "ValueError('unknown country Germany')", 1)])


def check_delay(e):
    expect(e.run(), ["first", "second"])
    expect(e.totals("follow-ups", "acknowledged"), [2])


def check_fan_out(e):
    expect(e.run(), ["rewards received grace", "onboarding received grace"])
    expect(e.tool("consume", "signups", "--from", "beginning", "--exit-at-end"), "grace\n")
    expect([e.totals(queue, "acknowledged") for queue in ("rewards", "onboarding")], [[1], [1]])


def check_request(e):
    e.tool("queue", "create", "uppercase")
    with e.in_background(["flotilla", "reply", "uppercase", "--", "tr", "a-z", "A-Z"]):
        expect(e.run(), ["reply to call-1: FROM PIKA"])
        expect(e.totals("uppercase", "acknowledged"), [1])


def check_retry(e):
    expect(e.run(), ["attempt 1 failed", "attempt 2 failed", "attempt 3 failed", "dead letter: delivery_limit"])
    expect(e.totals("sms", "delivered", "dead_lettered"), [3, 1])
    expect(e.totals("sms.failed", "acknowledged"), [1])
    expect(e.api("GET", "/queues/sms")["effective_settings"]["backoff-min"], "100ms")


def check_routing(e):
    expect(e.run(), ["metal.copper 9400"])
    queues = e.api("GET", "/queues")["items"]  # The temporary queue may already be gone.
    expect([q["name"] for q in queues if q["name"].startswith("amq.gen-") and not q["transient"]], [])


def check_work_queue(e):
    expect(e.run(), [f"printed invoice {number}" for number in (1, 2, 3)])
    expect(e.totals("invoices", "published", "acknowledged"), [3, 3])


def check_original(c, python, path):
    globals()["check_" + path.stem](Example(c, [python, path]))


def check_sabotaged(c, python, path):
    source, (old, new) = path.read_text(), SABOTAGES[path.stem]
    assert source.count(old) == 1, f"the sabotage no longer fits {path.name}"
    try:
        globals()["check_" + path.stem](Example(c, [python, "-c", source.replace(old, new)]))
    except Mismatch as mismatch:
        print(f"sabotaged {path.name}: {mismatch}")
    else:
        raise AssertionError(f"the check of {path.name} has missed its sabotage")


def main():
    os.environ["PATH"] = os.path.abspath(sys.argv[1]) + ":" + os.environ["PATH"]
    python, paths = find_python(), sorted(EXAMPLES.glob("*.py"))
    assert {path.stem for path in paths} == set(SABOTAGES), "each example needs a check and a sabotage"
    for check in check_original, check_sabotaged:
        with cluster("--nodes", "1") as c, concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
            for future in [pool.submit(check, c, python, path) for path in paths]:
                future.result()
    print("the examples work")


if __name__ == "__main__":
    main()
