#!/usr/bin/env python3
"""Checks that the file which each entry of docs/glossary.md names uses the entry's terms, so that no entry outlives its subject."""
import re
import sys

from support import ROOT


def problems():
    rows = re.findall(r"^\| (?!Term )(.*?) \|.*\| (.*?) \|$", (ROOT / "docs/glossary.md").read_text(), re.M)
    assert rows, "the glossary has no entries"
    for terms, source in rows:
        path = ROOT / source.strip("`")
        # In code, the words of a term can be parts of an identifier, or lie on two lines of a comment.
        text = re.sub(r"[\W_]+", " ", path.read_text()).lower() if path.is_file() else ""
        for term in re.sub(r" \(.*\)", "", terms).split(", "):
            if " " + term.lower().replace("-", " ") not in text:
                yield f"docs/glossary.md: {source} is missing, or does not use the term '{term}'"


sys.exit("\n".join(problems()) or 0)
