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

This page lists the limits on what a cluster stores and on the work that it has in flight. The largest size of
a message or request is on the page of its protocol. `tests/style/test_limits.py --write` generates this page
from `node/env/limit_table.c`.

In each table, *Counts* is what the limit measures, and *Per* is the scope in which it is counted. A *core* is
one of a node's [event loops](sizing.md#cores). A value that is "a share of" a setting is a part of that
setting, and `flotilla cluster limits` shows the resulting number. *Effect* is what happens at the limit:

| Effect | At the limit | Alert |
|---|---|---|
| rejects | Requests fail until something is removed. The error names the limit and the remedy, if the protocol can carry a text. | yes |
| degrades | No request fails, but work stops or is omitted until something is removed. | yes |
| waits | Requests wait or get a retriable error. The wait ends without an operator. | no |
| evicts | An entry is dropped, which costs only time or detail. | no |

*Share* is how the limit keeps one user from exhausting it for the others:

| Share | Meaning |
|---|---|
| per user | Each user has a [share](shares.md) of the capacity on each node. |
| per creator | Each stored entry counts against the share of the user who created it. |
| private | The limit applies to each connection or user separately. |
| one object | The limit applies to each queue, topic or group separately, so only its own clients can reach it. |
| none | Users have no shares, for the reason that the row gives. |

The [alert](alerts.md) `limit_near` fires above 80% of a limit, and for a minute after it was reached. With
access control it fires above 60%, because a user gets only a [share](shares.md).

