#!/usr/bin/env python3
"""Checks that tests/cluster/runbooks.txt covers every code of a problem or an alert, and that its tests exist."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TABLE = "tests/cluster/runbooks.txt"
# The files that define codes, each with the pattern of a definition.
SOURCES = {
    "node/cluster/common/problems.h": r'X\(\w+, "(\w+)"',
    "node/monitor/alert.c": r'\{"(\w+)", ALERT_ON_',
    "proto/cluster_health.c": r'problem_(?:derive|add)\(\s*s, [^,]+, "(\w+)"',
}


def defined_codes():
    for path, pattern in SOURCES.items():
        codes = re.findall(pattern, (ROOT / path).read_text())
        assert codes, f"{path} defines no codes; correct SOURCES"
        yield from codes


def fault_of_test(code, test):
    """Returns why FILE or FILE:FUNCTION is no test of the code, or None."""
    name, _, function = test.partition(":")
    path = ROOT / "tests/cluster" / name
    if not path.name.startswith("test_") or not path.is_file():
        return f"tests/cluster has no test {name}"

    text = path.read_text()
    if function:
        found = re.search(rf"^def {function}\(.*?(?=^\S|\Z)", text, re.M | re.S)
        if not found:
            return f"{name} has no function {function}"
        text = found[0]
    return None if re.search(rf"\b{code}\b", text) else f"{test} does not look for the code"


def fault_of_row(code, kind, detail):
    if kind == "test":
        return fault_of_test(code, detail)
    if kind == "reason":
        is_reason = len(detail.split()) >= 5 and not re.search(r"\b(yet|todo|later)\b", detail, re.I)
        return None if is_reason else "state in a sentence why no test is needed or possible"
    return "the second column is test or reason"


def faults(rows):
    codes, listed = set(defined_codes()), [row[0] for row in rows]
    for code in sorted(codes - set(listed)):
        yield f"{code} is not listed; write its runbook test (see tests/support/runbook.py)"
    for code, kind, detail in rows:
        if code not in codes or listed.count(code) > 1:
            yield f"{code} is no code, or is listed twice"
        elif fault := fault_of_row(code, kind, detail):
            yield f"{code}: {fault}"


def main():
    lines = [line for line in (ROOT / TABLE).read_text().splitlines() if line and not line.startswith("#")]
    rows = [(line.split(None, 2) + ["", ""])[:3] for line in lines]
    sys.exit("\n".join(f"{TABLE}: {fault}" for fault in faults(rows)) or 0)


main()
