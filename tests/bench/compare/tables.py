#!/usr/bin/env python3
"""Writes the comparisons in README.md and docs/performance.md from results.json and pauses.json in tests/bench/compare."""
import argparse
import json
import sys
import textwrap
from pathlib import Path
from typing import NamedTuple

from bench.compare import figures

RESULTS = Path(__file__).resolve().with_name("results.json")
PAUSES = RESULTS.with_name("pauses.json")
TREE = RESULTS.parents[3]
FAULTS = {"kill": "Kill", "stop": "Planned stop", "freeze": "Freeze", "cable": "Pulled cable"}
CLEARLY_LONGER_S = 1
PROSE_WIDTH = 110
BUSY_LOAD_PER_CORE = 4
BUSY_CPU_SHARE = 0.25
OVERLAP = "≈"
LIMIT = "Limit"  # The entry of the results that is not a broker.


class Broker(NamedTuple):
    setup: str
    headline: str  # The load whose throughput the README shows besides the weakest row.


BROKERS = {
    "Kafka": Broker("three nodes, no sync", "produce"),
    "RabbitMQ": Broker("three nodes", "one queue"),
    "NATS": Broker("three nodes, no sync", "publish"),
    "Pulsar": Broker("one node", "unbatched"),
    "Artemis": Broker("one node", "asynchronous sender"),
}


def load():
    results = json.loads(RESULTS.read_text())
    return {name: results[name] for name in (*BROKERS, LIMIT) if name in results}


def store(name, result):
    RESULTS.write_text(json.dumps({**load(), name: result}, indent=1) + "\n")
    write()


def label(load_name, figure, unit):
    return f"{load_name[0].upper()}{load_name[1:]}: {figure} ({unit})"


def cells(row, marks_worse=True):
    marks = " **(worse)**" * (marks_worse and row.is_worse) + f" {OVERLAP}" * row.overlaps
    return [label(row.load, row.figure.name, row.figure.unit), f"{row.ours}{marks}", str(row.theirs)]


def stall_cells(load):
    return [label(load["name"], "machine stalled", "% of each run"), figures.stalls(load["flotilla"]), figures.stalls(load["other"])]


def table(labels, other, rows):
    heading, *lines = (f"| {' | '.join(row)} |\n" for row in ([*labels, "Flotilla", other], *rows))
    return heading + "|---" * len(labels) + "|--:|--:|\n" + "".join(lines)


def conditions(results):
    def each(template):
        return " or ".join(sorted({template.format(**result) for result in results.values()}))

    text = (f"Flotilla {each('{version} (commit {commit})')} ran three nodes, and synced to disk before each confirmation. Each figure is the "
            f"median of {each('{runs}')} alternating runs of {each('{run_s}')} s, with their range; {OVERLAP} marks ranges that overlap. All nodes and the "
            f"client shared one machine with {each('{machine[cores]}')} cores, so the ratios do not carry over to larger clusters.\n")
    if busy := [name for name, result in results.items() if max(result["other_work"]) > BUSY_CPU_SHARE]:
        text += f"**The machine was busy with other work, so the figures for {', '.join(busy)} are unreliable.**\n"
    return text


def short(results):
    results, lines = {name: result for name, result in results.items() if name in BROKERS}, []
    for name, result in results.items():
        rows = [(row, load) for load in result["loads"] for row in figures.rows(load)]
        headline = next(row for row, _ in rows if row.load == BROKERS[name].headline)
        lines.append([f"{name} {result['versions'][name]} ({BROKERS[name].setup})", *cells(headline)])
        if others := [(row, load) for row, load in rows if row is not headline and row.advantage is not None]:
            weakest, load = min(others, key=lambda pair: pair[0].advantage)
            lines += [["", *cells(weakest)]] + ([["", *stall_cells(load)]] if weakest.figure.unit == "ms" else [])
    return (conditions(results) + "For each broker, the first row is throughput with messages of 1 KiB, and the second is Flotilla's weakest result among "
            "[all the other measurements](docs/performance.md#comparison).\n\n" + table(["Against", "Measurement"], "The other", lines))


def full(results):
    text = conditions(results)
    for name, result in results.items():
        lines = []
        for load in result["loads"]:
            lines += [cells(row, marks_worse=name != LIMIT) for row in figures.rows(load)]
            lines += [stall_cells(load)] if "p99_ms" in load["figures"] else []
        if name == LIMIT:
            title = "**This machine's limit**, which is the same replicated, synced I/O without a broker"
        else:
            client = ", ".join(f"{program} {version}" for program, version in result["versions"].items() if program != name)
            title = f"**{name} {result['versions'][name]}** ({BROKERS[name].setup}) with {client}"
        text += f"\n{title}; {result['date']}, commit {result['commit']}:\n\n" + table(["Measurement"], name, lines)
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
    text = page.read_text()
    if results := load():
        text = replace_section(text, "comparison", PAGES[page](results))
    return replace_section(text, "pauses", pauses(json.loads(PAUSES.read_text()))) if PAGES[page] is full else text


def write():
    for page in PAGES:
        page.write_text(rendered(page))


if __name__ == "__main__":
    argparse.ArgumentParser(prog="./run bench tables", description=__doc__).parse_args()
    write()
