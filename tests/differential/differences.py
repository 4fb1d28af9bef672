"""Compares observations, and reads the table of intended differences in docs/internals/kafka-differences.md."""
import re
from typing import NamedTuple

from lockstep.exemptions import Exemption, Messages, differing, is_published

TABLE_BEGIN, TABLE_END = "<!-- differences:begin -->", "<!-- differences:end -->"
VALUE_WIDTH = 40
# The checks in which other records arrive, and the sentence that the page must have for each. See KnownDifference.
KNOWN = {("Fetch", "partition named twice"): "A request that names a partition twice stores or returns records for both entries."}


class Difference(NamedTuple):
    """The parts of both brokers' results that differ in one check."""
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
            yield from _differing_fields(key, a.get(key), b.get(key))
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for x, y in zip(a, b):
            yield from _differing_fields(name, x, y)
    elif a != b:
        yield f"{name}={_format(a)}", f"{name}={_format(b)}"


def compare(api, check, kafka, flotilla, error_names):
    """Returns a Difference, or None. If the errors differ, the other fields follow from that and are left out."""
    if kafka == flotilla:
        return None
    outcomes = _outcome(kafka, error_names), _outcome(flotilla, error_names)
    if outcomes[0] != outcomes[1]:
        return Difference(api, check, *outcomes)
    pairs = dict.fromkeys(_differing_fields("value", kafka, flotilla))
    records = tuple(() if (api, check) in KNOWN else tuple(_records(side)) for side in (kafka, flotilla))
    return Difference(api, check, *(", ".join(side) for side in zip(*pairs)), records)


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


def read_intended(page):
    """Returns the entries of the table. A row expands to each combination of its APIs and its checks."""
    table = page.read_text().split(TABLE_BEGIN)[1].split(TABLE_END)[0]
    for notice in KNOWN.values():
        if not is_published(notice, page):
            raise ValueError(f"{page} must state: {notice}")
    entries = []
    for row in table.strip().splitlines()[2:]:
        cells = [cell.strip().replace("`", "") for cell in row.strip().strip("|").split("|")]
        if len(cells) != 6 or not all(cells):
            raise ValueError(f"{page}: a difference needs an API, a check, both results, their effect and a reason: {row}")
        apis, checks, kafka, flotilla, notice, _ = cells
        entries += [Intended(api, check, kafka, flotilla, notice) for api in apis.split(", ") for check in checks.split("; ")]
    return entries
