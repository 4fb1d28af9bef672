#!/usr/bin/env python3
"""Measures reads and failover with librdkafka, and Kafka's protocol against the native one. As root, it drops this machine's page cache."""
import argparse
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from bench.compare.brokers import start_flotilla

parser = argparse.ArgumentParser(prog="./run bench librdkafka", description=__doc__)
parser.add_argument("build", type=lambda text: Path(text).resolve(), help=argparse.SUPPRESS)
parser.add_argument("--seconds", type=float, default=10, help="duration of each kind of read (default: 10)")
options = parser.parse_args()
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Unwinds, and so stops the cluster.
with start_flotilla(options.build) as (environment, pids, _):
    pids, directory = ",".join(map(str, pids)), shlex.quote(environment["BENCH_CLUSTER"])
    faults = [f"flotilla local {action} --dir {directory} >/dev/null" for action in ("kill {}", "start")]
    for command in (["bench_protocols", environment["FLOTILLA_BOOTSTRAP"], "--pids", pids],
                    ["bench_kafka", environment["KAFKA_BOOTSTRAP"], pids, str(options.seconds), *faults]):
        if status := subprocess.run(command, env=environment).returncode:
            sys.exit(status)
