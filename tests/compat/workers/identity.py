"""The scenarios in which different messages could become one. They account for what the application has sent: see `accounted`."""
import json
import pathlib
import re
import signal
import subprocess
import time

from compat.program import has, same
from compat.redelivery import await_idle, redeliver
from compat.secure import check
from compat.workers.case import path_of, wait_until
from compat.workers.scenarios import CRASH, fail, first_response_of, rejection, scenario, steps
from support.install import TREE


def send(to, text="$queue: $body", id="$id", op="send", **more):
    return {"do": "call", "op": op, "to": to, "text": text, "id": id, **more}


def accounted(case, queue, expected):
    """Requires that a queue has each of these bodies once, no other, and no id twice. Returns the ids by body.

    The totals of a node cannot show this, because they add up even if it has dropped a message as a duplicate."""
    def stored():
        return (case.api("GET", path_of(queue) + "/messages?limit=1000") or {}).get("messages", [])
    wait_until(lambda: len(stored()) >= len(expected), lambda: "%s lacks %s" % (queue, set(expected) - {each["value"] for each in stored()}))
    messages = case.messages(queue, len(expected))
    same(sorted(message["value"] for message in messages), sorted(expected))
    ids = {message["value"]: message["headers"]["message-id"] for message in messages}
    same(len(set(ids.values())), len(expected))  # A worker may skip the ids that it knows.
    return ids


def serve(case, queue, count, *attempts, **options):
    """Runs a worker with these steps until the queue has acknowledged `count` jobs in all, and returns it."""
    worker = case.worker(queue, steps=attempts, **options)
    case.drained(queue, acknowledged=count)
    worker.stop()
    return worker


def put(case, queue, text, id=None, **fields):
    """Sends like a producer that sets the header message-id, which the node does not compare."""
    body = {"value": text, "headers": {"message-id": id} if id else {}, **fields}
    check(case.api("POST", path_of(queue) + "/messages", body) is not None, "cannot send to " + queue)


def redrive(case, queue, *options, count=1):
    case.messages(queue + ".dead", count)
    case.drained(queue)
    case.cluster.flotilla("queue", "dead", "redrive", queue, "--all", *options)


def edit(case, queue, **changes):
    [letter] = case.messages(queue + ".dead", 1)
    case.drained(queue)
    position = {"partition": letter["partition"], "offset": letter["offset"]}
    check(case.api("POST", path_of(queue + ".dead") + "/edit", {**position, **changes}) is not None, "cannot edit " + queue)


# ---- the ids of a job ----

@scenario(fast=True)
def each_service_sends_its_own_message(case):
    topic, events, mail, caller = case.topic(partitions=2), case.topic(partitions=2), case.queue(partitions=2), case.caller()
    services, audit = [case.queue(topic=topic) for _ in range(2)], case.queue(topic=events)
    orders = {"short": "1", "long": "x" * 255, "random": None}
    for text, id in orders.items():
        caller.call("publish", topic, text=text, **({"id": id} if id else {}))
    calls = [send(mail), send(mail, "$queue: $body again", id="$id/2", by_client=True), send(events, op="publish")]
    for queue in services:
        worker = serve(case, queue, 3, [*calls, fail("after the sends")], calls)
        check({"1", "x" * 255} < {job["id"] for job in worker.started(6)}, "job.id is not the message's id")
        same(sorted(result["duplicate"] for result in worker.select(18, ok=True)), [False] * 9 + [True] * 9)
    bodies = ["%s: %s" % (queue, text) for queue in services for text in orders]
    ids = [*accounted(case, mail, bodies + [body + " again" for body in bodies]).values(), *accounted(case, audit, bodies).values()]
    same(len({id for id in ids if id.startswith("flotilla-job:")}), 18)


