#!/usr/bin/env python3
"""test_nodes.py BUILD_DIR [TEST...]: mistakes with nodes, their disks and their network; see support/runbook.py."""
import ctypes
import json
import os
import pathlib
import re
import shutil

from support.cases import BUILD, run_cases
from support.runbook import QUEUE, TOPIC, command_in, guide_in, rehearsal, wait_until, wrapper


def with_faulty_disk(r, *nodes):
    """Returns the trigger file of support/disk_fault.c."""
    trigger = pathlib.Path(r.scratch, "disk")
    for node in nodes:
        r.restart(node, LD_PRELOAD=f"{BUILD}/disk_fault.so", DISK_FAULT_TRIGGER=str(trigger))
        r.wait_until_healthy()
    return trigger


def close_firewall(r, blocked):
    """`blocked` maps each node to the nodes that it cannot connect to. Returns the trigger files of support/link_fault.c."""
    triggers = {node: pathlib.Path(r.scratch, f"firewall-{node}") for node in blocked}
    for node, trigger in triggers.items():
        r.restart(node, LD_PRELOAD=f"{BUILD}/link_fault.so", LINK_FAULT_TRIGGER=str(trigger))
        r.wait_until_healthy()
    for node, trigger in triggers.items():
        trigger.write_text(" ".join(str(r.ports(peer)["peer_port"]) for peer in blocked[node]))
    r.restart(3, check=False, LD_PRELOAD=f"{BUILD}/link_fault.so", LINK_FAULT_TRIGGER=str(triggers[3]))  # This ends its connections.
    return triggers.values()


def remove_dead_node(r):
    error = r.follow(r.expect("node_down", "gone for good"), "flotilla cluster remove", check=False)
    r.follow(error, "flotilla cluster remove")


def recover(r, advice):
    shown = r.follow(advice, "flotilla cluster recover")
    assert "nothing was changed" in shown and "repeat this with --accept-data-loss" in shown, shown
    r.follow(advice, "flotilla cluster recover", "--accept-data-loss")
    return shown


def append(r, topic, value):
    """Returns the offset of the new record."""
    r.tool("produce", topic, value)
    return json.loads(r.tool("consume", topic, "--from", "beginning", "--exit-at-end", "--json").splitlines()[-1])["offset"]


def test_node_is_killed():
    with rehearsal() as r:
        r.local("kill", "3")
        r.expect("node_down", "Start the node")
        r.expect("under_replicated", "Stop no other node")
        r.local("restart", "3")


def test_second_node_is_stopped():
    with rehearsal() as r:
        r.local("kill", "3")
        r.local("kill", "2")
        r.expect("leaderless", "needs a majority")
        r.expect("no_majority", "Bring more nodes back")
        r.local("start")


def test_machine_is_deleted():
    with rehearsal() as r:
        r.local("kill", "3")
        remove_dead_node(r)
        r.follow(r.expect("replica_missing", "add a node"), "flotilla cluster moves")
        r.local("add")


def test_machine_with_the_only_replica_is_deleted():
    with rehearsal() as r:
        r.tool("topic", "create", "scratch", "--assignment", "3")
        r.tool("produce", "scratch", "only copy")
        r.local("kill", "3")
        remove_dead_node(r)

        r.expect("data_loss", "scratch/0", "data directory of the removed node 3")
        dump = command_in(r.shell("flotilla cluster losses 1"), "flotilla log dump")
        assert "only copy" in r.shell(f"cd {r.directory}/node-3/data && {dump}")

        assert "scratch/0" in recover(r, r.expect("majority_lost"))
        r.expect("replica_missing", "add a node")
        r.local("add")


def test_two_machines_are_deleted():
    with rehearsal() as r:
        r.clients.stop()  # Node 1 then gets every message, so the recovery must keep them all.
        r.tool("topic", "create", "scratch", "--assignment", "1")
        r.restart(1, FLOTILLA_UNSAFE_OFFSET_JUMP="1000")
        r.wait_until_healthy()
        r.local("kill", "3")
        r.local("kill", "2")
        shown = recover(r, r.expect("no_majority", "gone for good"))
        assert "jump by 1000" in shown and "15 digits" not in shown and "scratch/0" not in shown, shown
        assert append(r, "scratch", "intact") == 0
        r.clients.start()
        r.expect("replica_missing", "add a node")
        r.local("add")
        r.local("add")


