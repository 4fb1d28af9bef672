#!/usr/bin/env python3
"""test_audit_log.py BUILD_DIR [CASE...]: tests the audit log's file, syslog socket and topic on three nodes with two cores each."""
import collections
import contextlib
import glob
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import tempfile
import threading

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until


class Syslog:
    """A daemon that can be stopped and started."""

    def __init__(self, path):
        self.path, self.events, self.reads = path, [], threading.Event()
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(path)
        self.reads.set()
        threading.Thread(target=self.receive, daemon=True).start()

    def receive(self):
        while self.reads.wait():
            match = re.fullmatch(rb"<8[456]>1 [-\d]{10}T[:.\d]{12}Z - flotillad-audit(?:-overflow)? - - - ({.*})", self.socket.recv(8192))
            self.events.append(json.loads(match[1]))


class Site:
    def __init__(self, c, syslog):
        self.c, self.syslog = c, syslog
        self.addresses = [f"127.0.0.1:{node['http_port']}" for node in json.loads(c.tool("local", "status", "--json"))["nodes"]]
        self.tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])

    def create_user(self, name, *grants):
        self.c.tool("user", "create", name, "--generate", "--new-password-file", f"{self.c.directory}/{name}.secret")
        for grant in grants:
            self.c.tool("acl", "grant", name, *grant.split())

    def api(self, name, node=1):
        return Client(self.addresses[node - 1], self.tls, name + ":" + pathlib.Path(f"{self.c.directory}/{name}.secret").read_text().strip())

    def fails(self, user, *arguments):
        """Checks that the cluster rejects a command. The user None is the super user."""
        login = ["--user", user, "--password-file", f"{self.c.directory}/{user}.secret"] if user else []
        result = self.c.run_tool(*arguments, *login)
        assert result.returncode == 1, (arguments, result)
        print(result.stderr, end="")
        return result.stderr

    def topic(self):
        return [json.loads(line) for line in self.c.tool("consume", "__audit", "--from", "beginning", "--exit-at-end").splitlines()]

    def files(self, pattern="audit.log*"):
        text = "".join(pathlib.Path(path).read_text() for path in glob.glob(f"{self.c.directory}/node-*/data/{pattern}"))
        return [json.loads(line) for line in text.splitlines() if line.endswith("}")]

    def await_everywhere(self, condition):
        for read in self.files, lambda: self.syslog.events, self.topic:
            wait_until(lambda: condition(read()), timeout_s=60)

    def deny(self, node, name):
        self.api("ann", node)("GET", f"/topics/{name}", status=403)

    def alerts(self):
        return self.c.tool("cluster", "alerts", "--json")


@contextlib.contextmanager
def site(*options, start=("--nodes", "3", "--cores", "2")):
    with tempfile.TemporaryDirectory() as directory:
        syslog = Syslog(directory + "/log")
        settings = "audit-log-destinations=file,syslog,topic", f"audit-syslog-socket={syslog.path}", "audit-syslog-format=rfc5424", *options
        with cluster(*start, "--secure", *(word for setting in settings for word in ("--node-option", "--" + setting))) as c:
            wait_until(lambda: "__audit" in c.tool("topic", "list", "--all", "--json"))
            yield Site(c, syslog)


def has_once(*names):
    def condition(events):
        counts = collections.Counter(e.get("name") for e in events)
        assert all(counts[name] <= 1 for name in names), counts
        return all(counts[name] for name in names)
    return condition


def test_topic_is_protected_and_does_not_feed_on_itself():
    with site() as s:
        s.create_user("ann")
        s.create_user("tenant", "--topic * --operation all", "--queue * --operation all")
        s.create_user("auditor", "--topic __audit --operation read")
        for user in "tenant", "auditor", None:
            s.fails(user, "produce", "__audit", '{"name": "forged"}')
            s.fails(user, "topic", "create", "__audit")
            s.fails(user, "topic", "delete", "__audit", "--yes")
            s.fails(user, "topic", "purge", "__audit", ">", "--yes")
            s.fails(user, "topic", "erase", "__audit", "--offset", "1", "--yes")
            s.fails(user, "topic", "trim", "__audit", "--partition", "0", "--before", "1", "--yes")
        assert "keeps at least 3 replicas" in s.fails(None, "topic", "alter", "__audit", "--replicas", "1")
        for user in "tenant", "auditor":
            s.fails(user, "topic", "alter", "__audit", "--config", "retention.ms=1")
        s.fails("tenant", "consume", "__audit", "--from", "beginning", "--exit-at-end")
        s.fails("tenant", "queue", "create", "tap", "--topic", "__audit")
        s.await_everywhere(lambda events: any((e.get("user"), e.get("verdict"), e.get("name")) == ("tenant", "denied", "__audit") for e in events))

        auditors = [s.api("auditor", node) for node in (1, 2, 3)]
        assert "604800000" in s.c.tool("topic", "describe", "__audit", "--json")
        for api in auditors * 100:
            assert api("GET", "/topics/__audit/partitions/0/records?offset=0&limit=1")["records"]
        for node in 1, 2, 3:
            s.deny(node, f"end-{node}")
        s.await_everywhere(has_once("end-1", "end-2", "end-3"))
        events = s.topic()
        # Each of the six cores records a login and a use or two, in at most two minutes.
        assert sum(e.get("user") == "auditor" and e.get("frontend") == "http" for e in events) <= 48
        assert not any(e.get("name") == "forged" for e in events)
        s.c.tool("queue", "create", "siem", "--topic", "__audit")
        s.deny(1, "queued")
        wait_until(lambda: "queued" in s.c.tool("queue", "peek", "siem", "--json"))