@scenario()
def each_service_gets_its_own_reply(case):
    topic, quotes = case.topic(), case.queue()
    services = [case.queue(topic=topic) for _ in range(2)]
    case.caller().call("publish", topic, text="order")
    pricing = case.worker(quotes)
    for queue in services:
        ask = {"do": "call", "op": "request", "to": quotes, "id": "$id", "json": steps([{"do": "return", "text": queue}])}
        replies = serve(case, queue, 1, [ask, fail("after the request")], [ask]).select(2, ok=True)
        same([(reply["text"], reply["duplicate"]) for reply in replies], [(queue, False), (queue, True)])
    same(len({job["id"] for job in pricing.started(2)}), 2)


@scenario()
def chains_that_meet_keep_their_messages_apart(case):
    topic, middle, mail = case.topic(), case.queue(), case.queue()
    services = [case.queue(topic=topic) for _ in range(2)]
    case.caller().call("publish", topic, text="order")
    for queue in services:
        serve(case, queue, 1, [send(middle, "the same text")])
    worker = serve(case, middle, 2, [send(mail, "mail"), fail("once")], [send(mail, "mail")])
    same(len({job["id"] for job in worker.started(4)}), 2)
    same(len({message["headers"]["message-id"] for message in case.messages(mail, 2)}), 2)


@scenario()
def job_can_send_to_its_own_queue(case):
    queue, job = case.queue(), steps([])
    for _ in range(3):
        job = steps([{"do": "call", "op": "send", "to": queue, "id": "$id", "json": job}])
    case.caller().call("send", queue, json=job, id="first")
    case.worker(queue)
    case.drained(queue, acknowledged=4)


@scenario()
def filtered_services_send_for_what_they_select(case):
    topic, mail, caller = case.topic(), case.queue(), case.caller()
    large, small = (case.queue(topic=topic, filter="body.total %s 5" % sign) for sign in (">=", "<="))
    orders = [json.dumps({"total": total}) for total in range(10)]
    for text in orders:
        caller.call("publish", topic, text=text)
    serve(case, large, 5, [send(mail)])
    serve(case, small, 6, [send(mail)])
    accounted(case, mail, ["%s: %s" % (large, text) for text in orders[5:]] + ["%s: %s" % (small, text) for text in orders[:6]])


@scenario()
def service_behind_retention_counts_what_it_has_missed(case):
    topic, mail, caller = case.topic(), case.queue(), case.caller()
    queue, orders = case.queue(topic=topic), ["order %d" % number for number in range(5)]
    offsets = [caller.outcome("publish", topic, text=text)["offset"] for text in orders]
    case.cluster.flotilla("topic", "trim", topic, "--before", str(offsets[3]), "--yes")
    serve(case, queue, 2, [send(mail, "$body")])
    accounted(case, mail, orders[3:])
    same(sum(case.api("GET", path_of(queue))["removed"].values()), 3)


@scenario()
def queues_of_one_name_in_two_vhosts_are_two_services(case):
    events, name = case.topic(), case.queue()
    audit, vhost = case.queue(topic=events), "v" + events
    case.api("PUT", "/vhosts/" + vhost, {"description": "another team"})
    case.api("PUT", path_of(name) + "?vhost=" + vhost, {"settings": {}})
    for each in "/", vhost:
        case.api("POST", path_of(name) + "/messages?vhost=" + each, {"value": "order", "headers": {"message-id": "M"}})
        case.worker(name, vhost=each, steps=[[send(events, each, op="publish")]]).select(1, event="finished")
    accounted(case, audit, ["/", vhost])


@scenario()
def jobs_with_similar_or_equal_ids_send_different_messages(case):
    queue, mail = case.queue(), case.queue()
    for text, id, fields in [("a", "1", {}), ("a", "11", {}), ("b", "1", {}), ("a", "1", {"key": "k"}), ("a", "1", {})]:
        put(case, queue, text, id, **fields)
    worker = serve(case, queue, 5, [send(mail, id="11")])
    same([result["duplicate"] for result in worker.select(5, ok=True)], [False] * 4 + [True])  # Only the last repeats a job.
    case.messages(mail, 4)


