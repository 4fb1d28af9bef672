#!/usr/bin/env python3
"""Checks the table of limits (node/env/limit_table.c) against the code and against docs/reference/limits.md. --write generates that page."""
import collections
import glob
import math
import os
import re
import sys

os.chdir(os.path.join(os.path.dirname(__file__), "../.."))
PAGE = "docs/reference/limits.md"
MESSAGE_SIZE = 256
INTRODUCTION = """# Limits

These are the limits on a node's tables and pools. The largest size of a message or request is on the page of its protocol.
`tests/style/test_limits.py --write` generates this page from `node/env/limit_table.c`.

| Effect | At the limit | Alert |
|---|---|---|
| rejects | Requests fail until something is removed. The error names the limit and the remedy, if the protocol can carry a text. | yes |
| degrades | No request fails, but work stops or is omitted until something is removed. | yes |
| waits | Requests wait or get a retriable error. This passes by itself. | no |
| evicts | An entry is dropped, which costs only time or detail. | no |

The [alert](alerts.md) `limit_near` fires above 80% of a limit, and for a minute after it was reached. With access control it fires above 60%, because a user gets only a [share](shares.md).

`flotilla cluster limits`, `GET /v1/limits` and the console show the usage. So do the metrics `flotilla_limit_used`, `flotilla_limit_capacity`, `flotilla_limit_reached_total`
and `flotilla_limit_near`, which have the label `limit`. The usage is that of the fullest core, partition or connection. For work in flight, it may be the peak of the last 10 to 20 s.
"""
# These limits raise the alert, but what they count ends soon, so its recent peak is enough.
SHORT_LIVED = {"AMQP_BUFFERED_BYTES", "CONNECTION_SHARE_SESSIONS", "QUEUE_TRANSACTION_BYTES", "REPLY_BYTES", "REPUBLISH_BYTES", "TRANSACTION_PARTITIONS"}
# Constants that look like capacities, with the reason for which they are not rows.
NOT_ROWS = {
    "DETAIL_BYTES_MAX": "edits wait until the mover has taken earlier ones",
    "OUTCOMES_MAX": "the size of one commit",
    "PREFETCH_MAX": "the largest prefetch that a consumer can ask for",
    "PRELOGIN_FRAMES_MAX": "only a faulty client exceeds it",
    "UNWRITTEN_RESPONSES_MAX": "only a faulty peer exceeds it",
    "PROPERTIES_MAX": "the size of one request",
    "QUEUE_SEND_MAX_HEADERS": "the size of one request",
    "MESSAGE_BODY_MAX": "the size of one message",
    "OFFSETS_COMMIT_MAX": "the size of one commit",
    "IN_SYNC_MAX": "the size of one message",
    "LISTED_MAX": "the size of one listing",
}

Row = collections.namedtuple("Row", "section id name unit scope effect value tiny_min tiny_max remedy")


def read_rows():
    text = open("node/env/limit_table.c").read()
    macros = dict(re.findall(r'#define (\w+) +(".*")', text))

    def evaluate(argument):
        argument = macros.get(argument, argument)
        if argument[0] == '"':
            return "".join(re.findall(r'"([^"]*)"', argument))
        factors = argument.replace("MIB", "KIB * KIB").replace("KIB", "1024").split(" * ")
        return math.prod(map(int, factors)) if factors[0].isdigit() else argument

    for part in text.split("table[LIMIT_IDS] = {\n")[1].split("\n\n"):
        for arguments in re.findall(r"^ +(?:FIXED|CONFIGURED)\((.*?)\),$", part, re.M | re.S):
            yield Row(re.search(r"/\* (.*)\. \*/", part)[1], *(evaluate(a.strip()) for a in re.findall(r'(?:"[^"]*"|[^,"])+', arguments)))


def make_page(rows):
    page, section = INTRODUCTION, None
    for row in rows:
        if row.section != section:
            section = row.section
            page += f"\n## {section}\n\n| Limit | Value | Counts | Per | Effect | Remedy |\n|---|---|---|---|---|---|\n"
        value = row.value
        if isinstance(value, int):
            value = f"{value >> 20} MiB" if row.unit.startswith("bytes") and value % 2 ** 20 == 0 else f"{value:,}"
        page += f"| `{row.name}` | {value} | {row.unit} | {row.scope} | {row.effect.lower()} | {row.remedy[0].upper()}{row.remedy[1:]}. |\n"
    return page


def check_rows(rows, ids, code):
    def passed_to(functions):
        return {name for call in re.findall(rf"(?:{functions})[^;]*", code) for name in re.findall(r"\bLIMIT_(\w+)", call)}

    reported = passed_to(r"report\(|limit_watch\(|fair_pool_init\(|struct pool_spec")
    for first, last in re.findall(r"id = LIMIT_(\w+); id <= LIMIT_(\w+); id\+\+\)\s+limit_watch", code):
        reported.update(ids[ids.index(first):ids.index(last) + 1])
    has_peak, used = passed_to("limit_admits"), set(re.findall(r"\bLIMIT_(\w+)", code))
    for name in set(ids) ^ {row.id for row in rows}:
        yield f"LIMIT_{name} needs both an id and a row"
    for row in rows:
        lasts = row.effect in ("REJECTS", "DEGRADES") and row.id not in SHORT_LIVED
        if row.id not in used:
            yield f"no code uses LIMIT_{row.id}"
        elif row.id not in reported and (lasts or row.id not in has_peak):
            yield f"no code reports the usage of LIMIT_{row.id}; call limit_report or limit_watch"
        if row.name != row.id.lower() or row.tiny_min > row.tiny_max:
            yield f"LIMIT_{row.id} has a wrong name or range"
        if len(f"the limit {row.name} is reached ({2 ** 36} {row.unit} per {row.scope}); {row.remedy}") >= MESSAGE_SIZE:
            yield f"the error text of LIMIT_{row.id} is too long"


def check_constants(sources):
    """Finds a stored count that is compared with a constant just before a rejection."""
    comparison = r"(?:->[\w.]+\)?(?: \+ [\w.>-]+)?) (?:==|>=|>|<|<=) (?!ERR_|\w+_M?S\b)(\w*(?:_MAX|MAX_|_CAPACITY|_LIMIT|_PER_)\w*)"
    rejection = r"ERR_OVERLOADED|ERR_LIMIT_REACHED|ERR_\w+_FULL|ERR_TOO_MANY|resource-limit|[Tt]oo many|limit of|is full"
    for path, text in sources.items():
        for name in re.findall(rf"{comparison}(?=(?:[^;}}]*{{[^;}}]*;)?[^;}}]*(?:{rejection}))", text):
            if name not in NOT_ROWS:
                yield f"{path}: {name} limits a table or pool; make it a row of node/env/limit_table.c"


table = list(read_rows())
files = {path: re.sub(r"/\*.*?\*/", "", open(path).read(), flags=re.S) for path in glob.glob("node/**/*.[ch]", recursive=True)}
enumerators = re.findall(r"^ +LIMIT_(\w+),", files.pop("node/env/limit_table.h"), re.M)
faults = [*check_rows(table, enumerators, "".join(files.values())), *check_constants(files)]
if "--write" in sys.argv:
    open(PAGE, "w").write(make_page(table))
if open(PAGE).read() != make_page(table):
    faults.append(f"{PAGE} is out of date; run tests/style/test_limits.py --write")
sys.exit("\n".join(faults) or None)
