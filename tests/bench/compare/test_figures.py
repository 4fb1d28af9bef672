#!/usr/bin/env python3
"""Checks which figures the comparison publishes from given runs, how it shows them, and that the runs alternate."""
from types import SimpleNamespace

from bench.compare import figures, measure, stalls, tables
from bench.features.report import Failed

RATE = 500


def runs(**columns):
    """Returns three good runs, with the given values instead of the usual ones."""
    usual = {"per_s": RATE, "cpu_us": 7, "memory_mib": 7, "p50_ms": 7, "p99_ms": 7, "stalled_share": 0}
    return [usual | {key: values[number] for key, values in columns.items()} for number in range(3)]


def load(names, ours, theirs=None, rate=None):
    return {"name": "produce", "figures": names, "rate": rate, "flotilla": ours, "other": theirs or runs()}


def cells(*arguments, **more):
    return [tables.cells(row)[1] for row in figures.rows(load(*arguments, **more))]


def results(*loads, other_work=(0, 0)):
    return {"Kafka": {"version": "1.2.3", "commit": "abc123", "date": "2027-01-01", "runs": 3, "run_s": 20, "machine": {"cores": 2},
                      "other_work": other_work, "versions": {"Kafka": "4"}, "loads": loads}}


def test_figure_is_the_median_with_its_range():
    assert cells(["per_s", "mb_per_s"], runs(per_s=[90_000, 1000, 2000])) == ["2,000 (1,000–90,000)", "2.05 (1.02–92.2)"]


def test_medians_decide_what_is_worse_and_overlap_is_marked():
    assert cells(["cpu_us"], runs(cpu_us=[8, 9, 10])) == ["9 (8–10) **(worse)**"]
    assert cells(["cpu_us"], runs(cpu_us=[1, 8, 9])) == ["8 (1–9) **(worse)** ≈"]
    assert cells(["cpu_us"], runs(cpu_us=[5, 6, 99])) == ["6 (5–99) ≈"]
    assert cells(["per_s"], runs(per_s=[1, 2, 3])) == ["2 (1–3) **(worse)**"]


def test_stalled_run_gives_no_p99():
    latencies = {"p50_ms": [1, 2, 3], "p99_ms": [4, 5, 60]}
    assert cells(["p50_ms", "p99_ms"], runs(**latencies, stalled_share=[0, 0.004, 0.006])) == ["2 (1–3)", "4.5 (4–5; 2 of 3 runs: machine stalled)"]
    assert cells(["p99_ms"], runs(**latencies, stalled_share=[0.1] * 3)) == ["none: machine stalled"]
    assert cells(["p99_ms"], runs(**latencies, stalled_share=[None] * 3)) == ["none: stalls unknown"]


def test_stalls_stand_beside_each_latency():
    slow = load(["per_s", "p50_ms", "p99_ms"], runs(p50_ms=[9] * 3, stalled_share=[0, 0.012, None]))
    for render in tables.PAGES.values():
        assert "| 0.00 / 1.20 / unknown | 0.00 / 0.00 / 0.00 |" in render(results(slow))


def test_stalls_of_several_cpus_count_once():
    assert stalls.covered_s([(8, 9), (1, 5), (2, 3), (4, 6)]) == 6


def test_unsustained_rate_gives_no_latency():
    falling_behind, catching_up, standing_backlog = runs(per_s=[RATE * 0.95] * 3), runs(per_s=[RATE * 1.05] * 3), runs(p50_ms=[389] * 3)
    for bad in falling_behind, catching_up, standing_backlog:
        assert cells(["p50_ms", "p99_ms"], bad, rate=RATE) == ["none: rate not sustained"] * 2
    assert cells(["p50_ms"], runs(p50_ms=[8, 9, 10]), falling_behind, rate=RATE) == ["9 (8–10)"]


def test_any_weakest_row_is_shown_on_both_pages():
    for key in "per_s", "cpu_us", "memory_mib", "p50_ms", "p99_ms":
        losing = load(["per_s", "cpu_us", "memory_mib", "p50_ms", "p99_ms"], runs(**{key: [20] * 3}))
        for render in tables.PAGES.values():
            [loss] = [line for line in render(results(losing)).splitlines() if "(worse)" in line]
            assert figures.FIGURES[key].name in loss, (key, loss)


def test_pages_name_the_commit_and_warn_only_of_a_busy_machine():
    good = load(["per_s"], runs())
    for render in tables.PAGES.values():
        assert "1.2.3 (commit abc123)" in render(results(good)) and "was busy" not in render(results(good))
        assert all("was busy" in render(results(good, other_work=shares)) for shares in ((0.9, 0), (0, 0.9)))


def test_runs_alternate_and_a_failed_one_is_shown():
    order = []

    def side(name):
        def run(_):
            order.append(name)
            if len(order) == 3:
                raise Failed("the client ended")
            return {"cpu_us": len(order)}
        return SimpleNamespace(run=run, finish=lambda: None, close=lambda: None)

    measured = measure.alternate({name: side(name) for name in "ab"}, 3, 20, lambda *_: None)
    assert order == [*"ababab"]
    assert cells(["cpu_us"], measured["a"], measured["b"]) == ["3 (1–5; 2 of 3 runs: run failed) ≈"]


test_figure_is_the_median_with_its_range()
test_medians_decide_what_is_worse_and_overlap_is_marked()
test_stalled_run_gives_no_p99()
test_stalls_stand_beside_each_latency()
test_stalls_of_several_cpus_count_once()
test_unsustained_rate_gives_no_latency()
test_any_weakest_row_is_shown_on_both_pages()
test_pages_name_the_commit_and_warn_only_of_a_busy_machine()
test_runs_alternate_and_a_failed_one_is_shown()