@scenario()
def ids_that_fit_no_header_belong_to_their_jobs(case):
    topic, mail = case.topic(), case.queue()
    services = [case.queue(topic=topic) for _ in range(2)]
    case.api("POST", "/topics/%s/records" % topic, {"value": "order", "headers": {"message-id": " é\n" * 200}})
    for queue in services:
        serve(case, queue, 1, [send(mail), send(mail)])
    accounted(case, mail, [queue + ": order" for queue in services])


@scenario()
def libraries_and_releases_derive_the_same_id(case):
    """A job's next attempt can run on another one."""
    queue, mail = "billing-ü", "mail-ü"
    for name in queue, mail:
        case.api("PUT", path_of(name), {"settings": {}})
    put(case, queue, "grüße", "order-17", key_base64="/w==")
    serve(case, queue, 1, [send(mail, "receipt", id="$id/ü")])
    same(accounted(case, mail, ["receipt"]), {"receipt": "flotilla-job:40cbf91eaaff7004ed4f8c88f95d8f10"})


@scenario()
def other_ids_are_shared_by_all_senders(case):
    queue, mail, caller = case.queue(), case.queue(), case.caller()
    for id in "first", "second":
        put(case, queue, "order", id)
    serve(case, queue, 2, [send(mail, "report", id="daily")])
    same(accounted(case, mail, ["report"]), {"report": "daily"})
    stored = [caller.outcome("send", mail, text="stored", id="flotilla-job:17") for _ in range(2)]
    same([(result["duplicate"], result["id"].startswith("flotilla-job:")) for result in stored], [(False, False), (True, False)])


@scenario(fast=True)
def two_messages_with_one_id_in_one_attempt_fail(case):
    queue, topic, mail, other = case.queue(), case.topic(), case.queue(), case.queue()
    audit, calls = case.queue(topic=topic), []
    for id in "$id", "own":
        for op, to in ("send", mail), ("publish", topic):
            first = send(to, id, id=id, op=op, may_fail=True)
            calls += [{**first, "n": "stored"}, {**first, "n": "repeated", "headers": {"b3": "1"}}, {**first, "n": "reused", "text": "other"},
                      {**first, "n": "reused", "key": "k"}, {**first, "n": "reused", "text": "other", "by_client": True}]
    calls += [send(mail, "$id", delay=60, n="reused", may_fail=True), send(mail, "?", op="request", n="reused", may_fail=True),
              send(mail, "$id", headers={"to": "bob"}, n="reused", may_fail=True), send(mail, "own", id="own", headers={"try": "2"}, n="repeated"),
              send(other, "rejected", priority=1, may_fail=True), send(other, "its replacement", n="stored")]
    put(case, queue, "order")
    worker = serve(case, queue, 1, calls)
    same([result["duplicate"] for result in worker.select(5, n="stored") + worker.select(5, n="repeated")], [False] * 5 + [True] * 5)
    for result in worker.select(15, n="reused"):
        same((result["ok"], result.get("code")), (False, "id_reused"))
        has(result["error"], "already sent a different message")
    for target in mail, audit:
        accounted(case, target, ["$id", "own"])
    accounted(case, other, ["its replacement"])


@scenario()
def later_attempt_sends_a_duplicate_whatever_its_key_and_body(case):
    queue, topic, mail = case.queue(), case.topic(partitions=8), case.queue(partitions=8)
    audit = case.queue(topic=topic)
    attempts = [[send(mail, "$attempt", key=key), send(topic, "$attempt", op="publish", key=key), fail("again")] for key in "abcd"]
    put(case, queue, "order")
    worker = serve(case, queue, 1, *attempts, [])
    same([result["duplicate"] for result in worker.select(8, ok=True)], [False] * 2 + [True] * 6)
    for target in mail, audit:
        accounted(case, target, ["1"])


@scenario()
def reused_id_is_rejected_without_a_retry(case):
    topic, queue, proxy = case.topic(), case.queue(), case.proxy()
    audit, caller = case.queue(topic=topic), case.caller()
    for op, to in ("send", queue), ("publish", topic):
        caller.call(op, to, text="version 1", id="customer-7")
        for fields in {"text": "version 2"}, {"text": "version 1", "key": "k"}:
            same(caller.outcome(op, to, id="customer-7", **fields).get("code"), "id_reused")
        same(caller.outcome(op, to, text="version 1", id="customer-7", headers={"try": "2"})["duplicate"], True)
    same((proxy.seen["batch"], proxy.seen["records"]), (4, 4))
    for target in queue, audit:
        accounted(case, target, ["version 1"])


