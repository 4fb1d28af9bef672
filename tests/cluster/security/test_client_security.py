#!/usr/bin/env python3
"""Tests libflotilla's TLS and logins against a real node, through the flotilla tool: every mechanism, and the message
for every mistake."""
import base64
import json
import os
import pty
import shutil
import socket
import ssl
import subprocess
import sys
import termios
import time

from support.tls_node import HOST, TIMEOUT_S, TlsNode

BUILD = os.path.abspath(sys.argv[1])
TOOL = f"{BUILD}/flotilla"
PASSWORD = base64.b16encode(os.urandom(12)).decode()
CA = ("--ca-file", "ca.pem")
ADMIN = ("--user", "admin", "--password-file", "password")
ALICE = ("--user", "alice", "--password-file", "password")


def write(name, text):
    with open(name, "w") as file:
        file.write(text)


def openssl(*arguments, data=b""):
    return subprocess.run(["openssl", *arguments], input=data, check=True, capture_output=True).stdout


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def write_issuer_keys():
    openssl("genrsa", "-out", "issuer.key", "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", "issuer.key", "-noout", "-modulus").decode().split("=")[1])
    write("keys.json", json.dumps({"keys": [{"kty": "RSA", "kid": "1", "n": base64url(modulus), "e": "AQAB"}]}))


def write_token(name, audience="flotilla"):
    parts = [{"alg": "RS256", "kid": "1"}, {"iss": "issuer", "aud": audience, "sub": "admin", "exp": int(time.time()) + 3600}]
    signed = ".".join(base64url(json.dumps(part).encode()) for part in parts)
    write(name, f"{signed}.{base64url(openssl('dgst', '-sha256', '-sign', 'issuer.key', data=signed.encode()))}\n")


def command(*arguments, to="tls"):
    """`to` is the security of one of the node's listeners, or an address."""
    return [TOOL, *arguments, "--timeout", f"{TIMEOUT_S}s", "--bootstrap", to if ":" in to else node.address("native", to)]


def run(*arguments, to="tls", text="", **variables):
    result = subprocess.run(command(*arguments, to=to), input=text, capture_output=True, text=True,
                            env={**os.environ, **variables})
    node.check(PASSWORD not in result.stdout + result.stderr, f"{arguments} printed the password")
    return result


def succeeds(*arguments, **options):
    result = run(*arguments, **options)
    node.check(result.returncode == 0, f"{arguments}: {result.stderr}")
    return result.stdout


def check_error(status, errors, text, expected_status=1):
    """A timeout exits with 3 and reports that it gave up."""
    node.check(status == expected_status and text in errors and "gave up" not in errors,
               f"expected status {expected_status} and \"{text}\", got {status}: {errors}")


def fails(message, *arguments, status=1, **options):
    result = run(*arguments, **options)
    check_error(result.returncode, result.stderr, message, status)


def start(*arguments, **options):
    return subprocess.Popen(command(*arguments, **options), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, text=True)


def check_mechanisms():
    for to, user, options in [
        ("tls", "admin", (*CA, *ADMIN)),
        ("tls", "admin", (*CA, *ADMIN, "--mechanism", "SCRAM-SHA-512")),
        ("tls", "admin", (*CA, *ADMIN, "--mechanism", "PLAIN")),
        ("tls", "admin", (*CA, *ADMIN, "--server-name", "localhost")),
        ("tls", "admin", (*CA, "--token-file", "token")),
        ("mtls", "CN=app", (*CA, "--cert-file", "app.pem", "--key-file", "app.key")),
        ("mtls", "admin", (*CA, "--cert-file", "app.pem", "--key-file", "app.key", *ADMIN)),
        ("plaintext", "admin", ADMIN),
    ]:
        node.check(user in succeeds("user", "whoami", *options, to=to), f"{options} does not log in as {user}")
    succeeds("topic", "list", FLOTILLA_CA_FILE="ca.pem", FLOTILLA_USER="admin", FLOTILLA_PASSWORD_FILE="password")
    succeeds("topic", "list", "--tls", *ADMIN, SSL_CERT_FILE="ca.pem")


def check_login_errors():
    write("wrong", "wrong\n")
    write_token("foreign-token", audience="other")
    fails("authentication failed for user admin", "topic", "list", *CA, "--user", "admin", "--password-file", "wrong")
    fails("authentication failed for user nobody", "produce", "t", *CA, "--user", "nobody", "--password-file", "password")
    fails("issuer, audience and expiry", "topic", "list", *CA, "--token-file", "foreign-token")
    fails("requires a login", "consume", "t", *CA)
    fails("needs TLS", "topic", "list", *ADMIN, "--mechanism", "PLAIN", to="plaintext", status=2)
    fails("needs a password", "topic", "list", *CA, "--user", "admin", status=2)
    # Lesson: a secret on the command line ends up in error messages.
    fails("did you mean --password-file", "topic", "list", *CA, "--user", "admin", "--password", PASSWORD, status=2)


