#!/usr/bin/env python3
"""test_drill.py BUILD_DIR [CASE...]: runs `flotilla drill` while a local cluster is broken."""
import contextlib
import json
import os
import pty
import re
import signal
import socket
import subprocess
import time

from support import ROOT
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.wait import wait_until

GUIDE = ROOT / "docs/how-to/drill.md"


def ask(c, *arguments):
    return json.loads(c.tool(*arguments, "--json"))


def local(c, action, *nodes):
    for node in nodes:
        c.local(action, str(node))


def leftovers(c):
    return [item["name"] for kind in ("topic", "queue", "group") for item in ask(c, kind, "list")["items"]
            if item["name"].startswith("drill.")]


class Drill:
    def __init__(self, c, process):
        self.c, self.process = c, process
        line = process.stderr.readline()
        assert "temporary topic" in line, line + process.stderr.read()
        self.topic = re.search(r"drill\.\w+", line)[0]

    def partition(self):
        return ask(self.c, "topic", "describe", self.topic)["partition_details"][0]

    def await_records(self):
        wait_until(lambda: "end_offset" in self.partition(), timeout_s=60)
        goal = self.partition()["end_offset"] + 100
        wait_until(lambda: self.partition().get("end_offset", 0) > goal, timeout_s=60)

    def end(self, status):
        self.process.send_signal(signal.SIGINT)
        output, self.errors = self.process.communicate(timeout=180)
        assert self.process.returncode == status, (self.process.returncode, output, self.errors)
        return json.loads(output)


@contextlib.contextmanager
def drill(c, *options):
    with subprocess.Popen(["flotilla", "drill", "--json", "--rate", "500", *options], env=c.environment, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            d = Drill(c, process)
            d.await_records()
            yield d
        finally:
            process.kill()


def lose_the_leaders_tail(acks, status):
    with cluster(STABLE_LEADERS) as c, drill(c, "--acks", acks, "--partitions", "1") as d:
        leader = d.partition()["leader"]
        followers = {1, 2, 3} - {leader}
        local(c, "pause", *followers)
        time.sleep(0.5)  # The length of the fault.
        # A frozen follower would find the records in its socket when it resumes.
        local(c, "kill", leader, *followers)
        local(c, "restart", *followers)
        d.await_records()
        local(c, "restart", leader)
        result = d.end(status)
        assert leftovers(c) == [], d.errors
        assert result["duplicated"] == result["reordered"] == result["unverified"] == 0, result
        assert result["group"]["skipped"] == result["queue"]["skipped"] == 0, result
        assert result["acknowledged"] - result["lost"] == result["group"]["received"] == result["queue"]["received"], result
        return result


def test_acks_1_loses_records():
    result = lose_the_leaders_tail("1", 4)
    assert result["verdict"] == "failed" and result["lost"] > 0, result


def test_default_acks_lose_nothing_in_the_same_fault():
    result = lose_the_leaders_tail("all", 0)
    assert result["verdict"] == "passed" and result["lost"] == 0, result
    assert any(p["flow"] == "writes" and p["duration_ms"] >= 500 for p in result["pauses"]), result


def test_cluster_that_stays_down_is_unverified_and_the_advice_cleans_up():
    with cluster() as c, drill(c, "--timeout", "5s") as d:
        local(c, "kill", 1, 2, 3)
        result = d.end(3)
        assert (result["verdict"], result["lost"], result["unverified"]) == ("unverified", 0, result["acknowledged"]), result
        assert any(not p["ended"] and p["explanation"] == "the events could not be read" for p in result["pauses"]), result
        local(c, "restart", 1, 2, 3)
        for command in re.findall(r"^  flotilla (.*)", d.errors, re.M):
            wait_until(lambda: subprocess.run(["flotilla", *command.split()], env=c.environment, stdin=subprocess.DEVNULL,
                                              capture_output=True).returncode == 0, timeout_s=60)
        assert leftovers(c) == []


def test_foreign_record_is_no_fault():
    with cluster() as c, drill(c) as d:
        c.tool("produce", d.topic, "not an order")
        assert d.end(0)["altered"] == 0


def test_recreated_topic_is_no_loss_and_is_kept():
    with cluster() as c, drill(c) as d:
        d.process.send_signal(signal.SIGSTOP)
        c.tool("topic", "delete", d.topic, "--discard-messages")
        c.tool("topic", "create", d.topic, "--partitions", "6")
        d.process.send_signal(signal.SIGCONT)
        result = d.end(3)
        assert result["lost"] == 0 and "topic was deleted" in result["reason"], result
        assert leftovers(c) == [d.topic]


def test_hangup_or_lost_output_cleans_up():
    with cluster() as c:
        for make_output, hangups in (pty.openpty, 2), (os.pipe, 0):
            ours, theirs = make_output()
            with subprocess.Popen(["flotilla", "drill", "--rate", "100"], env=c.environment, stdout=theirs, stderr=theirs,
                                  preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)) as process:
                try:
                    os.close(theirs)
                    assert b"Sending" in os.read(ours, 4096)
                    os.close(ours)
                    for _ in range(hangups):
                        process.send_signal(signal.SIGHUP)
                        time.sleep(0.1)  # Signals that are closer count as one.
                    assert process.wait(120) in (0, 3)  # 3 if the load has ended before its first record.
                finally:
                    process.kill()
            assert leftovers(c) == []


def test_signal_ends_a_drill_that_has_created_nothing():
    with socket.create_server(("127.0.0.1", 0)) as server, \
            subprocess.Popen(["flotilla", "drill", "-b", f"127.0.0.1:{server.getsockname()[1]}"]) as process, \
            server.accept()[0]:
        process.terminate()
        assert process.wait(60) == -signal.SIGTERM


def test_retention_bounds_the_disk_and_is_no_loss():
    with cluster("--node-option=--retention-check=100ms") as c, \
            drill(c, "--partitions", "1", "--max-disk", "2MiB", "--rate", "2000") as d:
        wait_until(lambda: d.partition().get("start_offset", 0) > 0, timeout_s=120)
        assert d.partition()["size_bytes"] < 4 << 20
        assert d.end(0)["unverified"] == 0


def test_rights_of_the_guide_suffice():
    def run():
        return subprocess.run(["flotilla", "drill", "--duration", "2s", "--min-pause", "1ms", "--user", "tester",
                               "--password-file", password], env=environment, text=True, capture_output=True)

    with cluster("--secure") as c:
        password = c.directory + "/password"
        environment = {name: value for name, value in c.environment.items()
                       if not re.match("FLOTILLA_(CERT|KEY|USER|PASSWORD|CONTEXT)", name)}
        c.tool("user", "create", "tester", "--generate", "--new-password-file", password)
        *needed, optional = re.findall(r"^    flotilla (acl grant .*)", GUIDE.read_text(), re.M)
        for grant in needed:
            result = run()
            assert result.returncode == 1 and "cannot clean up" not in result.stderr, result
            assert leftovers(c) == []
            c.tool(*grant.split())
        result = run()
        assert result.returncode == 0 and "no right to read events" in result.stdout and result.stderr == "", result
        c.tool(*optional.split())
        result = run()
        assert result.returncode == 0 and "no event explains it" in result.stdout, result
        assert "\033" not in result.stdout and leftovers(c) == []


if __name__ == "__main__":
    run_cases(globals())
