"""The behavior that every worker library must have. Each scenario takes a case.Case."""
import base64
import collections
import json
import os
import signal
import subprocess
import time

from compat.program import has, same
from compat.secure import check
from compat.workers.case import wait_until
from support.install import PYTHON, pip
from support.ports import free_port

HERE = os.path.dirname(os.path.abspath(__file__))
SCENARIOS = collections.defaultdict(list)  # By the kind of cluster that they need.
FAST = []

HANG, CRASH, AWAIT_CANCEL = {"do": "hang"}, {"do": "crash"}, {"do": "await_cancel"}
TRACE = {"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "tracestate": "a=b", "b3": "0"}


def scenario(cluster="single", fast=False):
    def register(function):
        SCENARIOS[cluster].append(function)
        FAST.extend([function] if fast else [])
        return function
    return register


def steps(*attempts):
    return {"steps": attempts}


def fail(text, **more):
    return {"do": "raise", "text": text, **more}


def rejection(text):
    return {"do": "reject", "text": text}


def ids(events):
    return sorted(event["id"] for event in events)


# ---- sending ----

@scenario(fast=True)
def bodies(case):
    queue, caller = case.queue(), case.caller()
    worker = case.worker(queue)
    for name, body, expected in [("bytes", {"hex": "00ff80"}, b"\0\xff\x80"), ("text", {"text": "grüße\0"}, "grüße\0".encode()), ("empty", {"text": ""}, b"")]:
        caller.call("send", queue, id=name, **body)
        job = worker.started(1, id=name)[0]
        same((bytes.fromhex(job["hex"]), job["key"], job["headers"].get("content-type")), (expected, None, None))
    caller.call("send", queue, id="json", json={"a": [1, "ü"]}, key="A17", headers={"color": "blå"})
    job = worker.started(1, id="json")[0]
    same(json.loads(bytes.fromhex(job["hex"])), {"a": [1, "ü"]})
    same((job["key"], job["headers"]["color"], job["headers"]["content-type"]), ("A17", "blå", "application/json"))
    case.drained(queue, acknowledged=4, retried=0)
    worker.stop()


@scenario()
def same_id_is_stored_once(case):
    topic, caller = case.topic(partitions=4), case.caller()
    queue, attached = case.queue(), case.queue(topic=topic)
    for name in "a", "ü 1", "a", "ü 1":
        caller.call("send", queue, id=name, text=name)
        caller.call("publish", topic, id=name, text=name)
    for target in queue, attached:
        same(sorted(message["value"] for message in case.messages(target, 2)), ["a", "ü 1"])


@scenario()
def delay_and_priority(case):
    queue, caller = case.queue(priorities=3), case.caller()
    caller.call("send", queue, id="later", text="", delay=3600, priority=2)
    for name, priority in ("low", 0), ("high", 2), ("middle", 1):
        caller.call("send", queue, id=name, text="", priority=priority)
    same([job["id"] for job in case.worker(queue).started(3)], ["high", "middle", "low"])
    case.figures(queue, delayed=1, acknowledged=3)


@scenario()
def concurrent_sends_share_requests(case):
    queue, proxy = case.queue(), case.proxy(lambda *_: time.sleep(0.05))
    caller = case.caller()
    calls = [caller.begin("send", queue, text=str(number)) for number in range(100)]
    has(caller.error("send", queue, text="invalid", priority=100000), "priority")
    for call in calls + [caller.begin("send", queue, text="x" * 400000) for _ in range(8)]:
        caller.result(call)
    case.figures(queue, ready=108)
    check(proxy.seen["batch"] + proxy.seen["messages"] < 70, "the sends took these requests: %s" % proxy.seen)


@scenario()
def errors_name_their_cause(case):
    caller = case.caller()
    for op in "send", "publish", "request":
        has(caller.error(op, "missing", text=""), "missing")
    worker = case.worker("missing")
    has(worker.select(1, event="failed")[0]["error"], "missing")
    same(worker.exit_status(), 1)
    address = "127.0.0.1:%d" % free_port()
    has(case.caller({"FLOTILLA_HTTP": "http://" + address}, deadline=1).error("send", "q", text=""), address)
    nodes = f"http://{address},{case.cluster.environment['FLOTILLA_HTTP_NODES']}"
    has(case.caller({"FLOTILLA_HTTP": "http://" + address, "FLOTILLA_HTTP_NODES": nodes}).error("send", "missing", text=""), "no such queue")


@scenario()
def sends_of_a_job_inherit_its_ids(case):
    topic = case.topic()
    queue, target, attached, replies = case.queue(), case.queue(), case.queue(topic=topic), case.queue()
    calls = [{"do": "call", "op": "send", "to": target, "text": ""}, {"do": "call", "op": "publish", "to": topic, "text": ""}]
    case.put(queue, calls, id="first", **TRACE, **{"correlation-id": "order-1", "reply-to": replies, "private": "x"})
    case.put(queue, calls, id="second")
    case.worker(queue)
    for first, second in ([message["headers"] for message in case.messages(name, 2)] for name in (target, attached)):
        same({name: first.get(name) for name in TRACE}, TRACE)
        same((first["correlation-id"], second["correlation-id"]), ("order-1", "second"))
        check(first.get("message-id") != "first" and not {"reply-to", "private"} & first.keys(), "it inherited too much: %s" % first)
    same(case.messages(replies, 1)[0]["headers"]["correlation-id"], "order-1")


@scenario()
def forwarded_headers_describe_the_new_message(case):
    queue, target, replies = case.queue(priorities=3), case.queue(dedup_window="1h"), case.queue()
    own = {"reply-to": replies, "flotilla-dedup-id": "d", "flotilla-priority": "2", "flotilla-ttl": "3600000", "flotilla-due": "1"}
    send = {"do": "call", "op": "send", "to": target, "text": "not JSON"}
    calls = [{**send, "forward": True, "headers": {"part": part}} for part in "abc"]
    chosen = {"content-type": "application/json", "flotilla-ttl": own["flotilla-ttl"]}
    case.put(queue, [*calls, {**send, "headers": chosen}], id="first", tenant="t", **own)
    case.worker(queue)
    case.drained(queue, acknowledged=1, retried=0)
    *forwarded, last = [message["headers"] for message in case.messages(target, 4)]
    same([(headers["tenant"], headers["part"]) for headers in forwarded], [("t", part) for part in "abc"])
    same([headers.keys() & {*own, "content-type"} for headers in forwarded], [set()] * 3)
    same({name: last.get(name) for name in chosen}, chosen)


@scenario()
def only_the_id_identifies_a_message(case):
    queue, caller = case.queue(), case.caller()
    for op in "send", "publish", "request":
        for name in "message-id", "flotilla-dedup-id":
            has(caller.error(op, queue, text="", headers={name: "M"}), "the header " + name)
    has(caller.error("send", queue, text="", id="a\ud800"), "surrogate")
    has(caller.error("send", queue, text="", id=5), "id must be")
    for _ in range(2):  # Without a dedup-window, the node itself ignores the header.
        case.put(queue, id="M")
    case.messages(queue, 2)


# ---- outcomes ----

@scenario(fast=True)
def exception_is_retried_and_reaches_the_dead_letter(case):
    queue = case.queue(max_attempts=3)
    case.put(queue, [fail("card declined")], **{"correlation-id": "declined-1"})
    worker = case.worker(queue)
    has(case.dead_error(queue), r"^\w*Error: card declined\n(?s:.*)driver\.")
    same([(job["attempt"], job["attempts_left"]) for job in worker.started(3)], [(1, 2), (2, 1), (3, 0)])
    # A trace covers all queues. It is incomplete, and fails, while the new queue of a parallel scenario has no leader.
    wait_until(lambda: "card declined" in case.cluster.flotilla("trace", "declined-1"), lambda: "the trace lacks the error",
               ignore=subprocess.CalledProcessError)


@scenario(fast=True)
def reject_makes_a_dead_letter(case):
    queue = case.queue(max_attempts="none")
    case.put(queue, [rejection("negative total")])
    worker = case.worker(queue)
    same(case.dead_error(queue), "negative total")
    same([job["attempts_left"] for job in worker.started(1)], [None])


@scenario()
def retry_chooses_its_delay(case):
    queue = case.queue(backoff_min="1h", backoff_max="1h")
    case.put(queue, [{"do": "retry", "after": 3600}], id="late")
    case.put(queue, [{"do": "retry", "after": 0.2}], [], id="soon")
    case.put(queue, [fail("waits for the queue's back-off")], [], id="failed")
    worker = case.worker(queue)
    case.figures(queue, acknowledged=1, delayed=2)
    same(ids(worker.started(4)), ["failed", "late", "soon", "soon"])


@scenario()
def any_error_text_settles(case):
    queue = case.queue(max_attempts=1, lease="1h")
    case.put(queue, [fail("ü\0\ud800\n", repeat=1000000)])
    case.worker(queue)
    has(case.dead_error(queue), r"^\w*Error: ü")


@scenario(fast=True)
def request_gets_the_return_value(case):
    queue, caller = case.queue(), case.caller()
    case.worker(queue, concurrency=4)
    calls = [caller.begin("request", queue, json=steps([{"do": "return", "json": {"n": n}}])) for n in range(8)]
    same([json.loads(caller.result(call)) for call in calls], [{"n": n} for n in range(8)])
    same(caller.call("request", queue, json=steps([])), "")


@scenario()
def request_fails_instead_of_hanging(case):
    queue, caller = case.queue(max_attempts=2), case.caller()
    case.worker(queue, timeout=2)
    same(caller.call("request", queue, json=steps([fail("once")], [{"do": "return", "text": "second"}])), "second")
    has(caller.error("request", queue, json=steps([rejection("no such account")])), "no such account")
    has(caller.error("request", queue, json=steps([fail("first")], [fail("last")])), "last")
    has(caller.error("request", queue, json=steps([fail("first")], [HANG])), "time limit")
    caller.error("request", case.queue(), text="", timeout=0.5)


@scenario()
def reply_to_a_missing_caller_is_dropped(case):
    queue = case.queue()
    case.put(queue, [{"do": "return", "text": "late"}], **{"reply-to": "deleted"})
    case.worker(queue)
    case.drained(queue, acknowledged=1, retried=0)


# ---- leases and time limits ----

@scenario()
def concurrency_limits_the_leases(case):
    queue, (gate, open_gate) = case.queue(), case.gate()
    for _ in range(10):
        case.put(queue, [gate])
    worker = case.worker(queue, concurrency=3)
    worker.started(3)
    time.sleep(0.5)  # Time to take too many.
    case.figures(queue, in_flight=3, ready=7)
    open_gate()
    case.drained(queue, acknowledged=10)


@scenario()
def long_job_keeps_its_lease(case):
    queue = case.queue(lease="3s")
    case.put(queue, [{"do": "sleep", "seconds": 10}])  # Also longer than a long poll.
    worker = case.worker(queue, concurrency=2)
    case.drained(queue, acknowledged=1, retried=0)
    same(len(worker.started(1)), 1)


@scenario()
def time_limit_signals_and_fails_the_job(case):
    queue = case.queue(max_attempts=1, lease="1h")
    case.put(queue, [AWAIT_CANCEL])
    worker = case.worker(queue, timeout=0.5)
    worker.select(1, event="cancelled")
    has(case.dead_error(queue), "time limit")


@scenario(fast=True)
def hung_job_blocks_neither_its_slot_nor_the_exit(case):
    queue = case.queue(max_attempts=1)
    case.put(queue, [HANG])
    case.put(queue, id="next")
    worker = case.worker(queue, timeout=1)
    worker.select(1, event="finished", id="next")
    has(case.dead_error(queue), "time limit")
    worker.stop()


@scenario()
def lost_lease_signals_the_job(case):
    queue = case.queue()
    case.put(queue, [AWAIT_CANCEL])
    worker = case.worker(queue, lease=2)
    worker.started(1)
    case.cluster.flotilla("queue", "purge", queue, "--all", "--yes")
    worker.select(1, event="cancelled")


@scenario()
def unreachable_cluster_signals_the_job(case):
    queue, proxy = case.queue(lease="2s"), case.proxy()
    case.put(queue, [AWAIT_CANCEL], [])
    worker = case.worker(queue)
    worker.started(1)
    proxy.is_open.clear()
    worker.select(1, event="cancelled")
    case.figures(queue, in_flight=0, acknowledged=0)
    proxy.is_open.set()
    worker.started(1, attempt=2)
    case.drained(queue, acknowledged=1)


# ---- stopping and crashing ----

def begin_stop(case, number, **options):
    """Signals a worker that has a job, and returns when it has stopped receiving."""
    queue, (gate, open_gate) = case.queue(lease="1h"), case.gate()
    case.put(queue, [gate], id="running")
    worker = case.worker(queue, concurrency=2, **options)
    worker.started(1)
    worker.process.send_signal(number)
    time.sleep(1)  # The end of a long poll has no visible effect.
    return queue, worker, open_gate


@scenario(fast=True)
def sigterm_finishes_the_jobs(case):
    queue, worker, open_gate = begin_stop(case, signal.SIGTERM)
    open_gate()
    same(worker.exit_status(), 0)
    case.drained(queue, acknowledged=1, retried=0)


@scenario()
def stopping_worker_takes_no_job_and_renews_its_leases(case):
    queue, worker, open_gate = begin_stop(case, signal.SIGINT, lease=3)
    case.put(queue, id="new")
    time.sleep(4)
    open_gate()
    same((worker.exit_status(), ids(worker.started())), (0, ["running"]))
    case.figures(queue, acknowledged=1, ready=1, retried=0)


@scenario()
def end_of_the_grace_period_releases_the_jobs(case):
    queue, worker, _ = begin_stop(case, signal.SIGTERM, grace=0.5)
    same(worker.exit_status(), 0)
    same([(message["state"], message["failures"]) for message in case.messages(queue, 1)], [("ready", 0)])


@scenario()
def second_signal_releases_the_jobs(case):
    queue, worker, _ = begin_stop(case, signal.SIGTERM, grace=3600)
    worker.stop()
    same([(message["state"], message["failures"]) for message in case.messages(queue, 1)], [("ready", 0)])


@scenario()
def sigkill_loses_no_job(case):
    queue = case.queue(lease="2s")
    for name in "abc":
        case.put(queue, [HANG], [], id=name)
    worker = case.worker(queue, concurrency=3)
    worker.started(3)
    worker.kill()
    same(ids(case.worker(queue).started(3, attempt=2)), list("abc"))
    case.drained(queue, acknowledged=3)


@scenario()
def poison_message_is_the_only_dead_letter(case):
    queue, pause = case.queue(lease="3s", max_attempts=2), {"do": "sleep", "seconds": 0.5}
    for name in "a", "poison", "b", "c":
        case.put(queue, [pause, CRASH] if name == "poison" else [pause, pause], id=name)
    for _ in range(2):
        same(case.worker(queue, concurrency=4).exit_status(), -signal.SIGKILL)
    case.worker(queue, concurrency=4)
    case.drained(queue, acknowledged=3)
    same(case.messages(queue + ".dead", 1)[0]["headers"]["message-id"], "poison")


# ---- lost responses ----

def first_response_of(*operations):
    """Returns a rule for the proxy, which loses the response to each of these requests once."""
    seen = set()

    def loses(operation, body, response):
        if operation not in operations or (operation == "receive" and b"receipt" not in response):
            return False
        request = operation if operation == "receive" else (operation, body)
        is_new = request not in seen
        seen.add(request)
        return is_new
    return loses


@scenario(fast=True)
def lost_response_to_a_send(case):
    topic = case.topic(partitions=8)
    queue, attached, proxy = case.queue(), case.queue(topic=topic), case.proxy(first_response_of("batch", "messages", "records", "endpoints"))
    caller = case.caller()
    for number in range(4):
        caller.call("send", queue, text=str(number))
        caller.call("publish", topic, text=str(number))
    same((proxy.lost["batch"] + proxy.lost["messages"], proxy.lost["records"]), (4, 4))
    case.messages(queue, 4)
    case.messages(attached, 4)


@scenario(fast=True)
def lost_response_while_a_topic_grows(case):
    topic, is_first, counts = case.topic(), first_response_of("records"), iter(range(2, 100))

    def loses(operation, body, response):
        if not is_first(operation, body, response):
            return False
        case.cluster.flotilla("topic", "alter", topic, "--partitions", str(next(counts)))
        return True

    attached, proxy = case.queue(topic=topic), case.proxy(loses)
    caller = case.caller()
    for number in range(6):
        caller.call("publish", topic, text=str(number))
    same(proxy.lost["records"], 6)
    case.messages(attached, 6)


@scenario()
def lost_response_to_a_request_and_its_reply(case):
    queue, proxy = case.queue(), case.proxy(first_response_of("requests", "result", "messages", "batch"))
    worker = case.worker(queue)
    same(case.caller().call("request", queue, json=steps([{"do": "return", "text": "once"}])), "once")
    case.drained(queue, published=1, acknowledged=1, retried=0)
    same((len(worker.started(1)), len(proxy.lost)), (1, 3))


@scenario()
def lost_response_to_a_receive(case):
    queue, proxy = case.queue(lease="2s"), case.proxy(first_response_of("receive"))
    case.put(queue)
    worker = case.worker(queue)
    case.drained(queue, acknowledged=1)
    same((len(worker.started(1)), proxy.lost["receive"]), (1, 1))


@scenario()
def lost_response_to_each_settlement(case):
    queue, proxy = case.queue(lease="4s"), case.proxy(first_response_of("settle", "settlements", "release"))
    case.put(queue, [{"do": "sleep", "seconds": 5}], id="long")
    case.put(queue, [fail("once")], [], id="retried")
    case.put(queue, [rejection("invalid")], id="rejected")
    worker = case.worker(queue)
    case.drained(queue, acknowledged=2, retried=1, dead_lettered=1)
    same(ids(worker.started(4)), ["long", "rejected", "retried", "retried"])
    case.put(queue, [HANG], id="released")
    worker.started(1, id="released")
    worker.process.send_signal(signal.SIGINT)
    worker.stop()
    same(case.messages(queue, 1)[0]["failures"], 0)
    check(proxy.lost["settle"] + proxy.lost["settlements"] >= 5 and proxy.lost["release"] == 1, "the proxy lost only %s" % proxy.lost)


# ---- other protocols ----

def peer(case, protocol, source, target):
    done = subprocess.run([PYTHON, os.path.join(HERE, "peers.py"), protocol, source, target], env=case.cluster.environment,
                          capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, done.stderr[-800:])
    return json.loads(done.stdout)


@scenario()
def kafka_clients(case):
    pip("confluent-kafka", "confluent_kafka")()
    source, target = case.topic(), case.topic()
    worker = case.worker(case.queue(topic=source))
    same(peer(case, "kafka", source, target), {"body": {"from": "worker"}, "key": "k", "type": "application/json", "correlation": "c-1"})
    same(worker.started(1)[0]["key"], "A17")


@scenario()
def amqp_clients(case):
    pip("pika", "pika")()
    source, target = case.queue(), case.queue()
    worker = case.worker(source)
    same(peer(case, "amqp", source, target), {"body": {"from": "worker"}, "type": "application/json", "correlation": "c-1", "reply": ["c-2", "pong"]})
    same(worker.started(1)[0]["id"], "m-1")


# ---- failing nodes ----

def survive(case, fault):
    """Calls fault() for node 1, the only one that the drivers are told about, under traffic. No job may be lost or repeated."""
    lease_s = 15
    case.url = wait_until(lambda: sorted(set((case.api("GET", "/endpoints") or {"urls": []})["urls"]) - {case.driver_url})[1:], lambda: "a node is missing")[0]
    topic = case.topic(partitions=3)
    queue, (gate, open_gate) = case.queue(topic=topic, lease="%ds" % lease_s), case.gate()
    caller, worker, sent, calls = case.caller(), case.worker(queue, concurrency=8), ["held"], []

    def traffic(seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            sent.append("m%d" % len(sent))
            calls.append(caller.begin(*(("send", queue) if len(sent) % 2 else ("publish", topic)), id=sent[-1], text=""))
            time.sleep(0.1)

    caller.call("send", queue, id="held", json=steps([gate]))
    worker.started(1)
    traffic(3)
    fault(traffic)
    traffic(lease_s + 1)  # The held job now depends on a renewal through another node.
    for call in calls:
        caller.result(call)
    open_gate()
    worker.started(len(sent))
    case.drained(queue)
    worker.stop()
    same(ids(worker.started()), sorted(sent))


@scenario("three nodes")
def killed_node(case):
    case.callback(case.cluster.local, "start")
    survive(case, lambda _: case.cluster.local("kill", "1"))


@scenario("three nodes")
def frozen_node(case):
    case.callback(case.cluster.local, "resume", "1")
    survive(case, lambda _: case.cluster.local("pause", "1"))


@scenario("three nodes")
def restarted_nodes(case):
    def restart_each(traffic):
        for node in "123":
            case.cluster.local("restart", node)
            traffic(2)
    survive(case, restart_each)


# ---- TLS and logins ----

def write(path, text):
    with open(path + ".new", "w") as file:
        print(text, file=file)
    os.replace(path + ".new", path)
    return path


def token_login(case, user):
    """Writes the user's token to the case's file, and returns the variables for a driver."""
    token = case.cluster.issuer.token({"Authorization": "Basic " + base64.b64encode(user.encode() + b":").decode()})["access_token"]
    return {"FLOTILLA_TOKEN_FILE": write(os.path.join(case.directory, "token"), token), "FLOTILLA_USER": None, "FLOTILLA_PASSWORD_FILE": None}


@scenario("secure")
def password_and_tls(case):
    queue = case.queue()
    case.caller().call("send", queue, text="")
    case.worker(queue)
    case.drained(queue, acknowledged=1)
    wrong = {"FLOTILLA_PASSWORD_FILE": write(os.path.join(case.directory, "password"), "wrong")}
    case.worker(queue, wrong).select(1, event="failed")
    has(case.caller({"FLOTILLA_CA_FILE": case.cluster.issuer.untrusted + ".crt"}, deadline=2).error("send", queue, text=""), "(?i)certificate")


@scenario("secure")
def missing_right_fails_the_start(case):
    queue = case.queue()
    has(case.worker(queue, token_login(case, "nobody")).select(1, event="failed")[0]["error"], queue)


@scenario("secure")
def rotated_token(case):
    queue, issuer = case.queue(), case.cluster.issuer
    case.cluster.flotilla("acl", "grant", "billing", "--queue", queue, "--operation", "read", "--operation", "write", stderr=subprocess.DEVNULL)
    login = token_login(case, "billing")
    caller, worker = case.caller(login), case.worker(queue, login)
    caller.call("send", queue, id="before", text="")
    case.drained(queue, acknowledged=1)

    # The file's token is no longer accepted for a while, as if it had expired before its successor arrived.
    issuer.claims = {"exp": int(time.time()) - 3600}
    token_login(case, "billing")
    issuer.claims = {}
    caller.error("send", queue, id="rejected", text="")
    case.put(queue, id="meanwhile")
    time.sleep(2)
    token_login(case, "billing")
    caller.call("send", queue, id="after", text="")
    worker.select(1, event="finished", id="after")
    worker.select(1, event="finished", id="meanwhile")
    worker.stop()


@scenario("secure")
def client_certificate(case):
    queue, prefix = case.queue(), os.path.join(case.directory, "client")
    case.cluster.flotilla("cert", "issue", "shop", "--ca", os.path.join(case.cluster.environment["COMPAT_CLUSTER"], "security", "ca"), "--output", prefix)
    case.cluster.flotilla("acl", "grant", "CN=shop", "--queue", queue, "--operation", "write", stderr=subprocess.DEVNULL)
    login = {"FLOTILLA_CERT_FILE": prefix + ".crt", "FLOTILLA_KEY_FILE": prefix + ".key", "FLOTILLA_USER": None, "FLOTILLA_PASSWORD_FILE": None}
    case.caller(login).call("send", queue, text="")
    case.messages(queue, 1)
