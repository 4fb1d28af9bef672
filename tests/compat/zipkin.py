"""Checks an unmodified Zipkin server, whose Kafka collector is down while spans arrive.

    zipkin.py ZIPKIN_JAR [serve]

With `serve`, it only runs the server and shows its log. Otherwise it checks these features:

    down:    the server finds all spans that were produced before its first start
    restart: after a restart with empty storage, it finds exactly the spans produced while it was down"""
import os
import subprocess
import sys

from compat.zipkin_server import Zipkin, spans, wait_for_traces

BOOTSTRAP = os.environ["KAFKA_BOOTSTRAP"]
SECURITY = os.environ.get("COMPAT_SECURITY")
SPANS = 300


def security_options():
    if not SECURITY:
        return []
    with open(os.path.join(SECURITY, "java.properties")) as file:
        return ["--zipkin.collector.kafka.overrides." + line.rstrip("\n") for line in file]


def start(jar, log=subprocess.DEVNULL):
    return Zipkin(jar, dict(KAFKA_BOOTSTRAP_SERVERS=BOOTSTRAP, KAFKA_STREAMS="3"), security_options(), log)


def send_spans(first):
    """Produces one trace per message, and returns the trace IDs."""
    messages = spans(first, SPANS)
    security = ["-F", os.path.join(SECURITY, "librdkafka.properties")] if SECURITY else []
    subprocess.run(["kcat", "-b", BOOTSTRAP, *security, "-P", "-t", "zipkin", "-X", "acks=all"],
                   input="\n".join(messages.values()), text=True, check=True)
    return list(messages)


def report(feature, good, zipkin):
    print("pass %s" % feature if good else "fail %s %d traces of %d" % (feature, len(zipkin.traces()), SPANS), flush=True)
    return good


def round_of(feature, jar, first):
    ids = send_spans(first)
    zipkin = start(jar)
    good = report(feature, wait_for_traces([zipkin], ids), zipkin)
    zipkin.stop()
    return good


def main(jar, command=None):
    if command == "serve":
        sys.exit(start(jar, log=None).process.wait())
    # One start of the server is enough to test its login.
    good = round_of("down", jar, 1) and (SECURITY or round_of("restart", jar, 1 + SPANS))
    sys.exit(0 if good else 1)


main(*sys.argv[1:])
