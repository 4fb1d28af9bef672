"""Installs the NATS server with Go, and runs it on the loopback interface."""
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request

from compat.program import until_timeout
from support.install import CACHE, go_program
from support.ports import free_port

NEWEST = "2.15.2"
ANNOUNCED = "2.10.29"  # The last release of the version that Flotilla reports.


def program(version):
    return os.path.join(CACHE, "nats-server-" + version, "nats-server")


def install(version=NEWEST):
    go_program("github.com/nats-io/nats-server/v2@v" + version, program(version))()
    return version


class Node:
    def __init__(self, number, directory, version):
        self.program = program(version)
        self.name, self.store, self.process = str(number), os.path.join(directory, str(number)), None
        self.port, self.http_port, self.route = free_port(), free_port(), "nats://127.0.0.1:%d" % free_port()

    def start(self, nodes, own_session):
        cluster = ["--cluster_name", "compat", "--cluster", self.route, "--routes", ",".join(node.route for node in nodes)]
        self.process = self.process or subprocess.Popen(
            [self.program, "--name", self.name, "--addr", "127.0.0.1", "--port", str(self.port), "--http_port", str(self.http_port),
             "--jetstream", "--store_dir", self.store, "--log", self.store + ".log", *(cluster if len(nodes) > 1 else [])],
            start_new_session=own_session)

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
    """Nodes 1 to `count`, with JetStream and default settings. `environment` has NATS_URL."""

    def __init__(self, version=NEWEST, count=3, own_sessions=False):
        self.own_sessions = own_sessions
        self.directory = tempfile.mkdtemp(prefix="flotilla-nats-")
        self.nodes = [Node(number + 1, self.directory, version) for number in range(count)]
        self.environment = dict(os.environ, NATS_URL=",".join("nats://127.0.0.1:%d" % node.port for node in self.nodes))
        try:
            self.start()
        except BaseException:
            self.destroy()
            raise

    def start(self):
        for node in self.nodes:
            node.start(self.nodes, self.own_sessions)
        for _ in until_timeout(lambda: "NATS did not start: " + "".join(open(node.store + ".log").read()[-500:] for node in self.nodes)):
            if all(node.get("/healthz") for node in self.nodes):
                return
            time.sleep(0.1)

    def kill(self, number):
        self.nodes[number - 1].kill()

    def pids(self):
        return [node.process.pid for node in self.nodes]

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
