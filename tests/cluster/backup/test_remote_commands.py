#!/usr/bin/env python3
"""Checks what the commands print and refuse for a topic with remote storage."""
import os
import shutil
import subprocess
import sys
import tempfile

from support.cluster import cluster
from support.wait import wait_until


def evicted(c):
    return int(c.tool("topic", "describe", "t", "--json").split('"local_start_offset":')[1].split(",")[0].strip("} \n")) > 0


def first_warning(c, start):
    with subprocess.Popen(["timeout", "30", "flotilla", "consume", "t", "--from", start], env=c.environment, text=True, stderr=subprocess.PIPE) as consumer:
        line = consumer.stderr.readline()
        consumer.terminate()
        return line


def check_commands_explain_an_outage(c, archive):
    shutil.rmtree(archive + "/remote")
    for start in "beginning", "-1h":
        assert "waiting for the bucket" in first_warning(c, start), start
    created = c.run_tool("queue", "create", "q", "--topic", "t", "--from", "-1h", "--timeout", "3s")
    assert created.returncode == 0 and "once the bucket delivers" in created.stderr, created
    described = c.tool("queue", "describe", "q")
    assert "waiting for records in the bucket" in described and "did not respond" not in described, described


def check_each_deletion_needs_its_own_confirmation(c):
    c.tool("topic", "alter", "t", "-c", "remote.log.delete.on.disable=true")
    for change in ["--reset", "remote.storage.enable"], ["-c", "remote.storage.enable=false"]:
        result = c.run_tool("topic", "alter", "t", *change)
        assert result.returncode != 0 and "in the same command" in result.stderr, result
    c.tool("topic", "alter", "t", "-c", "remote.storage.enable=false", "-c", "remote.log.delete.on.disable=true")


if __name__ == "__main__":
    os.environ["PATH"] = os.path.abspath(sys.argv[1]) + os.pathsep + os.environ["PATH"]
    with tempfile.TemporaryDirectory() as archive, cluster("--archive", archive, "-o", "--archive-interval=1s", "-o", "--retention-check=500ms") as c:
        c.tool("topic", "create", "t", "-p", "1", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1s")
        c.tool("produce", "t", input="a\nb\n")
        wait_until(lambda: evicted(c), timeout_s=60)
        check_commands_explain_an_outage(c, archive)
        check_each_deletion_needs_its_own_confirmation(c)
