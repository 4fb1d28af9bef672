#!/usr/bin/env python3
"""check.py BUILD_DIR [--write] [INTERFACE...]: compares the interfaces that 1.x keeps with their baselines.

An interface is a function that yields facts, and baselines/INTERFACE.txt has one fact on each line. A fact that no longer
holds is an incompatible change. A new fact fails until --write records it. --write never removes a fact."""
import pathlib
import sys

from interfaces import declared, observed

BASELINES = pathlib.Path(__file__).resolve().parent / "baselines"
INTERFACES = {facts.__name__: facts for facts in (
    declared.applying, declared.chart, declared.codes, declared.commands, declared.events, declared.files, declared.http, declared.library,
    declared.numbers, declared.protobuf, declared.python, declared.settings, declared.typescript, declared.wire, observed.json_output,
    observed.metrics)}


def check(name, writes):
    """Prints the differences, and returns true if none remains."""
    path = BASELINES / f"{name}.txt"
    recorded = set(path.read_text().splitlines())
    current = {" ".join(fact.split()) for fact in INTERFACES[name]()}
    for fact in sorted(recorded ^ current):
        print("-" if fact in recorded else "+", fact)
    if broken := recorded - current:
        print(f"{path}: restore these facts, because later versions keep them (docs/reference/compatibility.md):", *sorted(broken), sep="\n  ")
        return False
    if writes:
        path.write_text("".join(f"{fact}\n" for fact in sorted(current)))
    elif current != recorded:
        print(f"{path} lacks the facts with +. To record them, run: ./run script {sys.argv[0]} {sys.argv[1]} --write {name}")
        return False
    print(f"{name}: {len(current)} facts hold")
    return True


names = [argument for argument in sys.argv[2:] if argument != "--write"] or INTERFACES
if {path.stem for path in BASELINES.iterdir()} != set(INTERFACES) or not set(names) <= set(INTERFACES):
    sys.exit(f"the interfaces are {', '.join(INTERFACES)}, and each needs its file in {BASELINES}")
sys.exit(not all([check(name, "--write" in sys.argv) for name in names]))
