#!/usr/bin/env python3
"""Sends one welcome mail for each registration. See docs/how-to/outbox.md.

Reads KAFKA_BOOTSTRAP, DATABASE_URL and MAIL_URL. Exits if the database or the mail service fails; a restart is always safe."""
import json
import os
import sys
import urllib.request

import psycopg
from confluent_kafka import Consumer, KafkaException


def send_mail(event_id, email):
    """Requests the mail. The mail service must ignore a request whose idempotency key it has already accepted."""
    key = f"welcome/{event_id}"  # Another service may send its own mail for the same event.
    request = urllib.request.Request(os.environ["MAIL_URL"], json.dumps({"to": email, "subject": "Welcome"}).encode(),
                                     {"Content-Type": "application/json", "Idempotency-Key": key})
    urllib.request.urlopen(request, timeout=60).close()


def handle(database, record):
    event_id = dict(record.headers())["id"].decode()
    if database.execute("SELECT 1 FROM sent_mail WHERE event_id = %s", [event_id]).fetchone():
        return
    # A crash between these two steps repeats the request. In the opposite order, it would lose the mail.
    send_mail(event_id, json.loads(record.value())["email"])
    database.execute("INSERT INTO sent_mail VALUES (%s) ON CONFLICT DO NOTHING", [event_id])


def main():
    database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
    consumer = Consumer({
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"],
        "group.id": "mailer",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,  # The consumer commits only the offsets of handled records.
        "session.timeout.ms": 10000,
    })
    consumer.subscribe(["outbox.event.registration"])
    while True:
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error() is None:
            handle(database, record)
            consumer.store_offsets(record)
        elif record.error().fatal():
            raise KafkaException(record.error())
        else:
            print(record.error(), file=sys.stderr)


if __name__ == "__main__":
    main()
