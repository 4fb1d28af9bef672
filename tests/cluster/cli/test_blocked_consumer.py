#!/usr/bin/env python3
"""test_blocked_consumer.py BUILD_DIR [CASE...]: tests `flotilla consume --group` and `flotilla pipe` while they are blocked or slow within a batch."""
import contextlib
import fcntl
import json
import os
import socket
import subprocess

from support.cases import run_cases
from support.cluster import cluster
from support.wait import wait_until


def lines(numbers, width):
    return [str(n).zfill(width) for n in numbers]


def produce(c, count, width):
    c.tool("topic", "create", "t", "--partitions", "2")
    for partition in 0, 1:
        c.tool("produce", "t", "--partition", str(partition), input="\n".join(lines(range(partition * count, (partition + 1) * count), width)) + "\n")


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


def check_blocked_member(count, width):
    with cluster("--nodes", "1") as c:
        produce(c, count, width)
        with member(c, "g", "-X", "revocation.timeout.ms=3600000") as (blocked, output):
            first = [output.readline().strip() for _ in range(3)]
            wait_until(lambda: committed(c, "g") > 0)
            # The second member ends when the group is stable and it has read its partition.
            second = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
            assert len(second) > count / 2
            blocked.terminate()
            assert blocked.wait(30) == 0
            first += output.read().split()
        rest = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
        # The record that waited in the pipe was not committed, so it alone repeats.
        assert sorted(set(read := first + second + rest)) == lines(range(2 * count), width) and len(read) <= 2 * count + 1


def test_blocked_member_commits_and_releases_partitions():
    check_blocked_member(6000, 20)


def test_blocked_member_does_the_same_with_records_that_exceed_the_pipe():
    check_blocked_member(20, 100000)


def test_member_that_is_blocked_within_a_record_releases_partitions_and_completes_it():
    count, width = 4, 400000
    ours, theirs = socket.socketpair()
    theirs.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
    with cluster("--nodes", "1") as c, ours, ours.makefile() as output:
        produce(c, count, width)
        with theirs:
            blocked = subprocess.Popen(["flotilla", "consume", "t", "--group", "g", "-X", "revocation.timeout.ms=3600000"],
                                       env=c.environment, stdout=theirs)
        try:
            ours.recv(1, socket.MSG_PEEK)
            second = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
            assert len(second) == count
            blocked.terminate()
            first = output.read().split()
            assert blocked.wait(30) == 0
        finally:
            blocked.kill()
        rest = c.tool("consume", "t", "--group", "g", "--exit-at-end").split()
        assert first and sorted(set(first + second + rest)) == lines(range(2 * count), width)


def pipe_command(c, name, condition):
    with open(path := f"{c.directory}/{name}.yaml", "w") as plan:
        json.dump({"name": "p", "from": {"topic": "t"}, "steps": [{"filter": condition}], "to": {"topic": "out"}}, plan)
    return ["pipe", "-f", path, "--json"]


def test_slow_pipes_share_large_batches_and_write_each_record_once():
    count, instances = 6000, []
    with cluster("--nodes", "1") as c:
        produce(c, count, 1)
        c.tool("topic", "create", "out", "--partitions", "1")
        slow = pipe_command(c, "slow", "(now + 0.1) as $t | until(now > $t; .) | true")  # A batch would take minutes.
        try:
            for _ in range(2):
                instances.append(subprocess.Popen(["flotilla", *slow], env=c.environment, stdout=subprocess.PIPE, text=True))
                while json.loads(instances[-1].stdout.readline())["read"] == 0:
                    continue
            assert 0 < committed(c, "pipe.p") < count / 4
            for instance in instances:
                instance.terminate()
                instance.communicate(timeout=60)
                assert instance.returncode == 0
        finally:
            for instance in instances:
                instance.kill()
        c.tool(*pipe_command(c, "fast", "true"), "--exit-at-end")
        assert sorted(map(int, c.tool("consume", "out", "--exit-at-end").split())) == list(range(2 * count))


def test_slow_member_takes_turns_among_its_partitions():
    count, read = 6000, []
    with cluster("--nodes", "1") as c:
        c.tool("topic", "create", "t", "--partitions", "2")
        for partition in 0, 1:
            c.tool("produce", "t", "--partition", str(partition), input="".join(f"{partition * count + n:020}\n" for n in range(count)))
        with member(c, "g") as (_, output):
            for _ in range(5):
                read += [int(output.readline()) for _ in range(190)]
                wait_until(lambda: committed(c, "g") >= len(read))
            assert {n // count for n in read[380:]} == {0, 1}  # The first batches are small.
            read += [int(output.readline()) for _ in range(2 * count - len(read))]
        assert sorted(read, key=lambda n: n // count) == list(range(2 * count))


if __name__ == "__main__":
    run_cases(globals())
