#!/usr/bin/env python3
"""Nodes with a low open-file limit must accept admin requests when they have more replicas than descriptors
and are flooded on every port."""
import functools
import json
import re
import resource
import shutil
import socket
import sys
import tempfile
import urllib.request

from support.tool import run_tool

FILE_LIMIT = 200
build = sys.argv[1]
directory = tempfile.mkdtemp(prefix="flotilla-descriptors-")


def fail(what):
    sys.exit(f"FAILED: {what}; nodes' files are in {directory}")


flotilla = functools.partial(run_tool, program=f"{build}/flotilla", error=fail,
                             preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (FILE_LIMIT, FILE_LIMIT)))


def topic(*arguments, **options):
    return flotilla("topic", *arguments, "--bootstrap", bootstrap, "--timeout", "4m", **options)


def flood(port, count):
    """Opens `count` connections from 127.0.0.2. HTTP limits each address separately, so the probes still
    connect."""
    return [socket.create_connection(("127.0.0.1", port), source_address=("127.0.0.2", 0)) for _ in range(count)]


flotilla("local", "start", "--dir", f"{directory}/c")
try:
    node = json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]
    bootstrap = f"127.0.0.1:{node['client_port']}"
    topic("create", "large", "--partitions", str(2 * FILE_LIMIT))

    sockets = [s for port in ("client_port", "kafka_port", "amqp_port", "peer_port", "http_port") for s in flood(node[port], FILE_LIMIT)]
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{node['http_port']}/livez", timeout=30)
    topic("delete", "large")
    topic("create", "again", "--partitions", str(2 * FILE_LIMIT))
    for number in (1, 2, 3):
        if re.search("too many open files|too_many_files", open(f"{directory}/c/node-{number}/log").read()):
            fail(f"node {number} ran out of descriptors")
finally:
    flotilla("local", "stop", "--now", "--dir", f"{directory}/c", status=None)
shutil.rmtree(directory)