@scenario()
def crash_and_redrive_send_nothing_twice(case):
    topic, mail = case.topic(), case.queue()
    services = [case.queue(topic=topic, lease="2s"), case.queue(lease="2s")]
    caller = case.caller()
    caller.call("publish", topic, text="order", id="order-1", key="k")
    caller.call("send", services[1], text="order", id="order-1", key="k")
    for queue in services:
        same(case.worker(queue, steps=[[send(mail), CRASH]]).exit_status(), -signal.SIGKILL)
        worker = case.worker(queue, steps=[[send(mail), rejection("not yet")]])
        worker.started(1)
        redrive(case, queue)
        worker.started(2)
        for count, body in enumerate(["repaired", "repaired again"], 3):
            edit(case, queue, value=body)
            worker.started(count)
        same([result["duplicate"] for result in worker.select(4, ok=True)], [True] * 4)
    accounted(case, mail, [queue + ": order" for queue in services])


@scenario()
def letters_of_two_services_in_one_queue_are_two_jobs(case):
    topic, failures, manual, alerts = case.topic(), case.queue(), case.queue(), case.queue()
    services = [case.queue(topic=topic, dead_letter_queue=failures) for _ in range(2)]
    caller = case.caller()
    for queue in services:
        case.worker(queue, steps=[[rejection("no")]])
    caller.call("publish", topic, text="read there")
    serve(case, failures, 2, [send(alerts, "$body")])
    caller.call("publish", topic, text="moved")
    case.messages(failures, 2)
    case.cluster.flotilla("queue", "move", failures, manual, "--yes")
    serve(case, manual, 2, [send(alerts, "$body")])
    same(sorted(message["value"] for message in case.messages(alerts, 4)), ["moved", "moved", "read there", "read there"])


@scenario()
def job_without_an_id_keeps_its_id_through_redrives(case):
    topic, mail = case.topic(partitions=2), case.queue()
    own, attached, inbox = case.queue(partitions=2), case.queue(topic=topic), case.queue(topic=case.topic())
    for queue in own, inbox:
        put(case, queue, "order")
    case.api("POST", "/topics/%s/records" % topic, {"value": "order", "partition": 1, "headers": {"flotilla-first-position": "forged"}})
    for queue in own, attached, inbox:
        worker = case.worker(queue, steps=[[send(mail), rejection("not yet")]])
        for count, body in enumerate([None, None, "repaired", None, "repaired again"], 1):
            worker.started(count)
            edit(case, queue, value=body) if body else redrive(case, queue)
        ids = [job["id"] for job in worker.started(6)]
        same(ids, ids[:1] * 6)
        has(ids[0], "^%s:" % queue)
    accounted(case, mail, [queue + ": order" for queue in (own, attached, inbox)])


@scenario()
def equal_letters_without_ids_stay_different_jobs(case):
    queue, other, mail = case.queue(), case.queue(), case.queue()
    for each in queue, queue, other:
        put(case, each, "order")
    ids = [job["id"] for job in case.worker(queue, steps=[[rejection("no")]]).started(2)]
    redrive(case, queue, "--to", other, count=2)
    moved = {job["id"] for job in serve(case, other, 3, [send(mail)]).started(3)}
    same((len(moved), set(ids) < moved), (3, True))
    case.messages(mail, 3)


@scenario()
def failing_job_without_an_id_keeps_its_id_through_a_move(case):
    queue, other = case.queue(), case.queue()
    put(case, queue, "order")
    [job] = case.worker(queue, steps=[[{"do": "retry", "after": 3600}]]).started(1)
    case.figures(queue, delayed=1)
    case.cluster.flotilla("queue", "move", queue, other, "--yes")
    same(case.worker(other).started(1)[0]["id"], job["id"])


