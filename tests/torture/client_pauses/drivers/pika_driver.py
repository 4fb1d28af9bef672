"""pika, with the recovery loop of its documentation: it reconnects after a connection error, and ends after a channel error. See ../clients.py."""
import itertools
import sys

import pika

from report import LANES, PACE_S, report

servers, name = sys.argv[1:]
nodes = [pika.URLParameters("amqp://" + server) for server in servers.split(",")]
numbers = itertools.count()


def received(channel, method, properties, body):
    report("received", method.routing_key[-1], int(body))
    channel.basic_ack(method.delivery_tag)


def work(connection):
    channel = connection.channel()
    channel.confirm_delivery()
    for lane in LANES:
        channel.basic_consume(f"{name}-{lane}", received)
    for number in numbers:
        for lane in LANES:
            try:
                channel.basic_publish("", f"{name}-{lane}", str(number))
                report("sent", lane, number)
            except pika.exceptions.NackError as error:
                report("failed", repr(error))
        connection.sleep(PACE_S)


while True:
    try:
        work(pika.BlockingConnection(nodes))
    except pika.exceptions.AMQPConnectionError as error:
        print(repr(error), file=sys.stderr)
        nodes.append(nodes.pop(0))
