"""Controls a client's program, which hosts any number of share consumers.

../program.py defines the format of commands and responses.
A record's value is PARTITION-KEY-NUMBER, and is unique in its topic. ../secure.py defines COMPAT_SECURITY.

    open NAME GROUP TOPIC implicit|explicit LIMIT     LIMIT is a strict limit on the records of a fetch, or 0
    poll NAME                                         returns VALUE=DELIVERY_COUNT for each record
    ack NAME accept|release|reject|renew VALUE...
    commit NAME                                       returns PARTITION=ok or PARTITION=ERROR for the acknowledgements
    close NAME

The Java program also prepares and inspects the cluster for all clients:

    create TOPIC PARTITIONS
    configure GROUP NAME=VALUE...
    produce TOPIC CODEC plain|commit|abort VALUE...
    lag GROUP                                         returns the lag of each partition
    tool CLASS ARGUMENT...                            returns the output of one of Kafka's tools"""
import contextlib

from compat.program import numbers, same, until_timeout
from compat.secure import check


class Consumer(contextlib.AbstractContextManager):
    """A delivery is a pair of a value and its delivery count.

    Even with a limit, both clients sometimes fetch once more as a poll returns. They repeat that fetch until it has records,
    and hold those for the next poll. A consumer that does not poll can therefore take one delivery from the others."""

    def __init__(self, program, group, topic, mode="explicit", limit=0):
        self.program, self.name = program, "consumer-%d" % next(numbers)
        self.call("open", group, topic, mode, limit)

    def __exit__(self, *_):
        self.call("close")

    def call(self, command, *words):
        return [word.split("=", 1) for word in self.program.call(command, self.name, *words)]

    def poll(self):
        return [(value, int(count)) for value, count in self.call("poll")]

    def receive(self):
        """Returns the deliveries of the first poll that has any."""
        for _ in until_timeout(lambda: "no record arrived"):
            if deliveries := self.poll():
                return deliveries

    def try_settle(self, **values_by_type):
        """Acknowledges and commits. Returns pairs of a partition and its result."""
        for kind, values in values_by_type.items():
            self.call("ack", kind, *values)
        return self.call("commit")

    def settle(self, **values_by_type):
        same({result for _, result in self.try_settle(**values_by_type)}, {"ok"})

    def expect(self, values, count=1, then="accept"):
        """Receives exactly these values with this delivery count, and acknowledges them unless `then` is None."""
        missing = {(value, count) for value in values}
        while missing:
            deliveries = self.receive()
            awaited = sorted(missing)[:5]
            for delivery in deliveries:
                check(delivery in missing, "received %s while waiting for %s" % (delivery, awaited))
                missing.remove(delivery)
            if then:
                self.settle(**{then: dict(deliveries)})
