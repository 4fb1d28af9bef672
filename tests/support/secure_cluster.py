"""Logs in to a cluster of `flotilla local start --secure`, and searches its files."""
import hashlib
import hmac
import json
import re
import ssl
import subprocess
import time

from support.http_api import Client


def is_on_disk(c, text):
    """Searches the data directories and the logs."""
    return subprocess.run(["grep", "-rqaF", "-D", "skip", "--", text, c.directory]).returncode == 0


def connect(c):
    with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
        return Client(c.addresses[0], ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]), "admin:" + file.read())


def new_access_key(c):
    key = json.loads(c.tool("user", "key", "create", "admin", "--json"))
    return key["access_key_id"], key["secret_access_key"]


def call_sqs(c, key, action="ListQueues", **body):
    """Returns the status and the body of the response to a signed request."""
    host, text, now = re.search(r"//([^/,]+)", c.environment["SQS_ENDPOINT"])[1], json.dumps(body), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers, scope = {"host": host, "x-amz-date": now, "x-amz-target": "AmazonSQS." + action}, [now[:8], "local", "sqs", "aws4_request"]
    request = "\n".join(["POST", "/", "", *map(":".join, headers.items()), "", ";".join(headers), hashlib.sha256(text.encode()).hexdigest()])
    signature = b"AWS4" + key[1].encode()
    for part in scope + ["\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(request.encode()).hexdigest()])]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={key[0]}/{'/'.join(scope)}, SignedHeaders={';'.join(headers)}, Signature={signature.hex()}"
    client = connect(c)
    client.address, client.headers = host, {"content-type": "application/x-amz-json-1.0"}
    status, _, response = client.send("POST", "/", text, headers)
    return status, response.decode()
