#!/usr/bin/env python3
"""test_authentication.py BUILD_DIR: logs in to a real node over TLS with curl, kcat and the tool."""
import base64
import concurrent.futures
import hashlib
import hmac
import json
import os
import secrets
import shutil
import subprocess
import sys
import time

from support.tls_node import TIMEOUT_S, TlsNode

if not all(map(shutil.which, ("openssl", "curl", "kcat"))):
    print("skipped: openssl, curl or kcat is not installed")
    sys.exit(77)

PASSWORD = secrets.token_hex(8) + ":with a colon"


def run(*command, data=None):
    return subprocess.run(command, input=data, capture_output=True, timeout=TIMEOUT_S, cwd=node.directory)


def expect(actual, expected, what):
    node.check(actual == expected, f"{what}: {actual!r} instead of {expected!r}")


# ---- credentials ----

def write(name, text):
    with open(os.open(node.path(name), os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(text)
    return node.path(name)


def verifier():
    salt = os.urandom(24)
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), salt, 4096)
    parts = salt, hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest(), hmac.digest(salted, b"Server Key", "sha256")
    return "SCRAM-SHA-256$4096:{}${}:{}".format(*(base64.b64encode(part).decode() for part in parts))


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def key_set():
    node.issue("issuer", key=("rsa:2048",))
    modulus = run("openssl", "rsa", "-in", "issuer.key", "-noout", "-modulus").stdout.decode().split("=")[1]
    return json.dumps({"keys": [{"kty": "RSA", "kid": "1", "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}]})


def token(subject, valid_s=3600):
    parts = {"alg": "RS256", "kid": "1"}, {"iss": "issuer", "aud": "flotilla", "sub": subject, "exp": int(time.time()) + valid_s}
    signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
    return f"{signed}.{base64url(run('openssl', 'dgst', '-sha256', '-sign', 'issuer.key', data=signed.encode()).stdout)}"


# ---- HTTP ----

def get(path, *options, security="tls"):
    """Returns the status code, and the headers with the body."""
    url = f"{'http' if security == 'plaintext' else 'https'}://{node.address('http', security)}{path}"
    text = run("curl", "-si", "--noproxy", "*", "--cacert", "ca.pem", *options, url).stdout.decode()
    return int(text.split()[1]), text


def with_certificate(name):
    return "--cert", f"{name}.pem", "--key", f"{name}.key"


def with_token(text):
    return "-H", f"Authorization: Bearer {text}"


def check_http():
    for what, status, options in (
            ("no credentials", 401, ()),
            ("a password", 200, ("-u", f"admin:{PASSWORD}")),
            ("a wrong password", 401, ("-u", "admin:wrong")),
            ("a malformed header", 401, ("-H", "Authorization: Basic !")),
            ("another scheme", 401, ("-H", "Authorization: Digest x")),
            ("a user without the right", 403, ("-u", f"alice:{PASSWORD}")),
            ("a token", 200, with_token(token("admin"))),
            ("an expired token", 401, with_token(token("admin", -10))),
            ("a certificate", 200, with_certificate("operator")),
            ("a certificate without the right", 403, with_certificate("guest")),
            ("a password that replaces a certificate", 403, (*with_certificate("operator"), "-u", f"alice:{PASSWORD}")),
            ("a wrong password with a certificate", 401, (*with_certificate("operator"), "-u", "admin:wrong"))):
        actual, text = get("/metrics", *options)
        expect(actual, status, f"/metrics with {what}")
        expect("flotilla_logins_total" in text, status == 200, f"metrics in the response to {what}")
        expect("WWW-Authenticate: Basic" in text, status == 401, f"a challenge in the response to {what}")
    expect(get("/metrics", "-u", f"admin:{PASSWORD}", security="plaintext")[0], 401, "a password without TLS")
    expect(get("/metrics", *with_token(token("admin")), security="plaintext")[0], 200, "a token on loopback")

    # Lesson: a path that no rule covered was served without a login.
    for path in ("//metrics", "/unknown", "/metrics/", "/livez/../metrics", "/readyz/x"):
        expect(get(path, "--path-as-is")[0], 401, f"{path} without credentials")
    expect(get("/unknown", *with_certificate("operator"))[0], 404, "an unknown path")
    expect(get("/livez")[0], 200, "/livez")
    expect(get("/readyz")[1].split("\r\n\r\n")[1], "ready\n", "/readyz")


def check_http_flood():
    """A first login waits behind wrong passwords for the same name from the same address."""
    # On a busy machine, the first connection would be closed as idle if the round trips of all were added up.
    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        flood = list(pool.map(lambda _: node.open_https(), range(200)))
    passwords = ["x"] * (len(flood) - 1) + [PASSWORD]
    for connection, password in zip(flood, passwords):
        connection.request("GET", "/metrics", headers={"Authorization": "Basic " + base64.b64encode(f"admin:{password}".encode()).decode()})
    expect([connection.getresponse().status for connection in flood], [401] * (len(flood) - 1) + [200], "a flood of logins")
    for connection in flood:
        connection.close()


# ---- Kafka and native ----

def kcat_lists_brokers(security, *settings):
    options = [part for setting in ("ssl.ca.location=ca.pem", *settings) for part in ("-X", setting)]
    return run("kcat", "-b", node.address("kafka", security), "-L", "-m", "20", *options).returncode == 0


def last_login():
    with open(node.path("data/audit.log")) as file:
        logins = [e for e in map(json.loads, (line for line in file if line.endswith("\n"))) if e["event"] == "login"]
    return logins[-1]["frontend"], logins[-1]["operation"], logins[-1].get("user")


def check_kafka():
    certificate = "ssl.certificate.location=guest.pem", "ssl.key.location=guest.key"
    for method, user, security, settings in (
            ("PLAIN", "alice", "tls", ()),
            ("certificate", "CN=guest", "mtls", certificate),
            ("SCRAM-SHA-256", "alice", "mtls", certificate)):
        sasl = "security.protocol=sasl_ssl", f"sasl.mechanism={method}", f"sasl.username={user}", f"sasl.password={PASSWORD}"
        login = ("security.protocol=ssl",) if method == "certificate" else sasl
        node.check(kcat_lists_brokers(security, *settings, *login), f"kcat logs in with {method}")
        node.wait_until(lambda: last_login() == ("kafka", method, user), f"the audit log has the login with {method}")


def whoami(*options):
    return run(f"{node.build}/flotilla", "user", "whoami", "--bootstrap", node.address("native", "tls"), "--ca-file", "ca.pem",
               *options).stdout.decode()


def check_native():
    node.check("CN=guest" in whoami("--cert-file", "guest.pem", "--key-file", "guest.key"), "the tool logs in with a certificate")
    node.check("billing" in whoami("--token-file", write("token", token("billing"))), "the tool logs in with a token")
    node.check("alice" in whoami("--user", "alice", "--mechanism", "PLAIN", "--password-file", write("password", PASSWORD)),
               "the tool logs in with PLAIN")


def check_subject_matching():
    """Lesson: a certificate whose subject only resembled that of another user was accepted as that user."""
    for name, subject in (("longer", "/O=Example/CN=operator"), ("embedded", "/CN=x,CN=operator"), ("upper", "/CN=OPERATOR")):
        node.issue(name, usage="clientAuth", subject=subject)
        expect(get("/metrics", *with_certificate(name))[0], 403, f"the subject {subject}")


node = TlsNode(os.path.realpath(sys.argv[1]))
node.issue("operator", usage="clientAuth")
node.issue("guest", usage="clientAuth")
node.access_options = [
    "--access-control", "enforce", "--super-users", "admin;CN=operator",
    "--initial-users-file", write("users", f"admin {verifier()}\nalice {verifier()}\n"),
    "--oauth-issuer", "issuer", "--oauth-audience", "flotilla", "--oauth-jwks-url", f"file://{write('keys', key_set())}"]
with node:
    check_http_flood()
    check_http()
    check_kafka()
    check_native()
    check_subject_matching()
    with open(node.path("data/audit.log")) as audit:
        logs = node.log() + audit.read() + get("/metrics", *with_certificate("operator"))[1]
    node.check(PASSWORD[:16] not in logs and "eyJ" not in logs, "the logs and metrics contain no password or token")