def test_events_survive_a_killed_leader_a_lost_majority_and_a_restart():
    with site() as s:
        s.create_user("ann")
        s.create_user("auditor", "--topic __audit --operation read")
        leader = s.api("auditor")("GET", "/topics/__audit/partitions")["items"][0]["leader"]
        second, last = (node for node in (1, 2, 3) if node != leader)
        s.deny(leader, "before")
        s.await_everywhere(has_once("before"))
        s.c.local("kill", str(leader))
        s.deny(second, "election")
        s.await_everywhere(has_once("before", "election"))

        ann = s.api("ann", last)
        s.c.local("kill", str(second))
        ann("GET", "/topics/alone", status=403)
        wait_until(lambda: has_once("alone")(s.files()) and has_once("alone")(s.syslog.events))
        wait_until(lambda: "destination=topic" in pathlib.Path(f"{s.c.directory}/node-{last}/log").read_text())
        s.c.local("stop")
        assert glob.glob(f"{s.c.directory}/node-{last}/data/**/audit.pending", recursive=True)
        s.c.local("start")
        s.await_everywhere(has_once("before", "election", "alone"))

        def life_cycle(events, node):
            return [e["event"] for e in events if e["node"] == node and e["event"] in ("start", "stop")]
        s.await_everywhere(lambda events: life_cycle(events, leader) == ["start", "start"] and life_cycle(events, last) == ["start", "stop", "start"])
        ids = [e["id"] for e in s.topic()]
        assert len(ids) == len(set(ids))


def test_flood_is_summarized_and_hides_no_other_client_while_syslog_hangs():
    with site("audit-log-bytes=1MiB") as s:
        s.create_user("ann")
        s.create_user("mallory")
        s.deny(1, "earlier")
        s.await_everywhere(has_once("earlier"))
        s.syslog.reads.clear()
        mallory, count = s.api("mallory"), 0
        with contextlib.closing(mallory.connect()) as connection:
            def flood():
                nonlocal count
                for _ in range(500):
                    connection.request("GET", "/v1/topics/" + "x" * 240, headers={**mallory.headers, "User-Agent": "y" * 240})
                    assert (response := connection.getresponse()).read() and response.status == 403
                    count += 1
                s.deny(1, f"during-{count}")
                return any(e["event"] == "dropped" or e["event"] == "overflow" for e in s.files("audit.log")) and count >= 16000
            wait_until(flood, timeout_s=120)
        wait_until(lambda: "audit_incomplete" in s.alerts())
        s.syslog.reads.set()

        names = "earlier", *(f"during-{n}" for n in range(500, count + 1, 500))
        s.await_everywhere(has_once(*names))
        assert has_once(*names)(s.files("audit.log")) and s.files("audit.log.overflow.1")

        def is_accounted_for(events):
            return sum(e.get("count", 1) for e in events if e.get("user") == "mallory" and "denied" in (e.get("verdict"), e.get("kind_verdict")) and e["event"] != "overflow") == count
        wait_until(lambda: is_accounted_for(s.syslog.events) and is_accounted_for(s.topic()), timeout_s=60)
        assert {e["user"] for e in s.syslog.events if e["event"] == "dropped"} == {"mallory"}


def test_standby_writes_its_events_once_it_is_promoted():
    with tempfile.TemporaryDirectory() as shared:
        pathlib.Path(key := shared + "/key").write_text(os.urandom(32).hex())
        start = "--nodes", "1", "--archive", shared + "/archive", "--archive-key-file", key
        with site("archive-interval=1s", start=start) as primary, site(start=start) as standby:
            primary.create_user("ann")
            primary.deny(1, "primary")
            primary.await_everywhere(has_once("primary"))
            standby.c.tool("standby", "start")
            primary.c.tool("standby", "demote")
            subprocess.run(["flotilla", "standby", "promote", "--planned"], env=standby.c.environment, check=True)
            standby.c.environment["FLOTILLA_PASSWORD_FILE"] = primary.c.environment["FLOTILLA_PASSWORD_FILE"]
            wait_until(lambda: any(e.get("operation") == "promote-standby" for e in standby.topic()))
            assert has_once("primary")(standby.topic())


if __name__ == "__main__":
    run_cases(globals())
