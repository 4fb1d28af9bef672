"""Runs a sequence on both brokers in step, finds the first difference, and shrinks the sequence that causes it."""
import collections
import contextlib
import itertools
import json
import re
import time
import uuid

import differences
from session import Session, normalize

# Neither broker reports that it has finished reacting to a step. So each step is followed by a pause, and then by up to
# `converge_s` in which the states must become equal. A reaction that is later than the pause on both races with the next step.
Pace = collections.namedtuple("Pace", "pause_s converge_s")
FAST, CAREFUL = Pace(0.005, 0.6), Pace(0.05, 4)

# `fields` is a list of (path, NATS' value, Flotilla's value), and `steps` ends with the step that has caused them.
Difference = collections.namedtuple("Difference", "fields steps")


def kind_of(difference):
    path = re.sub(r"\bc\d\b", "consumer", re.sub(r"\.\d+", "", difference.fields[0][0]))
    return "%s after %s" % (re.sub(r"\.subjects\..*", ".subjects", path), difference.steps[-1][0])


def compare(path, expected, actual):
    if isinstance(expected, dict) and isinstance(actual, dict) and ("error" in expected) == ("error" in actual):
        for name in sorted(expected.keys() | actual.keys()):
            yield from compare("%s.%s" % (path, name), expected.get(name), actual.get(name))
    elif list in (type(expected), type(actual)) and re.search("received|advisories", path):
        for i, pair in enumerate(itertools.zip_longest(expected or [], actual or [])):
            yield from compare("%s.%d" % (path, i), *pair) if None not in pair else [("%s.%d" % (path, i), *pair)]
    elif {type(expected), type(actual)} == {dict, type(None)} and "error" not in (expected or actual):
        yield from compare(path, expected or {}, actual or {})
    elif expected != actual:
        yield path, expected, actual


class Comparison:
    """Any thread may call the methods, because each run has a stream of its own."""

    def __init__(self, reference_urls, urls, ignored):
        self.urls, self.ignored = (reference_urls, urls), ignored

    def differing(self, path, expected, actual):
        return [field for field in compare(path, expected, actual)
                if not differences.is_ignored(field[0]) and not (self.ignored and re.search(self.ignored, field[0]))]

    def run_step(self, reference, subject, step, pace):
        actual = subject.run(*step)
        if differences.is_rejection(step[1], actual):
            return []
        if fields := self.differing("response", normalize(reference.run(*step)), normalize(actual)):
            return [(path, expected, actual if path == "response" else value) for path, expected, value in fields]
        time.sleep(pace.pause_s + reference.wait_s)
        deadline, pause_s = time.monotonic() + pace.converge_s, pace.pause_s
        while (fields := self.differing("state", *reversed([subject.observe(), reference.observe()]))) and time.monotonic() < deadline:
            time.sleep(pause_s := min(2 * pause_s, 0.3))
        reference.end_step()
        subject.end_step()
        return fields

    def run(self, steps, pace):
        """Returns the first difference, or None."""
        name = uuid.uuid4().hex[:8]
        names = ("KV_" + name, "$KV." + name) if steps[0][1].get("is_bucket") else ("S" + name, name)
        with contextlib.ExitStack() as stack:
            sessions = [stack.enter_context(contextlib.closing(Session(urls, *names))) for urls in self.urls]
            for count, step in enumerate(steps, 1):
                try:
                    fields = self.run_step(*sessions, step, pace)
                except ConnectionError as error:
                    fields = [("connection", None, str(error))]
                if fields:
                    return Difference(json.loads(json.dumps(fields).replace(names[0], "@S").replace(names[1], "@P")), steps[:count])
        return None

    def shrink(self, difference, seconds):
        """Leaves out ever smaller runs of steps, and then single fields, as long as the same kind of difference remains."""
        deadline = time.monotonic() + seconds

        def attempt(steps):
            nonlocal difference
            found = self.run(steps, FAST) if time.monotonic() < deadline else None
            is_same = found is not None and kind_of(found) == kind_of(difference)
            difference = found if is_same else difference
            return is_same

        size = len(difference.steps)
        while size := size // 2:
            for end in range(len(difference.steps) - 1, 1, -size):
                if end < len(difference.steps):
                    attempt(difference.steps[:max(1, end - size)] + difference.steps[end:])
        for i in reversed(range(len(difference.steps))):
            for part in "config", "headers":
                for field in list(difference.steps[i][1].get(part, ())) if i < len(difference.steps) else ():
                    steps = json.loads(json.dumps(difference.steps))
                    if i < len(steps) and field not in ("ack_wait", "inactive_threshold", "durable_name", "name"):
                        del steps[i][1][part][field]
                        attempt(steps)
        return difference


def report(difference):
    lines = ["    " + json.dumps(step) for step in difference.steps]
    lines += ["  %s: NATS %.400s, Flotilla %.400s" % (path, json.dumps(expected), json.dumps(actual))
              for path, expected, actual in difference.fields[:6]]
    return "\n".join(lines)
