#!/usr/bin/env python3
"""Produces the same order to three local nodes with each level of validation, in each format. The levels alternate
within a round, and each figure is the median of the rounds. CPU time is the total of the nodes."""
import argparse
import json
import statistics
import subprocess
import time
from pathlib import Path

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build")
parser.add_argument("--messages", type=int, default=1000000, help="per run")
parser.add_argument("--rounds", type=int, default=7)
parser.add_argument("--json", action="store_true")
options = parser.parse_args()

from support.cluster import cluster

LEVELS = ("none", "id", "payload")
ORDER = {"id": 1234567, "customer": "customer-4711", "address": "12 Harbour Road, Portsmouth",
         "lines": [{"quantity": n, "sku": f"sku-000{n}", "price": 12.5} for n in (1, 2, 3)]}


def avro_record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}


def json_object(**fields):
    properties = {n: {"type": t} if isinstance(t, str) else t for n, t in fields.items()}
    return {"type": "object", "properties": properties, "required": list(fields)}


SCHEMAS = {
    "avro": json.dumps(avro_record("Order", id="int", customer="string", address="string", lines={
        "type": "array", "items": avro_record("Line", quantity="int", sku="string", price="double")})),
    "protobuf": """syntax = "proto3";
        message Order { int32 id = 1; string customer = 2; string address = 3; repeated Line lines = 4; }
        message Line { int32 quantity = 1; string sku = 2; double price = 3; }""",
    "json": json.dumps(json_object(id="integer", customer="string", address="string", lines={
        "type": "array", "items": json_object(quantity="integer", sku="string", price="number")})),
}


def encoded_order(c, subject):
    """Registers the subject's schema. The order is encoded only once, so that the producer is not the limit."""
    schema = Path(c.directory, "schema")
    schema.write_text(SCHEMAS[subject])
    c.tool("schema", "register", subject, "-f", schema, "--format", subject)
    c.tool("produce", subject, "--create", "--schema", subject, json.dumps(ORDER))
    value = subprocess.check_output(["flotilla", "consume", subject, "--exit-at-end", "--format", "%s"], env=c.environment)
    assert value[0] == 0 and b"\n" not in value, value
    return value


def cpu_ns(pids):
    return sum(int(path.read_text().split()[0]) for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def run(c, subject, level, lines):
    """Returns the messages per second, and the nodes' CPU time per message in nanoseconds."""
    pids = [c.pid(node) for node in (1, 2, 3)]
    c.tool("topic", "create", "orders", "--partitions", "3", "--config", f"value.schema.validation={level}",
           "--config", f"value.schema.subject={subject}")
    cpu_before, start = cpu_ns(pids), time.monotonic()
    c.tool("produce", "orders", "--file", lines)
    result = options.messages / (time.monotonic() - start), (cpu_ns(pids) - cpu_before) / options.messages
    c.tool("topic", "delete", "orders", "--yes")
    return result


def measure(c, subject):
    """Yields a row for each level."""
    value, lines = encoded_order(c, subject), Path(c.directory, "lines")
    lines.write_bytes((value + b"\n") * options.messages)
    runs = {level: [] for level in LEVELS}
    for first in range(options.rounds):
        for level in (LEVELS[(first + i) % len(LEVELS)] for i in range(len(LEVELS))):
            runs[level].append(run(c, subject, level, lines))
    medians = {level: [statistics.median(figures) for figures in zip(*runs[level])] for level in LEVELS}
    for level, (rate, cpu) in medians.items():
        yield {"format": subject, "bytes": len(value), "validation": level, "messages_per_second": round(rate),
               "relative_rate": round(rate / medians["none"][0], 3), "cpu_ns_per_message": round(cpu)}


if not options.json:
    print(f"{'format':10}{'bytes':>6}  {'validation':10}{'messages/s':>12}{'of none':>9}{'CPU ns/message':>16}")
with cluster() as c:
    for subject in SCHEMAS:
        for row in measure(c, subject):
            print(json.dumps(row) if options.json else "{:10}{:6}  {:10}{:12,}{:9.0%}{:16,}".format(*row.values()), flush=True)
