#!/usr/bin/env python3
"""Checks that the published comparisons match the stored results, and that `./run bench` knows every benchmark."""
import re
import subprocess
from pathlib import Path

from bench.compare import tables

TREE = Path(__file__).resolve().parents[2]


def test_pages_match_the_results():
    assert tables.load().keys() == {*tables.BROKERS, tables.LIMIT}, "a broker has no results; run ./run bench compare"
    for page in tables.PAGES:
        assert page.read_text() == tables.rendered(page), f"{page} differs from {tables.RESULTS}; run ./run bench tables"


def test_every_mentioned_benchmark_is_listed():
    listed = {"help", *re.findall(r"^  (\S+)", subprocess.check_output([TREE / "run", "bench", "help"], text=True), re.M)}
    for path in TREE / "README.md", *TREE.glob("docs/**/*.md"), *TREE.glob("tests/bench/**/*.c"):
        unknown = set(re.findall(r"\./run bench (\b[a-z][\w-]*)", path.read_text())) - listed
        assert not unknown, f"{path} mentions {unknown}, which tests/bench/benchmarks.sh does not list"


test_pages_match_the_results()
test_every_mentioned_benchmark_is_listed()
