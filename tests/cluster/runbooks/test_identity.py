#!/usr/bin/env python3
"""test_identity.py BUILD_DIR [TEST...]: nodes that start on the wrong data directories; see support/runbook.py."""
import os
import re
import shutil
import subprocess

from support.cases import run_cases
from support.ports import free_port
from support.runbook import TOPIC, command_in, rehearsal, wait_until, wrapper


def unmount(r, node):
    r.local("kill", str(node))
    os.rename(f"{r.directory}/node-{node}/data", f"{r.scratch}/disk-{node}")


def mount(r, node):
    r.local("kill", str(node))
    shutil.rmtree(f"{r.directory}/node-{node}/data")
    os.rename(f"{r.scratch}/disk-{node}", f"{r.directory}/node-{node}/data")


def start_without_only_replica(r):
    """Returns the advice."""
    r.tool("topic", "create", "logs", "--assignment", "3")
    r.tool("produce", "logs", "old")
    unmount(r, 3)
    r.restart(3)
    return r.expect("data_loss", "on the former disk of node 3")


def read_logs(r):
    return r.tool("consume", "logs", "--from", "beginning", "--exit-at-end").split()


def test_disk_is_not_mounted():
    with rehearsal() as r:
        start_without_only_replica(r)
        advice = " ".join(r.shell("flotilla cluster losses 1").split())
        option = re.search(r"put that directory back, run `flotillad (\S+)`", advice)[1]
        mount(r, 3)
        r.restart(3, check=False, FLOTILLAD=wrapper(r, f'set -- "$@" {option}'))
        r.restart(3)
        r.wait_until_healthy()
        assert read_logs(r) == ["old"]


def test_former_directory_returns_without_the_command():
    with rehearsal() as r:
        start_without_only_replica(r)
        mount(r, 3)
        r.restart(3)
        r.wait_until_healthy()
        assert read_logs(r) == ["old"]


def test_disk_is_lost():
    with rehearsal() as r:
        r.follow(start_without_only_replica(r), "flotilla cluster accept-loss", confirm=True)
        r.tool("produce", "logs", "new")
        assert read_logs(r) == ["new"]


def test_most_disks_are_not_mounted():
    with rehearsal() as r:
        r.local("kill", "1")
        for node in 2, 3:
            unmount(r, node)
        for node in 2, 3:
            r.restart(node)
        r.expect("awaiting_bootstrap", "lost-majority.md")

        # That guide begins: "First start every node that still has its disk".
        for node in 2, 3:
            mount(r, node)
        for node in 1, 2, 3:
            r.restart(node)


def test_no_disk_is_mounted():
    """The empty cluster restarts, which gives it higher terms than the original has."""
    with rehearsal() as r:
        r.clients.stop()
        for node in 1, 2, 3:
            unmount(r, node)
        for _ in range(3):
            r.local("stop")
            r.local("start")
        r.tool("topic", "create", "logs")
        r.tool("produce", "logs", "stray")

        mount(r, 3)
        r.restart(3, check=False)
        advice = r.expect("other_cluster", "original data directory", "may have accepted records")
        assert "stray" in r.shell(f"{command_in(advice, 'flotilla log dump')} {r.directory}/node-1/data", check=False)
        for node in 2, 1:
            mount(r, node)
            r.restart(node, check=False)
        r.wait_until_healthy()
        assert r.report("losses")["items"] == []


def start_copy_at_another_address(r, copy):
    """Returns the command that starts the original on its own peer port, and on other ports for clients."""
    old, new = r.ports(3)["peer_port"], free_port()
    r.restart(3, FLOTILLAD=wrapper(r, f'''printf '%s\\n' "$@" >{r.scratch}/arguments
        set -- "${{@/:{old}/:{new}}}"
        set -- "${{@/--peer-port=*/--peer-port={new}}}"
        set -- "${{@/--data-dir=*/--data-dir={copy}}}"'''))
    with open(f"{r.scratch}/arguments") as file:
        return ["flotillad", *(re.sub(r"(?<!peer)-port=\d+", lambda _: f"-port={free_port()}", line)
                               for line in file.read().splitlines())]


def test_recent_copy_takes_the_place_of_a_node():
    with rehearsal() as r:
        original, copy = f"{r.directory}/node-3/data", f"{r.scratch}/copy"
        r.tool("topic", "create", "logs", "--assignment", "3")
        r.tool("produce", "logs", "old")
        r.local("kill", "3")
        shutil.copytree(original, copy)
        r.restart(3)
        r.tool("produce", "logs", "late")
        r.wait_until_healthy()
        r.local("kill", "3")
        wait_until(lambda: r.clients.send(TOPIC), f"{TOPIC} accepts no writes")
        shutil.copy(f"{original}/addresses", copy)  # The copy is too recent for its generation to differ.

        command = start_copy_at_another_address(r, copy)
        rejected = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert rejected.returncode == 4, rejected.stderr
        problem = r.expect("data_loss", "two copies of the data directory of node 3")
        assert read_logs(r) == ["old"]

        advice = " ".join(r.shell("flotilla cluster losses 1").split())
        option = command_in(advice, "flotillad").split()[1]
        r.local("kill", "3")
        r.restart(3, check=False, FLOTILLAD=wrapper(r, f'set -- "$@" {option}'))
        r.restart(3)
        r.follow(problem, "flotilla cluster accept-loss", confirm=True)
        r.wait_until_healthy()
        assert read_logs(r) == ["old", "late"]


run_cases(globals())
