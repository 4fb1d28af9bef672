#!/usr/bin/env python3
"""test_webhooks.py BUILD_DIR [CASE...]: tests webhooks, stored results and callbacks on one node."""
import concurrent.futures
import os
import subprocess
import threading

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until
from support.webhooks import Endpoint, create, dead_letters, headers_of, messages, new_secret, take_request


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
    wait_until(lambda: [(m["value"], m["state"]) for m in messages(api, "q")] == [("later", "delayed")])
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
    wait_until(lambda: len(endpoint.attempts("y")) == 2)
    assert [m["state"] for m in messages(api, "narrow")] == ["in_flight", "in_flight", "ready"]
    api("DELETE", "/queues/narrow")
    wait_until(lambda: b"flotilla_webhook_requests_in_flight 0" in api.send("GET", "/metrics")[2])
    assert "webhook-hosts" in api("PATCH", "/queues/slow", {"settings": {"webhook-url": "http://10.0.0.1/"}}, 400)["detail"]


def check_hanging_endpoints_do_not_stop_others(c, api):
    hanging, healthy, queues = Endpoint(lambda body, attempt: threading.Event().wait()), Endpoint(), ("h1", "h2")
    for queue in queues:
        create(api, queue)
        c.tool("queue", "send", queue, *[queue] * 64)
        c.tool("queue", "alter", queue, "--webhook-url", hanging.url, "--webhook-timeout", "15m", "--webhook-concurrency", "64")
        wait_until(lambda: hanging.attempts(queue))
    create(api, "healthy", *"abc", webhook_url=healthy.url)
    wait_until(lambda: len(healthy.requests) == 3)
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
    wait_until(lambda: len(endpoint.requests) == 2)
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
            wait_until(lambda: endpoint.requests)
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
