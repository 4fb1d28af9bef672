"""Turns the stored runs of a load into the figures that may be published."""
import math
import statistics
from typing import NamedTuple

MESSAGE_BYTES = 1024
RATE_TOLERANCE = 0.02
BACKLOG_MS = 100  # A median latency above this is the wait in a standing backlog.
# A p99 ignores the slowest 1 % of the messages. Stalls may take half of that, which leaves it between the broker's own p99 and p99.5.
STALLED_SHARE_MAX = 0.005


class Figure(NamedTuple):
    name: str
    unit: str
    key: str  # In a run.
    factor: float = 1
    is_rate: bool = False  # More is better.


FIGURES = {
    "per_s": Figure("throughput", "messages/s", "per_s", is_rate=True),
    "mb_per_s": Figure("throughput", "MB/s", "per_s", MESSAGE_BYTES / 1e6, is_rate=True),
    "cpu_us": Figure("CPU time", "µs/message", "cpu_us"),
    "cpu_s_per_gb": Figure("CPU time", "s/GB", "cpu_us", 1e3 / MESSAGE_BYTES),
    "memory_mib": Figure("memory", "MiB", "memory_mib"),
    "p50_ms": Figure("latency p50", "ms", "p50_ms"),
    "p99_ms": Figure("latency p99", "ms", "p99_ms"),
}


def rejection(run, figure, rate):
    """Returns why a run does not give this figure, or None if it does."""
    if "error" in run:
        return "run failed"
    if rate and (abs(run["per_s"] / rate - 1) > RATE_TOLERANCE or run["p50_ms"] > BACKLOG_MS):
        return "rate not sustained"
    if figure.key == "p99_ms" and run["stalled_share"] is None:
        return "stalls unknown"
    if figure.key == "p99_ms" and run["stalled_share"] > STALLED_SHARE_MAX:
        return "machine stalled"
    return None


def number(value):
    return f"{float(f'{value:.3g}'):,.10g}"


class Sample(NamedTuple):
    """One broker's values of one figure."""

    values: list
    rejections: list  # The reason for each run that gave no value.

    @classmethod
    def of(cls, runs, figure, rate):
        reasons = [rejection(run, figure, rate) for run in runs]
        return cls([run[figure.key] * figure.factor for run, reason in zip(runs, reasons) if not reason], [reason for reason in reasons if reason])

    @property
    def median(self):
        return statistics.median(self.values)

    def __str__(self):
        reasons = ", ".join(sorted(set(self.rejections)))
        if not self.values:
            return f"none: {reasons}"
        notes = [f"{number(min(self.values))}–{number(max(self.values))}"] * (len(self.values) > 1)
        notes += [f"{len(self.values)} of {len(self.values) + len(self.rejections)} runs: {reasons}"] * bool(reasons)
        return number(self.median) + f" ({'; '.join(notes)})" * bool(notes)


class Row(NamedTuple):
    load: str
    figure: Figure
    ours: Sample
    theirs: Sample

    @property
    def advantage(self):
        """Returns how many times better Flotilla's median is, or None if a broker has no value."""
        if not (self.ours.values and self.theirs.values):
            return None
        dividend, divisor = (self.ours.median, self.theirs.median) if self.figure.is_rate else (self.theirs.median, self.ours.median)
        return dividend / divisor if divisor else math.inf

    @property
    def is_worse(self):
        return self.advantage is not None and self.advantage < 1 and number(self.ours.median) != number(self.theirs.median)

    @property
    def overlaps(self):
        return self.advantage is not None and min(self.ours.values) <= max(self.theirs.values) and min(self.theirs.values) <= max(self.ours.values)


def rows(load):
    return [Row(load["name"], figure, *(Sample.of(load[side], figure, load["rate"]) for side in ("flotilla", "other")))
            for figure in map(FIGURES.get, load["figures"])]


def stalls(runs):
    """Returns the percentage of each run in which the machine stood still, as text."""
    return " / ".join("unknown" if run.get("stalled_share") is None else f"{run['stalled_share'] * 100:.2f}" for run in runs)
