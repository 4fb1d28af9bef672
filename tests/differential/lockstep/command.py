"""The command line of a protocol's random sequences."""
import argparse
import collections
import concurrent.futures
import contextlib
import json
import os
import signal
import sys
from pathlib import Path

from differential.lockstep import faults
from differential.lockstep.exemptions import differing
from differential.lockstep.sequences import CAREFUL, FAST, WITH_FAULTS, Run, confirm, shrink
from support import install

SKIPPED = 77
EPILOG = """For each kind of difference, the test prints the shortest sequence that it can find. Exit status: 0 passed, 1 failed,
77 skipped because a dependency cannot be installed."""


def parse_seeds(text):
    first, last = map(int, text.split(".."))
    return range(first, last + 1)


def parse_options(description, seeds, fault_seeds, steps):
    parser = argparse.ArgumentParser(description=description, epilog=EPILOG)
    parser.add_argument("--build", default=Path(install.TREE, "build", "release"), metavar="DIR",
                        help="the directory that contains flotillad (default: build/release)")
    parser.add_argument("--seeds", type=parse_seeds, default=(), metavar="A..B", help="run sequences with timers and without faults")
    parser.add_argument("--fault-seeds", type=parse_seeds, default=(), metavar="A..B", help="run sequences with faults and backlogs")
    parser.add_argument("--fixed", action="store_true", help="run the known differences and other fixed checks")
    parser.add_argument("--competing", action="store_true", help="run the scenarios with a waiting consumer on each node")
    parser.add_argument("--replay", type=argparse.FileType(), metavar="FILE", help="run these steps, one in each line")
    parser.add_argument("--steps", type=int, default=steps, help="the length of a sequence (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=6, help="the number of concurrent sequences (default: %(default)s)")
    parser.add_argument("--shrink", type=float, default=30, metavar="SECONDS", help="the time to shrink a sequence (default: %(default)s)")
    parser.add_argument("--original", metavar="ADDRESS", help="use this running broker instead of starting one")
    parser.add_argument("--self-test", action="store_true", help="compare the original with itself, to show that --seeds are deterministic")
    options = parser.parse_args()
    if not (options.seeds or options.fault_seeds or options.fixed or options.competing or options.replay):
        options.seeds, options.fault_seeds = range(1, seeds + 1), range(1, fault_seeds + 1)
        options.fixed = options.competing = True
    return options


def require(options, install_original, *packages):
    """Installs the original broker and the given installers' Python packages, and restarts the program if it needs those."""
    try:
        for installer in packages if options.original else (install_original, *packages):
            installer()
    except install.NotInstalled as error:
        print("skipped:", error)
        sys.exit(SKIPPED)
    if packages and sys.executable != install.PYTHON:
        os.execv(install.PYTHON, [install.PYTHON, *sys.argv])


class Comparison:
    """A subclass names the `original` broker, the `variable` with Flotilla's addresses, and the classes `generator`
    and `session`. Its start_original(stack) returns an address, which that of an administrative API may follow after a comma.
    `competing` maps names to scenarios (competing.py)."""
    competing = {}

    def __init__(self, options):
        self.options, self.problems = options, []

    def access_original(self, address):
        """Returns the first argument of a session, like the next method."""
        return [address]

    def access_flotilla(self):
        return self.cluster.client_addresses()

    def addresses(self):
        return self.access_original(self.address), self.access_original(self.twin) if self.twin else self.access_flotilla()

    def start(self, *arguments, **more):
        return Run(self.session, self.addresses(), *arguments, **more)

    def each(self, function, items):
        with concurrent.futures.ThreadPoolExecutor(self.options.jobs) as threads:
            return list(threads.map(function, items))

    def check_fixed(self):
        def check(known):
            run = self.start(known.steps, CAREFUL, reproduced=known).finish()
            if not any(field.has_messages for field in run.fields):
                self.problems.append("This known difference did not occur: %s\n%s" % (known.notice, run.report(self.original)))
            print("Known difference:", known.notice, flush=True)

        self.each(check, self.session.known_differences)

    def check_competing(self):
        def check(name):
            nodes = self.twin.split(",")[:1] if self.twin else list(self.cluster.addresses.values())
            expected, actual = (dict(self.competing[name](addresses)) for addresses in (self.address.split(",")[:1], nodes))
            fields = differing(name, expected, actual)
            self.problems += ["%s: %s %r, Flotilla %r" % (field.path, self.original, field.expected, field.actual) for field in fields]
            print("Competing consumers %s: %s" % ("differ" if fields else "agree", name), flush=True)

        self.each(check, self.competing)

    def run_with_faults(self, seeds):
        """Runs the sequences concurrently, so that each fault hits all of them, during a step or between two."""
        self.cluster.choose_victim(seeds[0])
        runs = [self.start(self.generator(seed, True).sequence(self.options.steps), WITH_FAULTS, True) for seed in seeds]
        with self.cluster.failing_victim():
            self.each(lambda run: run.advance(until="reconnect"), runs)
        self.cluster.kill_client_node()
        with self.cluster.failing_victim():
            self.each(Run.advance, runs)
        return {"fault seed %d" % seed: run for seed, run in zip(seeds, self.each(Run.finish, runs))}

    def check_sequences(self):
        options, kinds = self.options, {}
        sequences = {"seed %d" % seed: self.generator(seed, False).sequence(options.steps) for seed in options.seeds}
        if options.replay:
            sequences[options.replay.name] = [json.loads(line) for line in options.replay if line.lstrip().startswith("[")]
        runs = dict(zip(sequences, self.each(lambda steps: self.start(steps, FAST).finish(), sequences.values())))
        for first in range(0, len(options.fault_seeds), options.jobs):
            runs |= self.run_with_faults(options.fault_seeds[first:first + options.jobs])
        suspects = {name: run for name, run in runs.items() if run.fields}
        for name, run in suspects.items():
            print("Repeating %s, which differs at step %d: %s: %.600r" % (name, len(run.done), run.kind(), run.fields[0][1:3]), flush=True)
        for name, run in zip(suspects, self.each(lambda run: confirm(run, self.start), suspects.values())):
            if run:
                condition = ", only with faults" if run.pace is WITH_FAULTS else ", only in some runs of Flotilla"
                kinds.setdefault(run.kind() + condition * run.varies, {})[name] = run
            else:
                print("In %s, only the outcome of %s varies." % (name, self.original))
        shortest = [min(found.values(), key=lambda run: len(run.done)) for found in kinds.values()]
        for kind, run in zip(kinds, self.each(lambda run: shrink(run, self.start, options.shrink), shortest)):
            self.problems.append("%s (%s):\n%s" % (kind, ", ".join(kinds[kind]), run.report(self.original)))
        for known, count in sum((run.known for run in runs.values()), collections.Counter()).most_common():
            print("The sequences have met this known difference %d times: %s" % (count, known.notice))
        messages = sum(run.message_count for run in runs.values())
        if options.fault_seeds and not messages:
            self.problems.append("No messages were compared. The session must return them as Messages.")
        print("%d of %d sequences differ; %d steps, %d messages; nodes: %s" % (
            sum(map(len, kinds.values())), len(runs), sum(run.step_count for run in runs.values()), messages, dict(self.cluster.counts)))

    def main(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Unwinds, and so stops the brokers.
        with contextlib.ExitStack() as stack:
            self.address = self.options.original or self.start_original(stack)
            self.cluster = faults.Cluster(self.options.build, self.variable)
            stack.callback(self.cluster.destroy)
            self.cluster.shrink_segments()
            self.twin = self.options.self_test and self.start_original(stack)
            if self.options.fixed:
                self.check_fixed()
            if self.options.competing:
                self.check_competing()
            self.check_sequences()
            print("\n\n".join(self.problems) or "Passed", flush=True)
        sys.exit(1 if self.problems else 0)
