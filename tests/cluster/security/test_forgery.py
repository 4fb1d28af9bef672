#!/usr/bin/env python3
"""test_forgery.py BUILD_DIR [FRONTEND...]: tries every row of proto/reserved_headers.c through every way of writers.py,
or through those of some frontends. It also tests the effect of each instruction, the delivery of malformed values, the rights to subjects, reported dead letters and BCC keys."""
import asyncio
import contextlib
import itertools
import pathlib
import ssl
import sys

from support import ROOT
from support.client_libraries import load_clients
from support.cluster import cluster
from support.http_api import Client
from support.reserved_headers import INSTRUCTIONS, ROWS
from support.wait import wait_until

load_clients()
import pika
import pulsar

from cluster.security.writers import PASSWORD, TIMEOUT_S, USER, WAYS, amqp_connection, kafka, nats_connection, pulsar_client, run_as_user

FORGED = "forged"
KEY = "(key)"
FAR = "9" * 13  # In milliseconds.
NUMBERS = [row for row in ROWS if row.number_max]
names = (f"target{i}" for i in itertools.count())


def create(c, kind, settings=()):
    """Returns the name of a new target. Of a stream's subjects, the user may write only to NAME.own."""
    name, settings = next(names), dict(settings)
    if kind == "queue":
        c.admin("PUT", f"/queues/{name}", {"settings": settings})
        return name
    c.admin("POST", "/topics", {"name": name, "partitions": 1, "settings": settings})
    if kind == "stream":
        c.admin("PATCH", f"/topics/{name}", {"settings": {"subjects": name + ".*"}})
        c.tool("acl", "grant", USER, "--operation", "write", "--subject", name + ".own")
    return name


def stored(c, kind, name):
    """Returns the headers of each body, as pairs. A key is the last pair, with the name KEY."""
    path, member = ("queues", "messages") if kind == "queue" else ("topics", "records")
    return {m["value"]: [(h["name"], h.get("value")) for h in m["headers"]] + [(KEY, m.get("key"))] * bool(m.get("key"))
            for m in c.admin("GET", f"/{path}/{name}/{member}?limit=500")[member]}


def is_accepted(send, *arguments):
    try:
        send(*arguments)
        return True
    except Exception:  # Each client has its own exceptions. The callers also send a message that must succeed.
        return False


def check_table(c, way, send):
    target = create(c, way.kind)
    rows = {row.name + "x" * row.name.endswith("-"): row for row in ROWS if row not in NUMBERS}
    accepted = {name for name in rows if is_accepted(send, target, name, {"first": "1", name: FORGED, "last": "2"})}
    send(target, "plain", {"plain": FORGED})
    wait_until(lambda: "plain" in stored(c, way.kind, target))
    messages = stored(c, way.kind, target)
    assert ("plain", FORGED) in messages["plain"] and accepted == set(rows) & set(messages), (accepted, list(messages))
    for name, row in rows.items():
        may_stay = row.is_stored and (row.setter in ("ANYONE", "SUBJECT") or (row.setter, way.kind) == ("ROUTING", "queue"))
        headers = messages.get(name, [])
        assert may_stay or (name, FORGED) not in headers, f"{name} is forged"
        # NATS rejects an invalid rollup, an edit is no copy, and AMQP rejects another user's id.
        if row.is_stored and name != "Nats-Rollup" and not way.name.startswith("edit") and (way.frontend, row.setter) != ("amqp1", "USER"):
            assert name in accepted, f"a copy with {name} is rejected"
        if way.is_verbatim and row.is_stored:
            assert {("first", "1"), ("last", "2")} <= set(headers), f"a copy with {name} fails"
        is_replaced = name == "flotilla-routing-key" and (way.kind == "queue" or not way.is_verbatim)
        if may_stay and name in accepted and not is_replaced and (way.is_verbatim or not row.is_mapped):
            assert any(n == name and FORGED in value for n, value in headers), f"{name} is silently dropped"
    assert "flotilla-import" not in accepted, "an import without the right is silently an ordinary message"


