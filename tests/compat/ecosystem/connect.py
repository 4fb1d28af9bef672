"""Copies the lines of a file to a topic and from there to another file, with two Kafka Connect workers.

The topic must hold each line exactly once. The file sink may repeat lines after a failure, but must not skip any."""
import time

from compat.ecosystem.stage import EAGER_COMPACTION, Worker, expect, expect_sequences, prefixed, require

SETTINGS = {
    "group.id": "connect",
    "exactly.once.source.support": "enabled",
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    "config.storage.topic": "connect-configs",
    "offset.storage.topic": "connect-offsets",
    "status.storage.topic": "connect-status",
    "offset.storage.partitions": 1,
    "status.storage.partitions": 1,
    "offset.flush.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 0,
    "consumer.isolation.level": "read_committed",
    "consumer.session.timeout.ms": 15000,
    **prefixed("config.storage.", EAGER_COMPACTION),
    **prefixed("offset.storage.", EAGER_COMPACTION),
}
LINES_PER_FEED = 50


class Workload:
    def __init__(self, stage):
        self.clients = stage.clients
        self.input, self.output = stage.directory / "input.txt", stage.directory / "output.txt"
        self.input.touch()
        self.output.touch()
        self.lines = []

    def feed(self):
        with self.input.open("a", buffering=1) as file:
            for _ in range(LINES_PER_FEED):
                self.lines.append("line-%d" % len(self.lines))
                print(self.lines[-1], file=file)
                time.sleep(0.05)  # Spreads the input over several transactions.

    def written(self):
        return self.output.read_text().split("\n")[:-1]

    def complete(self):
        expect_sequences({"topic": [record.value for record in self.clients.read("lines")], "file": list(dict.fromkeys(self.written()))},
                         {"topic": self.lines, "file": self.lines})


def run(stage):
    stage.clients.create("lines", 1)
    workload = Workload(stage)
    workers = [Worker(stage, "worker-%d" % number, SETTINGS) for number in (1, 2)]
    source = {"name": "source", "connector.class": "FileStreamSource", "file": str(workload.input), "topic": "lines",
              "exactly.once.support": "required"}
    sink = {"name": "sink", "connector.class": "FileStreamSink", "file": str(workload.output), "topics": "lines"}
    # Leaves a tombstone and a superseded configuration in the configuration topic.
    workers[0].configure("obsolete", sink | {"name": "obsolete", "file": "/dev/null"})
    stage.wait("obsolete is deleted", lambda: workers[0].request("DELETE", "connectors/obsolete"))
    workers[1].configure("source", source | {"batch.size": "12345"})
    workers[1].configure("source", source)
    workers[0].configure("sink", sink)

    def complete():
        for connector in "source", "sink":
            workers[0].task_address(connector)
        workload.complete()

    workload.feed()
    stage.wait("the output is complete", complete)
    yield "results"

    stage.kill_each_node(workload.feed, complete)
    yield "kill-nodes"

    address = stage.wait("the source runs", lambda: workers[0].task_address("source"))
    workload.feed()
    workers.sort(key=lambda worker: worker.address == address)
    workers.pop().kill()
    workload.feed()
    stage.wait("the output is complete without the source's worker", complete)
    yield "kill-worker"

    stage.wait_for_compaction("connect-configs", lambda record: record.key.startswith("connector-") and
                              any(old in (record.value or "") for old in ("obsolete", "12345")))
    stage.wait_for_compaction("connect-offsets", lambda record: record.offset == 0)
    yield "compaction"

    stage.wait("the sink has committed", lambda: stage.clients.expect_consumed("connect-sink", "lines"))
    workers[0].kill()
    written = len(workload.written())
    workers[0].start()
    workload.feed()
    stage.wait("the output is complete after a restart", complete)
    require(workload.written()[written:] == workload.lines[-LINES_PER_FEED:], "the sink did not continue at its committed offset")
    stage.wait("the configurations are restored", lambda: expect(
        {name: details["info"]["config"] for name, details in workers[0].request("GET", "connectors?expand=info").items()},
        {"source": source, "sink": sink}))
    yield "restore"
