"""Installs the NATS server with Go, and runs three nodes of it on the loopback interface."""
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request

from harness import free_port
from install import CACHE, exclusive, needs, shell
from program import until_timeout

VERSION = "2.15.2"
SERVER = os.path.join(CACHE, "nats-server-" + VERSION, "nats-server")


@exclusive
def install():
    if not os.path.exists(SERVER):
        needs("go", "golang-go")
        shell(["env", "GOBIN=" + os.path.dirname(SERVER), "go", "install", "github.com/nats-io/nats-server/v2@v" + VERSION])
    return VERSION


class Node:
    def __init__(self, number, directory):
        self.name, self.store, self.process = str(number), os.path.join(directory, str(number)), None
        self.port, self.http_port, self.route = free_port(), free_port(), "nats://127.0.0.1:%d" % free_port()

    def start(self, nodes):
        self.process = self.process or subprocess.Popen(
            [SERVER, "--name", self.name, "--addr", "127.0.0.1", "--port", str(self.port), "--http_port", str(self.http_port),
             "--jetstream", "--store_dir", self.store, "--log", self.store + ".log",
             "--cluster_name", "compat", "--cluster", self.route, "--routes", ",".join(node.route for node in nodes)])

    def get(self, path):
        """Returns a monitoring page, or an empty map after an error."""
        with contextlib.suppress(OSError), urllib.request.urlopen("http://127.0.0.1:%d%s" % (self.http_port, path), timeout=5) as page:
            return json.load(page)
        return {}

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


class NatsCluster:
    """Nodes 1 to 3, with JetStream and default settings. `environment` has NATS_URL."""

    def __init__(self):
        self.directory = tempfile.mkdtemp(prefix="flotilla-nats-")
        self.nodes = [Node(number, self.directory) for number in (1, 2, 3)]
        self.environment = dict(os.environ, NATS_URL=",".join("nats://127.0.0.1:%d" % node.port for node in self.nodes))
        try:
            self.start()
        except BaseException:
            self.destroy()
            raise

    def start(self):
        for node in self.nodes:
            node.start(self.nodes)
        for _ in until_timeout(lambda: "NATS did not start: " + "".join(open(node.store + ".log").read()[-500:] for node in self.nodes)):
            if all(node.get("/healthz") for node in self.nodes):
                return
            time.sleep(0.1)

    def kill(self, number):
        self.nodes[number - 1].kill()

    def leader(self, stream):
        for _ in until_timeout(lambda: stream + " has no leader"):
            for account in self.nodes[0].get("/jsz?streams=true").get("account_details", []):
                for detail in account.get("stream_detail", []):
                    if detail["name"] == stream and "leader" in detail["cluster"]:
                        return int(detail["cluster"]["leader"])
            time.sleep(0.1)

    def destroy(self):
        for node in self.nodes:
            node.kill()
        shutil.rmtree(self.directory)
