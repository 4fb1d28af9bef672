#!/usr/bin/env python3
"""Fails if code uses a reserved header that has no row in proto/reserved_headers.c, or if the reference gives a row
another setter."""
import re
import sys

from support import ROOT
from support.reserved_headers import ROWS

WEBHOOK_HEADERS = {"flotilla-attempt", "flotilla-cluster", "flotilla-header-", "flotilla-queue"}  # They are HTTP's.
OTHER_NAMES = {"flotilla-admin", "flotilla-data"}  # A client id and a directory.


def has_row(name):
    """The last row, which removes all unknown names, does not count."""
    return any(name == row.name or (row.name.endswith("-") and name.startswith(row.name))
               or (name.endswith("-") and row.name.startswith(name)) for row in ROWS[:-1])


def faults():
    for path in sorted(path for top in ("node", "proto", "client") for path in (ROOT / top).rglob("*.[ch]")):
        text, where = path.read_text(), path.relative_to(ROOT)
        text = re.sub(r'HEADER_RESERVED_PREFIX\s+"(?!flotilla-)', '"flotilla-', text)
        context = r"(?:HEADER|header\().*" if where.parts[0] == "client" else ""  # The tool names many things after the project.
        for name in set(re.findall(context + r'"(flotilla-[a-z0-9-]+)"', text)) - WEBHOOK_HEADERS - OTHER_NAMES:
            if not has_row(name):
                yield f"{where}: {name} needs a row in proto/reserved_headers.c"
    reference = (ROOT / "docs/reference/messages.md").read_text()
    for row in ROWS:
        line = re.search(rf"^\| \*{row.setter.lower()}\* .*", reference, re.M)
        if not line or f"`{row.name}{'*' * row.name.endswith('-')}`" not in line[0]:
            yield f"docs/reference/messages.md: list {row.name} under *{row.setter.lower()}*"


if __name__ == "__main__":
    sys.exit("\n".join(faults()) or 0)
