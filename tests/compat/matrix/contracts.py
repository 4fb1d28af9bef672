"""Checks that every protocol enforces contracts, and reports the offending field in its own kind of error."""
import json
import subprocess
import urllib.error
import urllib.request

import botocore.exceptions
import nats.js.errors
import pika.exceptions
import proton
import pulsar

from compat.matrix.adapters import TIMEOUT_S, TOPIC, Message, StompError
from support.wait import waiter

SUBJECT = TOPIC + "-value"
FIELD = "quantity"
SCHEMA = {"type": "object", "properties": {"lines": {"type": "array", "items": {"properties": {FIELD: {"type": "integer"}}}}}}
VALID, INVALID = (json.dumps({"lines": [{FIELD: value}]}) for value in (2, "two"))

# For each protocol: the client's exception, a function that returns its code and text, and the expected code.
ERRORS = {
    "NATS": (nats.js.errors.BadRequestError, lambda e: (e.err_code, e.description), 10003),
    "native": (subprocess.CalledProcessError, lambda e: (e.returncode, e.stderr.decode()), 1),
    "AMQP": (pika.exceptions.ChannelClosedByBroker, lambda e: (e.reply_code, e.reply_text), 406),
    "STOMP": (StompError, lambda e: e.args, "1"),
    "AMQP1": (proton.ProtonException, lambda e: e.args, "amqp:precondition-failed"),
    "Pulsar": (pulsar.ChecksumError, lambda e: (None, None), None),  # This client gets no reason.
    "HTTP": (urllib.error.HTTPError, lambda e: (e.code, json.load(e)["detail"]), 422),
    "SQS": (botocore.exceptions.ClientError, lambda e: (e.response["Error"]["Code"], str(e)), "InvalidParameterValue"),
}


def expect_violation(protocol, call, *arguments, **options):
    exception, describe, expected = ERRORS[protocol]
    try:
        call(*arguments, **options)
    except exception as e:
        code, text = describe(e)
        print("%s: %s %s" % (protocol, code, (text or exception.__name__).strip()))
        assert code == expected and (text is None or FIELD in text and SUBJECT in text)
    else:
        raise AssertionError("%s accepts an invalid message" % protocol)


def post(url, **fields):
    request = urllib.request.Request(url, json.dumps(fields).encode(), {"Content-Type": "application/json"})
    urllib.request.urlopen(request, timeout=TIMEOUT_S).close()


wait_until = waiter(timeout_s=TIMEOUT_S)


def check_topic(cluster, adapters):
    """The stream and the attached queues have the topic's contract."""
    stream = adapters["NATS"]
    cluster.flotilla("topic", "alter", TOPIC, "--config", "value.schema.validation=payload")
    # The update must keep the contract. It completes once every node has applied it.
    stream.wait(stream.js.update_stream(name=TOPIC, subjects=["orders.>", "returns.>"]))
    stream.wait(stream.connection.publish("orders.new", INVALID.encode()))
    for name in ERRORS:
        adapter = adapters[name]
        expect_violation(name, adapter.send, Message(INVALID.encode(), None, {}), "native")
        if name == "AMQP":
            adapter.channel = adapter.channel.connection.channel()
            adapter.channel.confirm_delivery()
        adapter.send(Message(VALID.encode(), None, {}), "native")
        assert [message.body for message in adapters["native"].receive()] == [VALID.encode()]


def declare_queues(cluster, channel, sqs):
    """The contract of "orders" passes through AMQP arguments, an update by SQS, an export and an apply."""
    channel.queue_declare("orders", durable=True, arguments={"x-schema-validation": "payload", "x-schema-subject": SUBJECT})
    sqs.set_queue_attributes(QueueUrl=sqs.get_queue_url(QueueName="orders")["QueueUrl"], Attributes={"VisibilityTimeout": "45"})
    exported = cluster.flotilla("export")
    cluster.flotilla("queue", "alter", "orders", "--schema-validation", "id", "--schema-subject", "other")
    wait_until(lambda: "1 changed" in cluster.flotilla("apply", "-f", "-", input=exported))
    cluster.flotilla("queue", "create", "parked")
    cluster.flotilla("queue", "alter", "orders", "--dead-letter", "queue", "--dead-letter-queue", "parked")
    channel.queue_declare("parked", passive=True)  # A node that finds this queue also has the contract.
    return [sqs.get_queue_url(QueueName=name)["QueueUrl"] for name in ("orders", "parked")]


def check_queue(cluster, adapters):
    sqs, channel = adapters["SQS"].sqs, adapters["AMQP"].channel.connection.channel()
    orders, parked = declare_queues(cluster, channel, sqs)

    def attribute(url, name):
        return sqs.get_queue_attributes(QueueUrl=url, AttributeNames=[name])["Attributes"][name]

    entries = [{"Id": str(i), "MessageBody": body} for i, body in enumerate([VALID, INVALID, VALID])]
    [failed] = sqs.send_message_batch(QueueUrl=orders, Entries=entries)["Failed"]
    assert failed["Id"] == "1" and failed["SenderFault"] and FIELD in failed["Message"], failed

    channel.tx_select()
    for body in (INVALID, VALID):
        channel.basic_publish("", "orders", body)
    expect_violation("AMQP", channel.tx_commit)
    expect_violation("HTTP", post, adapters["HTTP"].address("FLOTILLA_HTTP") + "/v1/queues/orders/requests", value=INVALID)
    assert attribute(orders, "ApproximateNumberOfMessages") == "2"

    sqs.send_message_batch(QueueUrl=parked, Entries=entries)
    source = attribute(parked, "QueueArn")
    sqs.start_message_move_task(SourceArn=source, DestinationArn=attribute(orders, "QueueArn"))
    [task] = wait_until(lambda: [t for t in sqs.list_message_move_tasks(SourceArn=source)["Results"] if t["Status"] != "RUNNING"])
    print("move task:", task.get("FailureReason"))
    assert task["Status"] == "FAILED" and FIELD in task["FailureReason"], task
    wait_until(lambda: [attribute(url, "ApproximateNumberOfMessages") for url in (orders, parked)] == ["3", "2"])


def check_contracts(cluster, adapters):
    """Raises an exception for a failure. The adapters must have received all earlier messages."""
    by_name = {adapter.name: adapter for adapter in adapters}
    post("%s/subjects/%s/versions" % (adapters[0].address("SCHEMA_REGISTRY_URL"), SUBJECT), schemaType="JSON", schema=json.dumps(SCHEMA))
    check_topic(cluster, by_name)
    check_queue(cluster, by_name)