def assert_rejected(way, reason, send, *arguments):
    """The clients of Kafka and Pulsar show only a code, which must be one that they do not retry."""
    try:
        send(*arguments)
    except Exception as error:
        expected = {"kafka": "INVALID_RECORD", "pulsar": "ChecksumError"}.get(way.frontend, reason)
        assert expected in f"{error} {getattr(error, 'stderr', '')}", (arguments, error)
    else:
        raise AssertionError(f"{arguments} is accepted")


def assert_not_stored(c, way, send, name, reason):
    target = create(c, way.kind)
    assert_rejected(way, reason, send, target, "rejected", {name: "1"})
    assert stored_of(c, way, send, target, {"next": {}}) and "rejected" not in stored(c, way.kind, target)


def deliveries(c, way, send, messages, settings=()):
    """Sends the headers of each body, and returns what a consumer gets of them. A topic delivers through an attached queue."""
    target = queue = create(c, way.kind, settings if way.kind == "queue" else ())
    if way.kind != "queue":
        queue = create(c, "queue", {"topic": target, "start": "earliest", **dict(settings)})
    for body, headers in {**messages, "end": {}}.items():
        send(target, body, headers)
    wait_until(lambda: "end" in stored(c, "queue", queue))  # A transaction's marker can follow its response.
    received = {}

    def has_received_all():
        received.update((m["value"], m) for m in c.admin("POST", f"/queues/{queue}/receive", {"limit": 100, "wait_ms": 1000})["messages"])
        return {*messages, "end"} - {"withheld"} <= set(received)

    wait_until(has_received_all)
    return {body: message for body, message in received.items() if body in messages}


def withholds(withheld, delivered):
    def check(c, way, send, name):
        assert list(deliveries(c, way, send, {"withheld": {name: withheld}, "delivered": {name: delivered}})) == ["delivered"], name
    return check


def check_priority(c, way, send, name):
    assert list(deliveries(c, way, send, {"low": {name: "6"}, "high": {name: "7"}}, {"priorities": "8"})) == ["high", "low"]


def produces_batches(way):
    return way.is_verbatim and way.kind == "topic"


def check_key(c, way, send, name):
    """The partition of a produced batch has been chosen without this key."""
    if produces_batches(way):
        return assert_not_stored(c, way, send, name, name)
    assert deliveries(c, way, send, {"x": {name: "k"}})["x"].get("key") == "k"


def check_own_key_replaces_header(c):
    """A stored header would fail a copy that drops the key."""
    for kind, path in ("queue", "/queues/{}/messages"), ("topic", "/topics/{}/records"):
        c.user("POST", path.format(target := create(c, kind)), {"key": "own", "value": "x", "headers": {"flotilla-key": "k"}})
        assert stored(c, kind, target) == {"x": [(KEY, "own")]}


def check_reply_to(c, way, send, name):
    """It instructs the consumer."""
    headers = deliveries(c, way, send, {"x": {name: "replies"}})["x"]["headers"]
    assert [h["value"] for h in headers if h["name"] == name] == ["replies"], headers


def create_with_window(c, kind):
    return create(c, kind, {"dedup-window" if kind == "queue" else "dedup.window.ms": "1h"})


def stored_of(c, way, send, target, messages):
    for body, headers in messages.items():
        send(target, body, headers)
    wait_until(lambda: body in stored(c, way.kind, target))
    return [body for body in sorted(stored(c, way.kind, target)) if body in messages]


def check_dedup_id(c, way, send, name):
    """A producer's id is rejected under a window. check_table proves that a mirror can copy it to any other topic."""
    target = create_with_window(c, way.kind)
    if way.kind == "topic":
        assert_rejected(way, name, send, target, "rejected", {name: "1"})
        assert stored_of(c, way, send, target, {"unchecked": {name: ""}}) and "rejected" not in stored(c, way.kind, target)
    else:
        messages = {"a": {"message-id": "a", name: "1"}, "b": {"message-id": "b", name: "1"}, "c": {"message-id": "a", name: "2"}}
        assert stored_of(c, way, send, target, messages) == ["a", "c"]


