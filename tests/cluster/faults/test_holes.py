#!/usr/bin/env python3
"""test_holes.py BUILD_DIR: flips a bit in the only copy of a topic and of a queue, and follows the advice.

Until the command, readers get an error and no intact byte leaves the disk. Afterwards, only the batch is missing.
On a second node, the batches are the markers of transactions, whose outcomes the operator chooses."""
import glob
import json
import os
import re
import sys
import time
import urllib.error
import urllib.request

from support import lost_markers
from support.runbook import command_in
from support.tls_node import TlsNode
from support.tool import run_tool

build = os.path.realpath(sys.argv[1])
BATCHES, RECORDS, CORRUPT_BATCH = 30, 100, 2
ALL = set(range(BATCHES * RECORDS))
LOST = set(range(CORRUPT_BATCH * RECORDS, (CORRUPT_BATCH + 1) * RECORDS))


def flotilla(*words, input=""):
    return run_tool(*words, "--bootstrap", node.address("native", "plaintext"), status=None, program=f"{build}/flotilla", input=input, timeout=90)


def follow(start, *options):
    """Runs the command that the problem data_loss advises and that begins with `start`."""
    problems = json.loads(flotilla("cluster", "status", "--json").stdout)["problems"]
    advice = next(problem["advice"] for problem in problems if problem["code"] == "data_loss")
    return flotilla(*command_in(advice, start).split()[1:], *options)


def numbers(text, name):
    return {int(number) for number in re.findall(name + r"-(\d{6})-", text)}


def segments():
    return {path: open(path, "rb").read() for path in glob.glob(node.path("data/**/groups/*/*.log"), recursive=True)}


def flip(text):
    for path, content in segments().items():
        if text.encode() in content:
            with open(path, "r+b") as file:
                file.seek(content.find(text.encode()))
                file.write(b"?")
            return True
    return False


def consume(*options):
    return flotilla("consume", "orders", "--exit-at-end", *options)


def http_status(path):
    try:
        return urllib.request.urlopen(f"http://{node.address('http', 'plaintext')}{path}", timeout=30).status
    except urllib.error.HTTPError as error:
        return error.code


node = TlsNode(build)
node.access_options += ["--cores", "1", "--scrub-interval", "5s"]
with node:
    flotilla("topic", "create", "orders", "--partitions", "1", "-c", "segment.bytes=1048576")
    flotilla("queue", "create", "jobs")
    for first in range(0, len(ALL), RECORDS):
        for command, name in (("produce", "orders"), ("queue send", "jobs")):
            lines = "".join(f"{name}-{i:06}-{os.urandom(2000).hex()}\n" for i in range(first, first + RECORDS))
            node.check(flotilla(*command.split(), name, input=lines).returncode == 0, f"{command} succeeds")
    node.process.terminate()  # Otherwise the queue delivers the intact batch from memory.
    node.process.wait()
    node.__enter__()
    for name in ("orders", "jobs"):
        node.wait_until(lambda: flip(f"{name}-{min(LOST) + RECORDS // 2:06}-"), "the record is in a segment")
    node.wait_until(lambda: flotilla("cluster", "losses").stdout.count(" open ") == 2, "both losses are reported")
    node.check(flotilla("cluster", "status").returncode != 0, "the status shows an error")

    read = consume()
    node.check(read.returncode != 0 and "corrupt" in read.stderr, f"a consumer gets an error: {read.stderr}")
    node.check(numbers(read.stdout, "orders") >= set(range(min(LOST))), "it gets the records before the hole")
    node.check(numbers(consume("--from", str(max(LOST) + 1)).stdout, "orders") == set(range(max(LOST) + 1, len(ALL))),
               "the records after the hole are readable")
    node.check(http_status(f"/v1/topics/orders/partitions/0/records?offset={min(LOST) + RECORDS // 2}") == 500,
               "HTTP reports the hole")
    stored = set().union(*(numbers(content.decode("latin1"), "orders") for content in segments().values()))
    node.check(len(ALL - stored) == 1, "every intact record is still in a file")
    jobs = numbers(flotilla("queue", "receive", "jobs", "--count", "0", "--timeout", "3s").stdout, "jobs")
    node.check(ALL - LOST <= jobs < ALL, f"the queue delivers the other messages, not {len(jobs)}")

    node.check(follow("flotilla cluster losses").stdout.count(" open ") == 2, "the advice leads to both losses")
    shown = follow("flotilla cluster accept-loss")
    node.check(shown.returncode != 0 and "Loss" in shown.stdout, "the command shows the cost, and needs a confirmation")
    node.check(consume().returncode != 0, "the hole stays without it")
    accepted = follow("flotilla cluster accept-loss", "--yes")
    node.check(accepted.returncode == 0, f"the losses are carried out: {accepted.stderr}")
    read = consume()
    node.check(read.returncode == 0 and ALL - LOST <= numbers(read.stdout, "orders") < ALL, "only the batch is missing")
    node.check("data_loss" not in flotilla("cluster", "status", "--json").stdout, "the status no longer shows the loss")