def check_tls_errors():
    node.issue("other-ca", issuer=None)
    node.issue("stranger", issuer="other-ca", usage="clientAuth")
    openssl("pkey", "-in", "app.key", "-aes128", "-passout", "stdin", "-out", "locked.key", data=PASSWORD.encode())
    fails("is not trusted", "topic", "list", "--ca-file", "other-ca.pem", *ADMIN)
    fails("is not trusted", "topic", "list", "--tls", *ADMIN)
    fails("not valid for other.example", "topic", "list", *CA, *ADMIN, "--server-name", "other.example")
    fails("not valid for 127.0.0.2", "topic", "list", *CA, *ADMIN, "--server-name", "127.0.0.2")
    fails("this port requires TLS", "topic", "list", *ADMIN)
    fails("this port does not use TLS", "topic", "list", *CA, *ADMIN, to="plaintext")
    fails("requires a client certificate", "topic", "list", *CA, *ADMIN, to="mtls")
    fails("rejected the client certificate", "topic", "list", *CA, "--cert-file", "stranger.pem", "--key-file",
          "stranger.key", to="mtls")
    for key in "locked.key", "stranger.key":
        fails(f"cannot load the key from {key}", "topic", "list", *CA, "--cert-file", "app.pem", "--key-file", key, status=2)


def server_context(name):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.pem", "node.key")
    return context


def accept_tls(listener, context):
    """Passes over the connections that the client gives up before its hello, as it does if it stalls beyond its connect timeout."""
    while True:
        connection = listener.accept()[0]
        try:
            has_hello = connection.recv(1, socket.MSG_PEEK)
        except ConnectionResetError:
            has_hello = False
        if has_hello:
            return context.wrap_socket(connection, server_side=True)
        connection.close()


