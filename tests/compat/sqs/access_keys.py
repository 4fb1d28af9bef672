#!/usr/bin/env python3
"""Tests the life cycle of access keys with boto3 on a secure cluster. The argument is the build directory."""
import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys
import time

from compat import harness
from support import install

try:
    import boto3
    import botocore.auth
    import botocore.awsrequest
    import botocore.config
    import botocore.credentials
except ImportError:
    try:
        install.pip("boto3", "boto3")()
    except install.NotInstalled as error:
        print("skipped:", error)
        sys.exit(77)
    os.execv(install.PYTHON, [install.PYTHON, *sys.argv])

NODES = range(3)
PLACEHOLDER = ("test", "test")


def connect(cluster, key, node=0, token=None, **config):
    return boto3.client("sqs", region_name="anywhere", endpoint_url=cluster.environment["SQS_ENDPOINT"].split(",")[node],
                        aws_access_key_id=key[0], aws_secret_access_key=key[1], aws_session_token=token,
                        verify=cluster.environment["FLOTILLA_CA_FILE"], config=botocore.config.Config(**config))


def create_key(cluster, user):
    key = json.loads(cluster.flotilla("user", "key", "create", user, "--json"))
    return key["access_key_id"], key["secret_access_key"]


def create_user(cluster, user):
    cluster.flotilla("user", "create", user, "--generate")
    return create_key(cluster, user)


def error_of(call, **arguments):
    try:
        call(**arguments)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]
    return None


def errors_on_all_nodes(cluster, key):
    return {error_of(connect(cluster, key, node).list_queues) for node in NODES}


def key_has_the_rights_of_its_user(cluster, admin):
    url = admin.create_queue(QueueName="rights")["QueueUrl"]
    sqs = connect(cluster, create_user(cluster, "sender"))
    assert error_of(sqs.send_message, QueueUrl=url, MessageBody="x") == "AccessDenied"
    cluster.flotilla("acl", "grant", "sender", "--queue", "rights", "--operation", "write")
    sqs.send_message(QueueUrl=url, MessageBody="x" * 500000)  # A worker thread hashes this body.
    assert error_of(sqs.receive_message, QueueUrl=url) == "AccessDenied"


def failures_have_the_codes_of_aws(cluster, admin):
    key = create_user(cluster, "failing")
    assert error_of(connect(cluster, (key[0], "wrong")).list_queues) == "SignatureDoesNotMatch"
    assert error_of(connect(cluster, PLACEHOLDER).list_queues) == "InvalidClientTokenId"
    assert error_of(connect(cluster, key, token="t").list_queues) == "InvalidClientTokenId"
    assert error_of(connect(cluster, key, signature_version=botocore.UNSIGNED).list_queues) == "MissingAuthenticationToken"
    assert error_of(connect(cluster, key, signature_version="v4-query").list_queues) == "IncompleteSignature"
    for service, expected in ("sqs", b"<ListQueuesResult>"), ("sns", b"SignatureDoesNotMatch"):
        request = botocore.awsrequest.AWSRequest("GET", connect(cluster, key).meta.endpoint_url + "/",
                                                 params={"QueueNamePrefix": "a b+é~", "Action": "ListQueues"})
        botocore.auth.SigV4Auth(botocore.credentials.Credentials(*key), service, "local").add_auth(request)
        assert expected in connect(cluster, key)._endpoint.http_session.send(request.prepare()).content, service
    sqs = connect(cluster, key)
    sqs.meta.events.register("before-send", lambda request, **_: setattr(request, "body", request.body.replace(b"A", b"B")))
    assert error_of(sqs.list_queues, QueueNamePrefix="A") == "SignatureDoesNotMatch"


def keys_rotate_and_end_with_their_user(cluster, admin):
    old = create_user(cluster, "rotating")
    script = 'eval "$(flotilla user key create rotating)"; printenv AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY'
    new = subprocess.check_output(["sh", "-c", script], env=cluster.environment, text=True).split()
    listed = json.loads(cluster.flotilla("user", "key", "list", "rotating", "--json"))
    assert [key["access_key_id"] for key in listed["items"]] == [old[0], new[0]]
    assert errors_on_all_nodes(cluster, old) == {None}
    cluster.flotilla("user", "key", "delete", "rotating", old[0], "--yes")
    cluster.flotilla("user", "key", "delete", "rotating", old[0], "--yes", "--if-exists")
    assert errors_on_all_nodes(cluster, old) == {"InvalidClientTokenId"}
    cluster.local("restart", "2")
    assert errors_on_all_nodes(cluster, new) == {None}
    cluster.flotilla("user", "delete", "rotating", "--yes")
    create_user(cluster, "rotating")
    assert errors_on_all_nodes(cluster, new) == {"InvalidClientTokenId"}


def deletion_ends_a_long_poll(cluster, admin):
    url = admin.create_queue(QueueName="polled")["QueueUrl"]
    key = create_key(cluster, "admin")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(connect(cluster, key).receive_message, QueueUrl=url, WaitTimeSeconds=20)
        time.sleep(1)
        cluster.flotilla("user", "key", "delete", "admin", key[0], "--yes")
        admin.send_message(QueueUrl=url, MessageBody="later")
    assert admin.receive_message(QueueUrl=url, WaitTimeSeconds=10)["Messages"][0]["Body"] == "later"


def certificate_needs_no_key(cluster, admin):
    prefix = os.path.join(cluster.directory, "billing")
    cluster.flotilla("cert", "issue", "billing", "--ca", cluster.environment["COMPAT_CLUSTER"] + "/security/ca", "--output", prefix)
    connect(cluster, PLACEHOLDER, client_cert=(prefix + ".crt", prefix + ".key")).list_queues()


def no_output_has_the_secret(cluster, admin):
    """Stops the cluster, which flushes its logs."""
    key_id, secret = key = create_user(cluster, "hidden")
    assert errors_on_all_nodes(cluster, key) == {None}
    assert error_of(connect(cluster, (secret, key_id)).list_queues) == "InvalidClientTokenId"
    texts = [cluster.flotilla("user", "key", "list"), cluster.flotilla("user", "describe", "hidden", "--json")]
    cluster.local("stop")
    events = []
    for node in pathlib.Path(cluster.environment["COMPAT_CLUSTER"]).glob("node-*"):
        audit = (node / "data/audit.log").read_text()
        events += [json.loads(line) for line in audit.splitlines()]
        texts += [audit, (node / "log").read_text(), cluster.flotilla("log", "dump", "--records", node / "data")]
    assert any("credentials are not shown" in text for text in texts)
    assert not any(secret in text for text in texts)
    assert {event["operation"] for event in events if event.get("detail") == key_id} == {"create-access-key", "access-key"}


def main():
    cluster = harness.Cluster(sys.argv[1], {}, "--secure")
    try:
        admin = connect(cluster, create_key(cluster, "admin"))
        for test in (failures_have_the_codes_of_aws, certificate_needs_no_key, keys_rotate_and_end_with_their_user,
                     key_has_the_rights_of_its_user, deletion_ends_a_long_poll, no_output_has_the_secret):
            test(cluster, admin)
            print("pass", test.__name__, flush=True)
    finally:
        cluster.destroy()


main()
