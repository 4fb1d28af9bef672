"""The scenarios that every client runs. The SDKs for Java and JavaScript also verify the digests in the responses."""
import base64
import concurrent.futures
import itertools
import json
import threading
import time

from compat.sqs.drivers import Client, SqsError
from support.wait import wait_for_value

TIMEOUT_S = 90


def error_of(sqs, action, **parameters):
    try:
        return "no error: %s" % sqs(action, **parameters)
    except SqsError as e:
        return str(e)


def create(sqs, name, **attributes):
    return sqs("CreateQueue", QueueName="%s-%s" % (sqs.name, name), Attributes=attributes)["QueueUrl"]


def receive(sqs, url, wait_s=20, count=10, **more):
    return sqs("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=wait_s, MaxNumberOfMessages=count, **more).get("Messages", [])


def receipts(received):
    return [{"Id": str(i), "ReceiptHandle": m["ReceiptHandle"]} for i, m in enumerate(received)]


def messages(sqs):
    url = create(sqs, "messages")
    assert url == "%s/000000000000/%s-messages" % (sqs.endpoints[sqs.node], sqs.name), url
    body = 'é😀"<\n' * 116000  # Almost 1 MiB, and up to 2.6 MiB as JSON.
    attributes = {"text": {"DataType": "String", "StringValue": "grün"}, "count": {"DataType": "Number.int", "StringValue": "7"},
                  "blob": {"DataType": "Binary", "BinaryValue": base64.b64encode(b"\0\1\2").decode()}}
    sent = sqs("SendMessage", QueueUrl=url, MessageBody=body, MessageAttributes=attributes, DelaySeconds=1)
    [first] = receive(sqs, url, MessageAttributeNames=["All"])
    assert (first["MessageId"], first["Body"]) == (sent["MessageId"], body)
    assert {name: {k: v for k, v in a.items() if v} for name, a in first["MessageAttributes"].items()} == attributes
    sqs.node = 1  # A URL and a receipt handle are valid at every node.
    sqs("ChangeMessageVisibility", QueueUrl=url, ReceiptHandle=first["ReceiptHandle"], VisibilityTimeout=0)
    [second] = receive(sqs, url, **{"AttributeNames" if sqs.name.endswith("-query") else "MessageSystemAttributeNames": ["All"]})
    assert second["Attributes"]["ApproximateReceiveCount"] == "2"
    sqs("DeleteMessage", QueueUrl=url, ReceiptHandle=second["ReceiptHandle"])
    left = sqs("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])["Attributes"]
    assert left["ApproximateNumberOfMessages"] == left["ApproximateNumberOfMessagesNotVisible"] == "0", left
    sqs("DeleteQueue", QueueUrl=url)
    error = error_of(sqs, "SendMessage", QueueUrl=url, MessageBody="late")
    assert "AWS.SimpleQueueService.NonExistentQueue" in error and (sqs.name in ("cli", "javascript-query") or "QueueDoesNotExist" in error), error


def fifo(sqs):
    url = create(sqs, "orders.fifo", FifoQueue="true", ContentBasedDeduplication="true")
    entries = [{"Id": str(i), "MessageBody": body, "MessageGroupId": "g"} for i, body in enumerate("abac")]
    assert len(sqs("SendMessageBatch", QueueUrl=url, Entries=entries)["Successful"]) == 4
    bodies = ""
    while "c" not in bodies:
        received = receive(sqs, url)
        assert received
        bodies += "".join(m["Body"] for m in received)
        result = sqs("DeleteMessageBatch", QueueUrl=url, Entries=receipts(received) + [{"Id": "bad", "ReceiptHandle": "x"}])
        assert [(f["Id"], f["Code"]) for f in result["Failed"]] == [("bad", "ReceiptHandleIsInvalid")], result
    assert bodies == "abc", bodies


def redrive(sqs):
    dead, arn = create(sqs, "dead"), "arn:aws:sqs:eu-west-1:000000000000:%s-dead" % sqs.name
    url = create(sqs, "jobs", RedrivePolicy=json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 1}))
    sqs("SendMessage", QueueUrl=url, MessageBody="poison")
    assert receive(sqs, url, VisibilityTimeout=1)
    [letter] = receive(sqs, dead)
    sqs("ChangeMessageVisibility", QueueUrl=dead, ReceiptHandle=letter["ReceiptHandle"], VisibilityTimeout=0)
    sqs("StartMessageMoveTask", SourceArn=arn)
    assert [m["Body"] for m in receive(sqs, url)] == ["poison"]


