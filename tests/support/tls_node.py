"""A single node with TLS listeners, and a CA made with the openssl command, for the script tests."""
import http.client
import os
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request

from support.ports import free_ports
from support.wait import attempts

HOST = "127.0.0.1"
TIMEOUT_S = 60


class TlsNode:
    """Has a listener for each protocol and security. `ports` is indexed by that pair, as in ("kafka", "mtls").
    The files are ca.pem, node.pem and node.key. Use it in a `with` statement."""

    def __init__(self, build):
        self.build = build
        self.directory = tempfile.mkdtemp(prefix="flotilla-tls-")
        pairs = [(p, s) for s in ("plaintext", "tls", "mtls") for p in ("native", "kafka", "http")]
        *ports, self.peer_port = free_ports(len(pairs) + 1)
        self.ports = dict(zip(pairs, ports))
        self.access_options = ["--access-control", "off"]  # may be replaced before the node starts
        self.https_context = None
        self.issue("ca", issuer=None, days=3650)
        self.issue("node")

    def path(self, name):
        return f"{self.directory}/{name}"

    def address(self, protocol, security):
        return f"{HOST}:{self.ports[protocol, security]}"

    def issue(self, name, issuer="ca", days=90, usage="serverAuth", key=("ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
              subject=None):
        """Writes NAME.pem and NAME.key. Without an issuer, the certificate is a CA."""
        extensions = ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign,cRLSign"] if issuer is None else [
            "basicConstraints=CA:FALSE", f"extendedKeyUsage={usage}", f"subjectAltName=DNS:localhost,IP:{HOST}"]
        signer = [] if issuer is None else ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"]
        subprocess.run(["openssl", "req", "-x509", "-config", os.devnull, "-newkey", *key, "-nodes", "-days", str(days),
                        "-subj", subject or f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem", *signer,
                        *(part for e in extensions for part in ("-addext", e))],
                       cwd=self.directory, check=True, capture_output=True)

    def write_crl(self, hours):
        """Writes crl.pem, an empty CRL of the CA whose next update is in `hours`, which may be negative."""
        with open(self.path("crl.cnf"), "w") as file:
            file.write(f"[ca]\ndefault_ca=own\n[own]\ndatabase={os.devnull}\ndefault_md=sha256\n")
        due = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + 3600 * hours))
        subprocess.run(["openssl", "ca", "-config", "crl.cnf", "-gencrl", "-cert", "ca.pem", "-keyfile", "ca.key",
                        "-crl_nextupdate", due, "-out", "crl.pem"], cwd=self.directory, check=True, capture_output=True)

    def check(self, condition, what):
        if not condition:
            sys.exit(f"FAILED: {what}; the node's files are in {self.directory}")

    def wait_until(self, condition, what):
        for _ in attempts(what, timeout_s=TIMEOUT_S, error=lambda text: self.check(False, text)):
            if condition():
                return
            self.check(self.process.poll() is None, f"the node has exited: {self.log()[-500:]}")

    def get(self, path):
        """Returns the body from the plain HTTP listener, or "" after an error."""
        try:
            with urllib.request.urlopen(f"http://{self.address('http', 'plaintext')}{path}", timeout=TIMEOUT_S) as response:
                return response.read().decode()
        except OSError:
            return ""

    def open_https(self):
        """Returns a connection that has had its first request, without which the node would close it after ten seconds."""
        self.https_context = self.https_context or ssl.create_default_context(cafile=self.path("ca.pem"))
        connection = http.client.HTTPSConnection(HOST, self.ports["http", "tls"], timeout=TIMEOUT_S, context=self.https_context)
        connection.request("GET", "/livez")
        self.check(connection.getresponse().read() == b"ok\n" and connection.sock, "the connection stays open")
        return connection

    def log(self):
        with open(self.path("log")) as file:
            return file.read()

    def reload(self):
        self.process.send_signal(signal.SIGHUP)

    def __enter__(self):
        return self.start()

    def start(self, probe="/readyz"):
        listeners = ",".join(f"{security}={protocol}://{self.address(protocol, security)}?security={security}"
                             for protocol, security in self.ports)
        with open(self.path("log"), "w") as log:
            self.process = subprocess.Popen(
                [f"{self.build}/flotillad", "--data-dir", self.path("data"), "--peer-port", str(self.peer_port),
                 "--listeners", listeners, *self.access_options, "--tls-cert-file", self.path("node.pem"),
                 "--tls-key-file", self.path("node.key"), "--tls-client-ca-file", self.path("ca.pem")], stderr=log)
        try:
            self.wait_until(lambda: self.get(probe), f"{probe} succeeds")
        except SystemExit:
            print(f"the node's exit status is {self.process.poll()}")
            self.process.kill()
            raise
        return self

    def __exit__(self, error, *_):
        self.process.terminate()
        status = self.process.wait(TIMEOUT_S)
        if error is None:
            self.check(status == 0, f"the node exited with status {status}")
            shutil.rmtree(self.directory)
        else:
            print(f"the node exited with status {status}")
