#!/usr/bin/env python3
"""test_blocked_consumer.py BUILD_DIR [CASE...]: tests `flotilla consume --group` while its output is blocked within a batch."""
import contextlib
import fcntl
import json
import os
import subprocess
import sys

sys.dont_write_bytecode = True
from test_http_api import cluster, eventually, run_cases

COUNT = 6000


def partitions(c, group):
    result = subprocess.run(["flotilla", "group", "describe", group, "--json"], env=c.environment, capture_output=True)
    return json.loads(result.stdout)["partitions"] if result.returncode == 0 else []


def committed(c, group):
    return sum(p.get("committed_offset") or 0 for p in partitions(c, group))


@contextlib.contextmanager
def member(c, group, *options):
    """Starts a member whose output holds one page, and has no reader until the caller reads it."""
    read_end, write_end = os.pipe()
    fcntl.fcntl(write_end, fcntl.F_SETPIPE_SZ, 4096)
    process = subprocess.Popen(["flotilla", "consume", "t", "--group", group, *options], env=c.environment, stdout=write_end)
    os.close(write_end)
    try:
        with open(read_end) as output:
            yield process, output
    finally:
        process.kill()
        process.wait()


def test_blocked_member_commits_and_releases_partitions_without_repeats():
    with cluster("--nodes", "1") as c:
        c.tool("topic", "create", "t", "--partitions", "2")
        for partition in 0, 1:
            c.tool("produce", "t", "--partition", str(partition), input="".join(f"{partition * COUNT + n:020}\n" for n in range(COUNT)))
        with member(c, "g", "-X", "revocation.timeout.ms=3600000") as (blocked, output):
            eventually(lambda: committed(c, "g") > 0)
            # The second member ends when the group is stable and it has read its partition.
            second = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
            assert len(second) > COUNT / 2
            blocked.terminate()
            assert blocked.wait(30) == 0
            first = output.read().split()
        rest = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
        assert sorted(map(int, first + second + rest)) == list(range(2 * COUNT))


if __name__ == "__main__":
    run_cases(globals())
