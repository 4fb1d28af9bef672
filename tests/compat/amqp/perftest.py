"""Runs RabbitMQ's PerfTest with a fixed number of messages, and checks that it consumes them all.

    perftest.py COMMAND..."""
import subprocess
import sys

import pika

from compat.amqp.common import TIMEOUT_S, URLS, expect, new_name, run_features


def perftest(messages, options):
    """PerfTest ends only when each producer has sent, and each consumer has received, this many messages."""
    done = subprocess.run([*sys.argv[1:], "--uris", ",".join(URLS), "--pmessages", str(messages), "--cmessages", str(messages),
                           *options.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=2 * TIMEOUT_S)
    assert done.returncode == 0 and "Consumer reached message limit" in done.stdout and "Exception" not in done.stdout, done.stdout[-300:]


def perftest_durable(messages, options):
    queue = new_name()
    perftest(messages, "--queue %s --flag persistent --auto-delete false %s" % (queue, options))
    with pika.BlockingConnection(pika.URLParameters(URLS[0])) as connection:
        expect(connection.channel().queue_delete(queue).method.message_count, 0)


def test_defaults():
    perftest(20000, "")


def test_quorum():
    perftest_durable(20000, "--quorum-queue --size 1024 --confirm 1000 --qos 1000 --multi-ack-every 100")


def test_transactions():
    perftest_durable(2000, "--ptxsize 100 --ctxsize 100")


def test_polling():
    perftest_durable(200, "--polling --polling-interval 1")


run_features(globals().get)
