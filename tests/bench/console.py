#!/usr/bin/env python3
"""Opens each page of the console on three local nodes. Reports the time until it shows its data, and the CPU time that the
open page adds to the busiest node, as a percentage of one core."""
import argparse
import glob
import json
import pathlib
import sys
import time

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build")
parser.add_argument("--partitions", type=int, default=10000, help="in 10 topics together")
parser.add_argument("--seconds", type=float, default=10, help="for each page")
parser.add_argument("--json", action="store_true")
options = parser.parse_args()

from support.browser import console
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

IDLE_PERCENT = 3
WAL_CHECKPOINT_MS = 100
# The address of each page, and a text that appears with its data.
PAGES = {"": "nodes are up", "topics": "orders-9", "topics/orders-0": "25 messages", "topics/orders-0?tab=partitions": "Node",
         "groups": "billing", "groups/billing": "orders-0", "queues": "mail", "flows": "billing", "trace/A17": "Published to"}


def cpu_ns(pid):
    return sum(int(pathlib.Path(path).read_text().split()[0]) for path in glob.glob(f"/proc/{pid}/task/*/schedstat"))


def cpu_percent(pids):
    before = [cpu_ns(pid) for pid in pids]
    time.sleep(options.seconds)
    return [(cpu_ns(pid) - start) / options.seconds / 1e7 for pid, start in zip(pids, before)]


def fill(c):
    api = Client(c.addresses[0])
    for number in range(10):
        print(f"creating topic {number + 1} of 10", file=sys.stderr)
        c.tool("topic", "create", f"orders-{number}", "--partitions", str(options.partitions // 10), "--timeout", "2min")
        wait_until(lambda: api("GET", "/cluster").get("leaderless") == 0)
    c.tool("produce", "orders-0", "--key-separator", ":", input="".join(f"{n}:order {n}\n" for n in range(10000)))
    c.tool("group", "reset", "billing", "--topic", "orders-0", "--to", "beginning")
    c.tool("queue", "create", "mail")
    api("POST", "/topics/orders-0/records", {"value": "traced", "headers": {"correlation-id": "A17"}})


def wait_until_idle(pids):
    """Waits for the checkpoint that writes the new partitions' files, and returns the CPU time of the nodes after it."""
    time.sleep(WAL_CHECKPOINT_MS / 1000)
    for _ in range(50):
        if max(idle := cpu_percent(pids)) < IDLE_PERCENT:
            return cpu_percent(pids)
        print(f"waiting for the nodes to become idle: {max(idle):.0f} % of a core", file=sys.stderr)
    sys.exit("the nodes did not become idle, so the cost of the console cannot be measured")


def report(page, load_ms, percent):
    print(json.dumps({"page": page, "load_ms": round(load_ms), "cpu_percent": round(percent, 2)}) if options.json
          else f"{page:34}{load_ms:8.0f}{percent:8.2f}", flush=True)


with cluster("--node-option", f"--wal-checkpoint={WAL_CHECKPOINT_MS}ms") as c, console("http://" + c.addresses[0]) as tab:
    fill(c)
    pids = [pathlib.Path(path).read_text().split()[0] for path in glob.glob(c.directory + "/node-*/pid")]
    idle = wait_until_idle(pids)
    if not options.json:
        print(f"{'PAGE':34}{'LOAD MS':>8}{'CPU %':>8}")
    report("(an idle node)", 0, max(idle))
    for address, text in PAGES.items():
        tab.page.goto("about:blank")
        start = time.monotonic()
        tab.open(address)
        tab.main.filter(has_text=text).wait_for()
        load_ms = 1000 * (time.monotonic() - start)
        report(address or "overview", load_ms, max(used - base for used, base in zip(cpu_percent(pids), idle)))
