#!/usr/bin/env python3
"""test_webhooks.py BUILD_DIR [CASE...]: tests webhooks, stored results and callbacks on one node."""
import base64
import concurrent.futures
import hmac
import http.server
import os
import subprocess
import threading

from test_http_api import Client, cluster, eventually, run_cases


def new_secret():
    return "whsec_" + base64.b64encode(os.urandom(32)).decode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.requests.append((body, self.headers))
        status, headers = self.server.respond(body, int(self.headers["flotilla-attempt"]))
        self.send_response(status)
        for header in {"Content-Length": 0, **headers}.items():
            self.send_header(*header)
        self.end_headers()
        while "Content-Length" in headers:  # Until the node disconnects.
            self.wfile.write(bytes(65536))

    def log_message(self, *arguments):
        pass


class Endpoint(http.server.ThreadingHTTPServer):
    """Records its requests. `respond` gets the body and the attempt, and returns the status and headers."""
    request_queue_size = 128

    def __init__(self, respond=lambda body, attempt: (204, {}), tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.socket = tls.wrap_socket(self.socket, server_side=True) if tls else self.socket
        self.respond, self.requests = respond, []
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/hook"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, address):
        pass  # The tests make the node abandon requests.

    def attempts(self, body):
        return [headers for other, headers in self.requests if other == body]

    def check_signatures(self, secret):
        for body, headers in self.requests:
            content = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{body}".encode()
            digest = hmac.digest(base64.b64decode(secret[len("whsec_"):]), content, "sha256")
            assert "v1," + base64.b64encode(digest).decode() in headers["webhook-signature"].split()


def headers_of(message):
    return {header["name"]: header.get("value") for header in message["headers"]}


def messages(api, queue):
    return api("GET", f"/queues/{queue}/messages")["messages"]


def dead_letters(api, queue, count):
    """Returns the error text of each body."""
    eventually(lambda: api.send("GET", f"/v1/queues/{queue}.dead")[0] == 200 and len(messages(api, queue + ".dead")) == count)
    return {m["value"]: headers_of(m)["flotilla-dead-error"] for m in messages(api, queue + ".dead")}


def create(api, queue, *bodies, **settings):
    api("PUT", f"/queues/{queue}", {"settings": {name.replace("_", "-"): value for name, value in settings.items()}})
    for body in bodies:
        api("POST", f"/queues/{queue}/messages", {"value": body})


def take_request(api, queue):
    """Acknowledges a request, and returns the path to which its reply is published."""
    message, = api("POST", f"/queues/{queue}/receive", {"wait_ms": 10000, "limit": 1})["messages"]
    api("POST", f"/queues/{queue}/settle", {"receipt": message["receipt"], "outcome": "done"})
    return f"/queues/{headers_of(message)['reply-to'].replace('/', '%2F')}/messages"


def check_responses_settle_messages(c, api):
    def respond(body, attempt):
        return {"flaky": (503 if attempt < 3 else 200, {}), "down": (500, {}), "bad": (422, {}), "": (204, {}),
                "moved": (307, {"Location": "/other"}), "later": (429, {"Retry-After": 600}),
                "endless": (200, {"Content-Length": 1 << 50})}[body]

    endpoint, secrets = Endpoint(respond), [new_secret(), new_secret()]
    attempts = {"later": 1, "flaky": 3, "down": 3, "bad": 1, "": 1, "moved": 1, "endless": 1}
    create(api, "q", *attempts, webhook_url=endpoint.url, webhook_secret=",".join(secrets), webhook_timeout="15m",
           backoff_min="1ms", max_attempts="3")
    errors = dead_letters(api, "q", 3)
    assert "500" in errors["down"] and "422" in errors["bad"] and "redirects" in errors["moved"], errors
    assert "422" in c.tool("queue", "dead", "list", "q")
    eventually(lambda: [(m["value"], m["state"]) for m in messages(api, "q")] == [("later", "delayed")])
    assert {body: len(endpoint.attempts(body)) for body in attempts} == attempts
    assert len({headers["webhook-id"] for _, headers in endpoint.requests}) == len(attempts)
    for secret in secrets:
        endpoint.check_signatures(secret)
    assert b'flotilla_webhook_attempts_total{result="rejected"} 2' in api.send("GET", "/metrics")[2]


def check_limits(c, api):
    endpoint = Endpoint(lambda body, attempt: threading.Event().wait())
    create(api, "slow", "x", webhook_url=endpoint.url, webhook_timeout="20ms", max_attempts="1")
    assert "Timeout" in dead_letters(api, "slow", 1)["x"]
    create(api, "large", "x" * (2 ** 20 + 1), webhook_url=endpoint.url)
    assert "1 MiB" in dead_letters(api, "large", 1).popitem()[1]
    create(api, "narrow", *"yyy", webhook_url=endpoint.url, webhook_timeout="15m", webhook_concurrency="2")
    eventually(lambda: len(endpoint.attempts("y")) == 2)
    assert [m["state"] for m in messages(api, "narrow")] == ["in_flight", "in_flight", "ready"]
    api("DELETE", "/queues/narrow")
    eventually(lambda: b"flotilla_webhook_requests_in_flight 0" in api.send("GET", "/metrics")[2])
    assert "webhook-hosts" in api("PATCH", "/queues/slow", {"settings": {"webhook-url": "http://10.0.0.1/"}}, 400)["detail"]


def check_hanging_endpoints_do_not_stop_others(c, api):
    hanging, healthy, queues = Endpoint(lambda body, attempt: threading.Event().wait()), Endpoint(), ("h1", "h2")
    for queue in queues:
        create(api, queue)
        c.tool("queue", "send", queue, *[queue] * 64)
        c.tool("queue", "alter", queue, "--webhook-url", hanging.url, "--webhook-timeout", "15m", "--webhook-concurrency", "64")
        eventually(lambda: hanging.attempts(queue))
    create(api, "healthy", *"abc", webhook_url=healthy.url)
    eventually(lambda: len(healthy.requests) == 3)
    for queue in queues:
        api("DELETE", "/queues/" + queue)


def check_queue_for_alerts_can_be_applied(c, api):
    text = f"queues:\n  alerts:\n    topic: __events\n    webhook-url: {Endpoint().url}\n    webhook-secret: {new_secret()}\n"
    assert "1 created" in c.tool("apply", "-f", "-", input=text)
    assert "0 created, 0 changed" in c.tool("apply", "-f", "-", input=text)
    assert "0 created, 0 changed" in c.tool("apply", "-f", "-", input=c.tool("export"))


def check_attached_queue_keeps_its_secret(c, api):
    endpoint, secret, file = Endpoint(), new_secret(), c.directory + "/definitions.yaml"
    api("POST", "/topics", {"name": "t", "partitions": 2})
    create(api, "attached", topic="t", start="earliest", webhook_url=endpoint.url, webhook_secret=secret)
    exported = c.tool("export")
    assert endpoint.url in exported and "secret" not in exported
    shown = [c.tool("queue", "describe", "attached", "--json"), api("GET", "/queues/attached"),
             api("PUT", "/queues/attached", {"settings": {"webhook-secret": new_secret()}}, 409),
             api("PATCH", "/queues/attached", {"settings": {"webhook-secret": secret + "!"}}, 400)]
    for text in (f"queues:\n  new:\n    webhook-url: {endpoint.url}\n    webhook-secret: {secret}\n", exported):
        with open(file, "w") as out:
            out.write(text)
        shown += [c.tool("apply", "-f", file, "--dry-run", "--json"), c.tool("apply", "-f", file)]
    assert secret[6:20] not in str(shown) and "(hidden)" in str(shown)
    for partition in (0, 1):
        api("POST", "/topics/t/records", {"partition": partition, "key": "k", "value": "v", "headers": {"a": "\r\nb: c"}})
    eventually(lambda: len(endpoint.requests) == 2)
    endpoint.check_signatures(secret)
    assert all((h["flotilla-key"], h["flotilla-header-a"]) == ("k", "%0D%0Ab: c") for h in endpoint.attempts("v"))


def check_results(c, api):
    create(api, "jobs")
    accepted = api("POST", "/queues/jobs/requests", {"value": "x"})
    assert api.response_headers["Location"] == accepted["url"]
    path, reply_path = accepted["url"][len("/v1"):], take_request(api, "jobs")
    assert api("GET", path + "?wait_ms=20") == accepted and accepted["state"] == "pending"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        poll = pool.submit(Client(api.address), "GET", path + "?wait_ms=10000")
        for value in ("first", "second"):
            api("POST", reply_path, {"value": value})
    assert poll.result() == api("GET", path) and poll.result()["reply"]["value"] == "first"
    api("GET", path[:-1], status=404)

    brief = api("POST", "/queues/jobs/requests", {"result_ttl_ms": 1})["url"][len("/v1"):]
    assert "expired" in api("GET", brief + "?wait_ms=10000", status=404)["detail"]
    api("POST", "/queues/jobs/requests", {"headers": {"reply-to": "x"}}, 400)
    api("POST", "/queues/none/requests", {}, 404)


def check_repeated_request_gets_the_first_result(c, api):
    def submit(key, status=None, **body):
        return api("POST", "/queues/once/requests", body, status, {"Idempotency-Key": key})

    create(api, "once")
    accepted = [submit("a"), submit("a")]
    api("POST", take_request(api, "once"), {"value": "paid"})
    accepted.append(submit("a"))
    assert [a["duplicate"] for a in accepted] == [False, True, True] and not messages(api, "once")
    for a in accepted:
        assert a["id"] == accepted[0]["id"] and api("GET", a["url"][len("/v1"):])["reply"]["value"] == "paid"
    assert not submit("b")["duplicate"] and api("GET", submit("b")["url"][len("/v1"):])["state"] == "pending"
    submit("c", 400, headers={"message-id": "c"})


def check_callbacks(c, api):
    endpoint, secret = Endpoint(), new_secret()
    create(api, "upper")
    assert "callback-secret" in api("POST", "/queues/upper/requests", {"callback_url": endpoint.url}, 400)["detail"]
    c.tool("queue", "alter", "upper", "--callback-secret", secret)
    assert "webhook-hosts" in api("POST", "/queues/upper/requests", {"callback_url": "http://10.0.0.1/"}, 400)["detail"]
    accepted = api("POST", "/queues/upper/requests", {"value": "hello", "callback_url": endpoint.url})
    with subprocess.Popen(["flotilla", "reply", "upper", "--", "tr", "a-z", "A-Z"], env=c.environment) as worker:
        try:
            eventually(lambda: endpoint.requests)
        finally:
            worker.terminate()
    assert endpoint.attempts("HELLO")[0]["webhook-id"] == accepted["id"]
    endpoint.check_signatures(secret)
    reply = api("GET", accepted["url"][len("/v1"):] + "?wait_ms=10000")["reply"]
    assert (reply["value"], headers_of(reply)) == ("HELLO", {"correlation-id": accepted["id"]})


def test_one_node():
    os.environ.update(http_proxy="http://127.0.0.1:1", no_proxy="", NO_PROXY="")  # The node must ignore it.
    with cluster("--nodes", "1") as c:
        for check in [check for name, check in globals().items() if name.startswith("check_")]:
            check(c, Client(c.addresses[0]))


if __name__ == "__main__":
    run_cases(globals())
