#!/usr/bin/env python3
"""explain.py SCALE DIMENSION OPERATION...: implements `scale --explain`.

Lists the functions whose instructions grow most from the small size to the large one, less those of the idle cluster."""
import collections
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROWS = 12


def read_profile(text):
    """Yields ((function, callee), instructions) for callgrind's format. The callee is None for the function's own."""
    function = callee = None
    for line in text.splitlines():
        key, _, name = line.partition("'")[0].partition("=")
        if key == "fn":
            function = name
        elif key == "cfn":
            callee = name
        elif cost := re.fullmatch(r"[-+*\d]+ (\d+)", line):
            yield (function, callee), int(cost[1])
            callee = None


def print_growth(operation, small, large):
    growing = [key for key, _ in (large - small).most_common()]
    callers = {callee: function for function, callee in reversed(growing) if callee != function}
    print(f"\n{'small':>13}{'large':>13}  {operation}: instructions in a function < the caller whose calls grow most")
    for key in [key for key in growing if key[1] is None][:ROWS]:
        chain = [key[0]]
        while len(chain) < 6 and chain[-1] in callers:
            chain.append(callers[chain[-1]])
        print(f"{small[key]:13,}{large[key]:13,}  {' < '.join(chain)}")


program, dimension, *operations = sys.argv[1:]
profiles = collections.defaultdict(collections.Counter)  # By operation and size.
with tempfile.TemporaryDirectory() as directory:
    subprocess.run([Path(program).resolve(), "--profile", dimension, *operations], cwd=directory)
    for path in Path(directory).iterdir():
        if label := re.search(r"Client Request: (\S+) (\d+)", text := path.read_text()):
            for key, instructions in read_profile(text):
                profiles[label[1], int(label[2])][key] += instructions
if len(sizes := sorted({size for _, size in profiles})) != 2:
    sys.exit("the run wrote no profiles to compare")
for operation in operations:
    print_growth(operation, *(profiles[operation, size] - profiles["idle", size] if operation != "idle" else profiles["idle", size]
                              for size in sizes))
