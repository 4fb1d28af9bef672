"""The loads of `./run bench size`. They send prebuilt frames in bulk, so that the nodes get nearly all of the CPU time."""
import concurrent.futures
import contextlib
import http.client
import json
import math
import random
import re
import socket
import statistics
import struct
import time
from pathlib import Path

from bench.size.nodes import HOST, TIMEOUT_S, wait_until
from support import amqp_client as amqp, protocol_client as native

BODY = b"x" * 100


class Load:
    """A subclass has these members:

    unit, full_size   what it counts, and how many at scale 1
    build()           creates the state
    leader()          returns the node that leads the busiest queue or partition
    writer(node)      connects to a node, and returns a function that writes once and returns True if that was confirmed
    verify()          checks the state after the failover and the restart
    """
    cores = 1
    disk_bytes = memory_bytes = 0  # Upper estimates for one unit on one node.
    files = 0  # This process's open files for one unit.
    start_target_s = None

    def __init__(self, nodes, size, report):
        self.nodes, self.size, self.report = nodes, size, report

    def chunks(self, activity, total, length):
        """Divides range(total) into ranges, and reports the progress."""
        for first in range(0, total, length):
            self.report.progress(f"{activity}: {100 * first // total} %")
            yield range(first, min(first + length, total))

    def after_kill(self, killed):
        """Runs while the node is down."""


class QueueLoad(Load):
    queue = "busy"

    def connect(self, node):
        return amqp.Client(self.nodes.port(node, "amqp"))

    @staticmethod
    def publish(client, messages):
        client.publish(b"".join(messages), len(messages))
        while client.confirmed < client.published:  # The node has blocked the client for a time.
            client.read_method()

    def describe(self):
        return self.nodes.api(f"/queues/{self.queue}")

    def leader(self):
        return wait_until(lambda: self.describe().get("leader"), "the queue's leader")

    def writer(self, node):
        client = self.connect(node)
        return lambda: client.publish(amqp.message(self.queue, BODY), 1)


