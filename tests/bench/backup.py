#!/usr/bin/env python3
"""Measures the backup, a restore, a promotion and remote storage against their targets, with three local nodes and SeaweedFS as the S3 server.

The exit status is 0 even if a target is missed, and 77 if SeaweedFS cannot be installed."""
import argparse
import contextlib
import json
import os
import random
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

STEPS = ("loss", "cost", "requests", "restore", "promotion", "remote")
parser = argparse.ArgumentParser(description=__doc__.split("\n")[0], formatter_class=argparse.ArgumentDefaultsHelpFormatter)
parser.add_argument("build")
parser.add_argument("--only", action="append", choices=STEPS, help="run only this step; repeatable")
parser.add_argument("--seconds", type=int, default=30, help="measured time of each load")
parser.add_argument("--rounds", type=int, default=3, help="pairs of loads with and without a backup")
parser.add_argument("--mebibytes", type=int, default=1024, help="size of the topic to restore, to replay and to copy")
parser.add_argument("--partitions", type=int, default=1000, help="partitions of the large topic")
parser.add_argument("--interval", help="the nodes' archive-interval, instead of its default")
parser.add_argument("--directory", action="store_true", help="measure the cost with a file:// archive, whose server uses no CPU time")
parser.add_argument("--json", action="store_true", help="print one line of JSON for each figure")
options = parser.parse_args()

from bench.features.report import Report, Target
from support import s3_server
from support.cluster import cluster
from support.install import NotInstalled
from support.wait import wait_until

SKIPPED, PATIENCE_S, DOWNLOADS = 77, 600, 8
HISTORY_PARTITIONS, LOCAL_SHARE, SEEKS, BUCKET_DELAY_S = 3, 0.05, 30, 0.03
US = "Flotilla"


def site(url=None, *more, nodes=3):
    return cluster("--nodes", str(nodes), *(["--archive", url] if url else []), "--archive-key-file", key_file, *more,
                   *([f"--node-option=--archive-interval={options.interval}"] if options.interval else []))


def await_backup(c):
    """Returns when the archive has everything that was acknowledged before the call."""
    now_ms = time.time() * 1000
    wait_until(lambda: (s := c.tool_json("backup", "status"))["time_ms"] - s.get("lag_ms", s["time_ms"]) > now_ms, timeout_s=PATIENCE_S)


def create_topic(c, name, partitions, *settings):
    c.tool("topic", "create", name, "--partitions", str(partitions), "--timeout", "120s", *(f"--config={setting}" for setting in settings))


def fill(c, topic):
    subprocess.run(f"head -c {options.mebibytes * 768}K /dev/urandom | base64 -w 1024 | flotilla produce {topic}", shell=True, check=True,
                   env=c.environment, stdout=subprocess.DEVNULL)
    await_backup(c)


def download(prefix):
    """Returns the MB/s at which curl gets the objects."""
    paths = ["/" + key for key in s3.keys(prefix)]
    start = time.monotonic()
    sizes = s3.curl(paths, "--parallel", "--parallel-max", str(DOWNLOADS), "--write-out", "%{size_download} ",
                    *["--output", os.devnull] * len(paths), check=True, stdout=subprocess.PIPE).stdout
    return sum(map(int, sizes.split())) / (time.monotonic() - start) / 1e6


def read_metrics(addresses):
    return "".join(urllib.request.urlopen(f"http://{address}/metrics").read().decode() for address in addresses)


@contextlib.contextmanager
def load(c, topic, rate):
    """Sends records of 1 KiB with distinct keys."""
    lines = subprocess.Popen(["seq", "--format", "%.0f=" + "x" * 1024, "inf"], stdout=subprocess.PIPE)
    producer = subprocess.Popen(["flotilla", "produce", topic, "--key-separator", "=", "--rate", str(rate)], env=c.environment,
                                stdin=lines.stdout, stdout=subprocess.DEVNULL)
    try:
        yield
        assert producer.poll() is None, "the producer has failed"
    finally:
        for process in (producer, lines):
            process.kill()
            process.wait()


def measure_loss():
    """The loss of the site costs the age of the bucket's newest restore point."""
    with site(s3.url("loss")) as c:
        create_topic(c, "load", 12)
        with load(c, "load", 10000):
            await_backup(c)
            ages, end = [], time.monotonic() + options.seconds
            while time.monotonic() < end:
                newest_ms = c.tool_json("backup", "list", "--count", "1")["newest_ms"]
                ages.append(time.time() - newest_ms / 1000)
                time.sleep(0.2)
    report.add(US, "data lost with the site, at worst", max(ages), "s", Target("at most", 15))


def bench_figure(c, select, *words):
    return select(json.loads(c.tool("bench", *words, "--duration", f"{options.seconds}s", "--json")))


