"""Controls a framework's application. ../program.py defines the format of commands and responses.

    start kafka|amqp ADDRESSES                 declares what is missing, and starts all handlers
    stop
    send DESTINATION KEY FAILURES ID...        returns when the broker has confirmed the messages
    request TIMEOUT_MS FAILURES ID             returns the replies (only NestJS)

A handler prints "received JSON" with `handler`, `id` and `headers` for each attempt, and fails a message's first FAILURES attempts."""
import collections
import json

from compat.program import TIMEOUT_S, numbers, same
from compat.secure import Failure
from support.wait import wait_until

Delivery = collections.namedtuple("Delivery", "handler id headers")


class Application:
    """One framework over one protocol. Any thread may use it."""

    def __init__(self, program, protocol, addresses):
        self.program, self.protocol, self.addresses = program, protocol, addresses
        self.is_spring, self.is_kafka = program.name == "spring", protocol == "kafka"
        self.name = program.name + "-" + protocol
        self._deliveries, self._lines_read, self._expectations = [], 0, []

    def start(self):
        self.program.call("start", self.protocol, self.addresses)

    def stop(self):
        self.program.call("stop")

    def send(self, destination, failures=0, count=1, key="key"):
        """Sends new messages, and returns their ids."""
        ids = ["%s-%d" % (destination, next(numbers)) for _ in range(count)]
        self.program.call("send", destination, key, failures, *ids)
        return ids

    def deliveries(self, ids, *handlers):
        """Returns the attempts so far at these messages, in their order. Without `handlers`, those of all handlers count."""
        with self.program.lock:
            lines = self.program.lines[self._lines_read:]
            self._lines_read += len(lines)
            self._deliveries += [Delivery(**json.loads(line.split(" ", 1)[1])) for line in lines if line.startswith("received ")]
        ids = set(ids)
        return [d for d in self._deliveries if d.id in ids and (not handlers or d.handler in handlers)]

    def wait_until(self, condition, describe):
        wait_until(condition, lambda: "%s: %s" % (describe(), self.program.messages()[-600:]),
                   timeout_s=TIMEOUT_S, interval_s=0.1, error=Failure)

    def expect(self, ids, **attempts):
        """Waits until each message has had exactly so many attempts in each group, and none elsewhere. Returns the deliveries.

        A handler's group is its name without the number."""
        def actual():
            return collections.Counter((d.handler.rstrip("12"), d.id) for d in self.deliveries(ids))

        expected = collections.Counter({(group, id): count for group, count in attempts.items() for id in ids})

        def verify():
            same({"missing": dict(expected - actual()), "surplus": dict(actual() - expected)}, {"missing": {}, "surplus": {}})

        self.wait_until(lambda: not expected - actual(), lambda: "attempts are missing: %.200s" % dict(expected - actual()))
        verify()
        self._expectations.append(verify)
        return self.deliveries(ids)

    def verify_again(self):
        """Fails if a message of an earlier expect() has had another attempt since."""
        for verify in self._expectations:
            verify()
