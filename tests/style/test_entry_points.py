#!/usr/bin/env python3
"""Checks that no code bypasses the modules that remove objects, delete from the archive, apply filters, decide on retries, and count records.

Each rule names one link of the chain from a request to its effect, and the only files that may use it."""
import pathlib
import re
import sys

NODE = pathlib.Path(__file__).resolve().parents[2] / "node"
REMOVAL, METADATA = "service/removal/", "cluster/metadata/"

REMOVALS = {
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

ARCHIVE_DELETIONS = {
    r"bucket_set_guard\b": ["archive/backup/backup.c"],
    r"STORE_DELETE\b": ["bucket/bucket.c"],
    r"\b(s3|file)_store_create\b": ["bucket/bucket.c"],
}

# A filter's verdict can be "undecodable", which these files report. selector_matches asserts that it has no filter.
FILTERS = {
    r"\bselector_judge\(": ["selector/selector.c", "queue/leader/filter.c", "service/schemas/record_search.c"],
    r"\bselector_matches(_at)?\(": ["selector/selector.c", METADATA + "queues/queue_routing.c", "frontend/common/destinations/browser.c"],
}

# These files may test for ERROR_RETRIABLE besides base/retry.c. They choose the error that a client gets.
ERROR_TRANSLATORS = {"api/problem.c", "frontend/native/call.c", "frontend/pulsar/connection/output.c", "frontend/sqs/call/errors.c",
                     "service/queue_router/log_client.c", "service/queues/transactions/queue_transaction.c"}
CLIENT_LAYERS = ("api/", "frontend/", "service/", "coordinator/", "transaction/")
RETRY = r"RETRY_(DELAY_)?(MIN_|MAX_)?[MN]S|BACKOFF_|backoff_(next|delay)|retry_note_failure|on_retry|log_client_retry"
# The loops of those layers that do not ask retry_can_help, by what ends them.
OTHER_LOOPS = {name for names in {
    "a deadline, or a number of attempts": """service/data/fetch.c service/wait_queue.c service/partition_router.c
        service/discovery/leader_wait.c service/queues/consume/waits.c service/queues/transactions/commit.c transaction/verifier.c""",
    "the consumer, which a permanent error ends elsewhere": "frontend/nats/jetstream/consumers/pulls.c frontend/nats/jetstream/consumers/pushers.c",
    "only success, because the node must not drop the work": """coordinator/restored.c coordinator/native/engine.c transaction/active_id.c
        transaction/marker_sender.c service/queues/definitions/exclusive_queues.c service/queues/move_tasks/runner.c
        service/queues/move_tasks/releases.c""",
    "free space in this node; they repeat no request": """frontend/common/connection.c frontend/common/destinations/browser.c
        frontend/common/ports/spread.c service/queues/consume/receiver.c""",
}.values() for name in names.split()}

# tests/unit/frontend/all_protocols/test_skipped_offsets.c checks the numbers that a node reports. This finds those that the console and the
# command would compute from them.
SUBTRACTION = r"""(end_offset|high_watermark|last_stable_offset)["')\]]*\s+-\s+[\w.>(, "-]*(offset|committed)"""
SUBTRACTING_CLIENTS = {"cli/commands/cmd_log.c"}  # It shows the offsets of a gap, and no records.


def statements(path):
    """Returns the code without comments, the first lines of definitions, and tests of a value."""
    return re.sub(r"/\*.*?\*/|^\w[^\n]*|(case|[=!]=)\s+\w+|\[\w+\] =", "", path.read_text(), flags=re.S | re.M)


def check(sources, rules, advice):
    for pattern, allowed in rules.items():
        users = {name for name, text in sources.items() if re.search(pattern, text, re.S)}
        yield from (f"node/{name} uses {pattern}; {advice}" for name in users - set(allowed))
        yield from (f"node/{name} no longer uses {pattern}; update the rule" for name in set(allowed) - users)


def check_retries():
    sources = {str(path.relative_to(NODE)): path.read_text() for path in NODE.rglob("*.c")}
    deciders = {name for name, text in sources.items() if "ERROR_RETRIABLE" in text} - {"base/retry.c"}
    loops = {name for name, text in sources.items()
             if name.startswith(CLIENT_LAYERS) and re.search(RETRY, text) and not re.search(r"(retry_can_help|log_client_failure)\(", text)}
    for name in (deciders - ERROR_TRANSLATORS) | (loops - OTHER_LOOPS):
        yield f"node/{name} decides by itself what to repeat; call retry_can_help, or list what ends the loop"
    for name in (ERROR_TRANSLATORS - deciders) | (OTHER_LOOPS - loops):
        yield f"node/{name} no longer decides on retries; update the list"


def check_subtractions():
    client = NODE.parent / "client"
    paths = [*client.glob("cli/**/*.c"), *client.glob("console/**/*.js")]
    for name in {str(path.relative_to(client)) for path in paths if re.search(SUBTRACTION, path.read_text())} ^ SUBTRACTING_CLIENTS:
        yield f"client/{name} has begun or ceased to subtract offsets, which counts those that a log has skipped; use a count from the node"


def main():
    sources = {str(path.relative_to(NODE)): statements(path) for path in NODE.rglob("*.[ch]")}
    problems = [*check(sources, REMOVALS, "call removal_start instead"),
                *check(sources, ARCHIVE_DELETIONS, "call bucket_delete instead, which asks the archive's guard"),
                *check(sources, FILTERS, "use record_search.h or queue/leader/filter.h, which decode and report"),
                *check_retries(), *check_subtractions()]
    sys.exit("\n".join(sorted(problems)) or 0)


main()
