"""Starts local clusters, runs the clients' programs, and writes their results into the documentation.

A program tests the features that COMPAT_FEATURES names, and starts the names that it creates with COMPAT_PREFIX.
For each feature it prints "pass FEATURE", "fail FEATURE REASON", or "none FEATURE" if the client lacks it."""
import glob
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time

from support.install import TREE
from support.tool import flotilla, local_environment

CLIENT_TIMEOUT_S = 1500  # Only for a hang. Kafka's tools start dozens of JVMs, which takes minutes on a busy machine.


class Cluster:
    """Local nodes. `environment` holds the given variables and those of `flotilla local env`."""

    def __init__(self, build, variables, *options, retention_check="24h", nodes=3):
        self.directory = tempfile.mkdtemp(prefix="flotilla-compat-")
        self.environment = dict(os.environ, PATH=os.path.abspath(build) + ":" + os.environ["PATH"],
                                COMPAT_CLUSTER=os.path.join(self.directory, "c"), **variables)
        # Some scenarios write records with old timestamps, which retention would delete before they are read.
        self.local("start", "--nodes", str(nodes), "--node-option", "--retention-check=" + retention_check,
                   "--node-option", "--cleaner-check=200ms", *options)
        self.environment = local_environment(os.path.join(self.directory, "c"), self.environment)

    def local(self, command, *more):
        return self.flotilla("local", command, *more, "--dir", os.path.join(self.directory, "c"))

    def flotilla(self, *words, **options):
        return flotilla(*words, env=self.environment, **options)

    def destroy(self):
        self.local("stop", "--now")
        if glob.glob(os.path.join(self.directory, "c", "node-*", "lost")):
            raise RuntimeError(f"the cluster in {self.directory} has lost a node")
        self.local("destroy")
        shutil.rmtree(self.directory)


def run_client(environment, command, features):
    """Runs a program, and returns a map from each feature that it reported to (verdict, reason)."""
    environment = dict(environment, COMPAT_FEATURES=" ".join(features),
                       COMPAT_PREFIX="c%d" % int(time.time() * 10 % 1e8))
    results = {}
    process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    error_lines = []
    reader = threading.Thread(target=lambda: error_lines.extend(process.stderr))
    reader.start()
    timer = threading.Timer(CLIENT_TIMEOUT_S, process.kill)
    timer.start()
    for line in process.stdout:
        words = line.rstrip("\n").split(" ", 2)
        if words[0] in ("pass", "fail", "none") and len(words) > 1:
            results[words[1]] = (words[0], words[2][:200] if len(words) > 2 else "")
            print("  %s" % line.rstrip()[:400], flush=True)
    process.wait()
    timer.cancel()
    reader.join()
    if process.returncode != 0:
        sys.stderr.writelines(error_lines[-40:])
        results.setdefault("-", ("fail", "the program ended with %d" % process.returncode))
    return results


def cell(result):
    if result is None or result[0] == "none":
        return "-"
    return "yes" if result[0] == "pass" else "**no**"


def write_section(document, marker, render):
    """Replaces the marked section of a reference document with render(the section's previous lines). A wrapped list item is one line."""
    path = os.path.join(TREE, "docs", "reference", document)
    begin, end = "<!-- %s:begin -->" % marker, "<!-- %s:end -->" % marker
    before, rest = open(path).read().split(begin)
    known, after = rest.split(end)
    text = "%s%s\n%s\n%s%s" % (before, begin, render(known.replace("\n  ", " ").splitlines()), end, after)
    open(path, "w").write(text)
