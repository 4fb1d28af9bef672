"""Measures the rate at which a share group receives and acknowledges a backlog.

Share.java takes BOOTSTRAP NAME PARTITIONS CONSUMERS RECORD_BYTES BACKLOG LIMIT, and runs rounds until it is killed. NAME is its topic
and its group, and LIMIT is a strict limit on the records of a fetch, or 0. It prints "NANOSECONDS RECEIVED" at 10% and at 90% of each
round, so that the long polls of drained partitions do not count. It fails if an acknowledgement fails or a record arrives twice.
"""
import contextlib
import subprocess
import tempfile
import time
from pathlib import Path

from bench.features import clusters
from bench.features.report import Failed, Target

HERE = Path(__file__).resolve().parent
PARTITIONS, CONSUMERS, RECORD_BYTES = 3, 6, 100
LOADS = {"default fetches": (300000, 0), "10 records per fetch": (15000, 10)}  # BACKLOG and LIMIT


def _rounds(options, cluster, backlog, limit):
    """Yields the records, the seconds and the nodes' CPU seconds of each round."""
    name = f"share-{limit}"
    cluster.create_topic(name, PARTITIONS)
    command = ["timeout", options.warm_up + options.seconds + clusters.TIMEOUT_S, "java", "-cp", f"{options.jars}/*",
               HERE / "Share.java", cluster.bootstrap, name, PARTITIONS, CONSUMERS, RECORD_BYTES, backlog, limit]
    with tempfile.TemporaryFile("w+") as errors, subprocess.Popen(map(str, command), stdout=subprocess.PIPE, stderr=errors) as client:
        marks = ((int(records), int(ns) / 1e9, cluster.cpu_seconds()) for ns, records in map(bytes.split, client.stdout))
        try:
            for first, last in zip(marks, marks):
                yield [after - before for before, after in zip(first, last)]
        finally:
            client.terminate()
        errors.seek(0)
        raise Failed(f"the share consumers failed or timed out:\n{errors.read()[-2000:]}")


def _run_for(rounds, seconds):
    """Returns the sums over at least one round."""
    deadline = time.monotonic() + seconds
    results = [next(rounds)]
    while time.monotonic() < deadline:
        results.append(next(rounds))
    return map(sum, zip(*results))


def measure(options, cluster, report):
    for label, (backlog, limit) in LOADS.items():
        with contextlib.closing(_rounds(options, cluster, backlog // 10 if options.smoke else backlog, limit)) as rounds:
            _run_for(rounds, options.warm_up / len(LOADS))
            records, seconds, cpu_seconds = _run_for(rounds, options.seconds)
        report.add(cluster.name, f"share group, {label}: rate", records / seconds, "per s", Target("at least", 2, is_ratio=True))
        report.add(cluster.name, f"share group, {label}: CPU time of all nodes per record", cpu_seconds / records * 1e6, "us")
