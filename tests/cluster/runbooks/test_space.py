#!/usr/bin/env python3
"""test_space.py BUILD_DIR [TEST...]: a topic outgrows the disk of one node; see support/runbook.py.

That disk is a tmpfs in a private namespace, and the test is skipped where that is not permitted."""
import contextlib
import os
import re
import shutil
import subprocess
import sys

from support.cases import run_cases
from support.namespaces import enter_namespaces
from support.runbook import rehearsal

DISK_BYTES, LOW_BYTES, RECORD_BYTES = 128 << 20, 6 << 20, 100_000


@contextlib.contextmanager
def small_disk():
    """Yields a rehearsal with the topic clicks, and the data directory of node 3."""
    with contextlib.ExitStack() as cleanup, rehearsal() as r:
        data = f"{r.directory}/node-3/data"
        disk = f"{r.scratch}.disk"
        os.mkdir(disk)
        cleanup.callback(os.rmdir, disk)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=700", "none", disk], check=True)
        cleanup.callback(subprocess.run, ["umount", disk])

        r.local("kill", "3")
        subprocess.run(["cp", "-a", f"{data}/.", disk], check=True)
        shutil.rmtree(data)
        os.symlink(disk, data)
        r.local("restart", "3")
        r.tool("topic", "create", "clicks", "--assignment", "1,2,3")
        r.wait_until_healthy()
        yield r, disk


def write_records(r, size, *command):
    records = "".join(os.urandom(RECORD_BYTES // 2).hex() + "\n" for _ in range(size // RECORD_BYTES))
    subprocess.run(["flotilla", *command], input=records, env=r.environment, text=True, capture_output=True, check=True)


def write_clicks(r, size, *options):
    write_records(r, size, "produce", "clicks", *options)


def shorten_retention(r, code):
    """How much to keep is the operator's decision, so this part of the advice has no command to paste."""
    text = r.expect(code, "shorten retention", "the largest data")
    r.tool("topic", "alter", re.search(r"the largest data: topic '(\w+)'", text)[1], "--config", "retention.ms=1s")


def test_disk_runs_low():
    with small_disk() as (r, disk):
        while (excess := shutil.disk_usage(disk).free - LOW_BYTES) > 0:
            write_clicks(r, max(excess // 3, 2 * RECORD_BYTES))
        r.follow(r.expect("disk_low"), "flotilla topic trim clicks", confirm=True)


def test_compacted_topic_fills_the_disk():
    with small_disk() as (r, _):
        r.local("kill", "3")
        r.tool("topic", "alter", "clicks", "--config", "cleanup.policy=compact")
        write_clicks(r, DISK_BYTES, "--key", "k")
        r.local("restart", "3")
        r.follow(r.expect("disk_full"), "flotilla topic delete clicks", confirm=True)


def test_dead_letters_that_cannot_move_fill_the_disk():
    with small_disk() as (r, _):
        r.tool("queue", "create", "failed", "--max-length", "0", "--overflow", "reject-publish")
        r.tool("queue", "create", "jobs", "--ttl", "1ms", "--dead-letter-queue", "failed")
        r.local("kill", "3")
        write_records(r, DISK_BYTES, "queue", "send", "jobs")
        r.local("restart", "3")
        r.expect("move_blocked", "to queue failed")
        assert "add --all" in r.tool("queue", "purge", "jobs")

        output = r.follow(r.expect("disk_full", "in flight or moving"), "flotilla queue purge jobs", confirm=True)
        assert f"purged {DISK_BYTES // RECORD_BYTES:,} messages" in output, output


def test_disk_fills_during_a_catch_up():
    with small_disk() as (r, _):
        r.local("kill", "3")
        write_clicks(r, DISK_BYTES)
        r.local("restart", "3")
        shorten_retention(r, "disk_full")


if "--inside" not in sys.argv:
    enter_namespaces()
sys.argv.remove("--inside")
run_cases(globals())
