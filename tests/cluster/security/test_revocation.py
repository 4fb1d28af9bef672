#!/usr/bin/env python3
"""test_revocation.py BUILD_DIR: revokes certificates of clients and of a node in a cluster made by `flotilla init`."""
import os
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

from support.ports import free_range
from support.tls_node import HOST, TIMEOUT_S
from support.wait import waiter

if not shutil.which("openssl"):
    print("skipped: openssl is not installed")
    sys.exit(77)

os.environ["PATH"] = os.path.realpath(sys.argv[1]) + os.pathsep + os.environ["PATH"]
PROTOCOLS = ("native", "kafka", "http")
nodes = {}


def run(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_S)


def succeed(*command):
    result = run(*command)
    check(result.returncode == 0, f"{command}: {result.stdout}")
    return result.stdout


def fail_with(text, *command):
    result = run(*command)
    check(result.returncode != 0 and text in result.stdout, f"{command} fails with '{text}': {result.stdout}")


def check(condition, what):
    if not condition:
        sys.exit(f"FAILED: {what}\n{read('log-1')[-2000:] if nodes else ''}")


wait_until = waiter(timeout_s=TIMEOUT_S, error=lambda text: check(False, text))


def read(path):
    with open(path) as file:
        return file.read()


def install(name, *sources, on=(1, 2, 3)):
    """Replaces a file of the nodes by the concatenation of `sources`."""
    for n in on:
        with open("next", "w") as file:
            file.write("".join(map(read, sources)))
        os.rename("next", f"flotilla-cluster/node-{n}/{name}")
        nodes[n].send_signal(signal.SIGHUP)


def tls_context(name=None):
    context = ssl.create_default_context(cafile="flotilla-cluster/admin/ca.crt")
    if name:
        context.load_cert_chain(f"{name}.crt", f"{name}.key")
    return context


def connect(protocol, name):
    return tls_context(name).wrap_socket(socket.create_connection((HOST, ports[protocol]), TIMEOUT_S), server_hostname=HOST)


def is_served(protocol, connection):
    """Sends a request that needs no right. Any response from the native port proves that TLS has succeeded."""
    try:
        if protocol == "http":
            connection.sendall(b"HEAD /livez HTTP/1.1\r\nHost: node\r\n\r\n")
        else:
            connection.sendall(struct.pack(">ihhih", 10, 18, 0, 7, -1) if protocol == "kafka" else b"\xff" * 64)
        return connection.recv(65536) != b""
    except OSError:
        return False


def accepts(protocol, name):
    try:
        with connect(protocol, name) as connection:
            return is_served(protocol, connection)
    except OSError:
        return False


def wait_for_close(connection):
    try:
        while connection.recv(65536):
            pass
    except (ConnectionError, ssl.SSLError):
        pass


def tool(name, *arguments):
    return ("flotilla", *arguments, "--bootstrap", f"{HOST}:{ports['native']}", "--ca-file", "flotilla-cluster/admin/ca.crt",
            "--cert-file", f"{name}.crt", "--key-file", f"{name}.key")


def fetch(url):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls_context()))
    try:
        with opener.open(url, timeout=TIMEOUT_S) as response:
            return response.read() if response.headers["Content-Type"] == "application/pkix-crl" else None
    except urllib.error.HTTPError as error:
        return error.code


def distribution_point(path):
    return re.search(r"URI:(\S+)", succeed("openssl", "x509", "-in", path, "-noout", "-ext", "crlDistributionPoints"))[1]


def verify_online(path, ca="flotilla-cluster/ca"):
    """Verifies a certificate against the CRL at its distribution point, and returns the output of openssl."""
    der = fetch(distribution_point(path))
    check(isinstance(der, bytes), f"the distribution point of {path} serves a CRL: {der}")
    with open("fetched.der", "wb") as file:
        file.write(der)
    succeed("openssl", "crl", "-inform", "DER", "-in", "fetched.der", "-out", "fetched.crl")
    return run("openssl", "verify", "-x509_strict", "-crl_check", "-CAfile", f"{ca}/ca.crt", "-CRLfile", "fetched.crl", path).stdout


def is_healthy():
    return run("flotilla", "cluster", "status", "--context", "flotilla-cluster/admin/context.json").returncode == 0


def check_distribution_points():
    for path in ("alice.crt", "flotilla-cluster/node-1/node.crt", "flotilla-cluster/node-3/node.crt"):
        check(": OK" in verify_online(path), f"{path} is valid")
    for name in ("00000000.crl", "ca.crl", ""):
        check(fetch(f"https://{HOST}:{ports['http']}/crl/{name}") == 404, f"/crl/{name} does not exist")
    succeed("flotilla", "cert", "issue", "elsewhere", "--crl-url", "http://pki.example.org/a.crl")
    succeed("flotilla", "cert", "renew", "elsewhere.crt")
    check(distribution_point("elsewhere.crt") == "http://pki.example.org/a.crl", "a renewal keeps --crl-url")
    succeed("flotilla", "init", "--dir", "other", "--peers", "1@a:1", "--crl-url", "http://pki.example.org/b.crl")
    check(distribution_point("other/node-1/node.crt") == "http://pki.example.org/b.crl", "init uses --crl-url")


