"""Clusters of `flotilla local`, for scripts whose first argument is the build directory."""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile

from support.cases import BUILD
from support.tool import flotilla, local_environment, run_tool

STABLE_LEADERS = "--node-option=--election-timeout=3s"  # A busy machine must cause no election.
FEW_CONNECTIONS = "--node-option=--max-connections=64"  # This leaves the HTTP port at most 160.


class Cluster:
    """Starts nodes with the options of `flotilla local start`. `addresses` are those of their HTTP listeners."""

    def __init__(self, directory, *options):
        self.directory = directory
        self.local("start", *options)
        self.environment = local_environment(directory)
        # A local node's HTTP port is two above its native port.
        self.addresses = [f"{host}:{int(port) + 2}" for host, port in re.findall(r"([^,]+):(\d+)", self.environment["FLOTILLA_BOOTSTRAP"])]

    def local(self, *arguments):
        run_tool("local", *arguments, "--dir", self.directory)

    def lose_topic(self, name):
        """Creates a topic whose only replica is on node 3, and replaces that node's disk."""
        self.tool("topic", "create", name, "--assignment", "3")
        self.tool("produce", name, "lost")
        self.local("kill", "3")
        shutil.rmtree(f"{self.directory}/node-3/data")
        self.local("restart", "3")

    def pid(self, node):
        return json.loads(self.tool("local", "status", "--json"))["nodes"][node - 1]["pid"]

    @contextlib.contextmanager
    def frozen(self, node):
        os.kill(pid := self.pid(node), signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def tool(self, *arguments, input=None):
        """Returns the standard output of a command that must succeed."""
        return flotilla(*arguments, env=self.environment, input=input)

    def run_tool(self, *arguments, status=None, **options):
        """Returns the CompletedProcess. Checks the exit status only if `status` is given."""
        return run_tool(*arguments, status=status, env=self.environment, **options)

    def tool_json(self, *arguments):
        """Returns the JSON of a command. Ignores the exit status, with which a status command reports a problem."""
        result = self.run_tool(*arguments, "--json")
        assert result.stdout, result
        return json.loads(result.stdout)

    def poll_json(self, *arguments):
        """Is like tool_json, but returns {} if the command has printed nothing, as it does while the nodes are down."""
        return json.loads(self.run_tool(*arguments, "--json").stdout or "{}")

    def tool_text(self, *arguments, status=0, input="", environment=None):
        """Checks the exit status of a command, and returns both of its outputs as one text, with a character for each byte."""
        return run_tool(*arguments, status=status, env=environment or self.environment, input=input, stderr=subprocess.STDOUT,
                        encoding="latin-1", timeout=120).stdout


@contextlib.contextmanager
def cluster(*options):
    """Yields a Cluster in a temporary directory, and destroys it at the end."""
    with tempfile.TemporaryDirectory() as directory:
        try:
            yield Cluster(directory + "/c", *options)
        finally:
            subprocess.run(["flotilla", "local", "destroy", "--dir", directory + "/c"], capture_output=True)


def has_exited(pid):
    """A zombie counts, because a container's first process may never collect it."""
    try:
        with open(f"/proc/{pid}/stat") as stat:
            return stat.read().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


@contextlib.contextmanager
def running_tool(c, *arguments):
    with subprocess.Popen(["flotilla", *arguments], env=c.environment, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def status_of(c):
    return json.loads(c.tool("local", "status", "--json"))


def console_url(c):
    return status_of(c)["console"].rstrip("/")


def states(c):
    return [node["state"] for node in status_of(c)["nodes"]]


@contextlib.contextmanager
def checked_cluster(*options):
    """Requires that every node stops cleanly at the end, without a memory error or a leak."""
    with tempfile.TemporaryDirectory() as directory, open(BUILD + "/CMakeCache.txt") as cache:
        if shutil.which("valgrind") and not re.search(r"^FLOTILLA_SANITIZE.*=.", cache.read(), re.M):
            with open(os.open(directory + "/flotillad", os.O_WRONLY | os.O_CREAT, 0o700), "w") as file:
                file.write(f'#!/bin/sh\nexec valgrind -q --leak-check=full --show-possibly-lost=no '
                           f'--log-file={directory}/%p.log {BUILD}/flotillad "$@"\n')
            os.environ["FLOTILLAD"] = directory + "/flotillad"
        try:
            # Under Valgrind, a large request can stall a node for so long that its peers would suspect it.
            patient = "--node-option=--heartbeat=1s", "--node-option=--election-timeout=5s"
            with cluster("--timeout", "120s", *patient, *options) as c:
                yield c
                c.local("stop")
                for node in range(1, len(c.addresses) + 1):
                    log = c.tool("local", "logs", str(node))
                    assert "clean=1" in log and "Sanitizer" not in log, log
        finally:
            os.environ.pop("FLOTILLAD", None)
            report = "".join(open(path).read() for path in glob.glob(directory + "/*.log"))
            assert not report, report
