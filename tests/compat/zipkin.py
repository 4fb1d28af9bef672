"""Checks an unmodified Zipkin server, whose Kafka collector is down while spans arrive.

    zipkin.py ZIPKIN_JAR [serve]

With `serve`, it only runs the server and shows its log. Otherwise it checks these features:

    down:    the server finds all spans that were produced before its first start
    restart: after a restart with empty storage, it finds exactly the spans produced while it was down"""
import json
import os
import socket
import subprocess
import sys
import time
import urllib.request

BOOTSTRAP = os.environ["KAFKA_BOOTSTRAP"]
SECURITY = os.environ.get("COMPAT_SECURITY")
SPANS = 300
WAIT_S = 180  # The server can start slowly on a busy machine.


def free_port():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]


def security_options():
    if not SECURITY:
        return []
    with open(os.path.join(SECURITY, "java.properties")) as file:
        return ["--zipkin.collector.kafka.overrides." + line.rstrip("\n") for line in file]


class Zipkin:
    def __init__(self, jar, log=subprocess.DEVNULL):
        self.port = free_port()
        environment = dict(os.environ, KAFKA_BOOTSTRAP_SERVERS=BOOTSTRAP, QUERY_PORT=str(self.port), KAFKA_STREAMS="3")
        self.process = subprocess.Popen(["java", "-Xmx256m", "-jar", jar, "--logging.level.root=ERROR", *security_options()],
                                        env=environment, stdout=log, stderr=log)

    def traces(self):
        """Returns the IDs of all traces, or an empty list if the server does not respond."""
        url = "http://127.0.0.1:%d/api/v2/traces?limit=100000&lookback=86400000" % self.port
        try:
            with urllib.request.urlopen(url, timeout=10) as response:
                return [trace[0]["traceId"] for trace in json.load(response)]
        except OSError:
            return []

    def wait(self, wanted):
        end = time.time() + WAIT_S
        while len(self.traces()) < len(wanted) and time.time() < end:
            time.sleep(0.2)
        return sorted(self.traces()) == sorted(wanted)

    def stop(self):
        self.process.terminate()
        self.process.wait(30)


def send_spans(first):
    """Produces one trace per message, encoded as Zipkin's senders do, and returns the trace IDs."""
    now_us = int(time.time() * 1e6)
    ids = ["a%031x" % (first + i) for i in range(SPANS)]
    lines = [json.dumps([{"traceId": id, "id": "%016x" % 1, "name": "get /", "kind": "SERVER", "timestamp": now_us, "duration": 1000,
                          "localEndpoint": {"serviceName": "shop"}}]) for id in ids]
    security = ["-F", os.path.join(SECURITY, "librdkafka.properties")] if SECURITY else []
    subprocess.run(["kcat", "-b", BOOTSTRAP, *security, "-P", "-t", "zipkin", "-X", "acks=all"],
                   input="\n".join(lines), text=True, check=True)
    return ids


def report(feature, good, zipkin):
    print("pass %s" % feature if good else "fail %s %d traces of %d" % (feature, len(zipkin.traces()), SPANS), flush=True)
    return good


def round_of(feature, jar, first):
    ids = send_spans(first)
    zipkin = Zipkin(jar)
    good = report(feature, zipkin.wait(ids), zipkin)
    zipkin.stop()
    return good


def main(jar, command=None):
    if command == "serve":
        sys.exit(Zipkin(jar, log=None).process.wait())
    # One start of the server is enough to test its login.
    good = round_of("down", jar, 1) and (SECURITY or round_of("restart", jar, 1 + SPANS))
    sys.exit(0 if good else 1)


main(*sys.argv[1:])
