#!/usr/bin/env python3
"""Checks that no code removes a queue, a topic or their messages without node/service/removal/removal.h.

Each rule names one link of the chain from a request to the change of the state, and the only files that may use it."""
import pathlib
import re
import sys

NODE = pathlib.Path(__file__).resolve().parents[2] / "node"
REMOVAL, METADATA = "service/removal/", "cluster/metadata/"

RULES = {
    r"cluster_(delete_(queue|topic|session_queues|records|exchange)|remove_binding|clean_up_queue)\b": [REMOVAL + "removal.c"],
    r"COMMAND[(_](DELETE_QUEUE|END_OWNER|DELETE_EXCHANGE|REMOVE_BINDING)\b": ["cluster/queue_changes.c"],
    r"(REQUEST_DELETE_TOPIC|COMMAND[(_]DELETE_RECORDS)\b": ["cluster/operations/operations.c"],
    r"COMMAND[(_]DELETE_TOPIC\b": ["cluster/controller/controller.c"],
    r"tables_delete_topic\b": [METADATA + "queues/removals.c"],
    # An archive has no messages of transient queues.
    r"tables_remove_queue\b": [METADATA + "queues/removals.c", "cluster/recovery/restored_metadata.c"],
    # A copy takes back only the topics that it has failed to add.
    r"tables_remove_topic\b": [METADATA + "topic_tables.c", METADATA + "queues/queue_tables.c", METADATA + "archive/clone_job.c"],
    r"(?i)QUEUE_(PURGE|CHECK)__INIT|QUEUE_FRAME__BODY_(PURGE|CHECK)\b": [REMOVAL + "survey.c"],
    r"OPERATION_(PURGE|SEEK)\b": ["queue/leader/requests.c", "queue/table/operation.h"],
    r"totals_remove\([^;]*QUEUE_RULE_(PURGE|SEEK)": ["queue/leader/requests.c", "queue/leader/scan.c", "queue/leader/sparing.c"],
    r"stream_call_start\b": ["service/data/stream_execution.c", "queue/partition_log.c"],  # The second only lists.
    r"QUEUE_DOOMED, true": ["queue/leader/unused.c"],
    r"QUEUE_FRAME__BODY_SEEK\b": [REMOVAL + "survey.c"],
    r"SCAN_ACTION__SCAN_DISCARD\b": [REMOVAL + "survey.c"],
    r"QUEUE_FRAME__BODY_SCAN\b": [REMOVAL + "survey.c", "service/queues/inspect/inspect.c"],  # The second lists and redrives.
    r"\b(survey_start|stream_removal_send)\b": [REMOVAL + "removal.c"],
    r"query__stream_request__init|QUERY__STREAM_REQUEST__INIT": ["service/data/partition_query.c"],
}


def statements(path):
    """Returns the code without comments, the first lines of definitions, and tests of a value."""
    return re.sub(r"/\*.*?\*/|^\w[^\n]*|(case|[=!]=)\s+\w+|\[\w+\] =", "", path.read_text(), flags=re.S | re.M)


def main():
    sources = {str(path.relative_to(NODE)): statements(path) for path in NODE.rglob("*.[ch]")}
    problems = []
    for pattern, allowed in RULES.items():
        users = {name for name, text in sources.items() if re.search(pattern, text)}
        problems += [f"node/{name} uses {pattern}; call removal_start instead" for name in users - set(allowed)]
        problems += [f"node/{name} no longer uses {pattern}; update the rule" for name in set(allowed) - users]
    sys.exit("\n".join(sorted(problems)) or 0)


main()