def run_bench(url, *bench):
    with site(url) as c:
        if url:
            await_backup(c)
        return bench_figure(c, *bench)


def compare(*bench):
    """Returns the medians with and without a backup. The runs alternate, each on a new cluster."""
    pairs = []
    for _ in range(options.rounds):
        with tempfile.TemporaryDirectory() as directory:
            url = "file://" + directory if options.directory else s3.url(os.path.basename(directory))
            pairs.append((run_bench(url, *bench), run_bench(None, *bench)))
            s3.delete(os.path.basename(directory) + "/")
    return map(statistics.median, zip(*pairs))


def measure_cost():
    for subject, rate in zip((US, "no backup"), compare(lambda result: result["bytes_per_s"] / 1e6, "produce")):
        report.add(subject, "throughput", rate, "MB/s", Target("at least", 0.85, is_ratio=True))


def count_requests(c):
    """Returns the requests per minute that change the bucket, and the others."""
    def totals():
        counts = re.findall(r'^flotilla_bucket_requests_total{operation="(\w+)"} (\d+)', read_metrics(c.addresses), re.M)
        return [sum(int(n) for operation, n in counts if (operation in ("get", "list")) == reads) for reads in (False, True)]

    await_backup(c)
    before = totals()
    time.sleep(options.seconds)
    return [(new - old) * 60 / options.seconds for old, new in zip(before, totals())]


def measure_requests():
    with site(s3.url("requests")) as c:
        for subject, partitions in [("12 partitions", 12), (US, options.partitions)]:
            create_topic(c, f"load{partitions}", partitions)
            with load(c, f"load{partitions}", 1000):
                report.add(subject, f"requests with {options.partitions:,} active partitions", sum(count_requests(c)), "per minute",
                           Target("at most", 1.5, is_ratio=True))
        await_backup(c)
        for name, count in zip(("writes", "listings and reads"), count_requests(c)):
            report.add(US, f"{name} while idle", count, "per minute", Target("at most", 0))


def measure_restore():
    with site(s3.url("restore")) as c:
        create_topic(c, "data", 12)
        fill(c, "data")
        size = c.tool_json("backup", "status")["bytes"]
    download_rate = download("restore/data/")
    for nodes in (1, 3):
        with site(nodes=nodes) as c:
            start = time.monotonic()
            c.tool("restore", s3.url("restore"))
            for subject, rate in [(US, nodes * size / (time.monotonic() - start) / 1e6), ("download", download_rate)]:
                report.add(subject, f"restore of {nodes} replica(s)", rate, "MB/s", Target("at least", 0.5, is_ratio=True))


def measure_promotion():
    with site(s3.url("promotion")) as primary:
        create_topic(primary, "load", options.partitions)
        with load(primary, "load", 1000):
            await_backup(primary)
            now_ms = time.time() * 1000
            await_backup(primary)
    with site(s3.url("promotion")) as standby:
        standby.tool("standby", "start")
        wait_until(lambda: standby.tool_json("standby", "status").get("restore_point_ms", 0) > now_ms, timeout_s=PATIENCE_S)
        start = time.monotonic()
        standby.tool("standby", "promote")
        standby.tool("produce", "load", "first", "--timeout", "120s")
        report.add(US, f"promotion until the first acknowledgement, {options.partitions:,} partitions", time.monotonic() - start, "s",
                   Target("at most", 10))


def sum_metric(addresses, name):
    return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)", read_metrics(addresses), re.M)))


def history(c):
    return c.tool_json("topic", "describe", "history")["partition_details"]


def await_eviction(c, local_bytes):
    wait_until(lambda: sum(partition["size_bytes"] for partition in history(c)) <= local_bytes, timeout_s=PATIENCE_S)


def replace_disk(c, subject):
    c.local("kill", "3")
    wait_until(lambda: all(partition["in_sync"] and 3 not in partition["in_sync"] for partition in history(c)), timeout_s=PATIENCE_S)
    shutil.rmtree(c.directory + "/node-3/data")
    os.sync()
    start = time.monotonic()
    c.local("restart", "3")
    wait_until(lambda: all(3 in partition["in_sync"] for partition in history(c)), timeout_s=PATIENCE_S)
    report.add(subject, "replacement of a node", time.monotonic() - start, "s", Target("at most", 0.1, is_ratio=True))
    report.add(subject, "  copied", sum_metric(c.addresses[2:], "flotilla_raft_catchup_bytes_total") / 1e6, "MB")


def restart(c, endpoint):
    """Empties the nodes' caches."""
    c.local("stop")
    with mock.patch.dict(os.environ, AWS_ENDPOINT_URL_S3=endpoint):
        c.local("start")
    wait_until(lambda: c.tool_json("cluster", "status")["healthy"], timeout_s=PATIENCE_S)