def check_message_id(c, way, send, name):
    """For producers and in NATS, this name belongs to the application. SQS and SNS assign their own id."""
    found = stored_of(c, way, send, create_with_window(c, way.kind), {"a": {name: "1"}, "b": {name: "1"}, "c": {name: "2"}})
    assert found == (["a", "c"] if way.kind == "queue" and way.frontend != "sqs" else ["a", "b", "c"]), found


def check_rollup(c, way, send, name):
    """Only a topic has rollups, and it then accepts no transactions."""
    if way.kind == "queue":
        return
    stream = create(c, "stream", {"retention.rollup": "true"})
    c.tool("acl", "grant", USER, "--operation", "write", "--subject", stream, "--prefix")
    if "transactional" in way.name:
        return assert_rejected(way, "rollups", send, stream, "new", {name: "all"})
    assert stored_of(c, way, send, stream, {"old": {}}) and stored_of(c, way, send, stream, {"new": {name: "all"}})
    wait_until(lambda: "old" not in stored(c, "stream", stream))


def check_import(c, way, send, name):
    """Only a queue accepts an import, and the user lacks the right. A topic of SNS is an exchange."""
    assert_not_stored(c, way, send, name, "may not import" if way.kind == "queue" and "sns" not in way.name else "must be sent to a queue")


def check_numbers(c, way, send):
    target = create(c, way.kind)
    for row in NUMBERS:
        for value in "5s", "-1", str(row.number_max + 1):
            assert_rejected(way, row.name + " must be a", send, target, "malformed", {row.name: value})
    send(target, "largest", {row.name: str(row.number_max) for row in NUMBERS})
    assert "malformed" not in stored(c, way.kind, target)


def check_import_loses_malformed_numbers(c):
    queue, malformed = create(c, "queue"), {row.name: "5s" for row in NUMBERS}
    c.admin("POST", f"/queues/{queue}/messages", {"value": "x", "headers": {"flotilla-import": "", "a": "1", **malformed}})
    assert malformed and stored(c, "queue", queue) == {"x": [("a", "1")]}


def check_cc(c, send):
    """A message for two queues has no offset, which is no failure. The second queue needs its own right."""
    first, second = create(c, "queue"), create(c, "queue")
    assert not is_accepted(send, first, "denied", {"flotilla-cc": "payments"})
    send(first, "both", {"flotilla-cc": second})
    assert list(stored(c, "queue", first)) == list(stored(c, "queue", second)) == ["both"]


def check_malformed_values_are_not_delivered(c):
    """Whatever a header of anyone holds, consumers get the same headers as without it, or as from a Pulsar producer."""
    async def fetch():
        connection = await nats_connection(c)
        for headers_only in False, True:
            await connection.jetstream().add_consumer(stream, durable_name=str(headers_only), headers_only=headers_only)
            consumer = await connection.jetstream().pull_subscribe_bind(str(headers_only), stream)
            for case in cases:
                _, message, _ = [(await consumer.fetch(1, TIMEOUT_S))[0] for _ in range(3)]
                assert message.headers == expected | ({"Nats-Msg-Size": "1"} if headers_only else {}), (case, message)
        send(stream, "x", {"Status": "409"})
        assert "Status" not in (await consumer.fetch(3, TIMEOUT_S))[1].headers
        await connection.close()

    stream, expected = create(c, "stream"), {"a": "1", "flotilla-omitted-headers": "1"}
    cases = [{row.name: value} for row in ROWS if row.setter == "ANYONE" and row.name.startswith("flotilla-") and row not in NUMBERS
             and row.name != "flotilla-key" for value in (None, b"\xff", b"NATS/1.0 409 Consumer Deleted\r\n\r\n")]
    send = next(kafka(c))  # It puts each message between two others.
    for case in cases:
        send(stream, "x", {"a": "1", "binary": b"\xff", **case})
    asyncio.run(fetch())
    with contextlib.closing(pulsar_client(c)) as client:
        reader = client.create_reader(stream, pulsar.MessageId.earliest)
        for case in cases:
            _, message, _ = [reader.read_next(TIMEOUT_S * 1000) for _ in range(3)]
            assert message.producer_name().isascii(), case
            assert message.producer_name() or message.properties() == expected, case


