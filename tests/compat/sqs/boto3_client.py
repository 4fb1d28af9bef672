"""Calls boto3 for drivers.py."""
import base64
import functools
import json
import sys

import boto3
from botocore.exceptions import BotoCoreError, ClientError


@functools.cache
def client(endpoint):
    return boto3.client("sqs", endpoint_url=endpoint)


def decode(members):
    return {name: base64.b64decode(value) if name == "BinaryValue" else value for name, value in members.items()}


for line in sys.stdin:
    request = json.loads(line, object_hook=decode)
    sqs = client(request["endpoint"])
    methods = {action: method for method, action in sqs.meta.method_to_api_mapping.items()}
    try:
        result = getattr(sqs, methods[request["action"]])(**request["input"])
    except (BotoCoreError, ClientError) as e:
        result = {"error": "%s %s" % (type(e).__name__, e)}
    print(json.dumps(result, default=lambda value: base64.b64encode(value).decode()), flush=True)
