"""Runs a sequence on both brokers in step, finds the first difference, and shrinks the sequence that causes it."""
import collections
import contextlib
import itertools
import json
import re
import time
import traceback
import uuid

from differential.lockstep.exemptions import Field, differing, messages_in

# Neither broker reports that it has finished reacting to a step, and their states are also equal while both are late. So they
# must be equal twice in a row, each time after a pause. An observation takes round trips, so a busy machine extends this wait.
# Only an unknown difference waits for all of `converge_s`.
Pace = collections.namedtuple("Pace", "pause_s converge_s")
FAST, CAREFUL, WITH_FAULTS, SHRINKING = Pace(0.01, 10), Pace(0.1, 10), Pace(0.02, 40), Pace(0.01, 2)


def without_name(value, name):
    """Returns a copy of an observation that can be compared with that of another run."""
    if isinstance(value, dict):
        return dict(without_name(item, name) for item in value.items())
    if isinstance(value, (list, tuple)):
        return (type(value) if isinstance(value, list) else tuple)(without_name(item, name) for item in value)
    return value.replace(name, "") if isinstance(value, str) else value


class Run:
    """One execution of a sequence, under names of its own. `fields` has the differences after the last of the steps that are `done`."""

    def __init__(self, session_class, addresses, steps, pace, has_faults=False, reproduced=None):
        self.session_class, self.addresses, self.pace, self.has_faults, self.reproduced = session_class, addresses, pace, has_faults, reproduced
        self.step_count = self.message_count = 0
        self.known = collections.Counter()  # The known differences that have occurred.
        self.outcome = {}  # Flotilla's response and state in the last step.
        self.varies = False  # Flotilla had another outcome in a repetition.
        self.begin(steps)

    def begin(self, steps):
        self.steps, self.done, self.fields, self.name = steps, [], [], "d" + uuid.uuid4().hex[:7]
        self.sessions = self.original, self.flotilla = [self.session_class(nodes, self.name) for nodes in self.addresses]
        for session in self.sessions:
            session.has_faults, session.reproduced = self.has_faults, self.reproduced

    def explain(self, fields):
        if fields and not self.reproduced and fields[0].path != "exception":
            return self.original.explain(fields) or self.flotilla.explain(fields)

    def begin_again(self):
        """The brokers' states differ now, so the remaining steps get new objects."""
        setup = itertools.takewhile(lambda step: step[0] in self.original.setup_methods, self.done[:-1])
        self.close()
        self.begin([*setup, *self.steps[len(self.done):]])

    def record(self, path, function, *arguments):
        self.outcome[path] = "exception"  # This remains if the function raises one.
        self.outcome[path] = function(*arguments)
        return self.outcome[path]

    def compare(self, path, actual, expected):
        fields = differing(path, expected, actual, self.original.exemptions)
        return [field for field in fields if field.has_messages or not self.original.reproduced]

    def run_step(self, step):
        self.original.wait_s = 0
        actual = self.record("response", self.flotilla.run, *step)
        if self.flotilla.is_rejection(step[1], actual):
            return []
        if fields := self.compare("response", actual, self.original.run(*step)):
            return fields
        time.sleep(self.original.wait_s)
        start, pause_s, matches = time.monotonic(), self.pace.pause_s, 0
        while matches < 2:
            time.sleep(pause_s)
            waited_s = time.monotonic() - start
            fields = self.compare("state", self.record("state", self.flotilla.observe), self.original.observe())
            if fields and waited_s > self.pace.converge_s / (10 if self.explain(fields) else 1):
                return fields
            matches, pause_s = (0, min(2 * pause_s, 0.3)) if fields else (matches + 1, self.pace.pause_s)
        for session in self.sessions:
            session.end_step(self.flotilla)
        return fields

    def advance(self, until=None):
        """Runs the steps before the method `until`."""
        while len(self.done) < len(self.steps) and not self.fields and (step := self.steps[len(self.done)])[0] != until:
            self.done.append(step)
            self.outcome = {}
            try:
                self.fields = self.run_step(step)
            except Exception as error:  # Each client library has errors of its own.
                calls = " ".join("%s:%d" % (frame.name, frame.lineno) for frame in traceback.extract_tb(error.__traceback__))
                self.fields = [Field("exception", None, "%r in %s" % (error, calls), False)]
            self.message_count += sum(map(len, messages_in(self.outcome)))
            self.step_count += 1
            if known := self.explain(self.fields):
                self.known[known] += 1
                self.begin_again()

    def close(self):
        for session in self.sessions:
            with contextlib.suppress(*[Exception] if self.fields else []):  # The sequence may have ended before it reconnected.
                session.close()

    def finish(self):
        self.advance()
        self.close()
        return self

    def kind(self):
        path = re.sub(r"\.subjects\..*", ".subjects", self.fields[0].path)
        return "%s after %s" % (re.sub(r"\.?\d+", "", path), self.done[-1][0])

    def report(self, original):
        lines = ["    " + json.dumps(step) for step in self.done]
        lines += ["  %s: %s %.400r, Flotilla %.500r" % (field.path, original, field.expected, field.actual) for field in self.fields[:4]]
        return "\n".join(lines)


def confirm(run, start):
    """Returns a run that shows the difference, or None if only the original broker's outcome varies.

    start(steps, pace, has_faults) creates a Run. The repetition is slower, and no node fails during it."""
    repeated = start(run.done, CAREFUL, run.has_faults).finish()
    if repeated.fields:
        return repeated
    first, second = (without_name(each.outcome, each.name) for each in (run, repeated))
    run.varies = any(differing(path, second.get(path), first[path], run.original.exemptions) for path in first)
    return run if run.varies else None


def shrink(run, start, seconds):
    """Leaves out ever smaller ranges of steps, as long as the same kind of difference remains."""
    deadline, size = time.monotonic() + seconds, len(run.done)
    while not run.varies and (size := size // 2):
        for end in range(len(run.done) - 1, 1, -size):
            if end < len(run.done) and time.monotonic() < deadline:
                shorter = start(run.done[:max(1, end - size)] + run.done[end:], SHRINKING, run.has_faults).finish()
                run = shorter if shorter.fields and shorter.kind() == run.kind() else run
    return run
