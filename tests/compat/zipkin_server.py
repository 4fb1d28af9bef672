"""Runs an unmodified Zipkin server with in-memory storage, and encodes spans for its collectors."""
import json
import os
import subprocess
import time
import urllib.request

from support.ports import free_port

WAIT_S = 600  # Only for a hang. The server can start slowly on a busy machine.
# The server exits unless RabbitMQ's client has parsed the first frame within a fixed 5 s. To verify that parser, the JVM
# would load the class of every AMQP method, which can take longer on a busy machine.
JVM_OPTIONS = "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"


class Zipkin:
    def __init__(self, jar, variables, options=(), log=subprocess.DEVNULL):
        self.port = free_port()
        self.process = subprocess.Popen(["java", *JVM_OPTIONS, "-jar", jar, "--logging.level.root=ERROR", *options],
                                        env=dict(os.environ, QUERY_PORT=str(self.port), **variables), stdout=log, stderr=log)

    def traces(self):
        """Returns the IDs of all traces, or an empty list if the server does not respond."""
        url = "http://127.0.0.1:%d/api/v2/traces?limit=100000&lookback=86400000" % self.port
        try:
            with urllib.request.urlopen(url, timeout=WAIT_S) as response:
                return [trace[0]["traceId"] for trace in json.load(response)]
        except OSError:
            return []

    def stop(self):
        self.process.terminate()
        self.process.wait(WAIT_S)


def wait_for_traces(servers, wanted):
    """Returns true if each wanted trace arrives in exactly one of the servers, and no other trace does."""
    def found():
        return [trace for server in servers for trace in server.traces()]
    end = time.time() + WAIT_S
    while len(found()) < len(wanted) and time.time() < end:
        time.sleep(0.2)
    return sorted(found()) == sorted(wanted)


def spans(first, count):
    """Returns a map from trace IDs to messages with one span each, encoded as Zipkin's senders do."""
    now_us = int(time.time() * 1e6)
    return {id: json.dumps([{"traceId": id, "id": "%016x" % 1, "name": "get /", "kind": "SERVER", "timestamp": now_us,
                             "duration": 1000, "localEndpoint": {"serviceName": "shop"}}])
            for id in ("a%031x" % (first + i) for i in range(count))}
