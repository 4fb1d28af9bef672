"""Calls boto3 for drivers.py."""
import base64
import functools
import json
import sys

import boto3
from botocore.exceptions import BotoCoreError, ClientError


@functools.cache
def client(service, endpoint):
    return boto3.client(service, endpoint_url=endpoint)


def decode(members):
    return {name: base64.b64decode(value) if name == "BinaryValue" else value for name, value in members.items()}


for line in sys.stdin:
    request = json.loads(line, object_hook=decode)
    service, _, name = request["action"].rpartition(":")
    sqs = client(service or "sqs", request["endpoint"])
    methods = {action: method for method, action in sqs.meta.method_to_api_mapping.items()}
    try:
        result = getattr(sqs, methods[name])(**request["input"])
    except (BotoCoreError, ClientError) as e:
        result = {"error": "%s %s" % (type(e).__name__, e)}
    print(json.dumps(result, default=lambda value: base64.b64encode(value).decode()), flush=True)
