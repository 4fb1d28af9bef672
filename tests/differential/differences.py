"""Compares observations, and reads the tables of intended differences in docs/internals/kafka-differences.md."""
import re
from pathlib import Path
from typing import NamedTuple

from differential.lockstep.exemptions import Exemption, Messages, differing, is_published

PAGE = Path(__file__).resolve().parents[2] / "docs" / "internals" / "kafka-differences.md"
VALUE_WIDTH = 40
ABSENT = "absent"
# The checks in which other records arrive, and the sentence that the page must have for each. See KnownDifference.
KNOWN = {("Fetch", "partition named twice"): "A request that names a partition twice stores or returns records for both entries."}


class Difference(NamedTuple):
    """The errors, or one field, in which the brokers differ in one check."""
    api: str
    check: str
    kafka: str
    flotilla: str
    records: tuple = ((), ())  # Those of both brokers, unless one has responded with another error.


def read_error_names(header):
    """Returns the names of Kafka's error codes, by code, from the project's errors.h."""
    return {int(code): name for name, code in re.findall(r"X\((\w+), (-?\d+)\)", header.read_text())}


def _error_codes(value):
    """Yields every error code in a response."""
    if isinstance(value, dict):
        if "error_code" in value:
            yield value["error_code"]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from _error_codes(item)


def _records(value):
    """Yields every record in a response."""
    if isinstance(value, dict):
        yield from (repr([record.get(name) for name in ("offset", "key", "value", "headers")]) for record in value.get("batch", ()))
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from _records(item)


def _outcome(observation, error_names):
    """Returns the distinct errors of a response as text; "NONE" means success."""
    if isinstance(observation, str):
        return observation
    return ", ".join(sorted({error_names.get(code, str(code)) for code in _error_codes(observation) if code})) or "NONE"


def _format(value):
    """Shows a list of structures as its length in brackets."""
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return f"[{len(value)}]"
    text = "null" if value is None else ascii(value)
    return text if len(text) <= VALUE_WIDTH else text[:VALUE_WIDTH - 3] + "..."


def _differing_fields(name, a, b):
    """Yields a pair of "field=value" texts for each field that differs."""
    if isinstance(a, dict) and isinstance(b, dict):
        for key in a | b:
            yield from _differing_fields(key, a.get(key, ABSENT), b.get(key, ABSENT))
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for x, y in zip(a, b):
            yield from _differing_fields(name, x, y)
    elif a != b:
        yield f"{name}={_format(a)}", f"{name}={_format(b)}"


def compare(api, check, kafka, flotilla, error_names):
    """Returns a Difference for each field. If the errors differ, the other fields follow from that and are left out."""
    if kafka == flotilla:
        return []
    outcomes = _outcome(kafka, error_names), _outcome(flotilla, error_names)
    if outcomes[0] != outcomes[1]:
        return [Difference(api, check, *outcomes)]
    records = tuple(() if (api, check) in KNOWN else tuple(_records(side)) for side in (kafka, flotilla))
    return [Difference(api, check, *pair, records) for pair in dict.fromkeys(_differing_fields("value", kafka, flotilla))]


class Intended(NamedTuple):
    """One API and one check from a row of the table. The check and the results may contain the wildcard *."""
    api: str
    check: str
    kafka: str
    flotilla: str
    notice: str

    def covers(self, difference):
        if differing("records", *map(Messages, difference.records), [Exemption(".*", self.notice)]):
            return False
        return all(re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), text)
                   for pattern, text in zip(self[:4], difference))


def _read_table(name):
    """Returns the cells of each row. All must be filled, and the last one is the reason."""
    table = PAGE.read_text().split(f"<!-- {name}:begin -->")[1].split(f"<!-- {name}:end -->")[0]
    header, _, *rows = ([cell.strip().replace("`", "") for cell in row.strip("|").split("|")] for row in table.strip().splitlines())
    for cells in rows:
        if len(cells) != len(header) or not all(cells):
            raise ValueError(f"{PAGE}: this row needs a text for each of {header}: {cells}")
    return rows


def read_loose_fields():
    """Returns the fields of which the test compares only whether they are set."""
    return {name for names, _ in _read_table("fields") for name in names.split(", ")}


def read_intended():
    """Returns the intended differences. A row expands to each combination of its APIs, its checks and its fields."""
    for notice in KNOWN.values():
        if not is_published(notice, PAGE):
            raise ValueError(f"{PAGE} must state: {notice}")
    return [Intended(api, check, *results, notice) for apis, checks, kafka, flotilla, notice, _ in _read_table("differences")
            for api in apis.split(", ") for check in checks.split("; ")
            for results in zip(kafka.split("; "), flotilla.split("; "), strict=True)]