node = TlsNode(build)
node.access_options += lost_markers.OPTIONS
with node:
    first_s = int(time.time()) - 100
    lost_markers.lose_markers(node, first_s)
    node.wait_until(lambda: http_status("/readyz") == 200, "the node is ready to serve its other partitions")
    status = flotilla("cluster", "status")
    node.check(status.returncode != 0 and "flotilla cluster" in status.stdout, f"the status advises: {status.stdout}")

    shown = flotilla("cluster", "accept-loss", "--all", "--yes", "--commit", "payer")
    node.check(shown.returncode != 0 and "--commit refuser or --abort refuser" in shown.stderr, f"a choice is missing: {shown.stderr}")
    node.check(flotilla("cluster", "losses").stdout.count(" open ") == 2, "nothing is accepted without it")
    for side, time_s in ("before", first_s + 2), ("after", first_s + 3):
        sentence = time.strftime(f"The record {side} the loss has the timestamp %F %T UTC.", time.gmtime(time_s))
        node.check(shown.stdout.count(sentence) == 2, f"the cost has '{sentence}': {shown.stdout}")

    accepted = flotilla("cluster", "accept-loss", "--all", "--yes", "--commit", "payer", "--abort", "refuser")
    node.check(accepted.returncode == 0, f"the losses are carried out: {accepted.stderr}")
    lost_markers.check_outcomes(node)
    node.process.kill()
    node.process.wait()
    node.start()
    node.check(lost_markers.read_committed(node, "refused") == ["before", "after", "next"], "the abort outlasts a restart")
    node.wait_until(lambda: "corruption" in flotilla("cluster", "alerts", "--json").stdout, "the alert fires again")

    flotilla("topic", "create", "orders", "--partitions", "1")
    for i in range(7):
        flotilla("produce", "orders", input=f"orders-{i:06}-\n")
    node.process.terminate()
    node.process.wait()
    node.check(all(flip(f"orders-{i:06}-") for i in (1, 3, 5)), "the records are in a segment")
    node.start()
    node.wait_until(lambda: " open " in flotilla("cluster", "losses").stdout, "the first hole is reported")
    first = re.search(r"(\d+) +open ", flotilla("cluster", "losses").stdout)[1]
    accepted = flotilla("cluster", "accept-loss", first, "--yes")
    node.check(accepted.returncode != 0 and "continue with" in accepted.stderr, f"the next hole is named: {accepted.stderr}")
    accepted = flotilla("cluster", "accept-loss", "--all", "--yes")
    node.check(accepted.returncode == 0 and accepted.stdout.count("(open") == 2, f"--all shows and accepts both: {accepted}")
    node.check(numbers(consume().stdout, "orders") == {0, 2, 4, 6}, "only the three batches are missing")

    flotilla("topic", "create", "split", "--partitions", "1", "-c", "segment.bytes=65536")
    lost_markers.lose_marker_before_next_segment(node, "split")
    node.wait_until(lambda: " open " in flotilla("cluster", "losses").stdout, "a hole across two segments is reported")
    accepted = flotilla("cluster", "accept-loss", "--all", "--yes", "--abort", "splitter")
    node.check(accepted.returncode == 0, f"its losses are carried out: {accepted.stderr}")
    values = [value[0] for value in lost_markers.read_committed(node, "split")]
    node.check(values == list("23456"), f"the aborted record stays hidden, and the intact ones remain: {values}")
