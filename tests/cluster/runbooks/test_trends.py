#!/usr/bin/env python3
"""test_trends.py BUILD_DIR [TEST...]: faults that lead to an outage if they are left alone; see support/runbook.py."""
import http.server
import json
import os
import resource
import subprocess
import threading
import time

from support.cases import BUILD, run_cases
from support.impostor import send_garbage_as_peer
from support.runbook import rehearsal, wait_until


def test_descriptors_run_out():
    with rehearsal() as r:
        pid = r.pid(2)
        used, (_, hard_limit) = len(os.listdir(f"/proc/{pid}/fd")), resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (used + used // 10, hard_limit))
        r.expect("descriptors_low", "Raise the limit of open files", "restart the node")
        r.local("restart", "2")


def test_container_gets_less_memory():
    with rehearsal("--nodes", "1") as r:
        limit = f"{r.scratch}/limit"
        r.restart(1, LD_PRELOAD=f"{BUILD}/memory_fault.so", MEMORY_FAULT_TRIGGER=limit)
        r.shell(f"awk '/^RssAnon:/ {{print $2 * 1024}}' /proc/{r.pid(1)}/status >{limit}")
        r.expect("memory_high", "Add memory")
        os.unlink(limit)


def test_another_program_reaches_the_peer_port():
    with rehearsal(lasting=["peer_messages_corrupt"]) as r:
        with open(f"{r.directory}/cluster.json") as file:
            cluster_id = json.load(file)["cluster_id"].encode()
        r.local("kill", "3")
        r.expect("node_down", "Start the node")
        send_garbage_as_peer(1, r.ports(1)["peer_port"], cluster_id, peer=3)
        r.expect("peer_messages_corrupt", "only nodes can reach the peer port")
        r.restart(3)


def test_breaker_trips():
    with rehearsal() as r:
        r.shell("flotilla queue create jobs --breaker 0 --breaker-window 1 && flotilla queue send jobs 1")
        r.shell("flotilla queue receive jobs --outcome reject && flotilla queue send jobs 2")
        text = r.expect("breaker_tripped")
        r.follow(text, "flotilla queue dead list")
        r.follow(text, "flotilla queue resume")
        assert r.tool("queue", "receive", "jobs").split() == ["2"]


def test_retention_overtakes_a_queue():
    with rehearsal("--node-option", "--retention-check=100ms", lasting=["messages_lost"]) as r:
        r.shell("flotilla topic create brief --partitions 1 --config retention.ms=1 --config segment.ms=1")
        r.shell("flotilla queue create jobs --topic brief --hold false")

        def loses():
            r.tool("produce", "brief", "lost")
            return any(f["code"] == "messages_lost" for f in r.findings())

        wait_until(loses, "no message is lost")
        r.follow(r.expect("messages_lost"), "flotilla queue alter")
        r.tool("produce", "brief", "kept")
        time.sleep(2)
        assert "kept" in r.tool("queue", "receive", "jobs", "--count", "0", "--timeout", "1s")


def test_worker_hangs_at_a_key():
    with rehearsal() as r:
        r.tool("queue", "create", "jobs", "--order", "key")
        r.tool("queue", "send", "jobs", "--key", "one", input="x\n" * 66000)
        worker = subprocess.Popen("flotilla queue work jobs --concurrency 2 -- tail -f /dev/null".split(), env=r.environment,
                                  stderr=subprocess.DEVNULL)
        try:
            assert "127.0.0.1" in r.follow(r.expect("queue_state_full", "repair or restart them"), "flotilla queue consumers")
        finally:
            while worker.poll() is None:  # The second signal kills the worker's command.
                worker.terminate()
                time.sleep(0.1)
        assert len(r.tool("queue", "receive", "jobs", "--count", "2000").split()) == 2000


def test_replica_moves_to_a_dead_node():
    with rehearsal() as r:
        r.tool("topic", "create", "moving", "--assignment", "1,2")
        r.local("kill", "3")
        r.tool("partition", "move", "moving", "0", "--to", "1,2,3", "--no-wait")
        assert "node 3 is down" in r.follow(r.expect("replica_move_stuck"), "flotilla cluster moves")
        r.local("restart", "3")


def test_compaction_has_no_space():
    with rehearsal("--node-option", "--cleaner-check=100ms", lasting=["compaction_failing"]) as r:
        trigger = f"{r.scratch}/disk"
        r.shell(f"printf 'full .log.new' >{trigger}")
        r.restart(3, LD_PRELOAD=f"{BUILD}/disk_fault.so", DISK_FAULT_TRIGGER=trigger)
        r.shell("flotilla topic create table --assignment 3 --config cleanup.policy=compact --config max.compaction.lag.ms=100")
        r.tool("produce", "table", "--key-separator", ":", input="key:old\nkey:new\n")
        r.expect("compaction_failing", "free space")
        os.unlink(trigger)
        wait_until(lambda: r.tool("consume", "table", "--from", "beginning", "--exit-at-end").split() == ["new"], "no compaction")


def test_audit_log_is_unwritable():
    with rehearsal("--nodes", "1", "--node-option", "--access-control=permissive", "--node-option", "--audit-log-file={}/audit.log",
                   lasting=["audit_incomplete"]) as r:
        log = f"{r.scratch}/audit.log"
        r.shell(f"ln -sf {r.scratch}/missing/audit.log {log} && flotilla topic create during")
        r.expect("audit_incomplete", "permissions of audit-log-file")
        r.shell(f"rm {log} && flotilla topic create afterwards")
        wait_until(lambda: "afterwards" in r.shell(f"cat {log}", check=False), "the audit log stays empty")


class Issuer(http.server.BaseHTTPRequestHandler):
    """Serves the generator of P-256 as its public key."""
    KEY = {"kty": "EC", "crv": "P-256", "kid": "1", "x": "axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY",
           "y": "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}
    is_up = False

    def do_GET(self):
        self.send_response(200 if self.is_up else 503)
        self.end_headers()
        self.wfile.write(json.dumps({"keys": [self.KEY]}).encode())

    def log_message(self, *_):
        pass


def test_issuer_is_down():
    server = http.server.HTTPServer(("127.0.0.1", 0), Issuer)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    settings = "access-control=permissive", "oauth-issuer=test", "oauth-audience=flotilla", f"oauth-jwks-url=http://127.0.0.1:{server.server_port}/"
    with rehearsal("--nodes", "1", *(word for setting in settings for word in ("--node-option", f"--{setting}"))) as r:
        r.expect("issuer_unreachable", "Repair the issuer")
        Issuer.is_up = True


run_cases(globals())
