#!/usr/bin/python3
"""test_receivers.py BUILD_DIR [TEST...]: who receives a topic's records, on three secure nodes; see support/runbook.py."""
import base64
import contextlib
import glob
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
import urllib.parse
import urllib.request

from support.cases import run_cases
from support.runbook import rehearsal, wait_until

TOKEN = "a-token-of-the-endpoint"


class Endpoint(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies.add(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def company():
    """Yields a cluster with the topic orders. `url` is an endpoint, and `posted` the set of the bodies that it has received."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Endpoint) as server, \
            rehearsal("--secure", "--node-option=--webhook-hosts=127.0.0.1:*", "--node-option=--audit-log-file={}/audit.log") as r:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        r.posted = server.bodies = set()
        r.url = f"http://127.0.0.1:{server.server_port}/{TOKEN}"
        r.tool("topic", "create", "orders")
        yield r


def add_user(r, name, *grants):
    """Returns a function that runs a command line as the new user."""
    password = pathlib.Path(r.scratch, name)
    password.unlink(missing_ok=True)
    r.tool("user", "create", name, "--generate", "--new-password-file", password)
    for grant in grants:
        r.tool("acl", "grant", name, *grant.split())
    return lambda line, check=True: subprocess.run(["flotilla", *line.split()], text=True, capture_output=True, check=check, env={
        **r.environment, "FLOTILLA_USER": name, "FLOTILLA_PASSWORD_FILE": password})


def receivers(r):
    return {(route["kind"], route["to"].split(":")[0], route.get("owner"), route["state"])
            for route in json.loads(r.tool("topic", "describe", "orders", "--json"))["receivers"]["items"]}


def delete_as_rabbitmqadmin(r, user):
    url = urllib.parse.urlsplit(r.environment["RABBITMQ_MANAGEMENT_URL"].split(",")[0])
    login = "admin:" + pathlib.Path(r.environment["FLOTILLA_PASSWORD_FILE"]).read_text().strip()
    request = urllib.request.Request(f"https://{url.hostname}:{url.port}/api/users/{user}", method="DELETE",
                                     headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode()})
    tls = ssl.create_default_context(cafile=r.environment["FLOTILLA_CA_FILE"])
    urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)).open(request).close()


def audited(r, *words):
    return any(all(word in line for word in words) for path in glob.glob(f"{r.scratch}/audit.log*") for line in open(path))


def test_team_is_denied_a_topic():
    with company() as r:
        lead = add_user(r, "ada", "--consumer --topic orders")
        r.tool("acl", "delegate", "ada", "--prefix", "shop.")
        first, second = (add_user(r, name, "--consumer --topic orders", "--operation all --queue shop. --group shop. --prefix")
                         for name in ("shop.first", "shop.second"))
        other = add_user(r, "billing", "--consumer --topic orders --queue invoices")
        lead("queue create shop.jobs --topic orders")
        first(f"queue create shop.hook --topic orders --webhook-url {r.url}")
        other("queue create invoices --topic orders")
        r.tool("produce", "orders", "before")
        reads = "queue receive shop.jobs", "consume orders --from beginning --count 1", "consume orders --group shop.g --from beginning --count 1"
        assert [second(line).stdout for line in reads] == ["before\n"] * 3
        wait_until(lambda: "before" in r.posted, "the webhook delivers nothing")
        team = {("group", "shop.g", "Scope:shop."), ("queue", "shop.jobs", "ada"), ("queue", "shop.hook", "shop.first"), ("webhook", "http", "shop.first")}
        outside = {("queue", "invoices", "billing", "running")}
        assert receivers(r) == {(*route, "running") for route in team} | outside
        assert TOKEN not in r.tool("topic", "describe", "orders", "--json")
        partial = other("topic describe orders").stdout
        assert "invoices" in partial and "shop." not in partial and "not shown" in partial, partial

        r.tool("acl", "deny", "Scope:shop.", "--topic", "orders", "--operation", "read")
        r.tool("produce", "orders", "after")
        for line in reads:
            for user in lead, second:
                assert user(line + " --timeout 2s", check=False).returncode != 0, line
        assert other("queue receive invoices --count 2").stdout.split() in (["before", "after"], ["after", "before"])
        assert receivers(r) == {(*route, "stopped") for route in team} | outside
        print(r.tool("topic", "describe", "orders"))
        assert "shop.hook" in r.follow(r.expect("route_stopped", "team"), "flotilla route list")
        assert "after" not in r.posted

        r.tool("acl", "revoke", "Scope:shop.", "--deny")
        assert second("queue receive shop.jobs").stdout == "after\n"
        wait_until(lambda: "after" in r.posted, "the webhook stays stopped")


def test_owner_of_a_webhook_leaves():
    with company() as r:
        rights = "--consumer --topic orders --exchange news --queue hook --queue jobs --queue mails",
        r.tool("api", "putExchange", "exchange=news", "type=x-sns")
        leaver, worker = add_user(r, "leaver", *rights), add_user(r, "worker", *rights)
        for line in (f"queue create hook --topic orders --webhook-url {r.url}", "queue create jobs --topic orders", "queue create mails",
                     "exchange bind news mails"):
            leaver(line)
        preview = r.tool("user", "delete", "leaver", "--dry-run")
        print(preview)
        assert "queue hook" in preview and "queue mails" in preview and "jobs" not in preview and TOKEN not in preview

        delete_as_rabbitmqadmin(r, "leaver")
        wait_until(lambda: audited(r, "delete-user", "webhook of queue hook", "to queue mails"), "the audit log names no routes")
        add_user(r, "leaver")
        r.tool("produce", "orders", "order")
        r.tool("exchange", "publish", "news", "news-item")
        assert worker("queue receive jobs").stdout == "order\n"
        r.restart(json.loads(r.tool("cluster", "status", "--json"))["controller"])
        assert "leaver" in r.follow(r.expect("route_stopped", "has been deleted", "Adopt"), "flotilla route list")
        assert not r.posted and not worker("queue receive mails --timeout 1s", check=False).stdout

        stranger = add_user(r, "stranger", "--operation describe --queue * --exchange *")
        assert stranger("route adopt hook", check=False).returncode != 0
        assert worker("route adopt --owner leaver").stdout.count("adopted") == 2
        wait_until(lambda: r.posted == {"order"}, "the webhook stays stopped")
        assert "news-item" in worker("queue receive mails --timeout 60s").stdout
        assert ("webhook", "http", "worker", "running") in receivers(r)
        for operation in "adopt-webhook", "adopt-subscription":
            wait_until(lambda: audited(r, operation, "worker", "former_owner=leaver"), f"the audit log lacks {operation}")


if __name__ == "__main__":
    run_cases(globals())
