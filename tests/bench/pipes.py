#!/usr/bin/env python3
"""Runs pipes from one topic to another on three local nodes, each confined to one core. Reports the input messages per
second from the start of the process to its exit, and per second of its CPU time."""
import argparse
import json
import os
import subprocess
import sys
import time

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build")
parser.add_argument("--messages", type=int, default=1000000)
parser.add_argument("--json", action="store_true")
options = parser.parse_args()

from support.cluster import cluster

LINES_PER_ORDER = 10
# The step of each pipe, the number of its outputs, and its target in messages per second.
PIPES = {"transform": ("{order, sku, total: (.price * .quantity)}", options.messages, 50000),
         "aggregate": ({"by": "key", "count": LINES_PER_ORDER, "timeout": "1h"}, options.messages // LINES_PER_ORDER, None)}


def keyed_line(number):
    order = f"A{number // LINES_PER_ORDER}"
    line = {"order": order, "sku": f"sku-{number}", "warehouse": "north", "price": number % 500, "quantity": 3}
    return f"{order}={json.dumps(line)}\n"


def measure(c, name, step, outputs):
    """Returns the messages per second, and per CPU second."""
    c.tool("topic", "create", name, "--partitions", "4")
    with open(f"{c.directory}/{name}.yaml", "w") as file:
        json.dump({"name": name, "from": {"topic": "lines"}, "steps": [{name: step}], "to": {"topic": name}}, file)
    before, start = os.times(), time.monotonic()
    subprocess.run(["flotilla", "pipe", "-f", file.name, "--exit-at-end"], env=c.environment, check=True, stdout=subprocess.DEVNULL,
                   preexec_fn=lambda: os.sched_setaffinity(0, [max(os.sched_getaffinity(0))]))
    after, seconds = os.times(), time.monotonic() - start
    cpu_seconds = after.children_user + after.children_system - before.children_user - before.children_system
    if (written := len(c.tool("consume", name, "--exit-at-end", "--format", "."))) != outputs:
        sys.exit(f"the pipe {name} wrote {written} messages instead of {outputs}")
    return round(options.messages / seconds), round(options.messages / cpu_seconds)


with cluster() as c:
    c.tool("topic", "create", "lines", "--partitions", "4")
    c.tool("produce", "lines", "--key-separator", "=", input="".join(map(keyed_line, range(options.messages))))
    results = [(name, *measure(c, name, step, outputs), target) for name, (step, outputs, target) in PIPES.items()]

if not options.json:
    print(f"{'pipe':12}{'messages/s':>12}{'per CPU second':>16}  target")
for name, rate, cpu_rate, target in results:
    verdict = f"  {target:,} ({'met' if rate >= target else 'missed'})" if target else ""
    print(json.dumps({"pipe": name, "messages_per_second": rate, "messages_per_cpu_second": cpu_rate, "target": target})
          if options.json else f"{name:12}{rate:12,}{cpu_rate:16,}{verdict}")
