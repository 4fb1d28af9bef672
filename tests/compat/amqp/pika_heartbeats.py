"""Tests the heartbeat that pika gets. tests/compat/amqp/README.md describes the features."""
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pika
from pika.adapters.asyncio_connection import AsyncioConnection
from pika.exceptions import AMQPHeartbeatTimeout

from compat.amqp.common import TIMEOUT_S, URLS, expect, new_name, run_features, wait_for

BLOCK_S = 60


def open_channel(url=URLS[0]):
    channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
    channel.confirm_delivery()
    return channel


def queue_with_message():
    channel = open_channel()
    queue = channel.queue_declare(new_name(), durable=True).method.queue
    channel.basic_publish("", queue, "job")
    channel.connection.close()
    return queue


def block_between_calls(queue):
    channel = open_channel()
    time.sleep(BLOCK_S)
    channel.basic_publish("", queue, "late")


def block_in_callback(queue):
    def on_message(channel, method, *_):
        time.sleep(BLOCK_S)
        channel.basic_ack(method.delivery_tag)
        channel.stop_consuming()

    channel = open_channel()
    channel.basic_consume(queue, on_message)
    channel.start_consuming()
    expect(channel.queue_declare(queue, passive=True).method.message_count, 0)


def block_event_loop(adapter, queue):
    def on_message(channel, method, *_):
        time.sleep(BLOCK_S)
        channel.basic_ack(method.delivery_tag)
        channel.queue_declare(queue, passive=True, callback=lambda _: connection.close())

    def on_close(_, reason):
        reasons.append(reason)
        connection.ioloop.stop()

    reasons = []
    connection = adapter(pika.URLParameters(URLS[0]), on_open_error_callback=on_close, on_close_callback=on_close,
                         on_open_callback=lambda c: c.channel(on_open_callback=lambda ch: ch.basic_consume(queue, on_message)))
    (connection.ioloop.run_forever if adapter is AsyncioConnection else connection.ioloop.start)()
    expect(type(reasons[0]), pika.exceptions.ConnectionClosedByClient)


def test_blocked():
    with ThreadPoolExecutor(4) as pool:
        runs = [pool.submit(*work, queue_with_message()) for work in
                ([block_between_calls], [block_in_callback], [block_event_loop, pika.SelectConnection], [block_event_loop, AsyncioConnection])]
    for run in runs:
        run.result()


def test_own_heartbeat():
    queue = queue_with_message()
    silent, other = open_channel(URLS[0] + "?heartbeat=2"), open_channel()
    wait_for(lambda: silent.basic_get(queue)[0], "the message")
    expect(wait_for(lambda: other.basic_get(queue, auto_ack=True)[0], "the message's return").redelivered, True)


def test_freeze_node():
    connection = open_channel().connection
    subprocess.run([os.environ["COMPAT_NODES"], "pause", "0"], check=True)
    try:
        connection.sleep(TIMEOUT_S)  # With a heartbeat of 60 s, pika waits for at least 65 s.
    except AMQPHeartbeatTimeout:
        return
    finally:
        subprocess.run([os.environ["COMPAT_NODES"], "resume", "0"], check=True)
    raise AssertionError("pika stays on the frozen node")


run_features(globals().get)
