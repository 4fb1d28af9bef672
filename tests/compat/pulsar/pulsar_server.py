"""Installs Apache Pulsar with Maven, and runs it standalone on the loopback interface."""
import contextlib
import os
import shutil
import subprocess
import tempfile
import urllib.request

from compat.secure import Failure, check
from support.install import CACHE, maven
from support.ports import free_port
from support.wait import attempts

JARS = "jars-pulsar-server"
install = maven("pulsar/server/pom.xml", JARS, "pulsar-broker")
START_TIMEOUT_S = 400
QUICK_JVM = ("-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
OPENED = ["java.base/" + package for package in "java.io java.lang java.net java.nio java.util.zip jdk.internal.misc jdk.internal.platform "
          "sun.net sun.nio.ch".split()] + ["java.management/sun.management", "jdk.management/com.sun.management.internal"]
SETTINGS = """clusterName=standalone
bindAddress=127.0.0.1
advertisedAddress=127.0.0.1
brokerServicePort=%d
webServicePort=%d
allowLoopback=true
managedLedgerDefaultEnsembleSize=1
managedLedgerDefaultWriteQuorum=1
managedLedgerDefaultAckQuorum=1
diskUsageThreshold=0.99
diskUsageWarnThreshold=0.99
loadBalancerEnabled=false
journalSyncData=true
"""
LIKE_FLOTILLA = """brokerDeduplicationEnabled=true
acknowledgmentAtBatchIndexLevelEnabled=true
defaultRetentionTimeInMinutes=60
defaultRetentionSizeInMB=-1
brokerDeleteInactiveTopicsEnabled=false
"""


class PulsarServer:
    """One node, which syncs its journal, and by default deduplicates and retains messages as Flotilla does.

    `environment` has PULSAR_URL. `variables` are for the server's process."""

    def __init__(self, jvm_options=QUICK_JVM, variables=(), settings=LIKE_FLOTILLA, own_session=False, jars=JARS):
        self.directory = tempfile.mkdtemp(prefix="flotilla-pulsar-")
        port, self.http_port = free_port(), free_port()
        self.environment = dict(os.environ, PULSAR_URL="pulsar://127.0.0.1:%d" % port)
        with open(os.path.join(self.directory, "standalone.conf"), "w") as file:
            file.write(SETTINGS % (port, self.http_port) + settings)
        with open(os.path.join(self.directory, "log"), "w") as log:
            self.process = subprocess.Popen(
                ["java", *jvm_options, *("--add-opens=%s=ALL-UNNAMED" % name for name in OPENED),
                 "-cp", os.path.join(CACHE, "java", jars, "*"), "org.apache.pulsar.PulsarStandaloneStarter",
                 "-c", "standalone.conf", "-nfw", "-nss"], cwd=self.directory, env=os.environ | dict(variables), stdout=log, stderr=log,
                start_new_session=own_session)
        try:
            self.wait_until_ready()
        except BaseException:
            self.destroy()
            raise

    def admin(self, method, path, body=None):
        request = urllib.request.Request("http://127.0.0.1:%d/admin/v2/%s" % (self.http_port, path), body and body.encode(),
                                         {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return response.read()

    def wait_until_ready(self):
        def describe():
            return "Pulsar did not start: " + open(os.path.join(self.directory, "log")).read()[-1500:]

        for _ in attempts(describe, timeout_s=START_TIMEOUT_S, interval_s=1, error=Failure):
            with contextlib.suppress(OSError):
                if b"public/default" in self.admin("GET", "namespaces/public"):
                    break
            check(self.process.poll() is None, describe())
        self.admin("PUT", "tenants/shop", '{"allowedClusters": ["standalone"]}')
        self.admin("PUT", "namespaces/shop/eu")

    def create_topic(self, name, partitions):
        self.admin("PUT", "persistent/public/default/%s/partitions" % name, str(partitions))

    def destroy(self):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.directory)
