#!/usr/bin/env python3
"""Checks that whatever was added to the replicated formats after 1.0.0-rc.2 has a row in node/base/features.c. Without one, it would
count as a part of feature level 1, and could reach a node that does not know it."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

KEYS = r"keys\[\w*\] = \{.*?\n\};"
KEY = r"\n    [{\[]"

# What is counted, its number at level 1 (which never changes), its file, the part of that file, one item, and its row in features.c.
FORMATS = [
    ("fields", 716, "proto/schema/metadata.proto", r".*", r"\w = \d+ *[;\[]", r'\.field = "\w+"\}'),
    ("topic settings", 59, "node/cluster/metadata/topic_config.c", KEYS, KEY, r'"TopicConfigRecord",\s+\.field = "name"'),
    ("queue settings", 62, "proto/queue/settings.c", KEYS, KEY, r'"QueueSettingRecord",\s+\.field = "name"'),
    ("peer frames", 14, "proto/frame.h", r".*", r"X\(PEER_", "FEATURE_PEER_FRAME"),
    ("peer requests", 25, "node/rpc/rpc.h", r"enum rpc_request_type \{.*?\};", r"\w = \d", "FEATURE_PEER_REQUEST"),
    ("control entries", 9, "proto/batch.h", r"enum batch_control_type \{.*?\};", r"\w = \d", "FEATURE_CONTROL_ENTRY"),
    ("state entries", 8, "proto/batch.h", r"enum batch_state_kind \{.*?\};", r"\w = \d", "FEATURE_STATE_ENTRY"),
]


def source(path, part):
    return re.search(part, (ROOT / path).read_text(), re.S)[0]


table = source("node/base/features.c", r"feature_table\[\] = \{.*?\n\};")
problems = []
for what, original, path, part, item, row in FORMATS:
    items, rows = len(re.findall(item, source(path, part))), len(re.findall(row, table))
    if items != original + rows:
        problems.append(f"{path} has {items} {what}, but level 1 has {original}, and node/base/features.c adds {rows}")

# A misspelled row would match nothing.
schema = source("proto/schema/metadata.proto", r".*")
for message, field in re.findall(r'\.message = "(\w+)",\s+\.field = "(\w+)"', table):
    if not re.search(rf"\nmessage {message} \{{((?!\n\}}).)* {field} = ", schema, re.S):
        problems.append(f"node/base/features.c names {message}.{field}, which metadata.proto does not have")

if problems:
    sys.exit("\n".join(problems) + "\nEach addition needs a row, and nothing may be removed: see docs/internals/feature-levels.md.")
