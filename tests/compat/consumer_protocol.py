"""Checks a client's consumers with group.protocol=consumer (KIP-848) against a model.

Each member is a process that takes a topic and a group, commits before it releases a partition, and leaves when its
standard input ends. It prints one line per event, after its name from COMPAT_MEMBER: "assigned PARTITION" before it
reads a partition, "record PARTITION OFFSET VALUE", "revoked PARTITION" after it has stopped reading one,
and "lost PARTITION" if it was fenced. All members append to one file, which orders their events.

If COMPAT_ASSIGNOR names an assignor, the member uses the classic protocol. COMPAT_INSTANCE makes it static."""
import collections
import contextlib
import json
import subprocess
import tempfile
import time

from support.tool import flotilla
from support.wait import attempts

PARTITIONS, RECORDS_PER_ROUND, TIMEOUT_S = 6, 60, 90


class Failure(Exception):
    pass


class Model:
    """No partition has two owners, no member is fenced, and the owners read each record once and in order."""

    def __init__(self):
        self.owners, self.next_offsets, self.values = {}, collections.Counter(), []

    def apply(self, member, event, partition, offset=None, value=None):
        expected_owner = None if event == "assigned" else member
        # A native member prints only records, so its ownership is not known here.
        if event == "lost" or self.owners.get(partition) != (None if member == "native" else expected_owner):
            raise Failure("%s: %s %s, whose owner is %s" % (member, event, partition, self.owners.get(partition)))
        if event == "assigned":
            self.owners[partition] = member
        elif event == "revoked":
            del self.owners[partition]
        elif int(offset) != self.next_offsets[partition]:
            raise Failure("%s reads offset %s of partition %s, not %d" % (member, offset, partition, self.next_offsets[partition]))
        else:
            self.next_offsets[partition] += 1
            self.values.append(value)


class Group(contextlib.AbstractContextManager):
    def __init__(self, environment, command):
        self.environment, self.command = environment, command
        self.name = "kip-848-%d" % time.time_ns()
        self.events = tempfile.NamedTemporaryFile("ab")
        self.reader, self.unread = open(self.events.name), ""
        self.model, self.members, self.produced, self.started = Model(), {}, [], 0
        self.flotilla("topic", "create", self.name, "--partitions", str(PARTITIONS))

    def __exit__(self, *_):
        for process in self.members.values():
            process.kill()
            process.wait()
        self.reader.close()
        self.events.close()

    def flotilla(self, *words, **options):
        return flotilla(*words, env=self.environment, **options)

    def start(self, name, command, **variables):
        with open(self.events.name, "ab") as output:
            self.members[name] = subprocess.Popen(command, env=dict(self.environment, COMPAT_MEMBER=name, **variables),
                                                  stdin=subprocess.PIPE, stdout=output)

    def join(self, **variables):
        self.started += 1
        self.start("member-%d" % self.started, [*self.command, self.name, self.name], **variables)
        return "member-%d" % self.started

    def join_natively(self):
        self.start("native", ["flotilla", "consume", self.name, "--group", self.name, "--format", "native record %p %o %s\\n"])

    def leave(self, name):
        process = self.members[name]
        process.terminate() if name == "native" else process.stdin.close()
        if process.wait(TIMEOUT_S) != 0:
            raise Failure("%s ended with %d" % (name, process.returncode))
        del self.members[name]

    def wait_for(self, condition, description):
        def describe():
            return "%s; the owners are %s" % (description, self.model.owners)

        for _ in attempts(describe, timeout_s=TIMEOUT_S, interval_s=0.01, error=Failure):
            *lines, self.unread = (self.unread + self.reader.read()).split("\n")
            for line in lines:
                self.model.apply(*line.split())
            if condition():
                return
            if any(p.poll() is not None for p in self.members.values()):
                raise Failure(describe())

    def is_balanced(self):
        shares = collections.Counter(self.model.owners.values())
        return all(shares[name] == PARTITIONS // len(self.members) for name in self.members if name != "native")

    def produce(self):
        values = [str(len(self.produced) + i) for i in range(RECORDS_PER_ROUND)]
        self.produced += values
        self.flotilla("produce", self.name, "--from-json",
                      input="".join(json.dumps({"value": v, "partition": int(v) % PARTITIONS}) + "\n" for v in values))

    def settle(self, is_classic=False):
        """Produces during a rebalance and after it, and checks that the group reads exactly those records."""
        self.produce()
        self.wait_for(self.is_balanced, "the group is not balanced")
        self.produce()
        self.wait_for(lambda: len(self.model.values) >= len(self.produced), "records are missing")
        if sorted(self.model.values) != sorted(self.produced):
            raise Failure("the received values differ from the sent ones")
        listed = json.loads(self.flotilla("group", "members", self.name, "--json"))["members"]
        described = self.flotilla("group", "describe", self.name)
        is_native = {member["client_id"] == "flotilla" for member in listed}
        protocol = "classic" if is_classic else "native" if all(is_native) else "mixed" if any(is_native) else "consumer"
        if "protocol " + protocol not in described:
            raise Failure("the group has the wrong protocol: " + described)
        if len({member["name"] for member in listed}) != len(listed) or not all(
                member["client_id"] in described and member["host"] in described for member in listed if member["assigned"]):
            raise Failure("the members are not named: " + described)
        if len(listed) != len(self.members):
            raise Failure("`flotilla group members` lists %d members, not %d" % (len(listed), len(self.members)))

    def kill_coordinator(self):
        subprocess.run([self.environment["COMPAT_KILL"], "--coordinator", self.name], env=self.environment, check=True,
                       stdout=subprocess.DEVNULL)


def grow_and_shrink(group):
    group.join()
    group.join()
    group.settle()
    group.kill_coordinator()
    group.join()
    group.settle()
    group.kill_coordinator()
    group.settle()
    for name in "member-1", "member-2":
        group.leave(name)
        group.settle()


def share_with_native(group):
    group.join()
    group.settle()
    group.join_natively()
    group.settle()
    group.kill_coordinator()
    group.settle()
    group.leave("native")
    group.settle()


def switch_and_return(group, assignor):
    """Replaces a dynamic and a static classic member one by one, and then rolls the deployment back."""
    classic, static = {"COMPAT_ASSIGNOR": assignor}, {"COMPAT_INSTANCE": "pod"}
    dynamic, pod = group.join(**classic), group.join(**classic, **static)
    group.settle(is_classic=True)
    for settings in {}, classic:
        replaced, dynamic = dynamic, group.join(**settings)
        group.settle()
        group.kill_coordinator()
        group.leave(replaced)
        group.settle()
        group.leave(pod)
        pod = group.join(**settings, **static)
        group.settle(is_classic=bool(settings))


def run_switch(cluster, command):
    for assignor in "range", "cooperative-sticky":
        cluster.local("start")
        with Group(cluster.environment, command) as group:
            switch_and_return(group, assignor)


FEATURES = {"kip-848": grow_and_shrink, "shared": share_with_native}


def run(cluster, command, features, has_classic_mode):
    """Returns the results in the form of harness.run_client."""
    results = {}
    for name in (name for name in FEATURES if name in features):
        cluster.local("start")
        try:
            with Group(cluster.environment, command) as group:
                FEATURES[name](group)
            if name == "kip-848" and has_classic_mode:
                run_switch(cluster, command)
            results[name] = ("pass", "")
        except (Failure, subprocess.SubprocessError) as e:
            results[name] = ("fail", str(e)[:200])
        print("  %s %s %s" % (results[name][0], name, results[name][1]), flush=True)
    return results
