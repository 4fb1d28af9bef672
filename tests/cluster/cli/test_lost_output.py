#!/usr/bin/env python3
"""test_lost_output.py BUILD_DIR [CASE...]: tests that the commands settle only what their output has taken."""
import json
import subprocess

from support.cases import run_cases
from support.cluster import cluster

# The end of a pipeline, the messages that it settles, and the command's exit status.
OUTPUTS = [
    ("| head -n 1", 1, 0),
    ("| head -n 7", 7, 0),
    ("| (sleep 0.3; head -n 1)", 1, 0),
    ("| (read -r a; sleep 0.2; read -r b)", 2, 0),
    ("| true", 0, 0),
    (">/dev/full", 0, 1),
    (">&-", 0, 1),
]


def shell(c, line):
    return subprocess.run(["bash", "-o", "pipefail", "-c", line], env=c.environment, capture_output=True, text=True, timeout=60)


def numbers(first, end):
    return "".join(f"{n}\n" for n in range(first, end))


def test_commands_settle_only_what_the_output_has_taken():
    with cluster("--nodes", "1") as c:
        c.tool("topic", "create", "t", "--partitions", "1")
        c.tool("produce", "t", input=numbers(0, 100))
        for number, (output, settled, status) in enumerate(OUTPUTS):
            assert shell(c, f"flotilla consume t --group g{number} {output}").returncode == status, output
            assert c.tool("consume", "t", "--group", f"g{number}", "--exit-at-end") == numbers(settled, 100), output

            c.tool("queue", "create", queue := f"q{number}", "--max-attempts", "1")
            c.tool("queue", "send", queue, input=numbers(0, 100))
            assert shell(c, f"flotilla queue receive {queue} --follow {output}").returncode == status, output
            rest = [json.loads(line) for line in c.tool("queue", "receive", queue, "-n", str(100 - settled), "--json").splitlines()]
            assert sorted(int(m["body"]) for m in rest) == list(range(settled, 100)), output
            assert {m["deliveries"] for m in rest} == {1}, output


def test_reader_that_exits_within_a_large_round_loses_nothing():
    count, wanted = 5010, 5000
    with cluster("--nodes", "1") as c:
        c.tool("topic", "create", "t", "--partitions", "3")
        c.tool("queue", "create", "q")
        c.tool("produce", "t", input=numbers(0, count))
        c.tool("queue", "send", "q", input=numbers(0, count))
        for command in "consume t --group g --exit-at-end", "queue receive q -n 0 --timeout 2s":
            first = shell(c, f"flotilla {command} | head -n {wanted}").stdout.split()
            rest = shell(c, f"flotilla {command} | cat").stdout.split()
            assert len(first) == wanted and len(set(first + rest)) == count and len(rest) <= count - 1000, command


if __name__ == "__main__":
    run_cases(globals())
