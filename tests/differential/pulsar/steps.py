"""Draws the steps for Pulsar. An `index` selects among the consumers or messages that exist then."""
from differential.lockstep.session import BaseGenerator

TYPES = ("Exclusive", "Shared", "Failover", "Key_Shared")  # In the order of their numbers.
SUBSCRIPTIONS = ("s1", "s2")
SHORT_MS, HOUR_MS = 1200, 3_600_000
WEIGHTS = dict(send=25, subscribe=12, acknowledge=14, redeliver=6, leave=6, unsubscribe=1, seek=3, read=3, name_producer=2, last_id=1)


class Generator(BaseGenerator):
    """Each seed leaves out some features, so that the others reach states that those would destroy."""

    def first_steps(self):
        self.weights = {kind: weight for kind, weight in WEIGHTS.items() if weight >= 6 or self.chance(0.6)}
        self.partitions, self.has_batches, self.has_delays = self.choose(0, 0, 2), self.chance(0.6), self.chance(0.3)
        self.types = {name: self.choose(*TYPES) for name in SUBSCRIPTIONS}
        return [["create", dict(partitions=self.partitions)]]

    def last_steps(self):
        """Only one message has a delay that ends, because the step waits for it. It is overdue for the last subscription."""
        partitions = range(self.partitions or 1)
        return [["subscribe", dict(partition=i, name=name, kind=kind)] for i in partitions for name, kind in self.types.items()] + [
            ["read", dict(partition=i, start="earliest")] for i in partitions] + [
            ["send", dict(partition=0, label=self.label(), delay_ms=SHORT_MS)], ["send", dict(partition=0, label=self.label())],
            ["subscribe", dict(partition=0, name="late", kind=self.choose("Shared", "Key_Shared"), is_earliest=True)]]

    def partition(self):
        return self.random.randrange(self.partitions or 1)

    def index(self):
        return self.random.randrange(1000)

    def backlog(self, count, size):
        batch = 20 if self.has_batches and count > 100 else 0
        return ["send", dict(partition=self.partition(), label=self.label(), count=count // (batch or 1), batch=batch, size=size, key="a")]

    def send(self):
        message = dict(partition=self.partition(), label=self.label(), key=self.choose("a", "b", "c", None))
        if self.has_delays and self.chance(0.2):
            return ["send", dict(message, delay_ms=HOUR_MS)]
        return ["send", dict(message, batch=self.choose(0, 1, 2, 4) * self.has_batches, size=self.size())]

    def subscribe(self):
        name = self.choose(*SUBSCRIPTIONS)
        return ["subscribe", dict(partition=self.partition(), name=name, kind=self.choose(*TYPES) if self.chance(0.15) else self.types[name],
                                  is_earliest=self.chance(0.6))]

    def acknowledge(self):
        return ["acknowledge", dict(consumer=self.index(), index=self.index(), is_cumulative=self.chance(0.3))]

    def redeliver(self):
        return ["redeliver", dict(consumer=self.index(), index=self.choose(None, self.index(), self.index()))]

    def leave(self):
        return ["leave", dict(consumer=self.index())]

    def unsubscribe(self):
        return ["unsubscribe", dict(consumer=self.index())]

    def seek(self):
        return ["seek", dict(consumer=self.index(), to=self.choose("earliest", "latest", "id", "id", "time", "time"), index=self.index())]

    def read(self):
        return ["read", dict(partition=self.partition(), start=self.choose("earliest", "latest", "id", "id"), index=self.index())]

    def name_producer(self):
        return ["name_producer", dict(partition=self.partition(), name=self.choose("p1", "p2"), node=self.choose(0, 1),
                                      closes_first=self.chance(0.4))]

    def last_id(self):
        return ["last_id", dict(consumer=self.index())]