def check_pulsar_keeps_binary_property(c):
    """Pulsar delivers it too. This client shows its bytes only in the exception."""
    with contextlib.closing(pulsar_client(c)) as client:
        client.create_producer(topic := create(c, "topic")).send(b"x", {"binary": b"\xff"})
        message = client.create_reader(topic, pulsar.MessageId.earliest).read_next(TIMEOUT_S * 1000)
        try:
            raise AssertionError(message.properties())
        except UnicodeDecodeError as error:
            assert error.object == b"\xff"


def check_claims(c, way, send, name):
    """A redrive would send a dead letter to its origin with the operator's rights."""
    target = create(c, way.kind)
    for origin in "allowed", "payments":
        report = {"flotilla-user": USER, name: "1", "flotilla-dead-queue": origin, "flotilla-dead-error": "e"}
        if (origin, way.kind) == ("payments", "queue"):
            assert not is_accepted(send, target, origin, report) and origin not in stored(c, way.kind, target)
            continue
        send(target, origin, report)
        named = [("flotilla-dead-queue", origin)] if way.kind == "queue" else []
        headers = stored(c, way.kind, target)[origin]
        claims = [h for h in headers if h[0].startswith("flotilla-dead-")]
        assert claims == [*named, ("flotilla-dead-error", "e")], headers
        assert not way.is_verbatim or headers == [("flotilla-user", USER), *claims], headers


# Each check proves that the broker obeys or rejects the instruction.
EFFECTS = {"flotilla-key": check_key, "flotilla-due": withholds(FAR, "1"), "flotilla-ttl": withholds("0", FAR),
           "flotilla-expires": withholds("1", FAR), "flotilla-priority": check_priority, "flotilla-dedup-id": check_dedup_id,
           "message-id": check_message_id, "reply-to": check_reply_to, "Nats-Rollup": check_rollup, "flotilla-import": check_import,
           "flotilla-dead-report": check_claims}
assert set(EFFECTS) == {row.name for row in INSTRUCTIONS}, "each instruction needs a check of its effect"


def check_copy_is_traced_as_published(c, way, send):
    target = create(c, way.kind)
    send(target, "copy", {"correlation-id": target, "flotilla-death": "queue=q&reason=rejected&count=1", "flotilla-dead-queue": "q"})
    assert [m["event"] for m in c.admin("GET", f"/traces/{target}")["messages"]] == ["published"]


def check_pipe_names_missing_right(c):
    c.admin("PUT", "/queues/payments", {})
    c.admin("POST", "/queues/payments/messages", {"value": "not JSON"})
    with open(path := c.directory + "/pipe.yaml", "w") as file:
        file.write(f"name: p\nfrom: {{queue: payments}}\nto: {{queue: {create(c, 'queue')}}}\nsteps: [{{transform: .a}}]\n")
    done = run_as_user(c, "pipe", "-f", path, "--exit-at-end")
    assert done.returncode == 1 and "write on queue 'payments'" in done.stderr, done
    assert list(stored(c, "queue", "payments")) == ["not JSON"] and not stored(c, "queue", "p.dead")


def check_subjects(c, send):
    stream = create(c, "stream")
    send(stream, "own", {"flotilla-routing-key": stream + ".own"})
    send(stream, "none", {})
    assert not is_accepted(send, stream, "other", {"flotilla-routing-key": stream + ".other"})
    assert {"own", "none", "other"} & set(stored(c, "stream", stream)) == {"own", "none"}


