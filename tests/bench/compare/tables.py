#!/usr/bin/env python3
"""Writes the comparisons in README.md and docs/performance.md from results.json and pauses.json in tests/bench/compare."""
import argparse
import json
import math
import sys
import textwrap
from pathlib import Path
from typing import NamedTuple

RESULTS = Path(__file__).resolve().with_name("results.json")
PAUSES = RESULTS.with_name("pauses.json")
TREE = RESULTS.parents[3]
FAULTS = {"kill": "Kill", "stop": "Planned stop", "freeze": "Freeze", "cable": "Pulled cable"}
CLEARLY_LONGER_S = 1
PROSE_WIDTH = 110
BUSY_LOAD_PER_CORE = 4
BUSY_CPU_SHARE = 0.25
JVM_WARM_UP_MIN_S = 20


class Broker(NamedTuple):
    benchmark: str  # Its name for ./run bench.
    setup: str
    headline: str  # The row that the README shows besides the worst one.
    uses_jvm: bool = True  # In the broker or in the client.


BROKERS = {
    "Kafka": Broker("kafka", "three nodes, no sync", "produce 1 KiB"),
    "RabbitMQ": Broker("rabbitmq", "three nodes", "one queue: throughput"),
    "NATS": Broker("nats", "three nodes, no sync", "publish 1 KiB via leader", uses_jvm=False),
    "Pulsar": Broker("pulsar", "one node", "unbatched: throughput"),
    "Artemis": Broker("jms", "one node", "asynchronous sender: throughput"),
}


def load():
    results = json.loads(RESULTS.read_text())
    return {name: results[name] for name in BROKERS if name in results}


def compared(result):
    """Leaves out the figures that only check the method."""
    return [row for row in result["rows"] if not row["name"].endswith("of the client") and row["unit"] != "syncs/message"]


def advantage(row):
    """Returns how many times better Flotilla is. More is better for a rate, and less for everything else."""
    dividend, divisor = (row["flotilla"], row["other"]) if row["unit"].endswith("/s") else (row["other"], row["flotilla"])
    return dividend / divisor if divisor else math.inf


def number(value):
    return f"{float(f'{value:.3g}'):,.10g}"


def cells(row):
    unit = row["unit"].replace("us", "µs")
    ours, theirs = number(row["flotilla"]), number(row["other"])
    is_worse = advantage(row) < 1 and ours != theirs
    return [f"{row['name'][0].upper()}{row['name'][1:]} ({unit})", ours + (" **(worse)**" if is_worse else ""), theirs]


def table(labels, other, rows):
    heading, *lines = (f"| {' | '.join(row)} |\n" for row in ([*labels, "Flotilla", other], *rows))
    return heading + "|---" * len(labels) + "|--:|--:|\n" + "".join(lines)


def conditions(results):
    def each(template):
        return " or ".join(sorted({template.format(**result) for result in results.values()}))

    def runs(names):
        return "" if len(names) == len(results) else f" for {', '.join(names)}"

    text = (f"We measured each load once, for {each('{load_s}')} s. All nodes and the client shared one machine with {each('{machine[cores]}')} cores, so the ratios do not "
            "carry over to larger clusters.\nFlotilla ran three nodes, and synced to disk before each confirmation.\n")
    if busy := [name for name, result in results.items() if max(result[time]["cpu_share"] for time in ("before", "after")) > BUSY_CPU_SHARE]:
        load_average = max(results[name][time]["load_average"] for name in busy for time in ("before", "after"))
        text += f"**The machine was busy with other work (load average up to {load_average:g}), so the figures{runs(busy)} are unreliable.**\n"
    if cold := [name for name, result in results.items() if BROKERS[name].uses_jvm and result["warm_up_s"] < JVM_WARM_UP_MIN_S]:
        text += f"**The JVMs' warm-up was too short{runs(cold)}, which favours Flotilla.**\n"
    return text


def short(results):
    rows = []
    for name, result in results.items():
        others = {row["name"]: row for row in compared(result)}
        headline = others.pop(BROKERS[name].headline)
        rows += [[f"{name} {result['versions'][name]} ({BROKERS[name].setup})", *cells(headline)], ["", *cells(min(others.values(), key=advantage))]]
    return (conditions(results) + "For each broker, the first row is throughput with messages of 1 KiB, and the second is Flotilla's weakest result among "
            "[all the other measurements](docs/performance.md#comparison).\n\n" + table(["Against", "Measurement"], "The other", rows))


