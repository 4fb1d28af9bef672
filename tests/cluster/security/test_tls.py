#!/usr/bin/env python3
"""test_tls.py BUILD_DIR: tests the TLS listeners of a real node with openssl, curl, kcat and the tool."""
import os
import shutil
import socket
import ssl
import struct
import subprocess
import sys

from support.tls_node import HOST, TIMEOUT_S, TlsNode

PROTOCOLS = ("native", "kafka", "http")
if not all(map(shutil.which, ("openssl", "curl", "kcat"))):
    print("skipped: openssl, curl or kcat is not installed")
    sys.exit(77)


def run(*command, text=""):
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT_S, cwd=node.directory)


def curl(security, *options, scheme="https"):
    url = f"{scheme}://{node.address('http', security)}/livez"
    return run("curl", "-s", "--noproxy", "*", "--cacert", "ca.pem", *options, url).stdout == "ok\n"


def kcat(security, *options):
    return ["kcat", "-b", node.address("kafka", security), "-X", "security.protocol=ssl", "-X", "ssl.ca.location=ca.pem",
            *options]


def connect(protocol, security, certificate=None, ca="ca"):
    context = ssl.create_default_context(cafile=node.path(f"{ca}.pem"))
    if certificate:
        context.load_cert_chain(node.path(f"{certificate}.pem"), node.path(f"{certificate}.key"))
    return context.wrap_socket(socket.create_connection((HOST, node.ports[protocol, security]), TIMEOUT_S),
                               server_hostname=HOST)


def attempt(protocol, security, **options):
    """Connects with TLS, and waits until the node has closed the connection."""
    try:
        with connect(protocol, security, **options) as s:
            s.recv(1)
    except OSError:
        pass


def expect_log(protocol, security, text):
    port = f" port={node.ports[protocol, security]} "
    node.wait_until(lambda: any(port in line and f"peer={HOST}:" in line and text in line for line in node.log().splitlines()),
                    f"the log has '{text}' for the {security} {protocol} listener")


def served_name(protocol):
    with connect(protocol, "tls") as s:
        return s.getpeercert()["subject"][0][0][1]


def check_versions_and_suites():
    for protocol in PROTOCOLS:
        for options, expected in ((["-tls1_3"], True), (["-tls1_2"], True), (["-tls1_1", "-cipher", "ALL:@SECLEVEL=0"], False),
                                  (["-tls1_2", "-cipher", "ALL:!AESGCM:!CHACHA20"], False)):
            result = run("openssl", "s_client", "-connect", node.address(protocol, "tls"), "-CAfile", "ca.pem",
                         "-verify_return_error", *options)
            node.check((result.returncode == 0) == expected, f"{protocol} with {options}: {result.stderr}")


def check_clients():
    result = run(f"{node.build}/flotilla", "topic", "create", "t", "--partitions", "1", "--bootstrap", node.address("native", "tls"))
    node.check(result.returncode == 0, f"the tool with TLS: {result.stderr}")
    result = run(*kcat("mtls", "-X", "ssl.certificate.location=alice.pem", "-X", "ssl.key.location=alice.key", "-L", "-m", "30"))
    node.check(node.address("kafka", "mtls") in result.stdout, f"kcat with a certificate: {result.stderr}")
    for version in (["--tlsv1.3"], ["--tls-max", "1.2"]):
        node.check(curl("tls", *version), "HTTPS without the optional certificate")
        node.check(not curl("mtls", *version), "HTTPS requires a certificate")
        for security in ("tls", "mtls"):
            for name in ("alice", "stranger", "node"):  # The node's certificate is only for servers.
                node.check(curl(security, *version, "--cert", f"{name}.pem", "--key", f"{name}.key") == (name == "alice"),
                           f"HTTPS ({security}) with the certificate of {name}")