def check_rollups(c, send):
    stream = create(c, "stream", {"retention.rollup": "true"})
    own = {"flotilla-routing-key": stream + ".own"}
    send(stream, "sub", {**own, "Nats-Rollup": "sub"})
    assert not is_accepted(send, stream, "all", {**own, "Nats-Rollup": "all"})
    c.tool("acl", "grant", USER, "--operation", "write", "--subject", stream + ".", "--prefix")
    send(stream, "all", {**own, "Nats-Rollup": "all"})


def declare_stream_queue(channel, topic):
    channel.queue_declare(topic, durable=True, arguments={"x-queue-type": "stream"})


def reject_next(channel, queue):
    """Returns the headers that the consumer has seen."""
    method, properties, _ = next(channel.consume(queue, inactivity_timeout=30))
    channel.cancel()
    channel.basic_reject(method.delivery_tag, requeue=False)
    return properties.headers


def check_long_ttl_can_be_sent_again(c, channel):
    """AMQP's own property ends at ten years."""
    channel.basic_publish("", queue := create(c, "queue"), "x", pika.BasicProperties(headers={"flotilla-ttl": "9" * 13}))
    _, properties, body = channel.basic_get(queue, auto_ack=True)
    channel.basic_publish("", queue, body, properties)


def check_bcc(c, channel):
    """The hidden key routes each death of a message, also after an edit, and no reader sees it."""
    first, second = create(c, "queue", {"dead-letter-exchange": "amq.topic"}), create(c, "queue")
    declare_stream_queue(channel, topic := create(c, "topic"))
    for queue, exchange in (first, "amq.direct"), (topic, "amq.direct"), (second, "amq.topic"), (topic, "amq.topic"):
        channel.queue_bind(queue, exchange, "secret")
    channel.basic_publish("amq.direct", "public", "old", pika.BasicProperties(correlation_id="id", headers={"BCC": ["other", "secret"]}))
    seen = [stored(c, "queue", first), stored(c, "topic", topic), reject_next(channel, first)]
    wait_until(lambda: "old" in stored(c, "queue", second))
    c.user("POST", f"/queues/{second}/edit", {"partition": 0, "offset": 0, "value": "new"})
    seen.append(reject_next(channel, first))
    wait_until(lambda: "new" in stored(c, "queue", second) and "new" in stored(c, "topic", topic))
    seen += [stored(c, "topic", topic), c.admin("GET", "/traces/id")["messages"], c.admin("POST", f"/queues/{second}/receive", {})]
    assert seen[-2] and "secret" not in str(seen), seen


def check_dead_letter_key_confines_sender(c, channel):
    """Without the key, the sender chooses the queue, so only a writer of all queues may omit it."""
    settings = {"x-message-ttl": 0, "x-dead-letter-exchange": ""}
    with amqp_connection(c) as connection:
        assert not is_accepted(lambda: connection.channel().queue_declare(next(names), durable=True, arguments=settings))
    dead, other = create(c, "queue"), create(c, "queue")
    channel.queue_declare(queue := next(names), durable=True, arguments=settings | {"x-dead-letter-routing-key": dead})
    channel.queue_bind(queue, "amq.direct", other)
    channel.basic_publish("amq.direct", other, "x", pika.BasicProperties(headers={"CC": [other], "BCC": [other]}))
    wait_until(lambda: stored(c, "queue", dead))
    assert not stored(c, "queue", other)


def has_logged(c, text):
    return text in pathlib.Path(c.directory, "node-1", "log").read_text()