def check_revoked_client():
    shutil.copy("alice.crt", "alice-old.crt")
    shutil.copy("alice.key", "alice-old.key")
    succeed("flotilla", "cert", "renew", "alice.crt")
    open_ones = {(p, name): connect(p, name) for p in ("kafka", "http") for name in ("alice", "bob")}
    check(all(is_served(p, c) for (p, _), c in open_ones.items()), "the connections work")
    silent = connect("native", "alice")
    check(all(accepts(p, "alice") for p in PROTOCOLS), "alice is accepted")

    check("Revoked 2 certificates" in succeed("flotilla", "cert", "revoke", "alice.crt"), "both certificates are revoked")
    check("already revoked" in succeed("flotilla", "cert", "revoke", "alice-old.crt"), "a repetition changes nothing")
    install("ca.crl", "flotilla-cluster/ca/ca.crl")
    wait_for_close(open_ones["kafka", "alice"])
    wait_for_close(silent)
    check(not is_served("http", open_ones["http", "alice"]), "the open HTTPS connection ends")
    wait_until(lambda: any("CN=alice" in line and "the certificate was revoked" in line for line in read("audit-1").splitlines()),
               "the audit log has the end of the session")
    check(all(is_served(p, open_ones[p, "bob"]) for p in ("kafka", "http")), "other connections continue")
    for protocol in PROTOCOLS:
        for name in ("alice", "alice-old", "bob"):
            check(accepts(protocol, name) == (name == "bob"), f"{protocol} with the certificate of {name}")
    fail_with("certificate is revoked", *tool("alice", "topic", "list"))
    check("certificate revoked" in verify_online("alice.crt"), "the published CRL lists alice")

    fail_with("--new-key", "flotilla", "cert", "renew", "alice.crt")
    succeed("flotilla", "cert", "renew", "alice.crt", "--new-key")
    check(read("alice.key") != read("alice-old.key"), "the key is new")
    succeed(*tool("alice", "topic", "list"))
    fail_with("belongs to a CA", "flotilla", "cert", "revoke", "flotilla-cluster/ca/ca.crt")
    fail_with("has not issued", "flotilla", "cert", "revoke", "other/node-1/node.crt")


def check_second_ca():
    succeed("flotilla", "cert", "ca", "new")
    succeed("flotilla", "cert", "renew", "bob.crt", "--ca", "new")
    install("ca.crt", "flotilla-cluster/ca/ca.crt", "new/ca.crt", on=[1])
    wait_until(lambda: accepts("kafka", "bob"), "a CA without a CRL is trusted")
    install("ca.crl", "flotilla-cluster/ca/ca.crl", "new/ca.crl", on=[1])
    wait_until(lambda: fetch(distribution_point("bob.crt")) != 404, "the second CRL is served")
    check(": OK" in verify_online("bob.crt", "new") and ": OK" in verify_online("alice.crt"), "each CA has its own path")
    connection = connect("kafka", "bob")
    check(is_served("kafka", connection), "the connection works")
    install("ca.crt", "flotilla-cluster/ca/ca.crt", on=[1])
    wait_until(lambda: "is not signed by a configured CA" in read("log-1"), "the CRL of the removed CA is reported")
    install("ca.crl", "flotilla-cluster/ca/ca.crl", on=[1])
    wait_for_close(connection)
    wait_until(lambda: "CA is no longer trusted" in read("audit-1"), "the audit log has the end of the session")


def check_revoked_node():
    wait_until(is_healthy, "the cluster is healthy")
    succeed("flotilla", "cert", "revoke", "flotilla-cluster/node-3/node.crt")
    install("ca.crl", "flotilla-cluster/ca/ca.crl", on=[1, 2])  # A thief would not install it.
    for text in ("rejected a peer", "cannot secure the link to a peer"):
        for log in ("log-1", "log-2"):
            wait_until(lambda: re.search(f"certificate revoked.*{text}", read(log)), f"{log} has '{text}'")
    with open("trusted.pem", "w") as file:
        file.write(read("flotilla-cluster/ca/ca.crt") + read("flotilla-cluster/ca/ca.crl"))
    checking = ("flotilla", "topic", "list", "--context", "flotilla-cluster/admin/context.json", "--ca-file", "trusted.pem")
    fail_with("the node's certificate is revoked", *checking, "--bootstrap", f"{HOST}:{ports['native'] + 2}")
    succeed(*checking, "--bootstrap", f"{HOST}:{ports['native']}")
    succeed("flotilla", "cert", "renew", "flotilla-cluster/node-3/node.crt", "--new-key")
    install("ca.crl", "flotilla-cluster/ca/ca.crl", on=[3])
    wait_until(is_healthy, "the node has rejoined with its new key")


with tempfile.TemporaryDirectory(prefix="flotilla-revocation-") as directory:
    os.chdir(directory)
    os.umask(0o022)
    base = free_range(100)
    ports = {protocol: base + 10 * (i + 1) for i, protocol in enumerate(PROTOCOLS)}
    succeed("flotilla", "init", "--peers", ",".join(f"{n}@{HOST}:{base + n}" for n in (1, 2, 3)),
            "--client-port", str(ports["native"]), "--kafka-port", str(ports["kafka"]), "--http-port", str(ports["http"]),
            "--amqp-port", str(base + 50))
    for user in ("alice", "bob"):
        succeed("flotilla", "cert", "issue", user)
    try:
        for number in (1, 2, 3):
            nodes[number] = subprocess.Popen(["flotillad", "--config", f"flotilla-cluster/node-{number}/flotilla.yaml",
                                              "--audit-log-file", f"{directory}/audit-{number}"], stderr=open(f"log-{number}", "w"))
        wait_until(is_healthy, "the cluster is healthy")
        for step in (check_distribution_points, check_revoked_client, check_second_ca, check_revoked_node):
            step()
            print(f"{step.__name__}: ok", flush=True)
    finally:
        for process in nodes.values():
            process.terminate()
        statuses = [process.wait(TIMEOUT_S) for process in nodes.values()]
        check(statuses == [0, 0, 0], f"the nodes exited with {statuses}")