def full(results):
    text = conditions(results)
    for name, result in results.items():
        client = ", ".join(f"{program} {version}" for program, version in result["versions"].items() if program != name)
        warm_up = f", after {result['warm_up_s']} s of warm-up" if result["warm_up_s"] else ""
        text += (f"\n**{name} {result['versions'][name]}** ({BROKERS[name].setup}) with {client}{warm_up}; {result['date']}, commit {result['commit']}:\n\n"
                 + table(["Measurement"], name, map(cells, compared(result))))
    return text


def pause_cell(ours, theirs=None):
    def seconds(row):
        return max(row["sent_pause_s"], row["received_pause_s"])

    def rank(row):
        return (row["outcome"] == "ended") * 2 + (row["outcome"] == "waiting"), seconds(row) if row["outcome"] == "resumed" else 0

    def text(row):
        figure = f"{seconds(row):.{1 if seconds(row) < 10 else 0}f}"
        return {"resumed": figure, "waiting": "over " + figure, "ended": "ends"}[row["outcome"]] + ("†" if row["failed_sends"] else "")
    if not theirs:
        return text(ours)
    is_worse = rank(ours) > (rank(theirs)[0], rank(theirs)[1] + CLEARLY_LONGER_S)
    return f"{text(ours)} / {text(theirs)}" + (" **(worse)**" if is_worse else "")


def pauses(results):
    """Returns the table of tests/torture/client_pauses. In each fault's rows, Flotilla precedes the original broker."""
    by_client, versions = {}, {}
    for fault, result in results.items():
        versions |= result["versions"]
        for row in result["rows"]:
            by_client.setdefault((row["client"], row["node"]), {}).setdefault(fault, []).append(row)
    lines = [["Client", "Its node", *map(FAULTS.get, results)], ["---"] * 2 + ["--:"] * len(results)]
    lines += [[f"{client} {versions[client]}".strip(), node, *(pause_cell(*rows) for rows in faults.values())] for (client, node), faults in by_client.items()]
    is_busy = any(result["load_per_core"] > BUSY_LOAD_PER_CORE for result in results.values())
    return ("**The machine was busy with other work, which lengthens the short pauses, and most of all Kafka's.**\n" * is_busy +
            f"Longest pause in seconds, on Flotilla / on Kafka {versions['Kafka']} or RabbitMQ {versions['RabbitMQ']}; "
            f"one run, {max(result['date'] for result in results.values())}:\n\n" + "".join(f"| {' | '.join(line)} |\n" for line in lines))


def store_pauses(fault, result):
    results = {**json.loads(PAUSES.read_text()), fault: result}
    PAUSES.write_text(json.dumps({name: results[name] for name in FAULTS if name in results}).replace('{"broker"', '\n{"broker"').replace(" \n", "\n") + "\n")
    write()


PAGES = {TREE / "README.md": short, TREE / "docs/performance.md": full}


def wrapped(content):
    blocks = content.split("\n\n")
    return "\n\n".join(block if block.startswith("|") else textwrap.fill(block, PROSE_WIDTH, break_long_words=False, break_on_hyphens=False)
                       for block in blocks)


def replace_section(text, name, content):
    begin, end = (f"<!-- {name}: {edge} -->\n" for edge in ("begin", "end"))
    before, _, rest = text.partition(begin)
    _, found, after = rest.partition(end)
    if not found:
        sys.exit(f"a page lacks the lines {begin.strip()} and {end.strip()}")
    return f"{before}{begin}\n{wrapped(content)}\n{end}{after}"


def rendered(page):
    """Returns the page's text with the stored results between its markers."""
    text = replace_section(page.read_text(), "comparison", PAGES[page](load()))
    return replace_section(text, "pauses", pauses(json.loads(PAUSES.read_text()))) if PAGES[page] is full else text


def write():
    for page in PAGES:
        page.write_text(rendered(page))


if __name__ == "__main__":
    argparse.ArgumentParser(prog="./run bench tables", description=__doc__).parse_args()
    write()
