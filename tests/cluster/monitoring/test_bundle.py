#!/usr/bin/env python3
"""test_bundle.py BUILD_DIR [CASE...]: tests `flotilla doctor --bundle` on secure clusters."""
import json
import os
import pathlib
import re
import socket
import subprocess
import tarfile
import tempfile

from support import ROOT
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.secure_cluster import connect, is_on_disk, new_access_key
from support.wait import wait_until
from support.webhooks import create, dead_letters

CANARY = "canary00"  # It is valid base64, and too short to pass for a token in a URL.
# This page is generated from the table of settings.
NODE_SETTINGS = dict(re.findall(r"(?m)^\| `([a-z0-9-]+)` \|[^|]*\| ([^|]*) \|[^|]*\|$", (ROOT / "docs/reference/configuration.md").read_text()))
# A new setting of free text must either get a canary or be listed here.
PUBLIC_TEXTS = """cluster-id http-hosts webhook-hosts webhook-ca-file super-users rack oauth-audience oauth-user-claim
                  oauth-user-prefix oauth-roles-claim oauth-roles-prefix oauth-roles-separator oauth-client-id""".split()
NODE_URLS = {"archive": f"s3://bucket/{CANARY}?endpoint=http://127.0.0.1:1", "oauth-issuer": f"https://127.0.0.1:1/{CANARY}",
             "oauth-jwks-url": f"https://127.0.0.1:1/keys?key={CANARY}", "otlp-endpoint": f"http://127.0.0.1:1/{CANARY}"}


def bundle(c, *options):
    """Returns the text of each file, and the reasons for the missing ones."""
    with tempfile.TemporaryDirectory() as directory:
        tool = subprocess.run(["flotilla", "doctor", "--bundle", "--json", *options], env=c.environment, cwd=directory, stdout=subprocess.PIPE)
        summary = json.loads(tool.stdout)
        with tarfile.open(os.path.join(directory, summary["file"])) as archive:
            files = {member.name.split("/", 1)[1]: archive.extractfile(member).read().decode() for member in archive}
    assert json.loads(files["missing.json"]) == summary["missing"] and tool.returncode == bool(summary["missing"])
    return files, summary["missing"]


def check_nodes(c, present, *options):
    files, missing = bundle(c, *options)
    assert [f"node-{node}" not in missing for node in "123"] == [node in present for node in "123"], missing
    for node in present:
        assert json.loads(files[f"node-{node}/settings.json"])["node-id"] == node
        assert "\nflotilla_" in files[f"node-{node}/metrics.txt"]
        assert set(re.findall(r"(?m)^time=\S+ level=\w+ node=(\d+(?: core=1)?)", files[f"node-{node}/log.txt"])) == {node, node + " core=1"}
    assert "orders" in files["topics.json"]
    return missing


def isolate(c, node, login):
    """Restarts the node without its peer credentials, so that the others reject it and it never becomes ready."""
    c.local("kill", node)
    environment = dict(os.environ, FLOTILLA_PEER_SECURITY="off", **{f"FLOTILLA_PEER_{kind}_FILE": "" for kind in ("CERT", "KEY", "CA")})
    with subprocess.Popen(["flotilla", "local", "restart", node, "--dir", c.directory], env=environment) as restart:
        wait_until(lambda: f"node={node} core=1" in bundle(c, *login)[0].get(f"node-{node}/log.txt", ""))
        restart.kill()


def test_every_reachable_node_and_core_is_collected():
    with cluster("--secure", "--cores", "2", STABLE_LEADERS, "--node-option=--super-users=admin;CN=root") as c:
        c.tool("topic", "create", "orders")
        wait_until(lambda: not check_nodes(c, "123"))
        with c.frozen(1):
            check_nodes(c, "23")
        # A node that has restarted without a majority accepts only the certificate of a super user.
        c.tool("cert", "issue", "root", "--ca", c.directory + "/security/ca", "-o", c.directory + "/root")
        login = "--cert-file", c.directory + "/root.crt", "--key-file", c.directory + "/root.key"
        isolate(c, "3", login)
        assert "limits.json" in check_nodes(c, "123", *login)
        files, missing = bundle(c, *login, "--timeout", "3s", "-b", c.environment["FLOTILLA_BOOTSTRAP"].split(",")[2])
        assert "node-3/log.txt" in files and {"topics.json", "queues.json", "policies.json"} <= set(missing), missing
        c.local("kill", "1")
        c.local("kill", "3")
        wait_until(lambda: json.loads(c.tool("api", "getCluster"))["controller"] == 0)
        check_nodes(c, "2")


