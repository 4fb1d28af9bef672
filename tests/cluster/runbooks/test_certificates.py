#!/usr/bin/env python3
"""test_certificates.py BUILD_DIR [TEST...]: certificates of `flotilla init` that expire or break; see support/runbook.py."""
import contextlib
import json
import os
import signal
import subprocess
import tempfile

from support.cases import run_cases
from support.ports import free_range
from support.runbook import Clients, Rehearsal, wait_until

NODES = (1, 2, 3)
RENEW = "flotilla cert renew"


class SecureRehearsal(Rehearsal):
    """The nodes run from the directory that `flotilla init` wrote, so the advice to copy files needs no step."""

    def __init__(self):
        self.environment = {**os.environ, "FLOTILLA_CONTEXT": os.path.abspath("flotilla-cluster/admin/context.json")}
        self.clients, self.expected, self.nodes = Clients(self), set(), []
        base = free_range(100)
        peers = ",".join(f"{n}@127.0.0.1:{base + n}" for n in NODES)
        listeners = (f"--{kind}-port {base + 10 * i}" for i, kind in enumerate(("client", "kafka", "http", "amqp"), 1))
        self.shell(f"flotilla init --peers {peers} {' '.join(listeners)}")

    def start(self, options):
        for n in NODES:
            with open(f"log-{n}", "w") as log:
                self.nodes.append(subprocess.Popen(["flotillad", "--config", f"flotilla-cluster/node-{n}/flotilla.yaml", "--cores=1", *options],
                                                   stdout=log, stderr=log))
        wait_until(lambda: self.report("status").get("healthy"), "the nodes do not start")

    def stop(self):
        for node in self.nodes:
            node.kill()
            node.wait()

    def expect_everywhere(self, code, *phrases):
        """Waits until both the status and the alerts report the code for every node."""
        def reporters():
            lists = self.report("status").get("problems", []), self.report("alerts").get("items", [])
            return [{f.get("node") for f in findings if f["code"] == code} for findings in lists]

        wait_until(lambda: reporters() == [set(NODES)] * 2, lambda: f"{code} is reported for {reporters()}")
        return self.expect(code, *phrases)

    def doctor(self):
        lines = self.shell("flotilla doctor --config flotilla-cluster/node-1/flotilla.yaml --json", check=False).splitlines()
        return json.dumps([f for f in map(json.loads, filter(lambda line: line.startswith("{"), lines)) if f["check"] == "security"])


@contextlib.contextmanager
def secure_rehearsal(preparation="", *options):
    """`preparation` is a script that runs between `flotilla init` and the start of the nodes."""
    with tempfile.TemporaryDirectory() as scratch, contextlib.ExitStack() as cleanup:
        os.chdir(scratch)
        cleanup.callback(os.chdir, "/")
        r = SecureRehearsal()
        r.shell(f"set -e\n{preparation}")
        cleanup.callback(r.stop)
        r.start(options)
        with r.under_clients():
            yield r
        assert "not due for renewal" in r.doctor(), r.doctor()


def test_certificates_near_their_end():
    """The lifetime begins a day ago, so 6 hours are its last fifth."""
    with secure_rehearsal(f"{RENEW} flotilla-cluster --valid 6h") as r:
        text = r.expect_everywhere("certificate_expiring", "a certificate in", "in 5 hours")
        assert r.report("status")["healthy"]
        assert "in 5 hours" in r.doctor() and f"`{RENEW} flotilla-cluster`" in r.doctor(), r.doctor()
        assert "ca.crt" not in r.follow(text, RENEW), "a CA that lasts must stay"


def test_authority_near_its_end():
    with secure_rehearsal("""flotilla cert ca brief --valid 1h
            cd flotilla-cluster && rm -r ca && mv ../brief ca && cp ca/ca.crt admin
            for node in node-*; do cp ca/ca.crt ca/ca.crl $node; flotilla cert renew $node/node.crt --ca ca; done
            flotilla cert issue thief --ca ca && flotilla cert revoke thief.crt --ca ca""") as r:
        r.expect_everywhere("revocation_list_due", RENEW)
        r.follow(r.expect_everywhere("certificate_expiry_imminent", "a CA in"), RENEW)
        assert "is revoked" in r.shell(f"{RENEW} flotilla-cluster/thief.crt", check=False), "the new list has lost an entry"


def test_all_certificates_expire():
    """No client can connect to read the status, so doctor has the advice."""
    with secure_rehearsal() as r:
        r.shell(f"{RENEW} flotilla-cluster --valid 10s")
        for node in r.nodes:
            node.send_signal(signal.SIGHUP)
        wait_until(lambda: "expired at" in r.doctor() and not r.report("status").get("healthy"), "the certificates do not expire")
        r.follow(r.doctor(), RENEW)


def test_authority_of_webhooks_expires():
    with secure_rehearsal("flotilla cert ca hooks && flotilla cert ca brief --valid 1s", "--webhook-ca-file", "hooks/ca.crt") as r:
        r.shell("mv hooks/ca.crt current.crt && cp brief/ca.crt hooks")
        r.expect_everywhere("certificate_expired", "webhook-ca-file", "get a new one there")
        assert not r.report("status")["healthy"]
        r.shell("mv current.crt hooks/ca.crt")


def test_key_is_missing():
    with secure_rehearsal() as r:
        r.shell("mv flotilla-cluster/node-2/node.key .")
        r.expect("certificate_reload_failing", "node-2/node.key", "Correct the named file")
        r.shell("mv node.key flotilla-cluster/node-2")


def test_own_certificate_is_revoked():
    with secure_rehearsal() as r:
        r.shell("flotilla cert revoke flotilla-cluster/node-2/node.crt")
        r.shell("for node in flotilla-cluster/node-*; do cp flotilla-cluster/ca/ca.crl $node; done")
        r.follow(r.expect("certificate_revoked"), RENEW)


run_cases(globals())