def administration(sqs):
    url = sqs("CreateQueue", QueueName=sqs.name + "-tagged", tags={"a": "<&>", "b": ""})["QueueUrl"]
    sqs("TagQueue", QueueUrl=url, Tags={"c": "é +"})
    sqs("UntagQueue", QueueUrl=url, TagKeys=["b"])
    assert sqs("ListQueueTags", QueueUrl=url)["Tags"] == {"a": "<&>", "c": "é +"}
    assert sqs("ListQueues", QueueNamePrefix=sqs.name + "-tagged", MaxResults=5)["QueueUrls"] == [url]
    sqs("AddPermission", QueueUrl=url, Label="a", AWSAccountIds=["111111111111"], Actions=["SendMessage", "GetQueueUrl"])
    policy = json.loads(sqs("GetQueueAttributes", QueueUrl=url, AttributeNames=["Policy"])["Attributes"]["Policy"])
    assert policy["Statement"][0]["Action"] == ["SQS:SendMessage", "SQS:GetQueueUrl"], policy
    sqs("RemovePermission", QueueUrl=url, Label="a")
    assert not receive(sqs, url, 0)
    sqs("SendMessage", QueueUrl=url, MessageBody=" a\r\n]]> ")
    assert [m["Body"] for m in receive(sqs, url)] == [" a\r\n]]> "]


def wrong_secret(sqs):
    with Client(sqs.name, dict(sqs.environment, AWS_SECRET_ACCESS_KEY="wrong")) as intruder:
        error = error_of(intruder, "ListQueues")
        assert "SignatureDoesNotMatch" in error, error


class Traffic:
    """Clients that send to one queue faster than they receive, so the queue holds confirmed messages at all times."""

    def __init__(self, url, clients):
        self.url, self.stopping = url, threading.Event()
        self.confirmed, self.received, self.rounds = set(), set(), dict.fromkeys(clients, 0)

    def consume(self, sqs, count):
        received = receive(sqs, self.url, 1, count)
        self.received.update(m["Body"] for m in received)
        if received:
            sqs("DeleteMessageBatch", QueueUrl=self.url, Entries=receipts(received))
        return bool(received)

    def run(self, sqs, spare_node):
        names = ("%s-%d" % (sqs.name, i) for i in itertools.count())
        while not self.stopping.wait(0.1):
            entries = [{"Id": name, "MessageBody": name} for name in itertools.islice(names, 3)]
            try:
                sent = sqs("SendMessageBatch", QueueUrl=self.url, Entries=entries).get("Successful", [])
                self.confirmed.update(entry["Id"] for entry in sent)
                self.rounds[sqs] += self.consume(sqs, 2) and bool(sent)
            except SqsError as e:
                print("  %s: %.200s" % (sqs.name, e), flush=True)
                sqs.node = spare_node  # This is the part of a load balancer.

    def await_rounds(self, count):
        """A round has three calls. Each gets the entire timeout, because the AWS command starts a process for it."""
        before = dict(self.rounds)
        wait_for_value(lambda: [sqs.name for sqs in before if self.rounds[sqs] < before[sqs] + count], [], timeout_s=3 * count * TIMEOUT_S)


def survive_kill(cluster, clients, kills_leader):
    first = clients[0]
    url = create(first, "leader" if kills_leader else "connected", VisibilityTimeout="5")
    traffic = Traffic(url, clients)
    first("SendMessage", QueueUrl=url, MessageBody="abandoned")
    traffic.confirmed.add(receive(first, url)[0]["Body"])  # It is not deleted, so it must be delivered again.
    leader = json.loads(cluster.flotilla("queue", "describe", url.split("/")[-1], "--json"))["leader"] - 1
    connected, other = (leader + 1) % 3, (leader + 2) % 3
    for sqs in clients:
        sqs.node = connected
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as threads:
        runs = [threads.submit(traffic.run, sqs, connected if kills_leader else other) for sqs in clients]
        try:
            traffic.await_rounds(1)
            cluster.local("kill", str(1 + (leader if kills_leader else connected)))
            traffic.await_rounds(2)  # The first may have begun before the kill.
        finally:
            traffic.stopping.set()
            for run in runs:
                run.result()
    deadline = time.monotonic() + TIMEOUT_S
    while lost := traffic.confirmed - traffic.received:
        assert time.monotonic() < deadline, "lost: %s" % sorted(lost)
        traffic.consume(first, 10)
    print("  all %d confirmed messages were received" % len(traffic.confirmed), flush=True)
    cluster.local("start")


def kill_leader(cluster, clients):
    survive_kill(cluster, clients, True)


def kill_connected(cluster, clients):
    survive_kill(cluster, clients, False)
