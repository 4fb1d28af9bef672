#!/usr/bin/env python3
"""Tests `./run bench steady`, with temporary clusters of two builds and with an existing secure cluster."""
import itertools
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

SYNC_LIMIT, CPU = 100, "CPU time of all nodes per record"
build = Path(sys.argv[1]).resolve()


def run(*command, **variables):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, env={**os.environ, **variables}).stdout


def bench(*options, **variables):
    output = run(build / "bench_cluster", "steady", "--partitions=3", "--queues=3", "--rate=300", "--duration=1s", "--json", *options, **variables)
    (directory / "results").write_text(output)
    return {row["name"]: row for row in map(json.loads, output.splitlines())}


def expect_ratio(rows, name, reference):
    assert abs(rows[name]["ratio"] * rows[reference]["figure"] / rows[name]["figure"] - 1) < 0.001 and rows[name]["target"], rows[name]


def test_builds_alternate_and_keep_to_the_sync_limit():
    for name in "new", "old":
        program = directory / name / "flotillad"
        program.parent.mkdir()
        program.write_text(f'#!/bin/sh\necho {name} >>"{directory}/starts"\nexec "{build}/flotillad" "$@"\n')
        program.chmod(0o755)
    rows = bench("--only=keyed", "--no-warm-up", "--rounds=2", f"--sync-limit={SYNC_LIMIT}", f"--baseline={directory}/old", "--idle=100ms",
                 FLOTILLAD=f"{directory}/new/flotillad")
    assert [name for name, _ in itertools.groupby((directory / "starts").read_text().split())] == ["new", "old", "new"]
    ours = f"keyed, 3 partitions, {SYNC_LIMIT} syncs/s"
    expect_ratio(rows, f"{ours}: {CPU}", f"{ours}, baseline: {CPU}")
    for label in ours, f"{ours}, baseline":
        figures = {name.removeprefix(f"{label}: "): row["figure"] for name, row in rows.items()}
        # The counters are read slightly before the time, and include pending syncs.
        assert 0 <= figures["syncs per node, except frames"] < figures["syncs per node"] < SYNC_LIMIT * 1.5, figures
        assert 1000 / SYNC_LIMIT <= figures["p50"] <= figures["p99"] <= figures["p99.9"], figures
        assert figures["memory of all nodes when idle"] > 0, figures


def test_only_the_backup_row_has_a_backup():
    rows = bench("--only=keyed,backup", "--no-warm-up", FLOTILLA_ARCHIVE_INTERVAL="200ms")
    assert [name for name in rows if "archive" in name] == ["keyed with a backup, 3 partitions: written to the archive"]
    expect_ratio(rows, "keyed with a backup, 3 partitions: p99", "keyed, 3 partitions: p99")


def test_existing_secure_cluster_is_warmed_up_measured_and_cleaned_up():
    def wal_files():
        """Returns {inode: name} for each node. A recycled file has a new name."""
        return [{entry.inode(): entry.name for entry in os.scandir(wal)} for wal in directory.glob("c/node-*/data/wal")]

    flotilla, cluster = build / "flotilla", f"--dir={directory}/c"
    run(flotilla, "local", "start", "--secure", "--nodes=3", "--node-option=--wal-bytes=16MiB", cluster)
    try:
        run(flotilla, "context", "import", "far", directory / "c/security/admin/context.json")
        before = wal_files()
        run(build / "bench_cluster", "warm-up", "--context=far")
        assert [any(new.get(inode, name) != name for inode, name in old.items()) for old, new in zip(before, wal_files())] == [True] * 3
        rows = bench("--context=far")
        expect_ratio(rows, "one in flight, after keyed, 3 partitions: p99", "one in flight, idle: p99")
        for name in f"keyed, 3 partitions: {CPU}", f"queues: {CPU}", "queues: p99.9 until the delivery", "queues: syncs per node", "bulk: consume":
            assert rows[name]["figure"] > 0, name
        for kind in "topic", "queue":
            assert "bench-" not in run(flotilla, kind, "list", "--context=far")
        assert subprocess.run([build / "bench_cluster", "steady", "--context=far", "--only=backup"]).returncode == 2
    finally:
        run(flotilla, "local", "destroy", cluster)


with tempfile.TemporaryDirectory() as path:
    directory = Path(path)
    os.environ.update(TMPDIR=path, XDG_CONFIG_HOME=path)
    test_existing_secure_cluster_is_warmed_up_measured_and_cleaned_up()
    test_only_the_backup_row_has_a_backup()
    test_builds_alternate_and_keep_to_the_sync_limit()
