#!/usr/bin/env python3
"""Checks that a struct tag which a header of node/ defines has no other definition there.

A forward declaration matches every struct with its tag, so the compiler would accept the wrong one."""
import collections
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

definitions = collections.defaultdict(list)
for path in sorted(ROOT.glob("node/**/*.[ch]")):
    for tag in set(re.findall(r"\bstruct (\w+) \{", path.read_text())):
        definitions[tag].append(str(path.relative_to(ROOT)))
assert definitions, "found no struct in node/"

problems = [f"struct {tag} is defined in {' and '.join(paths)}; give each its own name"
            for tag, paths in sorted(definitions.items()) if len(paths) > 1 and any(p.endswith(".h") for p in paths)]
sys.exit("\n".join(problems) or None)