def test_firewall_separates_two_nodes():
    with rehearsal() as r:
        rules = close_firewall(r, {1: [3], 3: [1]})
        r.expect("link_relayed", "Repair the network or the firewall")
        for rule in rules:
            rule.unlink()


def test_firewall_isolates_a_node():
    with rehearsal() as r:
        rules = close_firewall(r, {1: [3], 2: [3], 3: [1, 2]})
        r.expect("link_down", "Check the network and the peer port")
        for rule in rules:
            rule.unlink()


def test_disk_returns_errors():
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 3)
        trigger.write_text("pwritev /groups/")
        r.expect("disk_failed", "repair or replace it, and restart the node")
        trigger.unlink()
        r.restart(3)


def test_disk_is_shared_with_a_busy_program():
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 3)
        trigger.write_text("congested /node-3/")
        r.expect("disk_slow", "Check the disk and what else uses it")
        trigger.unlink()


def test_write_ahead_log_hangs():
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 3)
        trigger.write_text("hung /wal/")
        r.expect("out_of_sync", "check the node's disk latency")
        trigger.unlink()


def test_disk_hangs_while_the_cluster_grows():
    """Two more nodes change the voters of the metadata log, which node 3 cannot store."""
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 3)
        trigger.write_text("hung /node-3/")
        r.expect("disk_slow")
        r.local("add")
        r.local("add")
        r.expect("disk_stalled", "Stop the node", "repair its disk")
        r.local("kill", "3")
        wait_until(lambda: r.clients.send(QUEUE), "the clients do not move to the other nodes")
        trigger.unlink()
        r.restart(3)


def test_majority_cannot_write():
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 1, 2, 3)
        trigger.write_text("full /groups/")
        r.local("kill", str(controller := r.report("status")["controller"]))
        r.expect("no_controller", "a majority must be able to vote and to write")
        trigger.unlink()
        r.expect("node_down", "Start the node")
        r.restart(controller)


def test_file_system_has_a_quota():
    with rehearsal() as r:
        trigger = with_faulty_disk(r, 3)
        trigger.write_text("quota /groups/")
        r.expect("replica_stopped", "Read the node's log")
        assert "no_space" in r.tool("local", "logs", "3", "-n", "1000")
        trigger.unlink()


def test_debugger_is_left_attached_to_a_core():
    ptrace, seize, interrupt, detach = ctypes.CDLL(None).ptrace, 0x4206, 0x4207, 17
    with rehearsal("--cores", "2") as r:
        (thread,) = [int(p.parent.name) for p in pathlib.Path(f"/proc/{r.pid(3)}/task").glob("*/comm") if re.search(r"core.?1", p.read_text())]
        if ptrace(seize, thread, None, None) != 0:
            return print("  skipped, because this host forbids ptrace")
        ptrace(interrupt, thread, None, None)
        r.expect("core_unresponsive", "restart the node")
        ptrace(detach, thread, None, None)
        r.restart(3)


def test_disk_flips_a_bit():
    with rehearsal(lasting=["corruption"]) as r:
        r.tool("topic", "create", "audit", "-p", "1")
        r.tool("produce", "audit", "flipped")
        r.tool("produce", "audit", "intact")
        r.wait_until_healthy()
        r.local("stop")
        (segment,) = [p for p in pathlib.Path(r.directory, "node-3").rglob("groups/*/*.log") if b"flipped" in p.read_bytes()]
        segment.write_bytes(segment.read_bytes().replace(b"flipped", b"flopped"))
        r.local("start")
        r.restart(3, FLOTILLA_SCRUB_INTERVAL="1s")
        r.expect("corruption", "replace the disk if this recurs")
        r.wait_until_healthy(["corruption"])
        assert r.tool("consume", "audit", "--from", "beginning", "--exit-at-end").split() == ["flipped", "intact"]


