#!/usr/bin/env python3
"""test_webhook_faults.py BUILD_DIR [CASE...]: tests webhooks and stored results against failures and attackers, and runs their guides."""
import contextlib
import http.client
import os
import re
import signal
import ssl
import subprocess
import tempfile
import threading
import urllib.parse
from unittest import mock

from support import ROOT
from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.ports import free_port
from support.wait import wait_until
from support.webhooks import Endpoint, create, dead_letters, messages, new_secret, take_request


def leader_of(api, queue):
    return api("GET", f"/queues/{queue}")["leader"]


def check_loss_of_leader(action):
    released = threading.Event()
    endpoint, bodies = Endpoint(lambda body, attempt: released.wait() and (200, {})), [str(n) for n in range(100)]
    with cluster() as c:
        api = Client(c.addresses[0])
        create(api, "q", *bodies, webhook_url=endpoint.url, webhook_timeout="15m")
        wait_until(lambda: len(endpoint.requests) >= 8)
        leader = leader_of(api, "q")
        c.local(action, str(leader))
        released.set()
        api = Client(c.addresses[leader % 3])
        wait_until(lambda: not messages(api, "q"))
    assert len(endpoint.requests) >= len(bodies) + 8
    assert all(len({headers["webhook-id"] for headers in endpoint.attempts(body)}) == 1 for body in bodies)


def test_killed_leader_loses_no_message():
    check_loss_of_leader("kill")


def test_restarted_leader_loses_no_message():
    check_loss_of_leader("restart")


def test_results_survive_node_that_accepted_and_stored_them():
    endpoint = Endpoint(lambda body, attempt: (503 if attempt == 1 else 200, {}))
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        create(nodes[0], "q", callback_secret=new_secret())
        early = nodes[0]("POST", "/queues/q/requests", {})
        nodes[0]("POST", take_request(nodes[0], "q"), {"value": "early"})
        leader = leader_of(nodes[0], "amq.flotilla.results")
        late = nodes.pop(leader - 1)("POST", "/queues/q/requests", {"callback_url": endpoint.url})
        c.local("kill", str(leader))
        nodes[0]("POST", take_request(nodes[0], "q"), {"value": "late"})
        for api in nodes:
            assert [api("GET", r["url"][len("/v1"):])["reply"]["value"] for r in (early, late)] == ["early", "late"]
        wait_until(lambda: [headers["webhook-id"] for headers in endpoint.attempts("late")] == [late["id"]] * 2)


def test_listed_host_reaches_neither_the_cluster_nor_a_metadata_service():
    local, clouds = ["localhost", "0.0.0.0", "127.0.0.2", "[::ffff:127.0.0.1]"], ["169.254.169.254", "[64:ff9b::a9fe:a9fe]", "[fd00:ec2::254]"]
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS=",".join(host + ":*" for host in local + clouds)), cluster() as c:
        api, ports = Client(c.addresses[0]), [int(address.split(":")[1]) for address in c.addresses]
        targets = [f"{host}:{port}" for host, port in zip(local, ports + [ports[0] - 1])] + clouds  # HTTP ports and a peer port
        for number, target in enumerate(targets):
            create(api, f"q{number}", "x", webhook_url=f"http://{target}/v1/topics", max_attempts="1")
        for number, target in enumerate(targets):
            assert ("metadata service" if target in clouds else "a port of this cluster") in dead_letters(api, f"q{number}", 1)["x"], target


def test_wildcard_reaches_no_local_address():
    endpoint = Endpoint()
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS="*:*"), cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        for number, host in enumerate(["localhost", "127.0.0.1", "2130706433", "0x7f.1", "0.0.0.0", "[::ffff:127.0.0.1]"]):
            create(api, f"q{number}", "x", webhook_url=endpoint.url.replace("127.0.0.1", host), max_attempts="1")
            assert "not public" in dead_letters(api, f"q{number}", 1)["x"], host
    assert not endpoint.requests


def tls_endpoint(path):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", path + ".key", "-out", path,
                    "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path, path + ".key")
    return Endpoint(tls=context)