def check_bad_certificate(name, host, text):
    """A node does not start with such a certificate, so the test plays the server."""
    with socket.create_server((host, 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        tool = start("topic", "list", *CA, to=f"{host}:{listener.getsockname()[1]}")
        try:
            accept_tls(listener, server_context(name))
            node.check(False, f"the client accepted the certificate {name} for {host}")
        except OSError:
            errors = tool.communicate()[1]
            check_error(tool.returncode, errors, text)


def check_bad_certificates():
    write("index", "")
    write("ca.conf", "[ca]\ndefault_ca=d\n[d]\ndatabase=index\nrand_serial=yes\npolicy=p\n[p]\ncommonName=supplied\n"
                     f"[e]\nsubjectAltName=IP:{HOST}\n")
    openssl("req", "-new", "-config", os.devnull, "-key", "node.key", "-subj", "/CN=expired", "-out", "expired.csr")
    openssl("ca", "-batch", "-config", "ca.conf", "-cert", "ca.pem", "-keyfile", "ca.key", "-md", "sha256", "-outdir", ".",
            "-extensions", "e", "-startdate", "20200101000000Z", "-enddate", "20200102000000Z", "-in", "expired.csr",
            "-out", "expired.pem")
    check_bad_certificate("expired", HOST, "certificate has expired")
    # Lesson: a client that verifies only the chain accepts any host that has a certificate from the same CA.
    check_bad_certificate("node", "127.0.0.2", "not valid for 127.0.0.2")


def check_new_connection_uses_changed_ca_file_and_sends_sni():
    names = []
    context = server_context("node")
    context.sni_callback = lambda _socket, name, _context: names.append(name)
    shutil.copy("other-ca.pem", "changing.pem")
    with socket.create_server((HOST, 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        tool = start("topic", "list", "--ca-file", "changing.pem", "--server-name", "localhost",
                     to=f"{HOST}:{listener.getsockname()[1]}")
        try:
            for content in open("ca.pem").read(), "An unusable file does not replace the loaded one.":
                connection = listener.accept()[0]
                write("changing.pem", content)
                connection.close()
                accept_tls(listener, context).close()
        finally:
            tool.kill()
            tool.communicate()
    node.check(names == ["localhost"] * 2, f"the client sent the server names {names}")


def check_password_prompt_does_not_echo():
    terminal, tool_side = pty.openpty()
    tool = subprocess.Popen(command("user", "whoami", *CA, "--user", "admin"), stdin=tool_side, stdout=tool_side,
                            stderr=tool_side)
    output = b""
    while b"Password of admin" not in output:
        output += os.read(terminal, 1000)
    os.write(terminal, f"{PASSWORD}\n".encode())
    node.check(tool.wait(TIMEOUT_S) == 0, "the typed password was rejected")
    node.check(PASSWORD.encode() not in os.read(terminal, 1000), "the terminal showed the password")
    node.check(termios.tcgetattr(tool_side)[3] & termios.ECHO, "echo is still off")


def check_records_of_all_sizes_arrive_intact():
    sizes = [1, 16383, 16384, 16385, 300000, 900000, 7] * 4
    text = "".join(base64.b16encode(os.urandom(size)).decode()[:size] + "\n" for size in sizes)
    succeeds("topic", "create", "sizes", "--partitions", "1", *CA, *ADMIN)
    succeeds("produce", "sizes", *CA, *ADMIN, text=text)
    node.check(succeeds("consume", "sizes", "--from", "beginning", "--exit-at-end", *CA, *ADMIN) == text, "records differ")


def has_renewed_twice():
    """Returns true once the audit log shows three logins of alice on one connection."""
    with open("data/audit.log") as log:
        events = [json.loads(line) for line in log if line.endswith("\n")]
    addresses = [e["address"] for e in events if e["event"] == "login" and e.get("user") == "alice"]
    return any(addresses.count(address) >= 3 for address in addresses)


def check_denials_and_renewal():
    succeeds("topic", "create", "orders", "--partitions", "1", *CA, *ADMIN)
    succeeds("user", "create", "alice", "--new-password-file", "password", *CA, *ADMIN)
    for arguments in ("produce", "orders"), ("consume", "orders"), ("topic", "create", "t"), ("user", "list"):
        fails("flotilla acl explain", *arguments, *CA, *ALICE, text="record\n")
    succeeds("acl", "grant", "alice", "--topic", "orders", "--operation", "read", *CA, *ADMIN)
    fails("flotilla acl explain", "produce", "orders", *CA, *ALICE, text="record\n")
    fails("flotilla acl explain", "consume", "orders", "--group", "g", *CA, *ALICE)

    consumer = start("consume", "orders", "--from", "beginning", *CA, *ALICE)
    try:
        node.wait_until(has_renewed_twice, "the consumer has renewed its session")
        succeeds("produce", "orders", *CA, *ADMIN, text="after renewal\n")
        node.check(consumer.stdout.readline() == "after renewal\n", "the consumer has stopped")
        succeeds("acl", "revoke", "alice", *CA, *ADMIN)
        errors = consumer.communicate(timeout=TIMEOUT_S)[1]
        check_error(consumer.returncode, errors, "flotilla acl explain")
    finally:
        consumer.kill()


def check_example_uses_variables():
    succeeds("topic", "create", "hello", "--partitions", "1", *CA, *ADMIN)
    variables = {"FLOTILLA_CA_FILE": "ca.pem", "FLOTILLA_USER": "admin", "FLOTILLA_PASSWORD_FILE": "password"}
    result = subprocess.run([f"{BUILD}/example_hello", node.address("native", "tls")], env={**os.environ, **variables},
                            capture_output=True, text=True)
    node.check(result.stdout == "read: hello\n", f"the example printed {result.stdout}")


node = TlsNode(BUILD)
os.chdir(node.directory)
os.umask(0o077)
write("password", f"{PASSWORD}\n")
write("users", subprocess.run([TOOL, "user", "verifier", "admin", "--new-password-file", "password"], check=True,
                              capture_output=True, text=True).stdout)
node.issue("app", usage="clientAuth")
write_issuer_keys()
write_token("token")
node.access_options = ["--access-control", "enforce", "--super-users", "admin", "--initial-users-file", "users",
                       "--session-lifetime", "5s", "--oauth-issuer", "issuer", "--oauth-audience", "flotilla",
                       "--oauth-jwks-url", f"file://{node.path('keys.json')}"]
with node:
    check_mechanisms()
    check_login_errors()
    check_tls_errors()
    check_bad_certificates()
    check_new_connection_uses_changed_ca_file_and_sends_sni()
    check_password_prompt_does_not_echo()
    check_records_of_all_sizes_arrive_intact()
    check_denials_and_renewal()
    check_example_uses_variables()
    os.chdir("/")

with TlsNode(BUILD) as node:
    write(node.path("password"), PASSWORD)
    fails("access-control is off", "topic", "list", "--ca-file", node.path("ca.pem"), "--user", "admin",
          "--password-file", node.path("password"))
print("ok")