def replay(c, name, download_rate, is_done=lambda: True):
    """Reads the topic until `is_done`. Bytes that a node's cache has served do not count."""
    def received_bytes():
        return sum_metric(c.addresses, "flotilla_bucket_received_bytes_total")

    before, start, read_bytes = received_bytes(), time.monotonic(), 0
    while not read_bytes or not is_done():
        records = len(c.tool("consume", "history", "--exit-at-end", "--format", "."))
        assert records == options.mebibytes * 1024, f"the replay has {records} records"
        read_bytes += records * 1024
    seconds = time.monotonic() - start
    for subject, rate in [(US, min(read_bytes, received_bytes() - before) / seconds / 1e6), ("download", download_rate)]:
        report.add(subject, name, rate, "MB/s", Target("at least", 0.7, is_ratio=True))


@contextlib.contextmanager
def distant_s3():
    """Yields the endpoint of a proxy that delays each request."""
    def forward(source, target, has_response, is_client):
        with contextlib.suppress(OSError), source:
            while data := source.recv(1 << 20):
                if not is_client:
                    has_response.set()
                elif has_response.is_set():
                    has_response.clear()
                    time.sleep(BUCKET_DELAY_S)
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                client, server, has_response = listener.accept()[0], socket.create_connection(("127.0.0.1", s3.port)), threading.Event()
                has_response.set()
                for source, target in [(client, server), (server, client)]:
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=forward, args=(source, target, has_response, source is client), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def seek(c, partition):
    """Returns the milliseconds from the start of a new consumer until it has exited with one record."""
    offset, start = str(random.randrange(partition["end_offset"])), time.monotonic()
    assert c.tool("consume", "history", "--partition", str(partition["partition"]), "--from", offset, "--count", "1", "--format", "%o") == offset
    return (time.monotonic() - start) * 1000


def measure_remote():
    size = options.mebibytes << 20
    with site(s3.url("local")) as c:
        create_topic(c, "history", HISTORY_PARTITIONS)
        fill(c, "history")
        replace_disk(c, "all local")
    s3.delete("local/")
    # The URL has no endpoint, so that the nodes can later reach the same bucket through the proxy.
    with mock.patch.dict(os.environ, AWS_ENDPOINT_URL_S3=s3.endpoint), site(f"s3://{s3_server.BUCKET}/remote", "--node-option=--retention-check=1s") as c:
        create_topic(c, "history", HISTORY_PARTITIONS, "remote.storage.enable=true", f"local.retention.bytes={int(size * LOCAL_SHARE / HISTORY_PARTITIONS)}")
        fill(c, "history")
        await_eviction(c, 1.5 * LOCAL_SHARE * size + (HISTORY_PARTITIONS << 21))
        replace_disk(c, US)

        c.tool("topic", "alter", "history", "--config", "local.retention.ms=1000")
        await_eviction(c, 1 << 16)
        download_rate = statistics.median(download("remote/remote/") for _ in range(options.rounds))
        restart(c, s3.endpoint)
        replay(c, "replay from the bucket", download_rate)

        restart(c, s3.endpoint)
        bench = c, lambda result: result["ack_latency_ms"]["p99"], "e2e", "--rate", "1000"
        name = "p99 of an acknowledgement at 1,000 records/s during a replay"
        report.add("no replay", name, bench_figure(*bench), "ms", Target("at most", 2, is_ratio=True))
        with ThreadPoolExecutor() as pool:
            p99_ms = pool.submit(bench_figure, *bench)
            replay(c, "  the replay meanwhile", download_rate, p99_ms.done)
        report.add(US, name, p99_ms.result(), "ms")

        with distant_s3() as endpoint:
            restart(c, endpoint)
            times_ms = [seek(c, partition) for partition in random.choices([p for p in history(c) if p["end_offset"]], k=SEEKS)]
        for name, summarize in [("median", statistics.median), ("at worst", max)]:
            report.add(US, f"first record at an old offset with 30 ms per request, {name}", summarize(times_ms), "ms", Target("at most", 200))


try:
    weed = s3_server.install()
except NotInstalled as error:
    print(f"cannot install the S3 server: {error}", file=sys.stderr)
    sys.exit(SKIPPED)
report = Report()
with s3_server.s3_server(weed) as s3, tempfile.NamedTemporaryFile("w") as key:
    print(os.urandom(32).hex(), file=key, flush=True)
    key_file = key.name
    try:
        for step in options.only or STEPS:
            print(f"measuring: {step}", file=sys.stderr)
            globals()["measure_" + step]()
            s3.delete(step + "/")
    finally:
        report.print(options.json)