def plant_in_definitions(c, api):
    create(api, "plain")
    names = api("GET", "/queues/plain")["effective_settings"]
    settings = {name: "whsec_" + CANARY * 4 for name in names if re.search("secret|password|token", name)}
    assert "webhook-secret" in settings
    for queue, rest in ("path", "/"), ("query", "?token="):
        urls = {name: f"http://127.0.0.1:1{rest}{CANARY}" for name in names if name.endswith("url")}
        create(api, queue, CANARY, max_attempts="1", **settings, **urls, **{"label.token": CANARY})
        dead_letters(api, queue, 1)
    api("POST", "/topics", {"name": "orders", "settings": {"label.token": CANARY}})
    c.tool("api", "createUser", "name=ann", f"password={CANARY}")


def plant_in_messages(c, api):
    message = {"key": CANARY, "value": CANARY, "headers": {CANARY: CANARY, "correlation-id": CANARY}}
    api("POST", "/topics/orders/records", message)
    api("POST", "/queues/plain/messages", message)
    receipt = api("POST", "/queues/plain/receive", {"wait_ms": 10000})["messages"][0]["receipt"]
    api("POST", "/queues/plain/settle", {"receipt": receipt, "outcome": "dead", "error": CANARY})
    dead_letters(api, "plain", 1)
    api("POST", "/queues/plain/messages", message)
    c.tool("queue", "work", "plain", "--count", "1", "--", "sh", "-c", "cat >&2; exit 1")
    assert api("GET", "/queues/plain")["last_error"] == CANARY
    c.tool("acl", "grant", "ann", "--operation", "describe", "--queue", "plain")
    pathlib.Path(password_file := c.directory + "/ann").touch(0o600)
    pathlib.Path(password_file).write_text(CANARY)
    described = json.loads(c.tool("queue", "describe", "plain", "--json", "--user", "ann", "--password-file", password_file))
    assert described["retried"] == 1 and "last_error" not in described, "the error needs the right to read"
    # The node logs the routing key of the first message, and the invalid header of the second.
    port = next(item["port"] for item in api("GET", "/cluster")["nodes"][0]["listeners"] if item["protocol"] == "stomp")
    password = pathlib.Path(c.environment["FLOTILLA_PASSWORD_FILE"]).read_text().strip()
    with api.tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="127.0.0.1") as stomp:
        for frame in (f"CONNECT\naccept-version:1.2\nhost:/\nlogin:admin\npasscode:{password}",
                      f"SEND\ndestination:/exchange/amq.direct/\"{CANARY}\nreceipt:1", f"SEND\ndestination:/queue/plain\ntransaction:{CANARY}"):
            stomp.sendall(frame.encode() + b"\n\n\0")
            stomp.recv(4096)
    wait_until(lambda: is_on_disk(c, f"routing key '\\\"{CANARY}"))
    wait_until(lambda: {"messages_unroutable", "dead_letters"} <= {alert["code"] for alert in api("GET", "/alerts")["items"]})
    return password


def secrets_in_files(settings):
    """Returns the long words of every file that a setting names, such as keys and password verifiers."""
    paths = [pathlib.Path(value) for name, value in settings.items() if name.endswith("-file") and value]
    return [word for path in paths for word in re.findall(r"[\w+/]{20,}", path.read_text())]


def test_no_secret_or_message_is_collected():
    assert {name for name, kind in NODE_SETTINGS.items() if kind.startswith("text")} == {*PUBLIC_TEXTS, *NODE_URLS}
    with tempfile.TemporaryDirectory() as directory:
        settings = {**NODE_URLS, "webhook-hosts": "127.0.0.1:*", "oauth-audience": "a", "oauth-client-id": "c"}
        for name, text in {"oauth-client-secret-file": CANARY, "archive-key-file": os.urandom(32).hex(), "peer-secret-file": os.urandom(32).hex(),
                           "archive-credentials-file": f"[default]\naws_access_key_id={CANARY}\naws_secret_access_key={CANARY}"}.items():
            settings[name] = path = pathlib.Path(directory, name)
            path.touch(0o600)
            path.write_text(text + "\n")
        with cluster("--secure", "--nodes", "1", *(f"--node-option=--{name}={value}" for name, value in settings.items())) as c:
            api = connect(c)
            plant_in_definitions(c, api)
            secrets = [CANARY, plant_in_messages(c, api), new_access_key(c)[1]]
            files, missing = bundle(c)
            shown = json.loads(files["node-1/settings.json"])
            secrets += secrets_in_files(shown)
    assert not missing and set(shown) == set(NODE_SETTINGS), (missing, set(shown) ^ set(NODE_SETTINGS))
    assert all(shown[name] for name in shown if re.search("(secret|key|credentials|users)-file", name)), "a secret has no canary"
    assert (shown["heartbeat"], shown["archive"], shown["access-control"]) == ("100ms", "s3://bucket/...", "enforce")
    assert "http://127.0.0.1:1/..." in files["queues.json"] and 'detail="" suppressed' in files["node-1/log.txt"]
    leaks = [(name, line) for name, text in files.items() for line in text.splitlines() if any(secret in line for secret in secrets)]
    assert not leaks, leaks


if __name__ == "__main__":
    run_cases(globals())
