#!/usr/bin/env python3
"""Three nodes that have many more partitions than file descriptors must accept and serve records on all of them,
also after kill -9 and after a clean restart."""
import argparse
import json
import re
import resource
import shutil
import signal
import sys
import tempfile

from support.tool import run_tool

NODES = ("1", "2", "3")
TOPIC_PARTITIONS_MAX = 1000
TIMEOUT = "4m"  # It limits one request, or the time in which a start or a consumer makes no progress.

parser = argparse.ArgumentParser()
parser.add_argument("build")
parser.add_argument("--partitions", type=int, default=10000)
parser.add_argument("--file-limit", type=int, default=1024)
options = parser.parse_args()
directory = tempfile.mkdtemp(prefix="flotilla-many-partitions-")
topics = {f"t{first}": min(TOPIC_PARTITIONS_MAX, options.partitions - first)
          for first in range(0, options.partitions, TOPIC_PARTITIONS_MAX)}


def fail(what):
    sys.exit(f"FAILED: {what}; nodes' files are in {directory}")


def limit_files():
    resource.setrlimit(resource.RLIMIT_NOFILE, (options.file_limit, options.file_limit))


def flotilla(*arguments, **more):
    return run_tool(*arguments, program=f"{options.build}/flotilla", error=fail, preexec_fn=limit_files, **more).stdout


def local(*arguments, **keywords):
    return flotilla("local", *arguments, "--dir", f"{directory}/c", **keywords)


def start():
    local("start", "--timeout", TIMEOUT)


def client(*arguments, **keywords):
    return flotilla(*arguments, "--bootstrap", bootstrap, "--timeout", TIMEOUT, **keywords)


def value(topic, partition, offset):
    return f"{topic}.{partition}.{offset}"


def produce(offset):
    """Writes one record to every partition."""
    for topic, partitions in topics.items():
        records = (json.dumps({"partition": p, "value": value(topic, p, offset)}) + "\n" for p in range(partitions))
        client("produce", topic, "--from-json", "--delivery-timeout", TIMEOUT, input="".join(records))


def verify(end_offset):
    """Checks that every partition has exactly the records that were written to it."""
    for topic, partitions in topics.items():
        found = client("consume", topic, "--exit-at-end", "--format", r"%p %o %s\n").splitlines()
        expected = [f"{p} {o} {value(topic, p, o)}" for p in range(partitions) for o in range(end_offset)]
        if sorted(found) != sorted(expected):
            fail(f"{topic} has {len(found)} of {len(expected)} records; "
                 f"missing or unexpected: {sorted(set(found) ^ set(expected))[:5]}")


def check_logs():
    for node in NODES:
        with open(f"{directory}/c/node-{node}/log") as log:
            if line := re.search(".*(too many open files|too_many_files|level=error).*", log.read()):
                fail(f"node {node} logged: {line[0]}")


# The nodes are daemons, so a timeout must reach the `finally` block.
signal.signal(signal.SIGTERM, lambda *_: fail("terminated"))
try:
    start()
    with open(f"{directory}/c/cluster.json") as layout:
        bootstrap = ",".join(f"127.0.0.1:{node['client_port']}" for node in json.load(layout)["nodes"])
    for name, count in topics.items():
        client("topic", "create", name, "--partitions", str(count), "--replicas", "3")
    produce(0)
    verify(1)

    local("stop", "--now")
    start()
    produce(1)
    verify(2)

    local("stop")
    start()
    verify(2)
    check_logs()
finally:
    local("stop", "--now", check=False)
shutil.rmtree(directory)
