"""Collects the figures, compares them with their targets and prints them."""
import json
import operator
from dataclasses import dataclass, field
from typing import NamedTuple


class Failed(Exception):
    """A measurement could not be made, or its result was wrong."""


class Target(NamedTuple):
    relation: str  # "at least" or "at most"
    limit: float
    is_ratio: bool = False  # The limit applies to Flotilla's figure divided by the other one.


@dataclass
class Row:
    name: str
    unit: str
    target: Target | None
    figures: dict = field(default_factory=dict)  # By subject: Flotilla, and at most one other.

    def summary(self):
        """Returns the fields that the other benchmarks print in JSON, and the other subject's figure."""
        figure = self.figures.get("Flotilla")
        against = next((subject for subject in self.figures if subject != "Flotilla"), None)
        other = self.figures.get(against)
        ratio = figure / other if figure is not None and other else None
        target = met = None
        if self.target is not None:
            relation, limit, is_ratio = self.target
            target = f"{relation} {limit:g} {'times' if is_ratio else self.unit}"
            if (value := ratio if is_ratio else figure) is not None:
                met = {"at least": operator.ge, "at most": operator.le}[relation](value, limit)
        return {"name": self.name, "figure": figure, "unit": self.unit, "ratio": ratio, "against": against,
                "against_figure": other, "target": target, "met": met}


def _number(value):
    return "" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def _cells(row):
    return (row["name"], _number(row["figure"]), row["unit"], row["against"] or "", _number(row["against_figure"]),
            _number(row["ratio"]), row["target"] or "", {True: "met", False: "MISSED", None: ""}[row["met"]])


class Report:
    def __init__(self):
        self._rows = {}

    def add(self, subject, name, figure, unit, target=None):
        """Figures with the same name share a row."""
        self._rows.setdefault(name, Row(name, unit, target)).figures[subject] = figure

    def print(self, as_json):
        rows = [row.summary() for row in self._rows.values()]
        if as_json:
            for row in rows:
                print(json.dumps(row, separators=(",", ":")))
        elif rows:
            table = [("MEASUREMENT", "FLOTILLA", "UNIT", "AGAINST", "FIGURE", "RATIO", "TARGET", ""), *map(_cells, rows)]
            widths = [max(map(len, column)) for column in zip(*table)]
            for cells in table:
                print("  ".join(f"{c:{side}{width}}" for c, side, width in zip(cells, "<><<>><<", widths)).rstrip())
