"""Runs three nodes with default settings on loopback. `flotilla local` would set their memory. Nodes are numbered from 1."""
import json
import re
import subprocess
import time
import urllib.request
from pathlib import Path

from support import ports
from support.wait import waiter

HOST = "127.0.0.1"
TIMEOUT_S = 300
LISTENERS = ("peer", "client", "kafka", "http", "amqp", "sqs", "nats")


wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.5, ignore=OSError)


class Nodes:
    ids = (1, 2, 3)

    def __init__(self, program, directory, cores):
        self.program, self.directory, self.cores = program, Path(directory), cores
        self.first_port = ports.free_range(100)
        self.processes = {}

    def port(self, node, listener):
        return self.first_port + ((node - 1) * len(LISTENERS) + LISTENERS.index(listener)) * self.cores

    def start(self, *nodes):
        """Returns when the nodes are ready."""
        peers = ",".join(f"{node}@{HOST}:{self.port(node, 'peer')}" for node in self.ids)
        for node in nodes:
            with open(self.directory / f"{node}.log", "a") as log:
                self.processes[node] = subprocess.Popen(
                    [self.program, f"--node-id={node}", f"--data-dir={self.directory}/{node}", f"--listen-host={HOST}",
                     f"--cluster-id={self.directory.name}", f"--peers={peers}", f"--cores={self.cores}",
                     *(f"--{listener}-port={self.port(node, listener)}" for listener in LISTENERS)], stdout=log, stderr=log)
        for node in nodes:
            wait_until(lambda: self.http("/readyz", node=node), f"node {node} to be ready", interval_s=0.02)

    def kill(self, node):
        self.processes[node].kill()

    def close(self):
        for process in self.processes.values():
            process.kill()
        for process in self.processes.values():
            process.wait()

    def http(self, path, body=None, node=1):
        assert self.processes[node].poll() is None, f"node {node} ended with status {self.processes[node].returncode}"
        request = urllib.request.Request(f"http://{HOST}:{self.port(node, 'http')}{path}", body and json.dumps(body).encode(),
                                         {"Content-Type": "application/json"})
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            return response.read()

    def api(self, path, body=None):
        return json.loads(self.http("/v1" + path, body))

    def wait_in_sync(self):
        def is_in_sync():
            status = self.api("/cluster")
            return (sum(node["cores"] for node in status["nodes"] if node["alive"]) == len(self.ids) * self.cores
                    and status.get("leaderless") == status.get("under_replicated") == 0)

        wait_until(is_in_sync, "all replicas to be in sync")

    def _read_proc(self, node, file, field):
        return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.processes[node].pid}/{file}").read_text())[1])

    def read_bytes(self, node):
        """Returns what the process has read from files and sockets."""
        return self._read_proc(node, "io", "rchar")

    def wait_for_checkpoints(self):
        """Returns when the nodes write little, which takes as long as the write-ahead log keeps their last appends."""
        def is_quiet():
            before = self._read_proc(1, "io", "write_bytes")
            time.sleep(5)
            return self._read_proc(1, "io", "write_bytes") - before < 2**19

        wait_until(is_quiet, "the checkpoints to end", interval_s=0)

    def peak_memory_bytes(self):
        return max(self._read_proc(node, "status", "VmHWM") for node in self.ids) * 1024

    def disk_bytes(self, node):
        return int(subprocess.run(["du", "-sB1", self.directory / str(node)], capture_output=True).stdout.split()[0])

    def recent_warnings(self):
        return [line for log in sorted(self.directory.glob("*.log"))
                for line in re.findall(r"(?m)^(?!.*level=info).+", log.read_text(errors="replace"))[-8:]]