def check_failures_are_logged():
    """The native and Kafka listeners share a rate limit, so each fault is sent to only one of them."""
    for protocol in ("kafka", "http"):
        attempt(protocol, "plaintext")
        expect_log(protocol, "plaintext", "sent TLS to a plain text port")
        attempt(protocol, "mtls")
        expect_log(protocol, "mtls", "sent no certificate")
    for protocol in ("native", "http"):
        run("curl", "-s", "--noproxy", "*", f"http://{node.address(protocol, 'tls')}/")
        expect_log(protocol, "tls", "plain text to a TLS port")
        attempt(protocol, "mtls", certificate="stranger")
        expect_log(protocol, "mtls", "certificate is invalid")
        attempt(protocol, "tls", ca="other-ca")
        expect_log(protocol, "tls", "may not trust this node's certificate" if protocol == "http" else "alert unknown ca")


def check_requests_are_served_after_half_close():
    requests = b"".join(struct.pack(">ihhih", 10, 18, 0, number, -1) for number in range(10))  # ApiVersions
    with connect("kafka", "tls") as s:
        s.sendall(requests)
        socket.socket.shutdown(s, socket.SHUT_WR)  # The method of SSLSocket would also end TLS.
        stream = s.makefile("rb")
        for number in range(10):
            size, correlation_id = struct.unpack(">ii", stream.read(8))
            node.check(correlation_id == number and len(stream.read(size - 4)) == size - 4, f"response {number}")


def check_reload_under_traffic():
    producer = subprocess.Popen(kcat("tls", "-P", "-t", "t"), stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                cwd=node.directory)
    sent = []

    def send():
        lines = [f"{len(sent) + i:01000}" for i in range(100)]
        sent.extend(lines)
        print(*lines, sep="\n", file=producer.stdin, flush=True)
        return True

    try:
        node.issue("renewed", key=("rsa:2048",))
        old = node.open_https().sock
        os.replace(node.path("renewed.pem"), node.path("node.pem"))
        node.reload()
        node.wait_until(lambda: send() and "does not match" in node.log(), "the node rejects the certificate without its key")
        node.check([served_name(p) for p in PROTOCOLS] == ["node"] * 3, "the previous certificate stays in use")
        os.replace(node.path("renewed.key"), node.path("node.key"))
        node.reload()
        node.wait_until(lambda: send() and [served_name(p) for p in PROTOCOLS] == ["renewed"] * 3, "the new certificate is in use")
        old.sendall(b"GET /livez HTTP/1.0\r\n\r\n")
        node.check(b" 200 " in old.recv(100), "an open HTTPS connection survives the reload")
        send()
        errors = producer.communicate(timeout=TIMEOUT_S)[1]
    finally:
        producer.kill()
    node.check(producer.returncode == 0 and errors == "", f"the producer was disturbed: {errors}")
    node.check(run(*kcat("tls", "-C", "-t", "t", "-e", "-q")).stdout.split() == sent, "the records arrive unchanged")


def check_client_ca_is_reloaded():
    shutil.copy(node.path("ca.pem"), node.path("old-ca.pem"))
    shutil.copy(node.path("other-ca.pem"), node.path("ca.pem"))
    node.reload()
    accepts = lambda name: curl("mtls", "--cacert", "old-ca.pem", "--cert", f"{name}.pem", "--key", f"{name}.key")
    node.wait_until(lambda: accepts("stranger"), "the new CA is trusted")
    node.check(not accepts("alice"), "the removed CA is no longer trusted")


with TlsNode(os.path.realpath(sys.argv[1])) as node:
    os.environ["FLOTILLA_CA_FILE"] = node.path("ca.pem")
    node.issue("alice", usage="clientAuth")
    node.issue("other-ca", issuer=None)
    node.issue("stranger", issuer="other-ca", usage="clientAuth")
    for step in (check_failures_are_logged, check_versions_and_suites, check_clients,
                 check_requests_are_served_after_half_close, check_reload_under_traffic, check_client_ca_is_reloaded):
        step()
        print(f"{step.__name__}: ok", flush=True)
    node.check("PRIVATE KEY" not in node.log() + node.get("/metrics"), "no key is in the log or the metrics")
