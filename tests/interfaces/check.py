#!/usr/bin/env python3
"""check.py BUILD_DIR [--write] [INTERFACE...]: compares the interfaces that 1.x keeps with their baselines.

An interface is a function that yields facts, and baselines/INTERFACE.txt has one fact on each line. A fact that no longer
holds is an incompatible change. A new fact fails until --write records it. --write never removes a fact about stored data,
and from 1.0.0 on no fact at all."""
import pathlib
import re
import sys

from interfaces import declared, observed
from support.versions import IS_FROZEN

BASELINES = pathlib.Path(__file__).resolve().parent / "baselines"
INTERFACES = {facts.__name__: facts for facts in (
    declared.applying, declared.chart, declared.codes, declared.commands, declared.files, declared.http, declared.library,
    declared.numbers, declared.protobuf, declared.settings, declared.wire, observed.json_output, observed.metrics)}
# The facts on which stored data depends.
STORED = {"applying": "", "protobuf": "", "settings": "(cluster|queue|topic) ",
          "numbers": "enum (?!(frame_flag|frame_type|quiescence_message_type|rpc_request_type|subject_item_type|tunnel_frame) )"}


def kept(name, facts):
    """Returns what later versions must keep of the facts."""
    if IS_FROZEN:
        return facts
    return {re.sub(r', default ".*"', "", fact) for fact in facts if name in STORED and re.match(STORED[name], fact)}


def check(name, writes):
    """Prints the differences, and returns true if none remains."""
    path = BASELINES / f"{name}.txt"
    recorded = set(path.read_text().splitlines())
    current = {" ".join(fact.split()) for fact in INTERFACES[name]()}
    for fact in sorted(recorded ^ current):
        print("-" if fact in recorded else "+", fact)
    if broken := kept(name, recorded) - kept(name, current):
        print(f"{path}: restore these facts, because later versions keep them (docs/reference/compatibility.md):", *sorted(broken), sep="\n  ")
        return False
    if writes:
        path.write_text("".join(f"{fact}\n" for fact in sorted(current)))
    elif current != recorded:
        print(f"{path} differs. List the lines with - in CHANGELOG.md, and run: ./run script {sys.argv[0]} {sys.argv[1]} --write {name}")
        return False
    print(f"{name}: {len(current)} facts hold")
    return True


names = [argument for argument in sys.argv[2:] if argument != "--write"] or INTERFACES
if {path.stem for path in BASELINES.iterdir()} != set(INTERFACES) or not set(names) <= set(INTERFACES):
    sys.exit(f"the interfaces are {', '.join(INTERFACES)}, and each needs its file in {BASELINES}")
sys.exit(not all([check(name, "--write" in sys.argv) for name in names]))
