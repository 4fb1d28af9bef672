"""Installs Apache Artemis with Maven, and runs it on the loopback interface."""
import os
import shutil
import subprocess
import tempfile

from support.install import CACHE, javac, maven
from support.ports import free_port

install = javac(maven("amqp1/artemis.xml", "artemis", "artemis-server"), "amqp/Support.java amqp1/*.java", "artemis", "artemis-classes")
QUICK_JVM = ("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


class ArtemisServer:
    """One node, which syncs its journal. `environment` has AMQP_URL. `variables` are for the server's process."""

    def __init__(self, jvm_options=QUICK_JVM, variables=(), own_session=False, jars="artemis"):
        self.directory = tempfile.mkdtemp(prefix="flotilla-artemis-")
        port = str(free_port())
        self.environment = dict(os.environ, AMQP_URL="amqp://127.0.0.1:" + port)
        self.process = subprocess.Popen(
            ["java", *jvm_options, "-cp", "{0}/*:{0}-classes".format(os.path.join(CACHE, "java", jars)), "Artemis", self.directory, port],
            env=os.environ | dict(variables), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=own_session)
        if "ready\n" not in self.process.stdout:
            self.destroy()
            raise RuntimeError("Artemis did not start")

    def destroy(self):
        self.process.kill()
        self.process.communicate()
        shutil.rmtree(self.directory)
