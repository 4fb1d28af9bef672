#!/usr/bin/env python3
"""Checks that tests/README.md has a row for each folder of tests/, each subject of tests/cluster and each module of tests/support."""
import re
import sys

from support import ROOT

TESTS = ROOT / "tests"
rows = set(re.findall(r"^\| `([\w/.]+)` \|", (TESTS / "README.md").read_text(), re.M))
folders = [path for parent in (TESTS, TESTS / "cluster") for path in parent.iterdir() if path.is_dir() and path.name != "__pycache__"]
expected = {f"{path.relative_to(TESTS)}/" for path in folders} | {str(path.relative_to(TESTS)) for path in TESTS.glob("support/[a-z]*.py")}
faults = [f"add a row for {name}" for name in sorted(expected - rows)]
faults += [f"{name} does not exist" for name in sorted(rows) if name.endswith(("/", ".py")) and not (TESTS / name).exists()]
sys.exit("\n".join(f"tests/README.md: {fault}" for fault in faults) or 0)