def test_two_machines_return_to_snapshots():
    """They form a majority while node 3, which has every acknowledged message, is down."""
    with rehearsal() as r:
        data = {node: f"{r.directory}/node-{node}/data" for node in (1, 2, 3)}
        r.clients.stop()
        r.local("stop")
        for node in 1, 2:
            shutil.copytree(data[node], f"{r.scratch}/snapshot-{node}")
        r.local("start")
        for target in TOPIC, QUEUE:
            wait_until(lambda: r.clients.send(target), f"{target} accepts no writes")
        r.wait_until_healthy()
        r.local("stop")

        for node in 1, 2:
            shutil.rmtree(data[node])
            os.rename(f"{r.scratch}/snapshot-{node}", data[node])
            r.restart(node, check=False)
        r.tool("queue", "send", QUEUE, "other history")
        r.restart(3, check=False)
        guide = guide_in(r.expect("replica_contradicted", "Keep this node's files"))

        # If node 3 wins an election, it contradicts the other two, and no controller is left to record the fork.
        losses = f"flotilla cluster losses --timeout 2s --bootstrap 127.0.0.1:{r.ports(1)['client_port']}"
        listing = wait_until(lambda: re.search("has forked|cannot tell|cannot confirm", r.shell(losses, check=False)), "the fork is hidden")
        if listing[0] == "has forked":
            cost = r.shell(f"{losses} 1")
            assert "only node 3 has" in cost and "history of node 3 discards" in cost, cost

        assert "Give all other nodes empty data directories" in guide
        r.local("stop")
        for node in 1, 2:
            shutil.rmtree(data[node])
        option = re.search(r"Run this on every survivor:\s+.* flotillad --config \S+ (\S+)", guide)[1]
        r.restart(3, check=False, FLOTILLAD=wrapper(r, f'set -- "$@" {option}'))
        for node in data:
            r.restart(node, check=False)


def test_machine_with_the_only_replica_returns_to_a_snapshot():
    """Only the fork of another topic shows that nodes 2 and 3 have gone back. The operator keeps their history."""
    with rehearsal() as r:
        data = {node: f"{r.directory}/node-{node}/data" for node in (2, 3)}
        r.clients.stop()
        r.tool("topic", "create", "scratch", "--assignment", "3")
        r.tool("topic", "create", "shared", "--assignment", "2,3,1")
        r.tool("produce", "scratch", "kept")
        r.wait_until_healthy()
        r.local("stop")
        for node in data:
            shutil.copytree(data[node], f"{r.scratch}/snapshot-{node}")
        r.local("start")
        for topic in "scratch", "shared":
            r.tool("produce", topic, "only in the original")
        r.wait_until_healthy()
        r.local("stop")

        for node in data:
            os.rename(data[node], f"{r.scratch}/original-{node}")
            os.rename(f"{r.scratch}/snapshot-{node}", data[node])
        for _ in range(3):  # Each round raises their terms, so that node 1 wins no election.
            r.local("stop")
            for node in data:
                r.restart(node, check=False)
            r.tool("produce", "shared", "other history")
        r.restart(1, check=False)
        r.expect("replica_contradicted", "Keep this node's files")
        r.expect("data_loss", "flotilla cluster losses")

        losses = f"flotilla cluster losses --bootstrap 127.0.0.1:{r.ports(2)['client_port']}"
        (loss,) = re.findall(r"^ *(\d+) .*scratch/0 may have lost", r.shell(losses, check=False), re.M)
        dump = command_in(r.shell(f"{losses} {loss}", check=False), "flotilla log dump")
        assert "only in the original" in r.shell(f"cd {r.scratch}/original-3 && {dump}")

        r.local("kill", "1")
        r.tool("cluster", "accept-loss", "--all", "--yes")
        os.rename(f"{r.directory}/node-1/data", f"{r.scratch}/original-1")
        r.restart(1, check=False)
        r.wait_until_healthy()
        assert append(r, "scratch", "new") > 2**32


run_cases(globals())
