#!/usr/bin/env python3
"""Fails if code below node/frontend/, including proto/, names a protocol that it does not define (decision 42).

Identifiers, strings and paths count. Comments do not, because they cite the source of a rule.
test_includes.sh runs this from the root of the repository.
"""
import pathlib
import re
import sys

NODE = pathlib.Path("node")
# The lower layers implement the models of these: topics and groups, queues and exchanges, and the API.
DEFINED_BELOW = {"native", "kafka", "amqp", "management", "http"}
# Other names for a frontend, or for a part of one.
ALIASES = {"jetstream", "sns", "jms", "amqp 1", "amqp-1"}
EXEMPT = (
    # Every node must evaluate the languages in the metadata alike, whichever protocols it serves.
    "node/selector/",
    "node/security/access_policy.c",
    # The simulator's list of deliberate defects and the table of limits (decision 28) cover all layers.
    "node/env/sabotage.h",
    "node/env/limit_table.",
    # These cover all protocols: the detection of a client on the wrong port, and the stored headers.
    "proto/frame.c",
    "proto/reserved_headers.c",
    # The frontend and `flotilla migrate` share this codec.
    "proto/amqp1/",
)
# The lower layers use these formats of other protocols under neutral identifiers. Each file has exactly these names.
FORMATS = {
    "proto/queue/advisory.c": {"nats", "jetstream"},  # The events that a queue stores.
    "proto/queue/binding_filter.h": {"jms"},
    "proto/queue/exchange_type.h": {"jms", "sns"},
    "proto/queue/message.h": {"amqp1"},
    "proto/queue/notification.h": {"sns", "sqs"},
    "proto/queue/obstacle.h": {"sns"},
    # The tables of what the original brokers disagree on (decision 41), and of their defaults (decision 38).
    "proto/queue/profile.c": {"jetstream", "pulsar", "sqs"},
    "proto/queue/dependencies.c": {"jetstream", "jms", "pulsar", "sqs"},
    "proto/queue/profile.h": {"sqs"},
    "proto/queue/stream_record.c": {"nats"},  # The size that a stream counts for a record.
    "proto/queue/stream_record.h": {"nats"},
    "proto/trace_id.c": {"jms"},
}

names = {path.parent.name for path in NODE.glob("frontend/*/descriptor.c")} - DEFINED_BELOW
NAME = re.compile(r"(?:(?<![A-Za-z])|(?<=[a-z])(?=[A-Z]))(?i:" + "|".join(sorted(names | ALIASES)) + ")")
LITERAL_OR_COMMENT = re.compile(r"""("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')|/\*.*?\*/|//[^\n]*""", re.S)


def mentions(source):
    """Returns the line and the text of each name outside a comment."""
    code = LITERAL_OR_COMMENT.sub(lambda m: m[1] or "\n" * m[0].count("\n"), source)
    return [(code.count("\n", 0, m.start()) + 1, m[0]) for m in NAME.finditer(code)]


assert mentions('/* NATS\n */ vsnprintf(is_pulsar, "/* hasSqs */"); // SNS') == [(2, "pulsar"), (2, "Sqs")]

failures = []
for path in sorted([*NODE.rglob("*.[ch]"), *pathlib.Path("proto").rglob("*.[ch]")]):
    if not str(path).startswith(("node/frontend/", "node/app/", *EXEMPT)):
        found, allowed = mentions(f"{path} {path.read_text()}"), FORMATS.get(str(path), set())
        failures += [f"{path}:{line}: names {name}; move the code to that frontend, or give it a named rule"
                     for line, name in found if name.lower() not in allowed]
        failures += [f"{path}: no longer names {name}; remove it from FORMATS"
                     for name in allowed - {name.lower() for _, name in found}]
sys.exit("\n".join(failures) or 0)
