"""The base classes of a protocol's sequences.

A step is [method of the Session, arguments], and is plain JSON. No step depends on a response, so any of them can be left out."""
import random
import zlib

LARGE_BYTES = 900_000  # Just below the default limits of Kafka and NATS.
# Counts and sizes. The first exceeds the windows that count messages, and the last a queue's segment and the caches.
BACKLOGS = ((2500, 20), (300, 10_000), (24, LARGE_BYTES))


def body_of(label, size):
    """Returns ASCII text that begins with the label, and in which a misplaced part would show."""
    return "%s %s" % (label, random.Random(label).randbytes(size // 2).hex()) if size else label


def summary_of(body):
    body = body.encode() if isinstance(body, str) else body
    return body.decode() if len(body) < 100 else "%s+%d:%x" % (body[:20].split()[0].decode(), len(body), zlib.crc32(body))


class BaseGenerator:
    """Draws the steps for a seed. With `has_faults`, their results must not depend on how long they take.

    A subclass has `weights`, which names its methods that return a step or None, and first_steps()."""

    def __init__(self, seed, has_faults):
        self.random, self.has_faults, self.published = random.Random(seed), has_faults, 0
        self.backlog_shape = BACKLOGS[seed % len(BACKLOGS)]

    def chance(self, probability):
        return self.random.random() < probability

    def choose(self, *values):
        return self.random.choice(values)

    def label(self):
        self.published += 1
        return "m%d" % self.published

    def size(self):
        return self.choose(70_000, 200_000, LARGE_BYTES) if self.chance(0.05) else 0

    def draw(self):
        return getattr(self, self.random.choices(list(self.weights), self.weights.values())[0])()

    def last_steps(self):
        """Returns steps that read all remaining messages, unless every observation does that."""
        return []

    def sequence(self, count):
        """With faults, a sequence has a step from backlog(count, size), and later loses its clients' node."""
        first, steps = self.first_steps(), []
        while len(steps) < count:
            steps += filter(None, [self.draw()])
        if self.has_faults:
            steps.insert(2 * count // 3, ["reconnect", {}])
            steps.insert(self.random.randrange(count // 2), self.backlog(*self.backlog_shape))
        return first + steps + self.last_steps()


class BaseSession:
    """The clients of one sequence on one broker. A subclass is created from the nodes' addresses and a unique name, and has:

    - a method for each step, which returns the response, and sets `wait_s` if a timer must end before the next step;
    - reconnect(), a step that abandons all connections, which may be dead;
    - observe(), which returns the state and what has arrived since the step began, and is called until both brokers agree;
    - close()."""
    exemptions = frozenset()
    known_differences = ()
    setup_methods = ()  # The steps that begin a sequence, and are repeated after a known difference.
    reproduced = None  # The KnownDifference that this sequence shows.
    has_faults = False
    wait_s = 0

    def run(self, method, arguments):
        return getattr(self, method)(**arguments)

    def end_step(self, flotilla):
        """Follows the last observe() of a step. `flotilla` is Flotilla's session."""

    def is_rejection(self, arguments, response):
        """Returns true if Flotilla has rejected an unsupported feature by its name. The original then does not get the step."""
        return False

    def explain(self, fields):
        """Returns the KnownDifference that the latest step has met, if that can have caused the differing fields."""

    def tolerate(self, exemption, condition=True):
        """Applies an exemption to the rest of the sequence."""
        if condition:
            self.exemptions = self.exemptions | {exemption}

    def avoids(self, known, condition=True):
        """Returns true if the step must leave out its input."""
        assert known in self.known_differences
        return bool(condition) and known is not self.reproduced
