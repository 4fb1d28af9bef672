#!/usr/bin/env python3
"""Checks that the published comparisons match the stored results and show our losses, and that `./run bench` knows every benchmark."""
import re
import subprocess
from pathlib import Path

from bench.compare import tables

TREE = Path(__file__).resolve().parents[2]


def test_pages_match_the_results():
    assert tables.load().keys() == tables.BROKERS.keys(), "a broker has no results; run ./run bench compare"
    for page in tables.PAGES:
        assert page.read_text() == tables.rendered(page), f"{page} differs from {tables.RESULTS}; run ./run bench tables"


def test_any_worst_row_is_shown_as_a_loss():
    for name, result in tables.load().items():
        for loser in tables.compared(result):
            is_rate = loser["unit"] in ("MB/s", "records/s", "messages/s", "calls/s")
            rows = [{**row, "other": 5, "flotilla": 5 if row is not loser else 2 if is_rate else 9} for row in result["rows"]]
            for render in tables.PAGES.values():
                losses = [line for line in render({name: {**result, "rows": rows}}).splitlines() if "(worse)" in line]
                assert len(losses) == 1 and loser["name"][1:] in losses[0], (name, loser, losses)


def test_only_bad_conditions_give_a_warning():
    idle, busy = ({"load_average": 3, "cpu_share": share} for share in (0.02, 0.9))
    good = {**tables.load()["Kafka"], "before": idle, "after": idle, "warm_up_s": 30}
    for render in tables.PAGES.values():
        for change, warning in ({"before": busy}, "was busy"), ({"after": busy}, "was busy"), ({"warm_up_s": 5}, "too short"):
            assert warning in render({"Kafka": good | change}) and warning not in render({"Kafka": good}), change


def test_every_mentioned_benchmark_is_listed():
    listed = {"help", *re.findall(r"^  (\S+)", subprocess.check_output([TREE / "run", "bench", "help"], text=True), re.M)}
    for path in TREE / "README.md", *TREE.glob("docs/**/*.md"), *TREE.glob("tests/bench/**/*.c"):
        unknown = set(re.findall(r"\./run bench (\b[a-z][\w-]*)", path.read_text())) - listed
        assert not unknown, f"{path} mentions {unknown}, which tests/bench/benchmarks.sh does not list"


test_pages_match_the_results()
test_any_worst_row_is_shown_as_a_loss()
test_only_bad_conditions_give_a_warning()
test_every_mentioned_benchmark_is_listed()
