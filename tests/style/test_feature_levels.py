#!/usr/bin/env python3
"""Everything that nodes exchange or replicate, and that level 1 does not have, must state its feature level.

The line that defines it needs the comment "level N", or "safe at any feature level" if older binaries may ignore it.
The comment enforces nothing by itself: it makes the author decide. See docs/internals/feature-levels.md."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The highest number in each message and enum at level 1. This list never changes.
LEVEL_1_FIELDS = dict(item.split(":") for item in """
NodeRecord:10 PartitionRecord:4 TopicConfigRecord:3 TopicRecord:7 RegisterNode:1 CreateTopic:1 DeleteTopic:1
AlterTopic:4 PartitionStart:2 DeleteRecords:2 DrainNode:2 AllocateProducerIds:2 MetadataCommand:7 DeletedTopic:2
MetadataSnapshot:8 CreateTopicPlan:6 AlterTopicPlan:5 ControllerRequest:8 ControllerResponse:7 PeerHello:7
PeerHelloResponse:6 PeerPingResponse:2 RaftEntryMeta:3 RaftMessage:23 LeaderInfo:4 PeerLeaders:1 PeerForward:2
PeerForwardResponse:3 CatchupRequest:4 CatchupResponse:7 WatermarksRequest:1 WatermarksResponse:2 SnapshotRecord:7
ProducerBatch:4 ProducerRecord:4 PartitionState:5 GroupKey:5 OffsetValue:4 GroupValue:4 MemberValue:12 AssignmentValue:5
OffsetEntry:2 MemberEntry:3 GroupEntry:3 OffsetTable:3 ClassicMember:8 ClassicValue:6 ClassicEntry:2
GroupRecord:4
""".split())
# A file, a pattern that captures a type's number, and the highest number at level 1.
ENUMERATIONS = [("proto/frame.h", r"X\(PEER_\w+, (\d+)\)", 70),
                ("proto/batch.h", r"BATCH_CONTROL_(?!BODY_SIZE)\w+ = (\d+),", 4),
                ("node/rpc/rpc.h", r"RPC_REQUEST_\w+ = (\d+),", 2)]


def lines(path):
    return enumerate(path.read_text().splitlines(), 1)


def newer_definitions():
    """Yields the path, the line number and the text of each definition that level 1 does not have."""
    schemas = sorted((ROOT / "proto/schema").glob("*.proto"))
    if not schemas:
        sys.exit("proto/schema has no .proto files; update this test")
    for path in schemas:
        if path.name.startswith("client"):  # clients tolerate unknown fields and requests
            continue
        highest = 0
        for number, line in lines(path):
            if message := re.match(r"(?:message|enum) (\w+)", line):
                highest = int(LEVEL_1_FIELDS.get(message[1], 0))
                # The fields of a message that is new as a whole need no level of their own, until one is added later.
                if fields := re.search(r"level \d+: fields 1 to (\d+)", line):
                    highest = int(fields[1])
            elif (field := re.match(r"\s+[\w. ]+ = (\d+)", line)) and int(field[1]) > highest:
                yield path, number, line
    for name, pattern, highest in ENUMERATIONS:
        found = [(number, line, int(value[1])) for number, line in lines(ROOT / name) if (value := re.search(pattern, line))]
        if not found:
            sys.exit(f"{name}: nothing matches {pattern}; update this test")
        yield from ((ROOT / name, number, line) for number, line, value in found if value > highest)


def main():
    level_max = int(re.search(r"FEATURE_LEVEL_MAX = (\d+)", (ROOT / "node/base/feature_level.h").read_text())[1])
    errors = []
    for path, number, line in newer_definitions():
        level = re.search(r"(?://|/\*) (?:safe at any feature level|level (\d+))", line)
        if level is None or (level[1] is not None and not 2 <= int(level[1]) <= level_max):
            errors.append(f'{path.relative_to(ROOT)}:{number}: needs a comment that begins with "level N" '
                          f'(N from 2 to {level_max}) or "safe at any feature level"')
    sys.exit("\n".join(errors) or None)


main()