def test_certificates_are_verified():
    with tempfile.TemporaryDirectory() as directory:
        trusted, unknown = tls_endpoint(directory + "/trusted"), tls_endpoint(directory + "/unknown")
        with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_CA_FILE=directory + "/trusted"), cluster("--nodes", "1") as c:
            api = Client(c.addresses[0])
            create(api, "trusted", "x", webhook_url=trusted.url)
            wait_until(lambda: trusted.requests)
            for queue, url in [("unknown", unknown.url), ("misnamed", trusted.url.replace("127.0.0.1", "localhost"))]:
                create(api, queue, "x", webhook_url=url, max_attempts="1")
                assert "certificate" in dead_letters(api, queue, 1)["x"]


def test_listeners_reject_own_webhooks_at_any_address():
    """The endpoint stands for a proxy, or for an address of a node that the others do not know."""
    endpoint = Endpoint()
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        create(api, "q", webhook_url=endpoint.url)
        api("POST", "/queues/q/messages", {"value": "x", "headers": {"flotilla-cluster": "forged"}})
        wait_until(lambda: endpoint.requests)
        (own,) = endpoint.attempts("x")[0].get_all("flotilla-cluster")
        for path in "/livez", "/v1/queues/q/messages", "/subjects":
            assert api.send("POST", path, "{}", {"flotilla-cluster": own})[0] == 403
        sqs = urllib.parse.urlsplit(c.environment["SQS_ENDPOINT"])
        with contextlib.closing(http.client.HTTPConnection(sqs.netloc, timeout=30)) as connection:
            connection.request("POST", "/", "{}", {"flotilla-cluster": own})
            assert b"own webhooks" in connection.getresponse().read()
        api("POST", "/queues/q/messages", {"value": "y"}, headers={"flotilla-cluster": "another"})


def test_rights():
    endpoint, secret = Endpoint(), new_secret()
    with mock.patch.dict(os.environ, FLOTILLA_WEBHOOK_HOSTS="127.0.0.1:*"), cluster("--nodes", "1", "--secure") as c:
        def user(name, queue, *operations):
            c.tool("user", "create", name, "--new-password-file", c.directory + "/password")
            for operation in operations:
                c.tool("acl", "grant", name, "--queue", queue, "--operation", operation)
            return Client(c.addresses[0], ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]), name + ":correct-horse")

        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write("correct-horse")
        caller, worker, owner = user("caller", "q", "create", "alter", "write"), user("worker", "q", "read"), user("owner", "*", "all")
        hook = {"settings": {"webhook-url": endpoint.url, "webhook-secret": secret}}
        caller("PUT", "/queues/q", hook, 403)
        create(caller, "q")
        caller("PATCH", "/queues/q", hook, 403)

        path = caller("POST", "/queues/q/requests", {})["url"][len("/v1"):]
        reply_path = take_request(worker, "q")
        caller("POST", reply_path, {"value": "forged"}, 403)
        worker("POST", reply_path, {"value": "private"})
        assert caller("GET", path)["reply"]["value"] == "private"
        owner("GET", path, status=404)
        owner("GET", "/queues/amq.flotilla.results/messages", status=403)
        owner("PATCH", "/queues/amq.flotilla.results", hook, 403)

        owner("PATCH", "/queues/q", hook)
        caller("POST", "/queues/q/messages", {"value": "x"})
        wait_until(lambda: endpoint.requests)
        wait_until(lambda: subprocess.run(["grep", "-rqIF", "webhook-secret=(hidden)", c.directory]).returncode == 0)
        assert subprocess.run(["grep", "-rIF", secret, c.directory]).returncode == 1


def test_guides():
    script = ""
    for name in ("webhooks", "request-reply"):
        with open(f"{ROOT}/docs/how-to/{name}.md") as file:
            script += "".join(re.findall(r"```sh\n(.*?)```", file.read(), re.S))
    script = script.replace("8088", str(free_port()))
    with cluster() as c, open(c.directory + "/output", "a+") as output:
        def has_printed(pattern):
            output.seek(0)
            return re.search(pattern, output.read())

        shell = subprocess.Popen(["bash", "-ec", script], env=c.environment, cwd=ROOT, stdout=output, start_new_session=True)
        try:
            assert shell.wait() == 0
            wait_until(lambda: has_printed("shipping: order 17") and has_printed('"value":"HELLO"'))
            c.local("kill", "3")
            wait_until(lambda: has_printed(r"(?i)alerts: {.*node.?down"))
        finally:
            os.killpg(shell.pid, signal.SIGTERM)


if __name__ == "__main__":
    run_cases(globals())