def check_letters_do_not_replace_each_other(c, channel):
    """Without their subjects, they would count against one subject's limit."""
    declare_stream_queue(channel, stream := create(c, "stream", {"retention.subject.messages": "1"}))
    queue = create(c, "queue", {"dead-letter-queue": stream})
    for key in stream + ".a", stream + ".b":
        channel.queue_bind(queue, "amq.direct", key)
        channel.basic_publish("amq.direct", key, key)
        reject_next(channel, queue)
    wait_until(lambda: stored(c, "stream", stream) or has_logged(c, "the target limits each subject"))
    assert not stored(c, "stream", stream)
    c.admin("PATCH", f"/topics/{stream}", {"settings": {"retention.subject.messages": "-1"}})
    wait_until(lambda: len(stored(c, "stream", stream)) == 2)


def check_subjects_through_exchange(c, channel):
    declare_stream_queue(channel, stream := create(c, "stream"))
    channel.queue_bind(stream, "amq.fanout")
    queue = create(c, "queue", {"dead-letter-exchange": "amq.fanout", "dead-letter-routing-key": stream + ".other"})
    channel.basic_publish("amq.fanout", stream + ".own", "own")
    channel.basic_publish("", queue, "dead", pika.BasicProperties(headers={"Nats-Rollup": "all"}))
    reject_next(channel, queue)
    wait_until(lambda: "dead" in stored(c, "stream", stream))
    assert not {"flotilla-routing-key", "Nats-Rollup"} & set(dict(stored(c, "stream", stream)["dead"]))
    wait_until(lambda: has_logged(c, "enters a stream without its subject"))
    channel.basic_publish("amq.fanout", stream + ".other", "other")  # The stream declines it.
    assert "other" not in stored(c, "stream", stream)
    channel.queue_bind(stream, "amq.direct", stream + ".other")
    assert not is_accepted(channel.basic_publish, "amq.direct", stream + ".other", "other")


def log_in(c):
    c.ca_file = c.environment["FLOTILLA_CA_FILE"]
    c.tls = ssl.create_default_context(cafile=c.ca_file)
    with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
        c.admin = Client(c.addresses[0], c.tls, "admin:" + file.read().strip())
    c.admin("POST", "/users", {"name": USER, "password": PASSWORD})
    for resource in "--topic", "--queue", "--exchange", "--transactional-id":
        c.tool("acl", "grant", USER, "--operation", "all", resource, "*")
    c.tool("acl", "deny", USER, "--operation", "write", "--queue", "payments")
    c.user = Client(c.addresses[0], c.tls, f"{USER}:{PASSWORD}")


def main():
    frontends = {path.name for path in (ROOT / "node/frontend").iterdir() if path.is_dir()} - {"common"}
    assert frontends == {way.frontend for way in WAYS}, "each frontend needs a way in writers.py"
    with cluster("--nodes", "1", "--secure") as c:
        log_in(c)
        for way in (way for way in WAYS if way.frontend in (sys.argv[2:] or frontends)):
            print(way.name, flush=True)
            with way.open(c) as send:
                check_table(c, way, send)
                if not way.name.startswith("edit"):
                    for row in INSTRUCTIONS:
                        EFFECTS[row.name](c, way, send, row.name)
                    check_numbers(c, way, send)
                    if way.kind == "queue" and "sns" not in way.name:  # A topic of SNS has no routing keys.
                        check_cc(c, send)
                if way.is_verbatim:
                    check_copy_is_traced_as_published(c, way, send)
                if way.kind == "stream" or (way.frontend, way.kind) == ("http", "topic"):
                    check_rollups(c, send)
                if produces_batches(way):
                    check_subjects(c, send)
        check_malformed_values_are_not_delivered(c)
        check_import_loses_malformed_numbers(c)
        check_own_key_replaces_header(c)
        check_pulsar_keeps_binary_property(c)
        check_pipe_names_missing_right(c)
        with amqp_connection(c) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            check_long_ttl_can_be_sent_again(c, channel)
            check_bcc(c, channel)
            check_dead_letter_key_confines_sender(c, channel)
            check_letters_do_not_replace_each_other(c, channel)
            check_subjects_through_exchange(c, channel)


if __name__ == "__main__":
    main()
