#!/usr/bin/env python3
"""test_testssl.py BUILD_DIR [PROTOCOL [TESTSSL_OPTION...]]: scans a node of `flotilla local start --secure` with testssl.sh.

Prints the findings of medium severity and above, and fails on any above medium. Skipped (77) without testssl.sh."""
import json
import os
import shutil
import subprocess
import sys
import tempfile

from support.tool import flotilla

PORTS = {"native": "client_port", "kafka": "kafka_port", "http": "http_port"}
SERIOUS = ("HIGH", "CRITICAL", "FATAL")

testssl = shutil.which("testssl") or shutil.which("testssl.sh")
if not testssl:
    print("skipped: testssl.sh is not installed")
    sys.exit(77)


def local(*arguments):
    return flotilla("local", *arguments, "--dir", f"{directory}/c", program=f"{os.path.realpath(sys.argv[1])}/flotilla")


def renegotiates(port):
    """Returns true if the server begins a second handshake. testssl.sh closes the input of its client right after the
    request, so on a busy machine it misses the rejection and reports a vulnerability."""
    client = subprocess.Popen(["openssl", "s_client", "-tls1_2", "-state", "-connect", f"127.0.0.1:{port}"], text=True,
                              stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    with client:
        client.stdin.write("R\n")
        client.stdin.flush()
        if "RENEGOTIATING\n" not in client.stderr:
            sys.exit("FAILED: openssl s_client did not request a renegotiation")
        # A server that rejects the request closes the connection or sends an alert, and the client then exits.
        accepts = any("read server hello" in line for line in client.stderr)
        client.kill()
    return accepts


def scan(protocol, node, ca_file):
    """Returns the serious findings."""
    report = f"{directory}/{protocol}.json"
    subprocess.run([testssl, "--quiet", "--color", "0", "--warnings", "off", "--nodns", "none", "--add-ca", ca_file,
                    "--jsonfile", report, *sys.argv[3:], f"127.0.0.1:{node[PORTS[protocol]]}"],
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    with open(report) as file:
        findings = json.load(file)
    if not renegotiates(node[PORTS[protocol]]):
        findings = [f for f in findings if f["id"] != "secure_client_renego"]
    for f in findings:
        if f["severity"] in ("MEDIUM", *SERIOUS):
            print(f"{protocol}: {f['severity']}: {f['id']}: {f['finding']}", flush=True)
    # A scan that could not connect has no serious findings either.
    if not any(f["id"] == "TLS1_3" and f["severity"] == "OK" for f in findings):
        sys.exit(f"FAILED: the scan of {protocol} did not find TLS 1.3")
    return [f for f in findings if f["severity"] in SERIOUS]


with tempfile.TemporaryDirectory(prefix="flotilla-testssl-") as directory:
    try:
        local("start", "--secure", "--nodes", "1")
        ca = subprocess.check_output(["sh", "-c", local("env") + 'printf %s "$FLOTILLA_CA_FILE"'], text=True)
        with open(f"{directory}/c/cluster.json") as description:
            first = json.load(description)["nodes"][0]
        serious = [finding for protocol in sys.argv[2:3] or PORTS for finding in scan(protocol, first, ca)]
    finally:
        local("destroy")
sys.exit(f"FAILED: {len(serious)} findings above medium severity" if serious else 0)
