#!/usr/bin/env python3
"""Measures librdkafka against three nodes of Flotilla, and then against three nodes of Kafka."""
import contextlib
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.compare.options import SKIPPED, TREE, create_parser
from bench.features.report import Failed, Report
from differential import install

TESTS = Path(__file__).resolve().parents[2]


def measure(options, cluster, report):
    pids = ",".join(map(str, cluster.pids.values()))
    command = [options.build / "bench_kafka", cluster.bootstrap, pids, str(options.seconds), str(options.warm_up)]
    if options.more and cluster.name == "Flotilla":
        subprocess.run([options.build / "bench_protocols", cluster.native_address, "--pids", pids], stdout=sys.stderr, check=True)
        tool, directory = shlex.quote(str(options.build / "flotilla")), shlex.quote(str(cluster.directory))
        command += [f"{tool} local {action} --dir {directory} >/dev/null" for action in ("kill {}", "start")]
    for line in subprocess.check_output(command, text=True).splitlines():
        name, figure, unit = line.split("\t")
        report.add(cluster.name, name, float(figure), unit)


def main():
    parser = create_parser("kafka", __doc__)
    parser.add_argument("--more", action="store_true", help="for Flotilla, also measure failover, the Kafka protocol against the native one, "
                        "and reads from the disk, which drops this machine's page cache")
    parser.add_argument("--json", action="store_true", help="print one line of JSON for each figure")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Unwinds, and so stops the clusters.
    try:
        options.jars = install.kafka_jars(TREE / "build" / "differential")
        install.python_packages(TREE / "build" / "bench-features", TESTS / "bench/features/requirements.txt")
    except install.NotInstalled as error:
        print(f"cannot install Kafka and its clients: {error}", file=sys.stderr)
        sys.exit(SKIPPED)
    from bench.features import clusters  # It needs the installed packages.

    report = Report()
    try:
        report.versions = {"Kafka": next(options.jars.glob("kafka_*.jar")).stem.partition("-")[2],
                           "librdkafka": clusters.run("pkg-config", "--modversion", "rdkafka").strip()}
        for kind in clusters.Flotilla, clusters.Kafka:
            print("measuring", kind.name, file=sys.stderr)
            with tempfile.TemporaryDirectory(prefix="flotilla-bench-") as directory, contextlib.closing(kind(options, Path(directory, "c"))) as cluster:
                cluster.start()
                measure(options, cluster, report)
    except (Failed, subprocess.SubprocessError) as error:
        sys.exit(f"bench kafka: {error}")
    finally:
        report.print(options.json)


main()