@scenario()
def readme_is_right_with_two_services_a_crash_and_a_redrive(case):
    folder, fence, suffix = ("typescript", "```ts", ".ts") if case.language == "typescript" else ("python", "```python", ".py")
    example = pathlib.Path(TREE, "client", folder, "README.md").read_text().split(fence)[1].split("```")[0]
    flotilla, services, project = case.cluster.flotilla, ["billing", "shipping"], pathlib.Path(case.command[1]).parent
    flotilla("topic", "create", "orders", "--partitions", "1")
    flotilla("queue", "create", "mail")
    programs = [project / ("%s-%s%s" % (case.language, queue, suffix)) for queue in services]
    for queue, program in zip(services, programs):
        flotilla("queue", "create", queue, "--topic", "orders")
        program.write_text(example.replace('"billing"', '"%s"' % queue))
    for orders in 2, 4:  # Each program publishes one.
        processes = [subprocess.Popen([case.command[0], program], env=case.cluster.environment) for program in programs]
        try:
            wait_until(lambda: case.api("GET", "/queues/mail")["ready"] >= 2 * orders, lambda: "a mail is missing")
            await_idle(flotilla, services)
        finally:
            for process in processes:
                process.kill()
                process.wait()
        same([json.loads(mail["value"]) for mail in case.messages("mail", 2 * orders)], [{"to": "a@example.com"}] * 2 * orders)
        for queue in services:
            redeliver(flotilla, queue)


# ---- clusters ----

@scenario()
def client_stays_with_its_cluster(case):
    other = case.other_cluster()
    for hidden in None, "founding_id":  # Nodes of version 1.0 do not report it.
        queue, named, learned = case.queue(), case.proxy(), other.proxy()
        other.api("PUT", path_of(queue), {"settings": {}})
        foreign, named.advertised, named.hidden, learned.hidden = learned.target, [learned.url], hidden, hidden
        learned.advertised = [learned.url]
        caller, sent = case.caller(), []

        def begin():
            sent.append("message %d" % len(sent))
            return caller.begin("send", queue, text=sent[-1])

        def send_during_an_outage():
            """The named address returns once the client has asked the learned one."""
            named.is_open.clear()
            before, call = sum(learned.seen.values()), begin()
            wait_until(lambda: sum(learned.seen.values()) > before, lambda: "the client does not try the learned address")
            named.is_open.set()
            caller.result(call)

        caller.result(begin())
        time.sleep(1)  # Learning has no visible end.
        send_during_an_outage()

        learned.target = named.target  # Now the address leads to the same cluster, so a new client must use it.
        caller = case.caller()
        caller.result(begin())
        time.sleep(1)
        named.is_open.clear()
        caller.result(begin())

        learned.target = foreign  # The other cluster takes the address over, and no request fails meanwhile.
        time.sleep(1.5)
        send_during_an_outage()
        accounted(case, queue, sent)
        other.figures(queue, published=0)


# ---- results ----

@scenario(fast=True)
def result_shows_a_duplicate(case):
    topic, queue, caller = case.topic(), case.queue(), case.caller()
    caller.call("publish", topic, text="earlier")
    for op, to, position in ("send", queue, (None, None)), ("publish", topic, (0, 1)):
        for duplicate in False, True:
            result = caller.outcome(op, to, text="a", id="A")
            same((result["id"], result["duplicate"], result.get("partition"), result.get("offset")), ("A", duplicate, *position))


@scenario()
def random_id_is_marked_and_never_a_duplicate(case):
    topic, queue, proxy = case.topic(), case.queue(), case.proxy(first_response_of("batch", "records"))
    caller = case.caller()
    results = [caller.outcome(op, to, text="a") for op, to in [("send", queue), ("publish", topic)] * 2]
    same(([result["duplicate"] for result in results], sum(proxy.lost.values())), ([False] * 4, 4))
    same(len({result["id"] for result in results if re.fullmatch(r"f107111a-\w{4}-8\w{3}-[89ab]\w{3}-\w{12}", result["id"])}), 4)
    case.messages(queue, 2)
