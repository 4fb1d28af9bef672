#!/usr/bin/env python3
"""Checks that only proto/directory_advice.h advises giving up a data directory, and that no text advises deleting one."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
HOME = ROOT / "proto/directory_advice.h"

LITERAL = r'"((?:[^"\\\n]|\\.)*)"'
PATH = r"%[.\d*]*s"
DIRECTORY = r"(?:\S+ ){0,4}(?:data )?director(?:y|ies)\b"
# A verb at the start of a clause is an imperative.
CLAUSE = r"(?:^|[.,:;] |\b(?:or|and|then|first) )"
DELETES = re.compile(rf"(?i){CLAUSE}(?:delete|remove|empty|erase|wipe|clear) (?:{DIRECTORY}|{PATH} and start)|\brm -r")
GIVES_UP = re.compile(rf"(?i)\b(?:on|with|choose|use|and|or|node) an empty {DIRECTORY}|\bmove {PATH} a(?:way|side)")

# These texts concern a directory without records, or move only the folder of one replica.
HARMLESS = ["is not a Flotilla data directory", "A node with an empty data directory joins", "to rebuild it from its leader"]

FORMER_MISTAKES = [
    "To use this machine again, delete %.400s and start flotillad with --join",
    "start it on the original, or on an empty directory if the original is lost",
    "while all other nodes are up and in sync, remove this node's data directory",
    "to join another cluster without them, give this node an empty data directory",
    "to discard them all, move %s away and start the node empty",
    "Stop its nodes, empty their data directories, and start them again",
]


def messages(path):
    """Yields the line and the text of each run of adjacent string literals."""
    source = path.read_text()
    for run in re.finditer(rf"(?:{LITERAL}(?:\s|\\\n|PRI\w+)*)+", source):
        yield source.count("\n", 0, run.start()) + 1, "".join(re.findall(LITERAL, run[0]))


def findings():
    for text in FORMER_MISTAKES:
        if not DELETES.search(text) and not GIVES_UP.search(text):
            yield f"the patterns miss: {text}"

    for path in sorted(p for folder in ("node", "client", "proto") for p in (ROOT / folder).rglob("*.[ch]")):
        for line, text in messages(path):
            match = DELETES.search(text) or (path != HOME and GIVES_UP.search(text))
            if match and not any(phrase in text for phrase in HARMLESS):
                yield f"{path.relative_to(ROOT)}:{line}: '{match[0]}': use a text of {HOME.relative_to(ROOT)}"

    for path in sorted((ROOT / "docs/how-to").glob("*.md")):
        # A sentence can continue on the next line of its paragraph or list item.
        for block in re.split(r"\n(?:\n| *- | {4})", path.read_text()):
            for match in DELETES.finditer(" ".join(block.split())):
                if "data director" in match[0]:
                    yield f"{path.relative_to(ROOT)}: '{match[0]}': advise moving the directory aside"


sys.exit("\n".join(findings()) or None)
