"""Checks an unmodified Zipkin server with its RabbitMQ collector.

    zipkin_collector.py ZIPKIN_JAR

    down:           spans arrive while no server runs; two servers then start, and together store each span once
    two-instances:  both running servers get a share of further spans, and together store each span once"""
import contextlib
import sys
import time

import pika

from compat.amqp.common import URLS, run_features
from compat.zipkin_server import WAIT_S, Zipkin, spans, wait_for_traces

QUEUE = "zipkin"
SPANS = 300


def send_spans():
    for trace, message in spans(1 + len(sent), SPANS).items():
        channel.basic_publish("", QUEUE, message, pika.BasicProperties(delivery_mode=2))
        sent.append(trace)


def start_servers():
    for url in (URLS * 2)[len(servers):2]:
        servers.append(Zipkin(sys.argv[1], dict(RABBIT_URI=url, RABBIT_QUEUE=QUEUE), log=sys.stderr))
        cleanup.callback(servers[-1].stop)
    end = time.monotonic() + WAIT_S
    while (count := channel.queue_declare(QUEUE, passive=True).method.consumer_count) != 2:
        statuses = [server.process.poll() for server in servers]
        if statuses != [None, None] or time.monotonic() > end:
            sys.exit("the queue has %d consumers; exit statuses of the servers: %s" % (count, statuses))  # The caller shows their logs.
        time.sleep(0.2)


def check_traces():
    assert wait_for_traces(servers, sent), "%s traces of %d" % ([len(server.traces()) for server in servers], len(sent))


def test_down():
    send_spans()
    start_servers()
    check_traces()


def test_two_instances():
    start_servers()
    first = len(sent)
    send_spans()
    check_traces()
    assert all(set(sent[first:]) & set(server.traces()) for server in servers), "one server got all spans"


sent, servers = [], []
channel = pika.BlockingConnection(pika.URLParameters(URLS[-1] + "?heartbeat=0")).channel()
channel.confirm_delivery()
channel.queue_declare(QUEUE, durable=True)
with contextlib.ExitStack() as cleanup:
    run_features(globals().get)