`flotilla cluster limits`, `GET /v1/limits` and the console show the usage, and name the users who are at
their share. The usage is also in the metrics `flotilla_limit_used`, `flotilla_limit_capacity`,
`flotilla_limit_reached_total` and `flotilla_limit_near`, which have the label `limit`. The usage is that of
the fullest core, partition or connection. For work in flight, it may be the peak of the last 10 to 20 s.
"""
# These limits raise the alert, but what they count ends soon, so its recent peak is enough.
SHORT_LIVED = {"AMQP_BUFFERED_BYTES", "CONNECTION_SHARE_SESSIONS", "MESSAGE_COPIES", "QUEUE_TRANSACTION_BYTES", "REPLY_BYTES", "REPUBLISH_BYTES", "TRANSACTION_PARTITIONS",
               "USER_ENTRY_BYTES"}  # The last one is measured when entries are added.
# Constants that look like capacities, by the reason for which they are not rows.
NOT_ROWS = {name for names in {
    "the size of one request, message, definition or response": """
        AMQP1_MESSAGE_MAX ASSIGNED_MAX ASTERISKS_MAX BATCH_BYTES_MAX BATCH_RECORDS_MAX EDGES_MAX ENTRY_WITH_EVENTS_BYTES_MAX FRAME_HOLDERS_MAX FRAME_RUNS_MAX GROUPS_MAX
        BATCH_MAX_SIZE HANDSHAKE_MAX_BYTES LOG_READ_MAX_SLICES PATH_MAX_BYTES IN_SYNC_MAX KEYS_MAX LISTED_MAX LOGS_MAX MESSAGE_BODY_MAX OFFSETS_COMMIT_MAX OUTCOMES_MAX PARTITION_SET_MAX PERMISSION_TAGS_MAX
        PROPERTIES_MAX QUEUE_SEND_MAX_HEADERS SCHEMA_UNIT_REFERENCES_MAX SELECTION_COST_MAX SELECTOR_TERM_MAX SQS_VALUES_MAX JSON_ARGUMENT_VALUES_MAX
        SUBSCRIPTIONS_TOPICS_MAX TAGS_MAX TOKENS_MAX TRACE_MESSAGES_MAX TRACE_MESSAGE_BYTES_MAX USER_KEYS_MAX""",
    "only a faulty client or peer exceeds it": "LEADERS_MAX PRELOGIN_FRAMES_MAX UNWRITTEN_RESPONSES_MAX",
    "the largest prefetch that a consumer can ask for": "PREFETCH_MAX",
    "its owner only waits until earlier work has ended": "ACK_BYTES_MAX COMPACTION_CHECKPOINTS_MAX DETAIL_BYTES_MAX STEP_RECORDS_PER_QUEUE",
    "a row has the same value, or applies first": "ALERTS_MAX CLUSTER_NODES_MAX",
    "it only makes a lag larger": "CONNECTIONS_PER_CLIENT_MAX",
    "a stored format has it, and older sessions of browsers end beyond it": "LOGOUTS_PER_USER SESSION_KEYS_PER_NODE",
    "a stored format has it, and it bounds the policies of one virtual host": "VHOST_PATTERNS_COST_MAX",
}.values() for name in names.split()}

SHARING = {"USER": "per user", "CREATOR": "per creator", "PRIVATE": "private", "OBJECT": "one object"}
PRIVATE_SCOPES = {"connection", "consumer", "consumer and partition", "publisher", "queue transaction", "share session", "transaction", "user", "user on a core", "user on a node"}
OBJECT_SCOPES = {"classic group", "consumer group", "partition", "partition of a queue", "producer and partition", "share group", "subject"}
# The rows that need no share. Add one only if a client without a right on the cluster cannot use it to stop another user.
EXEMPT = {name: reason for reason, names in {
    "only users with a right on the cluster fill it": "NODES CORES VHOSTS VHOST_POLICIES ARCHIVE_LISTINGS BALANCE_REPORTS",
    "only nodes fill it": "LOG_PATCHES SNAPSHOT_FETCH_BYTES LOSSES LOSS_BYTES JOINS",
    "no user is known yet": "PRELOGIN_CONNECTIONS OAUTH_GRANTS PEER_HANDSHAKES",
    "queues take turns, and no client can delay what it counts": "TRANSIT_BYTES",
    "it only saves repeated reads": "READ_CURSORS REMOTE_LOADS QUEUE_WORKING_SET",
    "`user_saved_cursors` applies first": "SAVED_CURSORS",
    "`user_inbox_bytes` applies first": "INBOX_BYTES",
    "`subscription_bytes` applies first": "SUBJECT_SUBSCRIPTIONS",
    "`controller_requests` applies first": "PLACEMENTS",
    "`relayed_bytes` applies first": "PEER_REQUESTS PEER_REQUEST_BYTES",
    "what clients send to peers counts in pools such as `publish_bytes`": "PEER_QUEUE_BYTES",
    "the share of `transactional_ids` includes their size": "TRANSACTIONAL_ID_BYTES TRANSACTION_TABLE_BYTES",
}.items() for name in names.split()}

Row = collections.namedtuple("Row", "section id name unit scope effect sharing value tiny_min tiny_max remedy")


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
            page += f"\n## {section}\n\n| Limit | Value | Counts | Per | Effect | Share | Remedy |\n|---|---|---|---|---|---|---|\n"
        value = row.value
        if isinstance(value, int):
            value = f"{value >> 20} MiB" if row.unit.startswith("bytes") and value % 2 ** 20 == 0 else f"{value:,}"
        sharing = SHARING.get(row.sharing) or f"none: {EXEMPT.get(row.id)}"
        page += f"| `{row.name}` | {value} | {row.unit} | {row.scope} | {row.effect.lower()} | {sharing} | {row.remedy[0].upper()}{row.remedy[1:]}. |\n"
    return page


def limits_with_test_of_share():
    """Returns the limits that a test fills for one user. One more test iterates over all pools of the sessions."""
    paths = [*glob.glob("tests/unit/frontend/access/test_*shares.c"), "tests/unit/api/definitions/test_delegation.c",
             "tests/unit/frontend/access/test_sessions.c", "tests/unit/queue/move/test_route.c",
             "tests/unit/security/test_audit.c"]
    cases = re.findall(r"(?:assert_share\w+\(|exhaust\(|{)LIMIT_(\w+),", "".join(open(path).read() for path in paths))
    return {*cases, *re.findall(r"LIMIT_(USER_\w*BYTES)", open("tests/unit/frontend/access/test_user_memory.c").read())}


def check_rows(rows, ids, code):
    def passed_to(functions):
        return {name for call in re.findall(rf"(?:{functions})[^;]*", code) for name in re.findall(r"\bLIMIT_(\w+)", call)}

    reported = passed_to(r"report\(|limit_watch\(|fair_pool_init\(|audit_shares_init\(|struct pool_spec")
    for first, last in re.findall(r"id = LIMIT_(\w+); id <= LIMIT_(\w+); id\+\+\)\s+limit_watch", code):
        reported.update(ids[ids.index(first):ids.index(last) + 1])
    has_peak, used = passed_to("limit_admits"), set(re.findall(r"\bLIMIT_(\w+)", code))
    shared = {"USER": passed_to(r"fair_pool_init\(|fair_share\(|audit_shares_init\(|fair_table_\w+\(|struct pool_spec"),
              "CREATOR": passed_to(r"struct charged_creation|limit_share_reached\(|shared_limits\[\]"),
              "PRIVATE": {row.id for row in rows if row.scope in PRIVATE_SCOPES},
              "OBJECT": {row.id for row in rows if row.scope in OBJECT_SCOPES}, "EXEMPT": EXEMPT}
    tested = limits_with_test_of_share() | passed_to("struct pool_spec")
    for name in set(ids) ^ {row.id for row in rows}:
        yield f"LIMIT_{name} needs both an id and a row"
    for row in rows:
        lasts = row.effect in ("REJECTS", "DEGRADES") and row.id not in SHORT_LIVED
        if row.id not in used:
            yield f"no code uses LIMIT_{row.id}"
        elif row.id not in reported and (lasts or row.id not in has_peak):
            yield f"no code reports the usage of LIMIT_{row.id}; call limit_report or limit_watch"
        if row.id not in shared[row.sharing] or (row.id in EXEMPT) != (row.sharing == "EXEMPT"):
            yield f"LIMIT_{row.id} is not shared as {row.sharing}; give each user a share with node/security/fair_pool.h or node/session/creators.h"
        if row.sharing in ("USER", "CREATOR") and row.id not in tested:
            yield f"no test shows that a user leaves room in LIMIT_{row.id}; add a case to tests/unit/frontend/access/test_table_shares.c"
        if row.name != row.id.lower() or row.tiny_min > row.tiny_max:
            yield f"LIMIT_{row.id} has a wrong name or range"
        if len(f"the limit {row.name} is reached ({2 ** 36} {row.unit} per {row.scope}); {row.remedy}") >= MESSAGE_SIZE:
            yield f"the error text of LIMIT_{row.id} is too long"


def find_capacities(text):
    """Yields the constants that a function treats as capacities."""
    constant = r"(?!ERR_|LIMIT_|RULE_|U?INT\d*_|SIZE_MAX)(\w+_(?:MAX|CAPACITY)|(?:\w+_)?MAX_\w+|\w+_PER_[A-Z]+|(?!REJECTED_|FLOTILLA_)\w+_LIMIT)\b"
    rejection = r"ERR_OVERLOADED|ERR_LIMIT_REACHED|ERR_\w+_FULL|ERR_TOO_MANY|_DECLINES|resource-limit|[Tt]oo many|limit of|is.full"
    for function in re.findall(r"^\w[^;{}]*\)\n{\n.*?^}", text, re.S | re.M):
        is_admission = re.match(r"(static )?bool \w*(admit|has_room|may_add|is_full|add_|take)", function)
        for match in re.finditer(rf"(\S+) (?:==|>=|>|<|<=) {constant}", function):
            if re.search(r"_([MNU]?S|NAME|KEY|VALUE|TEXT)(_MAX)?$", match[2]):  # A time, or the length of a text.
                continue
            if (is_admission or "HASH_COUNT" in match[1] or re.search(rejection, "".join(function[match.end():].split(";")[:2])) or
                    re.search(r"^USER_|_PER_(WINDOW|USER|ACCOUNT|NODE|HOST|CORE|CLIENT|CONNECTION|SESSION|QUEUE|TOPIC)", match[2])):
                yield match[2]


def check_constants(sources):
    samples = ["void f(void)\n{\n    if (count > A_MAX) {\n        t->verdict = TARGET_DECLINES;\n    }\n}",
               "static bool add_entry(void)\n{\n    for (i = 0; i < A_CAPACITY; i++)\n        ;\n}",
               "int f(void)\n{\n    return own == A_PER_WINDOW;\n}",
               "int f(void)\n{\n    if (t->count == A_MAX)\n        return ERR_OVERLOADED;\n}"]
    assert all(any(find_capacities(sample)) for sample in samples)
    found = {name: path for path, text in sources.items() for name in find_capacities(text)}
    for name in found.keys() - NOT_ROWS:
        yield f"{found[name]}: {name} limits a table or pool; make it a row of node/env/limit_table.c"
    for name in NOT_ROWS - found.keys():
        yield f"{name} no longer looks like a capacity; remove it from NOT_ROWS"


table = list(read_rows())
files = {path: re.sub(r"/\*.*?\*/", "", open(path).read(), flags=re.S) for path in glob.glob("node/**/*.[ch]", recursive=True)}
enumerators = re.findall(r"^ +LIMIT_(\w+),", files.pop("node/env/limit_table.h"), re.M)
faults = [*check_rows(table, enumerators, "".join(files.values())), *check_constants(files)]
if "--write" in sys.argv:
    open(PAGE, "w").write(make_page(table))
if open(PAGE).read() != make_page(table):
    faults.append(f"{PAGE} is out of date; run tests/style/test_limits.py --write")
sys.exit("\n".join(faults) or None)
