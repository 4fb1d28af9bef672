#!/usr/bin/env python3
"""test_testssl.py BUILD_DIR [PROTOCOL [TESTSSL_OPTION...]]: scans the TLS listeners with testssl.sh.

Fails on any finding of high or critical severity, except that the certificate names no revocation service: that
depends on the CA and not on the node, and the CA of `flotilla init` has none either. Skipped (77) without testssl.sh."""
import json
import os
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
from tls_node import TlsNode

testssl = shutil.which("testssl") or shutil.which("testssl.sh")
if not testssl:
    print("skipped: testssl.sh is not installed")
    sys.exit(77)


def scan(protocol):
    """Returns the serious findings."""
    report = node.path(f"{protocol}.json")
    subprocess.run([testssl, "--quiet", "--color", "0", "--warnings", "off", "--nodns", "none", "--add-ca", node.path("ca.pem"),
                    "--jsonfile", report, *sys.argv[3:], node.address(protocol, "tls")], stdin=subprocess.DEVNULL)
    with open(report) as file:
        findings = json.load(file)
    # A scan that could not connect has no serious findings either.
    node.check(any(f["id"] == "TLS1_3" and f["severity"] == "OK" for f in findings), f"the scan of {protocol} found TLS 1.3")
    return [f"{protocol}: {f['id']}: {f['finding']}" for f in findings
            if f["severity"] in ("HIGH", "CRITICAL", "FATAL") and f["id"] != "cert_revocation"]


with TlsNode(os.path.realpath(sys.argv[1])) as node:
    serious = [finding for protocol in sys.argv[2:3] or ("native", "kafka", "http") for finding in scan(protocol)]
    node.check(not serious, "\n".join(serious))
