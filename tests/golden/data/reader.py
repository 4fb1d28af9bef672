"""Opens a case, and reports how its content differs from the record, and what the nodes have repaired instead of reading."""
import json
import re

from golden.data import kinds
from golden.data.cluster import Cluster, Failure
from golden.data.history import ask
from golden.data.sets import VOLATILE, content_of

# A node may overwrite or remove these files once it has read them. It may only append to the others.
REPLACED = re.compile(r"/(addresses|clean|journal|journal\.copy|[^/]*\.wal|[^/]*\.wal\.region|restore/.*)$")
INDEX_HEADER_BYTES = 64  # A replay of the WAL writes this header and the segment again.
EXPECTED_WARNINGS = re.compile("insecure is set|secrets-key-file is not set|bypasses access control|restored consumer group lacks offsets"
                               '|queue="unrouted".*a dead letter waits|the cluster time differs from most clocks')


def is_recorded(expected, path, row, keys):
    """Returns true if the recorded list at `path` has a row that agrees with this one in the keys."""
    return any(all(expected.get(f"{path}.{i}.{key}") == json.dumps(row[key]) for key in keys) for i in range(len(expected)))


def drop_later_rows(probe, result, expected):
    """1.0.0-rc.1 did not report a partition that a group subscribes to, unless it had an owner or an offset."""
    if probe[1] == ["getGroup"]:
        for row in list(result["partitions"]):
            if "committed_offset" not in row and not is_recorded(expected, "result.partitions", row, ("topic", "partition")):
                result["partitions"].remove(row)
                result["lag"] -= row["lag"]
    if probe[1] == ["getTrace"]:
        for i, message in enumerate(result["messages"]):
            if "groups" in message:
                message["groups"] = [g for g in message["groups"] if is_recorded(expected, f"result.messages.{i}.groups", g, ("name",))]
    return result


def undo_passed_skips(probe, result, expected):
    """In 1.0.0-rc.1, OffsetFetch did not pass the skip of a restore. getGroup still shows the stored offset."""
    for t, topic in enumerate(result.get("topics", ()) if probe[0] == "kafka" and probe[1][0] == "OffsetFetch" else ()):
        for p, row in enumerate(topic["partitions"]):
            if row["committed_offset"] > 2**40 and row["committed_leader_epoch"] == -1:
                for key in "committed_offset", "committed_leader_epoch":
                    row[key] = json.loads(expected.get(f"result.topics.{t}.partitions.{p}.{key}", "null"))
    return result


def undo_passed_time(probe, result, expected):
    """After a restore, schema ids continue at a number that follows from the time, which need not be the same to the millisecond."""
    recorded = json.loads(expected.get("result.id", "null"))
    if probe[1][:2] == ["POST", "/subjects/next/versions"] and recorded > 2**20 and abs(result["id"] - recorded) < 1000:
        result["id"] = recorded
    return result


def drop_cached_records(probe, result, expected):
    """A page ends where the next chunk of the bucket is not cached. An earlier trace now caches all chunks of 1.0.0-rc.1."""
    if probe[1] == ["readRecords"] and probe[2]["topic"] == "remote":
        for i, record in enumerate(result["records"]):
            if expected.get(f"result.records.{i}") == '"(end)"':
                return result | {"records": result["records"][:i], "next_offset": record["offset"]}
    return result


def drop_settlement_result(probe, result, expected):
    """In 1.0.0-rc.1, a successful settlement had no result."""
    return None if expected.get("result") == "null" and result == {"result": "settled"} else result


# These undo the intended changes of results since a release, and apply only to its set.
ADAPTERS = {"1.0.0-rc.1": (drop_later_rows, undo_passed_skips, drop_cached_records, drop_settlement_result)}


def content_problems(c, case):
    """Ignores values that the record lacks, because later versions add fields."""
    for probe, expected in case.content:
        result = ask(c, probe)
        for adapt in undo_passed_time, *ADAPTERS.get(case.release, ()):
            result = adapt(probe, result, expected)
        actual = content_of(result)
        lines = [f"  - {path} = {value}\n  + {path} = {actual.get(path, '(missing)')}"
                 for path, value in expected.items() if actual.get(path) != value and not VOLATILE.search(path)]
        if lines:
            yield "\n".join([f"{len(lines)} values differ in {json.dumps(probe)[:200]}", *lines[:8]])


def file_problems(case, actions):
    """A node rebuilds an index that it cannot read, and then has the right content, so only its actions show the fault."""
    for path, content in case.files.items():
        kind, size = kinds.file_kind(path), len((content or b"").rstrip(b"\0"))
        if not size or not kinds.FILES.get(kind) or path.startswith("bucket/") or kind in case.outdated:
            continue
        own = actions.get(path, {})
        if "read" not in own:
            yield f"{path} was not read"
        for action, position in own.items():
            is_replayed = action == "written" and (path.endswith(".log") or path.endswith(".idx") and size <= INDEX_HEADER_BYTES)
            if action != "read" and position < size and not is_replayed and not REPLACED.search(path):
                yield f"{path} was {action} at byte {position} of {size}"


def log_problems(lines):
    for line in lines:
        if re.search('level=(warn|error)|msg=".*(rebuil|repair|discard)', line) and not EXPECTED_WARNINGS.search(line):
            yield line


def check(driver, case, seed):
    """Returns the problems, and the observer's report."""
    problems = []
    with Cluster(driver, seed) as c:
        try:
            case.open(c)
            problems += content_problems(c, case)
            report = c.run("report")
        except Failure as failure:
            return [*problems, *log_problems(c.log()), str(failure)], None
        return [*problems, *log_problems(c.log()), *file_problems(case, report["files"])], report