class Queues(QueueLoad):
    unit, full_size, cores, disk_bytes, memory_bytes = "queues with dead-letter queues", 20_000, 2, 200_000, 200_000
    queue, FEW = "q0", 100

    def declare(self, clients, numbers):
        for client, n in zip(clients, numbers):
            for name, arguments in ((f"q{n}.dead", {}), (f"q{n}", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"q{n}.dead"})):
                client.socket.sendall(amqp.method(amqp.DECLARE, b"\0\0" + amqp.short(name) + b"\x02" + amqp.table(arguments)))
        for client in 2 * clients[:len(numbers)]:
            client.expect(amqp.DECLARE_OK)

    def time_reply_queue(self):
        """Returns the median time to declare and delete an exclusive queue."""
        self.nodes.wait_in_sync()
        client, times = self.connect(1), []
        for _ in range(300):
            start = time.monotonic()
            name = client.call(amqp.DECLARE, b"\0\0\0\x0c" + amqp.table({}), amqp.DECLARE_OK)[:-8]
            client.call(amqp.DELETE, b"\0\0" + name + b"\0", amqp.DELETE_OK)
            times.append(time.monotonic() - start)
        return statistics.median(times)

    def build(self):
        # A node hands consecutive connections to different cores.
        self.publishers = [self.connect(node) for node in self.nodes.ids for _ in range(self.cores)]
        clients = [self.connect(1 + n % 3) for n in range(self.FEW)]
        for numbers in self.chunks("declaring", self.size, self.FEW):
            self.declare(clients, numbers)
            if numbers.start == 0:
                few_s = self.time_reply_queue()
        for numbers in self.chunks("publishing", self.size, 250):
            frames = b"".join(amqp.message(f"q{n}", BODY) for n in numbers)
            for client in self.publishers:
                client.socket.sendall(frames)
                client.published += len(numbers)
            for client in self.publishers:
                self.publish(client, [])
        if self.size > 10 * self.FEW:
            self.nodes.wait_for_checkpoints()
        many_s = self.time_reply_queue()
        self.report.add("reply queue beside 100", 1000 * few_s, "ms")
        self.report.add("reply queue beside all", 1000 * many_s, "ms")
        self.report.add("ratio of the two", many_s / few_s, "times", at_most=1.5)

    def verify(self):
        client = self.connect(1)
        for n in range(1, self.size, 1 + self.size // 200):
            assert (count := client.count_ready(f"q{n}")) == len(self.publishers), f"q{n} has {count} messages"
        client.consume(last := f"q{self.size - 1}", 1)
        client.reject(client.receive())
        wait_until(lambda: self.nodes.api(f"/queues/{last}.dead")["ready"] == 1, "a dead letter")


class Fifo(QueueLoad):
    unit, full_size, disk_bytes = "MB in an SQS FIFO queue", 5000, 1_200_000
    queue, BODY, BATCHES_PER_MB = "busy.fifo", b"x" * 25_000, 4

    def call(self, node, action, fields):
        """`fields` is JSON without its braces."""
        with contextlib.closing(http.client.HTTPConnection(HOST, self.nodes.port(node, "sqs"), TIMEOUT_S)) as connection:
            connection.request("POST", "/", b"{%s}" % fields,
                               {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"})
            return json.load(connection.getresponse())

    def send(self, node, numbers):
        """Returns the sequence numbers. Raises OSError unless all messages were confirmed."""
        entries = b",".join(b'{"Id":"%d","MessageDeduplicationId":"%d","MessageGroupId":"%d","MessageBody":"%s"}'
                            % (n, n, n % 1000, self.BODY) for n in numbers)
        response = self.call(node, "SendMessageBatch", b'%s,"Entries":[%s]' % (self.url, entries))
        if len(response.get("Successful", [])) != len(numbers):
            raise OSError(response)
        return [entry["SequenceNumber"] for entry in response["Successful"]]

    def build(self):
        created = self.call(1, "CreateQueue", b'"QueueName":"%s","Attributes":{"FifoQueue":"true"}' % self.queue.encode())
        self.url = b'"QueueUrl":"%s"' % created["QueueUrl"].encode()
        leader, self.count = self.leader(), 10 * self.size * self.BATCHES_PER_MB
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            for numbers in self.chunks("sending", self.count, 2000):
                sent = list(pool.map(lambda n: wait_until(lambda: self.send(leader, range(n, n + 10)), "a send"), numbers[::10]))
        self.last_id, self.last_sequence = self.count - 1, sent[-1][-1]

    def writer(self, node):
        def write():
            self.send(node, [self.count])
            self.count += 1
            return True
        return write

    def verify(self):
        assert self.send(1, [self.last_id]) == [self.last_sequence], "a duplicate was stored"
        wait_until(lambda: self.describe()["ready"] == self.count, f"a count of {self.count} messages")
        received = self.call(1, "ReceiveMessage", self.url + b',"WaitTimeSeconds":20')
        assert received["Messages"][0]["Body"] == self.BODY.decode(), "a body has changed"


class Delayed(QueueLoad):
    """Most messages are due at random times within a month. A sample, scattered among them, is due soon after the load."""
    unit, full_size, disk_bytes = "delayed messages", 10_000_000, 500
    SAMPLE_ONE_IN, SAMPLE_SPREAD_MS, DAY_MS = 50, 5000, 86_400_000

    def build(self):
        leader = self.declare()
        client, start, due, self.sample = self.connect(leader), time.monotonic(), None, 0
        mark = struct.pack(">q", -2)
        head, tail = amqp.message(self.queue, BODY, {"x-delay": -2}, "delays").split(mark)
        for numbers in self.chunks("publishing", self.size, min(5000, 1 + self.size // 10)):
            now = time.monotonic()
            messages = [head + (self.DAY_MS + random.getrandbits(31)).to_bytes(8, "big") + tail for _ in numbers]
            if numbers.stop > self.size // 4:  # The first quarter shows how long the load will take.
                due = max(due or start + 4 * (now - start), now + 1)
                for i in range(0, len(messages), self.SAMPLE_ONE_IN):
                    delay_ms = int(1000 * (due - now)) + random.randrange(self.SAMPLE_SPREAD_MS)
                    messages[i] = amqp.message(self.queue, b"%0100d" % self.sample, {"x-delay": delay_ms}, "delays")
                    self.sample += 1
            self.publish(client, messages)
        time.sleep(max(due - time.monotonic(), 1) + self.SAMPLE_SPREAD_MS / 1000)
        self.receive_sample(self.leader())

    def declare(self):
        client = self.connect(1)
        client.declare(self.queue)
        client.call(amqp.EXCHANGE_DECLARE, b"\0\0" + amqp.short("delays") + amqp.short("x-delayed-message") + b"\x02"
                    + amqp.table({"x-delayed-type": "fanout"}), amqp.EXCHANGE_DECLARE_OK)
        client.call(amqp.BIND, b"\0\0" + amqp.short(self.queue) + amqp.short("delays") + b"\0\0" + amqp.table({}), amqp.BIND_OK)
        return self.leader()

    def receive_sample(self, leader):
        client, bodies = self.connect(leader), set()
        start, read_before = time.monotonic(), self.nodes.read_bytes(leader)
        client.consume(self.queue, 2000)
        for numbers in self.chunks("receiving", self.sample, 500):
            deliveries = [client.receive() for _ in numbers]
            client.ack(deliveries[-1], multiple=True)
            bodies.update(delivery.body for delivery in deliveries)
        self.report.add("deliveries out of order", self.sample / (time.monotonic() - start), "per s", at_least=20_000)
        self.report.add("read for each", (self.nodes.read_bytes(leader) - read_before) / self.sample / 1024, "KiB", at_most=16)
        assert len(bodies - {BODY}) == self.sample, "a message arrived early or twice"
        wait_until(lambda: self.describe()["in_flight"] == 0, "the acknowledgements")
        client.close()

    def verify(self):
        wait_until(lambda: self.describe()["delayed"] == self.size - self.sample, "the count of delayed messages")


class Connections(QueueLoad):
    unit, full_size, memory_bytes, files = "idle AMQP connections", 15_000, 100_000, 1

    def build(self):
        self.connect(1).declare(self.queue)
        self.clients = [self.connect(1 + n % 3) for numbers in self.chunks("connecting", self.size, 100) for n in numbers]

    def after_kill(self, killed):
        survivors = [node for node in self.nodes.ids if node != killed]
        for n in range(killed - 1, self.size, 3):
            self.clients[n].close()
            self.clients[n] = self.connect(survivors[n % 2])

    def verify(self):
        for client in self.clients:
            client.call(amqp.QOS, struct.pack(">IH?", 0, 1, False), amqp.QOS_OK)


class Nats:
    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.inbox = self.socket.makefile("rb"), b"in%d" % random.getrandbits(40)
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB %s 1\r\n' % self.inbox)

    def request(self, frames):
        """Sends PUB or HPUB frames, and returns the response to the last one, which alone gets a reply subject."""
        verb, subject, rest = frames[-1].split(b" ", 2)
        self.socket.sendall(b"".join(frames[:-1]) + b" ".join((verb, subject, self.inbox, rest)))
        while not (line := self.input.readline()).startswith(b"MSG"):
            assert line and not line.startswith(b"-ERR"), f"the node closed the connection {line}"
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")
        return json.loads(self.input.read(int(line.split()[-1]) + 2))

    def api(self, subject, **fields):
        body = json.dumps(fields)
        response = self.request([f"PUB $JS.API.{subject} {len(body)}\r\n{body}\r\n".encode()])
        assert "error" not in response, f"{subject}: {response}"
        return response


class StreamLoad(Load):
    """A subclass has `stream`, `settings`, and frame(n), which returns the frame of the message with the sequence n + 1."""
    rounds = 1

    def connect(self, node):
        return Nats(self.nodes.port(node, "nats"))

    def build(self):
        self.connect(1).api(f"STREAM.CREATE.{self.stream}", name=self.stream, num_replicas=3, **self.settings)
        client = self.connect(self.leader())
        for numbers in self.chunks("publishing", self.rounds * self.size, 8192):
            response = client.request(list(map(self.frame, numbers)))
            assert response.get("seq") == numbers.stop, f"message {numbers.stop}: {response}"

    def leader(self):
        return wait_until(lambda: self.nodes.api(f"/topics/{self.stream}/partitions")["items"][0]["leader"], "the stream's leader")

    def writer(self, node):
        client = self.connect(node)
        return lambda: "error" not in client.request([self.new_frame()])

    def sample(self):
        return range(0, self.size, 1 + self.size // 1000)


class Ids(StreamLoad):
    unit, full_size, disk_bytes = "ids in a duplicate window", 10_000_000, 400
    stream, settings = "IDS", {"subjects": ["ids"], "duplicate_window": 86400 * 10**9}

    def frame(self, n):
        return b"HPUB ids 43 44\r\nNATS/1.0\r\nNats-Msg-Id: %016d\r\n\r\nx\r\n" % n

    def new_frame(self):
        return self.frame(self.size + random.getrandbits(48))

    def verify(self):
        client = self.connect(1)
        for n in self.sample():
            response = client.request([self.frame(n)])
            assert response.get("duplicate") and response["seq"] == n + 1, f"id {n} is not a duplicate: {response}"


class Keys(StreamLoad):
    unit, full_size, disk_bytes, rounds = "keys, each updated once", 10_000_000, 800, 2
    stream, settings = "KV_B", {"subjects": ["$KV.B.>"], "max_msgs_per_subject": 1, "discard": "new", "allow_rollup_hdrs": True}

    def build(self):
        # A stride near the golden ratio scatters the updates, so that they leave the most gaps in the log.
        self.stride = next(s for s in range(int(0.618 * self.size), 2 * self.size) if math.gcd(s, self.size) == 1)
        super().build()

    def frame(self, n):
        return b"PUB $KV.B.%d 5\r\nvalue\r\n" % (n if n < self.size else n * self.stride % self.size)

    def new_frame(self):
        return b"PUB $KV.B.probe 5\r\nvalue\r\n"

    def verify(self):
        client = self.connect(1)
        for n in self.sample():
            message = client.api("STREAM.MSG.GET.KV_B", last_by_subj=f"$KV.B.{n * self.stride % self.size}")["message"]
            assert message["seq"] == self.size + n + 1, f"update {n} is missing: {message}"
        assert (count := client.api("STREAM.INFO.KV_B")["state"]["messages"]) == self.size + 1, f"the bucket has {count} keys"


class TopicLoad(Load):
    """A subclass has `written_topic`, and request(n), which returns a partition of it and a request to its leader."""
    SCHEMA = native.read_schema(Path(__file__).parents[3] / "proto/schema/client.proto")

    def connect(self, node):
        return native.Client(self.SCHEMA, HOST, self.nodes.port(node, "client"))

    def create_topic(self, partitions):
        self.topic_id = bytes.fromhex(self.nodes.api("/topics", {"name": "events", "partitions": partitions})["id"])
        self.nodes.wait_in_sync()

    def find_leaders(self, client):
        self.leaders = [partition["leader_id"] for partition in client.fetch_metadata(self.written_topic)[0]["partitions"]]

    def try_writes(self, client, numbers):
        """Returns the status of each write that failed, by its number."""
        sent, failed = [], {}
        for n in numbers:
            partition, kind, name, *arguments = self.request(n)
            connection = client.node(self.leaders[partition]) if self.leaders[partition] else client.first
            sent.append((n, connection, connection.send(kind, name + "Request", *arguments), kind, name))
        for n, connection, *request in sent:
            if (status := connection.response(*request)["status"]).get("error"):
                failed[n] = status
        return failed

    def write_all(self, total):
        client = self.connect(1)
        self.find_leaders(client)
        for numbers in self.chunks("writing", total, 100):
            deadline = time.monotonic() + TIMEOUT_S
            while numbers := self.try_writes(client, numbers):
                assert time.monotonic() < deadline, f"a write failed: {numbers.popitem()}"
                time.sleep(0.1)
                self.find_leaders(client)

    def leader(self):
        self.find_leaders(self.connect(1))
        return self.leaders[self.request(0)[0]]

    def writer(self, node):
        client = self.connect(node)

        def write():
            self.find_leaders(client)
            return not self.try_writes(client, [0])
        return write


class Groups(TopicLoad):
    unit, full_size, written_topic, PARTITIONS = "consumer groups", 10_000, "__consumer_offsets", 6

    def request(self, n):
        offsets = [{"topic_id": self.topic_id, "partition": p, "offset": 0} for p in range(self.PARTITIONS)]
        return native.crc32c(b"g%d" % n) % len(self.leaders), native.COMMIT_OFFSETS, "CommitOffsets", {"group": f"g{n}", "offsets": offsets}

    def build(self):
        self.create_topic(self.PARTITIONS)
        self.connect(1).coordinator("g0")
        self.write_all(self.size)

    def verify(self):
        def count_groups():
            text = b"".join(self.nodes.http("/metrics", node=node) for node in self.nodes.ids)
            count = len(set(re.findall(rb'\nflotilla_consumer_lag_records{[^}]*group="(g\d+)"[^}]*} 0', text)))
            self.report.progress(f"{count} groups have a lag series")
            return count

        wait_until(lambda: count_groups() == self.size, "a lag series for every group", interval_s=2)


class Partitions(TopicLoad):
    unit, full_size, disk_bytes, start_target_s = "partitions of 10 MB", 1000, 12_000_000, 3
    written_topic, BATCHES, RECORDS = "events", 40, 250

    def request(self, n):
        fields = {"topic_id": self.topic_id, "partition": n % self.size, "acks": -1, "timeout_ms": 25_000}
        return n % self.size, native.PRODUCE, "Produce", fields, self.batch

    def build(self):
        self.batch = native.build_batch([(None, 10 * BODY)] * self.RECORDS, int(1000 * time.time()))
        self.create_topic(self.size)
        self.write_all(self.size * self.BATCHES)

    def verify(self):
        def count_complete():
            partitions = self.nodes.api(f"/topics/events/offsets?limit={self.size}")["items"]
            return sum((partition.get("end_offset") or 0) >= self.BATCHES * self.RECORDS for partition in partitions)

        wait_until(lambda: count_complete() == self.size, "all records")


LOADS = {load.__name__.lower(): load for load in (Queues, Fifo, Delayed, Ids, Keys, Groups, Connections, Partitions)}
