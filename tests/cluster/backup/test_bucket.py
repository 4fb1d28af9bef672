#!/usr/bin/env python3
"""test_bucket.py BUILD_DIR [CASE...]: tests how a real node finds credentials and reaches a bucket, against imitations of AWS."""
import contextlib
import hashlib
import hmac
import http.server
import json
import os
import re
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse

from support.cases import run_cases
from support.ports import free_port
from support.wait import wait_until

SECRET = "never/logged+" + "x" * 50


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle_request(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            status, body = self.server.respond(self)
        body = body.encode() if isinstance(body, str) else body
        self.wfile.write(b"HTTP/1.1 %d X\r\nTransfer-Encoding: chunked\r\n\r\n" % status
                         + b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (body[:9], body[9:]) if part) + b"0\r\n\r\n")

    do_GET = do_PUT = do_POST = do_DELETE = handle_request


class Aws(http.server.ThreadingHTTPServer):
    """The bucket "b", STS, a container's endpoint and the instance metadata service, on one port."""
    request_queue_size = 64

    def __init__(self, tls=None, lifetime_s=3600):
        super().__init__(("127.0.0.1", free_port()), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.lock, self.lifetime_s, self.objects = threading.Lock(), lifetime_s, {}
        self.issued, self.used_keys, self.rejected = 0, set(), 0
        self.is_issuing, self.refused = True, 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """A node that stops resets its connections."""

    def issue(self, token_name):
        self.issued += 1
        key, expiry = f"key{self.issued}", time.time() + self.lifetime_s
        return {"AccessKeyId": key, "SecretAccessKey": SECRET, token_name: key + SECRET * 20,
                "Expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(expiry))}

    def respond(self, r):
        roles = "/latest/meta-data/iam/security-credentials/"
        if r.path.startswith(("/b/", "/b?")):
            return self.respond_as_s3(r) if self.is_signed(r) else (403, "<Error><Code>SignatureDoesNotMatch</Code></Error>")
        if not self.is_issuing:
            self.refused += 1
            return 503, ""
        if r.command == "POST" and dict(urllib.parse.parse_qsl(r.body.decode())) == {
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": "arn:aws:iam::1:role/r",
                "RoleSessionName": "flotilla", "WebIdentityToken": SECRET}:
            return 200, "<Credentials>" + "".join(f"<{k}>{v}</{k}>" for k, v in self.issue("SessionToken").items()) + "</Credentials>"
        if r.path == "/container" and r.headers["Authorization"] == SECRET:
            return 200, json.dumps(self.issue("Token"))
        if (r.command, r.path) == ("PUT", "/latest/api/token") and r.headers["X-Aws-Ec2-Metadata-Token-Ttl-Seconds"]:
            return 200, SECRET
        if r.path in (roles, roles + "r") and r.headers["X-Aws-Ec2-Metadata-Token"] == SECRET:
            return 200, "r\n" if r.path == roles else json.dumps(self.issue("Token"))
        return 401, ""

    def is_signed(self, r):
        key, scope, names, signature = re.fullmatch(r"AWS4-HMAC-SHA256 Credential=(\w+)/(\S+), SignedHeaders=(\S+), Signature=(\w+)",
                                                    r.headers["Authorization"]).groups()
        path, _, query = r.path.partition("?")
        query = urllib.parse.urlencode(sorted(urllib.parse.parse_qsl(query)), quote_via=urllib.parse.quote)
        headers = "".join(f"{name}:{r.headers[name]}\n" for name in sorted(names.split(";")))
        request = "\n".join([r.command, path, query, headers, names, r.headers["X-Amz-Content-Sha256"]])
        text = "\n".join(["AWS4-HMAC-SHA256", r.headers["X-Amz-Date"], scope, hashlib.sha256(request.encode()).hexdigest()])
        digest = b"AWS4" + SECRET.encode()
        for step in scope.split("/") + [text]:
            digest = hmac.digest(digest, step.encode(), "sha256")
        is_valid = digest.hex() == signature and r.headers["X-Amz-Security-Token"] == (None if key == "static" else key + SECRET * 20)
        self.rejected += not is_valid
        self.used_keys.add(key)
        return is_valid

    def respond_as_s3(self, r):
        if "?" in r.path:
            query = dict(urllib.parse.parse_qsl(r.path.split("?")[1]))
            keys = [key for key in sorted(self.objects) if key.startswith(query["prefix"]) and key > query.get("start-after", "")]
            return 200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(f'<Key>{key}</Key>' for key in keys)}</ListBucketResult>"
        key = r.path[len("/b/"):]
        if r.command == "GET":
            return (200, self.objects[key]) if key in self.objects else (404, "<Error><Code>NoSuchKey</Code></Error>")
        if r.command == "DELETE":
            self.objects.pop(key, None)
        elif r.headers["If-None-Match"] and key in self.objects:
            return 412, ""
        else:
            self.objects[key] = r.body
        return 200, ""

    def has_cut(self):
        with self.lock:
            return any("/cuts/" in key for key in self.objects)


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.write(text)
    return path


def command(directory, *options):
    ports = [f"--{name}-port={free_port()}" for name in ("client", "kafka", "amqp", "peer", "http")]
    return ["flotillad", f"--data-dir={directory}/data", "--archive-interval=100ms", *ports, *options]


@contextlib.contextmanager
def node(aws, *options, **variables):
    """Yields a function that returns the node's log."""
    with tempfile.TemporaryDirectory() as directory, open(directory + "/log", "w+") as log:
        def read_log():
            return open(log.name).read()

        process = subprocess.Popen(command(directory, f"--archive=s3://b/p?endpoint={aws.url}", "--archive-unencrypted=true", *options),
                                   env={"PATH": os.environ["PATH"], **variables}, stderr=log)
        try:
            yield read_log
        except AssertionError:
            print(read_log()[-2000:])
            raise
        finally:
            process.terminate()
            process.wait()
        assert process.returncode == 0 and not re.search(r"never\S*logged", read_log())


def test_each_source_of_credentials():
    with tempfile.TemporaryDirectory() as home:
        profiles = write(home + "/.aws/credentials", f"[default]\naws_access_key_id = static\naws_secret_access_key = {SECRET}\n")
        token = write(home + "/token", SECRET + "\n")
        for variables in [{"AWS_ACCESS_KEY_ID": "static", "AWS_SECRET_ACCESS_KEY": SECRET},
                          {"HOME": home},
                          {"AWS_SHARED_CREDENTIALS_FILE": profiles},
                          {"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:aws:iam::1:role/r", "AWS_ENDPOINT_URL_STS": "URL"},
                          {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "URL/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
                          {"AWS_EC2_METADATA_SERVICE_ENDPOINT": "URL/", "HOME": "/nonexistent"}]:
            aws = Aws()
            with node(aws, **{name: re.sub("^URL", aws.url, value) for name, value in variables.items()}):
                wait_until(aws.has_cut)
            assert aws.rejected == 0, variables


def test_credentials_are_renewed_also_after_a_failure():
    aws = Aws(lifetime_s=4)
    with node(aws, AWS_EC2_METADATA_SERVICE_ENDPOINT=aws.url):
        wait_until(lambda: "key2" in aws.used_keys)
        aws.is_issuing = False
        wait_until(lambda: aws.refused > 1)
        used = len(aws.used_keys)
        aws.is_issuing = True
        wait_until(lambda: len(aws.used_keys) > used)
    assert aws.rejected == 0


def test_missing_credentials_are_reported():
    aws = Aws()
    with node(aws, AWS_EC2_METADATA_SERVICE_ENDPOINT=f"http://127.0.0.1:{free_port()}") as log:
        wait_until(lambda: "there are no credentials; set archive-credentials-file" in log())


def test_certificate_is_verified():
    with tempfile.TemporaryDirectory() as directory:
        path, keys = directory + "/certificate", {"AWS_ACCESS_KEY_ID": "static", "AWS_SECRET_ACCESS_KEY": SECRET}
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", path + ".key", "-out", path,
                        "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(path, path + ".key")
        aws = Aws(tls=context)
        with node(aws, **keys) as log:
            # The warning follows the fourth failed round. Each of their 36 connections loads the system's certificates.
            wait_until(lambda: "check its TLS certificate and archive-ca-file" in log(), timeout_s=180)
        assert not aws.used_keys
        with node(aws, "--archive-ca-file=" + path, **keys):
            wait_until(aws.has_cut)


def test_unsafe_settings_stop_the_node():
    with tempfile.TemporaryDirectory() as d:
        key, key_in_archive = (write(f"{d}/{name}", "ab" * 32) for name in ("key", "archive/key"))
        os.mkdir(d + "/data", 0o700)
        os.symlink("data", d + "/link")
        for url, key_file, words in [(f"file://{d}/archive", "", "the archive needs a key"),
                                     ("ftp://host", key, "must be s3://BUCKET/PREFIX or file:///DIRECTORY"),
                                     ("s3://b", d + "/data/key", "archive-key-file is inside the data directory"),
                                     (f"file://{d}/archive/", key_in_archive, "archive-key-file is inside the archive"),
                                     (f"file://{d}/link/new/folder", key, "the archive is inside the data directory")]:
            done = subprocess.run(command(d, "--archive=" + url, "--archive-key-file=" + key_file), capture_output=True, text=True, timeout=30)
            assert done.returncode != 0 and words in done.stderr, done.stderr


if __name__ == "__main__":
    run_cases(globals())
