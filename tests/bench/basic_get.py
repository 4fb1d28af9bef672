#!/usr/bin/env python3
"""Measures basic.get with its acknowledgement, from one pika client, against three local nodes and one RabbitMQ node.

usage: ./run script tests/bench/basic_get.py [BUILD_DIRECTORY]
"""
import os
import statistics
import sys
import time
from pathlib import Path

from compat import harness
from compat.amqp import rabbitmq
from support import install

TREE = Path(__file__).resolve().parents[2]

MESSAGES = 2000


def measure(broker, url):
    import pika

    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        for kind in ("classic", "quorum"):
            channel.queue_declare(kind, durable=True, arguments={"x-queue-type": kind})
            for _ in range(MESSAGES):
                channel.basic_publish("", kind, b"m" * 100, pika.BasicProperties(delivery_mode=2))
            while channel.queue_declare(kind, passive=True).method.message_count < MESSAGES:
                time.sleep(0.1)
            times_ms = []
            for _ in range(MESSAGES):
                start = time.perf_counter()
                channel.basic_ack(channel.basic_get(kind)[0].delivery_tag)
                times_ms.append((time.perf_counter() - start) * 1000)
            print("%-9s %-8s p50 %.2f ms, p99 %.2f ms" % (broker, kind, statistics.median(times_ms), statistics.quantiles(times_ms, n=100)[98]))


def main():
    install.pip("pika", "pika")()
    rabbitmq.install()
    if sys.executable != install.PYTHON:
        os.execv(install.PYTHON, [install.PYTHON, *sys.argv])
    cluster = harness.Cluster(sys.argv[1] if len(sys.argv) > 1 else TREE / "build" / "release", {})
    try:
        measure("Flotilla", cluster.environment["AMQP_URL"].split(",")[0])
    finally:
        cluster.destroy()
    with rabbitmq.running() as url:
        measure("RabbitMQ", url)


if __name__ == "__main__":
    main()
