"""Runs the files of docs/how-to/outbox.md: PostgreSQL, Debezium and the mailer.

Each committed registration must cause exactly one mail, and a registration that was rolled back none."""
import collections
import http.server
import json
import os
import runpy
import threading
import time
from pathlib import Path

import psycopg

from compat.ecosystem import postgres
from compat.ecosystem.stage import NotYet, Worker, expect, expect_sequences, require
from support.install import CACHE, PYTHON, TREE
from support.ports import free_port

EXAMPLE = Path(TREE, "client", "examples", "outbox")
TOPIC = "outbox.event.registration"
REGISTRATIONS_PER_FEED = 20
register = runpy.run_path(str(EXAMPLE / "register.py"))["register"]


class MailService(http.server.HTTPServer):
    """Stands in for a mail provider that delivers one mail for each idempotency key."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            mail = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            self.server.requests.append((self.headers["Idempotency-Key"], mail["to"]))
            if self.server.before_response:
                action, self.server.before_response = self.server.before_response, None
                action()
            else:
                self.send_response(204)
                self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, port):
        super().__init__(("127.0.0.1", port), self.Handler)
        self.requests = []
        self.before_response = None  # Replaces the next response.
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def delivered(self):
        """Returns a map from each recipient to a list with one entry for each mail."""
        mails = collections.defaultdict(list)
        for recipient in dict(self.requests).values():
            mails[recipient].append("welcome")
        return mails


class Workload:
    def __init__(self, database, mail):
        self.database, self.mail = database, mail
        self.attempts = 0
        self.model = {}

    def feed(self):
        for _ in range(REGISTRATIONS_PER_FEED):
            self.attempts += 1
            email = "user-%d@example.com" % self.attempts
            with self.database.transaction():
                register(self.database, email)
                if self.attempts % 4 == 0:
                    raise psycopg.Rollback()
                self.model[email] = ["welcome"]
            time.sleep(0.05)

    def complete(self):
        expect_sequences(self.mail.delivered(), self.model)
        expect(self.database.execute("SELECT count(*) FROM sent_mail").fetchone()[0], len(self.model))


def connect(url):
    try:
        return psycopg.connect(url, autocommit=True)
    except psycopg.OperationalError as error:
        raise NotYet(error) from error


def run(stage):
    database_port = free_port()
    url = postgres.start(stage, database_port)
    database = stage.enter_context(stage.wait("PostgreSQL runs", lambda: connect(url)))
    database.execute((EXAMPLE / "schema.sql").read_text())
    mail = stage.enter_context(MailService(free_port()))
    stage.callback(mail.shutdown)
    stage.clients.create(TOPIC, 3)

    def start_mailer():
        return stage.start("mailer", [PYTHON, EXAMPLE / "mailer.py"], env=dict(
            os.environ, KAFKA_BOOTSTRAP=stage.cluster.bootstrap, DATABASE_URL=url, MAIL_URL="http://127.0.0.1:%d/" % mail.server_port))

    def complete():
        worker.task_address("outbox")
        workload.complete()

    workload = Workload(database, mail)
    workload.feed()  # Debezium finds these events in its initial snapshot, and the others in the write-ahead log.
    worker = Worker(stage, "worker", {"plugin.path": Path(CACHE, "java", "plugins")}, EXAMPLE / "worker.properties")
    worker.configure("outbox", json.loads((EXAMPLE / "connector.json").read_text()) | {"database.port": str(database_port)})
    mailer = start_mailer()
    stage.wait("the snapshot's mails are sent", complete)
    workload.feed()
    stage.wait("all mails are sent", complete)
    yield "results"

    stage.kill_each_node(workload.feed, complete)
    yield "kill-nodes"

    workload.feed()
    worker.kill()
    workload.feed()
    worker.start()
    stage.wait("all mails are sent after Connect's restart", complete)
    yield "kill-worker"

    # The worst moment: the service has accepted a mail, and the mailer has not recorded it.
    mail.before_response = lambda: stage.kill(mailer)
    workload.feed()
    stage.wait("the mailer is killed", lambda: expect(mailer.poll() is None, False))
    mailer = start_mailer()
    stage.wait("all mails are sent after the mailer's restart", complete)
    yield "kill-mailer"

    events = stage.wait("the events are read", lambda: stage.clients.read(TOPIC))
    for event in events:
        stage.clients.send(TOPIC, event.key, event.value, headers=event.headers)
    stage.clients.flush()
    stage.wait("the mailer has read every event again", lambda: stage.clients.expect_consumed("mailer", TOPIC))
    workload.complete()
    repeated = len(mail.requests) - len(workload.model)
    require(repeated == 1, "%d requests were repeated, but the mailer was killed during one" % repeated)
    yield "duplicates"
