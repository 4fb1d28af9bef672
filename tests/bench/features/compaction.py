"""Measures the speed and the memory with which one node compacts one partition, and checks the result."""
import array
import contextlib
import json
import random
import re
import time
from pathlib import Path

from confluent_kafka import Producer

from bench.features import clusters
from bench.features.report import Failed, Target

TOPIC = "compaction"
KEY_BYTES, VALUE_BYTES = 16, 240
MIB = 1 << 20


def _fill(cluster, records, keys):
    """Writes every key once and then random keys, so the surviving records are spread over all batches. Returns
    the last offset of each key."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "linger.ms": 50})
    generator = random.Random(0)
    value = generator.randbytes(VALUE_BYTES)
    last_offsets = array.array("q", range(keys))
    for offset in range(records):
        key = offset if offset < keys else generator.randrange(keys)
        last_offsets[key] = offset
        producer.produce(TOPIC, value, b"%0*d" % (KEY_BYTES, key))
        if offset % 50000 == 0:
            producer.flush()  # The producer's queue holds twice as many.
    producer.flush()
    return last_offsets


def _describe(cluster):
    return json.loads(cluster.tool("topic", "describe", TOPIC, "--json"))["partition_details"][0]


def _memory_mib(pid, field):
    return int(re.search(rf"{field}:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def _compact(cluster, records):
    """Enables compaction, and returns the seconds until the entire log is compacted."""
    def is_done():
        # The metrics are cheaper to poll than the tool.
        return (cluster.metrics()["flotilla_cleaner_passes_total"] > 0
                and _describe(cluster)["compaction"]["cleaned_offset"] >= records)

    start = time.monotonic()
    cluster.tool("topic", "alter", TOPIC, "--config", "cleanup.policy=compact", "--config", "max.compaction.lag.ms=1")
    clusters.wait_until(is_done, "the end of compaction", interval_s=0.1)
    return time.monotonic() - start


def _verify(cluster, last_offsets):
    offsets = cluster.tool("consume", TOPIC, "--exit-at-end", "--format", r"%o\n").split()
    if list(map(int, offsets)) != sorted(last_offsets):
        raise Failed(f"compaction left {len(offsets)} records, which are not the last ones of the {len(last_offsets)} keys")


def measure(options, directory, report):
    records = max(options.keys, options.mebibytes * MIB // (KEY_BYTES + VALUE_BYTES))
    with contextlib.closing(clusters.Flotilla(options, directory / TOPIC, nodes=1)) as cluster:
        cluster.start("--cleaner-check=100ms")  # The wait for the next check would otherwise count.
        cluster.create_topic(TOPIC, 1)
        last_offsets = _fill(cluster, records, options.keys)
        cluster.restart(1)  # Otherwise the cleaner could reuse memory that the producer's requests left resident.
        cluster.wait_in_sync()
        size, pid = _describe(cluster)["size_bytes"], cluster.pids[1]
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets VmHWM; see proc(5).
        resident, cpu_seconds = _memory_mib(pid, "VmRSS"), cluster.cpu_seconds()
        seconds = _compact(cluster, records)
        growth, cpu_seconds = _memory_mib(pid, "VmHWM") - resident, cluster.cpu_seconds() - cpu_seconds
        metrics = cluster.metrics()
        _verify(cluster, last_offsets)
    name = f"compacting {size / MIB:,.0f} MiB, {options.keys:,} keys"
    report.add(cluster.name, f"{name}: speed", size / seconds / 1e6, "MB/s", Target("at least", 100))
    report.add(cluster.name, f"{name}: peak additional memory", growth, "MiB", Target("at most", 128))
    report.add(cluster.name, f"{name}: CPU time", cpu_seconds, "s")
    for label, metric in {"read": "cleaner_read_bytes_total", "written": "cleaner_written_bytes_total"}.items():
        report.add(cluster.name, f"{name}: {label}", metrics[f"flotilla_{metric}"] / MIB, "MiB")
    for limit in ("min", "max"):
        report.add(cluster.name, f"{name}: throttle, {limit}imum",
                   metrics[f"flotilla_throttle_{limit}_bytes_per_second"] / MIB, "MiB/s")
