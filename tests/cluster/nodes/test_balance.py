#!/usr/bin/env python3
"""test_balance.py BUILD_DIR: grows a cluster from three to five nodes under load, and then loses one of them."""
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading

from support.tool import run_tool
from support.wait import waiter

program = os.path.join(os.path.realpath(sys.argv[1]), "flotilla")
directory = tempfile.mkdtemp()


def check(condition, what):
    if not condition:
        sys.exit(f"FAILED: {what}; the nodes' files are in {directory}")


def flotilla(command, status=0):
    return run_tool(*command.split(), status=status, program=program, timeout=200, error=lambda text: check(False, text)).stdout


def local(command):
    return flotilla(f"local {command} --dir {directory}/c")


def report(command):
    return json.loads(flotilla(f"cluster {command} --json"))


def column(nodes, name):
    return [node[name] for node in nodes]


def loads():
    return [{**node, **node["load"]} for node in report("balance")["nodes"]]


def check_even(nodes):
    for name in ("replicas", "leaders"):
        check(max(column(nodes, name)) - min(column(nodes, name)) <= 1, f"uneven {name}: {nodes}")


wait_until = waiter(polls=600, interval_s=0.1, error=lambda text: check(False, text))


class Load:
    """Produces consecutive numbers until it is stopped."""

    def __init__(self):
        self.process = subprocess.Popen([program, "produce", "orders"], stdin=subprocess.PIPE, text=True)
        self.stops = threading.Event()
        self.count = 0
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.stops.wait(0.01):
            self.process.stdin.write("".join(f"{self.count + i}\n" for i in range(20)))
            self.process.stdin.flush()
            self.count += 20

    def stop_and_verify(self):
        self.stops.set()
        self.thread.join()
        self.process.stdin.close()
        check(self.process.wait(timeout=200) == 0, "the producer failed")
        found = sorted(map(int, flotilla("consume orders --from beginning --exit-at-end").split()))
        check(found == list(range(self.count)), f"produced {self.count} records, but consumed {len(found)}")


def test_paused_balancer_only_previews():
    flotilla("cluster balance pause")
    local("add")
    local("add")
    check(report("moves --wait")["paused"], "the report omits the pause")
    preview = report("balance --dry-run")
    check(column(column(preview["nodes"], "load"), "replicas")[3:] == [0, 0], f"replicas moved during the pause: {preview}")
    planned = column(preview["nodes"], "planned")
    check_even(planned)
    copies = sum(len(set(move["to"]) - set(move["from"])) for move in preview["plan"])
    check(copies == sum(column(planned, "replicas")[3:]), f"the plan copies more than it must: {preview}")
    check(any(move["vhost"] and move["name"] == "jobs" for move in preview["plan"]), f"the plan names no queue: {preview}")
    check("queue jobs/" in flotilla("cluster balance --dry-run"), "the table names no queue")
    return planned


def test_resumed_balancer_follows_preview_within_limit(planned):
    flotilla("cluster balance resume")
    seen = 0
    while (state := report("moves"))["state"] != "idle":
        receivers = [node for move in state["moves"] for node in set(move["to"]) - set(move["from"])]
        check(all(receivers.count(node) <= 2 for node in receivers), f"too many moves: {state}")
        seen += len(receivers)
    check(seen > 0, "no move was ever listed")
    nodes = loads()
    check(column(nodes, "replicas") == column(planned, "replicas"), f"{nodes} differs from {planned}")
    check_even(nodes)
    check(all(column(nodes, "bytes")) and all(column(nodes, "disk_used_bytes")), f"sizes are missing: {nodes}")


def test_node_that_stays_down_is_refilled_despite_pause():
    flotilla("cluster balance pause")
    local("kill 1")
    wait_until(lambda: loads()[0]["replicas"] == 0, "the refill of node 1")
    state = report("moves --wait")
    check(state["waits_for"] == "node 1 is down" and state["unrepairable"] == 0, f"unexpected state: {state}")
    flotilla("cluster balance resume")
    local("restart 1")
    wait_until(lambda: report("moves")["waits_for"] == "", "the return of node 1")
    flotilla("cluster moves --wait")
    check_even(loads())


def test_lowered_factor_of_internal_topic_stays():
    flotilla("topic alter __consumer_offsets --replicas 1")
    flotilla("cluster moves --wait")
    total = sum(column(loads(), "replicas"))
    check(total == 3 * (40 + 3) + 2, f"the cluster has {total} replicas")


def test_pinned_partitions_regain_their_sizes_after_shrink():
    flotilla("topic create pinned --assignment 5,4,3,2,1/1,2,3,4,5")
    flotilla("partition move pinned 1 --to 1,2")
    flotilla("cluster decommission 5 --shrink")
    local("add")

    def replicas():
        return column(json.loads(flotilla("partition list pinned --json"))["items"], "replicas")

    wait_until(lambda: replicas()[0] == [4, 3, 2, 1, 6], "the growth of the pinned partition")
    flotilla("cluster moves --wait")
    check(replicas()[1] == [1, 2], f"the partition that was reduced by hand has changed: {replicas()}")


local("start --nodes 3 --node-option --replica-refill-delay=3s --node-option --offsets-partitions=2")
load = None
try:
    ports = column(json.load(open(f"{directory}/c/cluster.json"))["nodes"], "client_port")
    os.environ["FLOTILLA_BOOTSTRAP"] = ",".join(f"127.0.0.1:{port}" for port in ports)
    flotilla("topic create orders --partitions 40")
    flotilla("queue create jobs --partitions 3")
    flotilla("cluster balance stop", status=2)
    check("would change nothing" in flotilla("cluster balance --dry-run"), "a new cluster is not balanced")
    load = Load()
    test_resumed_balancer_follows_preview_within_limit(test_paused_balancer_only_previews())
    test_node_that_stays_down_is_refilled_despite_pause()
    load.stop_and_verify()
    test_lowered_factor_of_internal_topic_stays()
    test_pinned_partitions_regain_their_sizes_after_shrink()
finally:
    if load is not None:
        load.process.kill()
    subprocess.run([program, "local", "stop", "--now", "--dir", f"{directory}/c"], capture_output=True)
shutil.rmtree(directory)
print("the balancer works")
