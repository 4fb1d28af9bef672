#!/usr/bin/env python3
"""Tests `./run bench keyed`: it starts the baseline, counts and limits syncs, and its figures can be plotted."""
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

SYNC_LIMIT = 100
build = Path(sys.argv[1]).resolve()
plot = Path(__file__).resolve().parents[1] / "bench" / "cluster" / "plot_keyed.py"
if shutil.which("gnuplot") is None:
    print("skipped: no gnuplot")
    sys.exit(77)

with tempfile.TemporaryDirectory() as name:
    directory = Path(name)
    baseline, starts, results = directory / "flotillad", directory / "starts", directory / "keyed.json"
    baseline.write_text(f'#!/bin/sh\necho >>"{starts}"\nexec "{build}/flotillad" "$@"\n')
    baseline.chmod(0o755)
    with results.open("w") as output:
        subprocess.run([build / "bench_cluster", "keyed", "--partitions=3", "--duration=2s", f"--sync-limit={SYNC_LIMIT}",
                        f"--baseline={baseline}", "--idle=100ms", "--json"], stdout=output, check=True, env={**os.environ, "TMPDIR": name})
    # Each of the baseline's three nodes starts once without the sync meter and once with it.
    assert starts.read_text().count("\n") == 6, "the baseline did not run exactly one of the two loads"

    figures = {row["name"]: row["figure"] for row in map(json.loads, results.read_text().splitlines())}
    for label in (f"keyed, 3 partitions, {SYNC_LIMIT} syncs/s{series}" for series in ("", ", baseline")):
        # A sync is counted when it starts, so a few may be pending at the end.
        assert 0 < figures[f"{label}: syncs per node"] < SYNC_LIMIT * 1.1, figures
        assert 1000 / SYNC_LIMIT <= figures[f"{label}: p50"] <= figures[f"{label}: p99"], figures
        assert figures[f"{label}: memory of all nodes, 0.1 s later"] > 0, figures

    svg = subprocess.run([plot, results, "--baseline-name=it's old"], stdout=subprocess.PIPE, check=True).stdout
    texts = {text.strip() for text in ElementTree.fromstring(svg).itertext()}
    assert {"it's old", "this build", f"Disk limited to {SYNC_LIMIT} syncs/s"} <= texts, texts
    assert subprocess.run([plot, baseline], capture_output=True).returncode == 1, "a file without figures was accepted"
