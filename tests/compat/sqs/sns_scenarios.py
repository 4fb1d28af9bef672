"""The scenarios of SNS. An action with the prefix "sns:" goes to the SDK's client for that service."""
import base64
import http.server
import json
import queue
import ssl
import subprocess
import threading
import urllib.request

from compat.sqs.drivers import spring_command
from compat.sqs.scenarios import TIMEOUT_S, create, error_of, receive


def create_topic(aws, name, **attributes):
    return aws("sns:CreateTopic", Name="%s-%s" % (aws.name, name), Attributes=attributes)["TopicArn"]


def subscribe(aws, topic, url, **attributes):
    arn = aws("GetQueueAttributes", QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    return aws("sns:Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes=attributes)["SubscriptionArn"]


def fan_out(aws):
    topic, raw, wrapped = create_topic(aws, "news", DisplayName="<é>"), create(aws, "raw"), create(aws, "wrapped")
    assert topic == "arn:aws:sns:eu-west-1:000000000000:%s-news" % aws.name, topic
    subscribe(aws, topic, raw, RawMessageDelivery="true", FilterPolicy='{"count": [{"numeric": [">", 5]}]}')
    subscription = subscribe(aws, topic, wrapped)
    attributes = {"count": {"DataType": "Number", "StringValue": "7"},
                  "blob": {"DataType": "Binary", "BinaryValue": base64.b64encode(b"\0\1\2").decode()}}
    body = 'é😀"<&+\n' * 20000
    sent = aws("sns:Publish", TopicArn=topic, Message=body, Subject="grün", MessageAttributes=attributes)
    [plain] = receive(aws, raw, MessageAttributeNames=["All"])
    assert plain["Body"] == body and plain["MessageAttributes"]["count"]["StringValue"] == "7"
    envelope = json.loads(receive(aws, wrapped)[0]["Body"])
    assert [envelope[name] for name in ("MessageId", "TopicArn", "Subject", "Message")] == [sent["MessageId"], topic, "grün", body]
    assert envelope["MessageAttributes"]["blob"] == {"Type": "Binary", "Value": "AAEC"}

    aws("sns:TagResource", ResourceArn=topic, Tags=[{"Key": "team", "Value": "a&b"}])
    assert aws("sns:ListTagsForResource", ResourceArn=topic)["Tags"] == [{"Key": "team", "Value": "a&b"}]
    described = aws("sns:GetTopicAttributes", TopicArn=topic)["Attributes"]
    assert (described["DisplayName"], described["SubscriptionsConfirmed"]) == ("<é>", "2"), described
    aws("sns:Unsubscribe", SubscriptionArn=subscription)
    assert len(aws("sns:ListSubscriptionsByTopic", TopicArn=topic)["Subscriptions"]) == 1
    aws("sns:DeleteTopic", TopicArn=topic)
    error = error_of(aws, "sns:Publish", TopicArn=topic, Message="late")
    assert "NotFoundException" in error, error


def fifo_topic(aws):
    topic = create_topic(aws, "steps.fifo", FifoTopic="true", ContentBasedDeduplication="true")
    url = create(aws, "steps.fifo", FifoQueue="true")
    subscribe(aws, topic, url)
    entries = [{"Id": str(i), "Message": body, "MessageGroupId": "g"} for i, body in enumerate("abac")]
    numbers = [entry["SequenceNumber"] for entry in aws("sns:PublishBatch", TopicArn=topic, PublishBatchRequestEntries=entries)["Successful"]]
    assert len(numbers) == 4 and numbers[0] == numbers[2] < numbers[1] < numbers[3], numbers
    assert [json.loads(m["Body"])["Message"] for m in receive(aws, url)] == ["a", "b", "c"]


def http_endpoint(aws):
    requests = queue.Queue()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            requests.put((self.headers, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            topic, url = create_topic(aws, "hooks"), "http://127.0.0.1:%d/sns" % server.server_port
            arn = aws("sns:Subscribe", TopicArn=topic, Protocol="http", Endpoint=url, ReturnSubscriptionArn=True)["SubscriptionArn"]
            headers, request = requests.get(timeout=TIMEOUT_S)
            assert headers["x-amz-sns-message-type"] == request["Type"] == "SubscriptionConfirmation"
            context = ssl.create_default_context(cafile=aws.environment.get("AWS_CA_BUNDLE"))
            assert arn in urllib.request.urlopen(request["SubscribeURL"], context=context).read().decode()  # It has no signature.
            sent = aws("sns:Publish", TopicArn=topic, Message="hello")
            headers, request = requests.get(timeout=TIMEOUT_S)
            assert (headers["x-amz-sns-subscription-arn"], headers["x-amz-sns-message-id"]) == (arn, sent["MessageId"])
            assert (headers["Content-Type"], request["Message"]) == ("text/plain; charset=UTF-8", "hello")
            assert aws("sns:GetSubscriptionAttributes", SubscriptionArn=arn)["Attributes"]["Endpoint"] == url
            aws("sns:Unsubscribe", SubscriptionArn=arn)
        finally:
            server.shutdown()


def spring_cloud_aws(aws):
    done = subprocess.run(spring_command(aws.environment), env=aws.environment, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0 and "received all" in done.stdout, (done.stdout + done.stderr)[-800:]
