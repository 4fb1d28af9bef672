#!/usr/bin/env python3
"""Checks the advice for an unknown command, and for the name of an object of another kind."""
import os
import re
import subprocess
import sys

from support.cluster import cluster

MEANT = {
    "node list": "cluster status", "brokers": "cluster status", "status": "cluster status", "node rm 2": "cluster decommission",
    "dlq list": "queue dead list", "dlq show q": "queue dead show", "queue dlq ls": "queue dead list", "create topic t": "topic create",
    "kafka-topics --list": "topic list", "topics --describe --topic t": "topic describe", "consumer-groups --reset-offsets": "group reset",
    "group seek g": "group reset", "security user create": "user create", "acl create": "acl grant", "profile use p": "context use",
    "list_queues": "queue list", "add_vhost v": "vhost create", "set_permissions": "acl grant", "cluster_status": "cluster status",
    "purge_queue q": "queue purge", "stream ls": "topic list", "stream edit s": "topic alter", "pub a b": "produce",
    "debug bundle": "doctor --bundle", "queue clear q": "queue purge", "queue unpause q": "queue resume", "context select c": "context use",
}
GUESSES = {
    "queue create q --retry-delay 1s": "--backoff-min", "init --hosts a": "--peers",
    "doctor --bundle out.tgz": "--output out.tgz", "queue create q --backoff 200ms": "backoff-min", "queue create q --backoff-min 1h": "set both",
    "queue dead retry my-queue": "--all", "cluster status": "The cluster is healthy.",
}
KINDS = "topic", "queue", "exchange", "group"
# What a command needs beside its first argument.
FURTHER = {
    "topic alter": "--partitions 9", "topic trim": "--before end", "topic last": "s", "topic purge": "s", "topic erase": "--offset 0",
    "partition move": "0 --to 1", "produce": "x", "group reset": "--to end", "group remove-member": "i",
    "queue alter": "--rate 1", "queue seek": "--partition 0 --to end", "queue send": "x", "queue work": "-- true", "request": "x", "reply": "-- true",
    "queue dead redrive": "--all", "queue dead purge": "--all", "queue dead edit": "0:0 --body x",
    "queue dead wait": "9f3c51e07a42d6b8", "queue dead cancel": "9f3c51e07a42d6b8",
    "exchange publish": "x", "exchange bind": "my-queue", "exchange unbind": "my-queue",
}


def error_of(line, environment):
    result = subprocess.run(["flotilla", *line.split()], env=environment, text=True, input="", capture_output=True, timeout=60)
    return result.stderr if result.returncode != 0 else "success: " + result.stdout


def unknown_commands(commands):
    """Yields command lines, each with a text that its error must contain."""
    for typed, meant in MEANT.items():
        yield typed, f"did you mean `flotilla {meant}`"
    for name in commands:
        yield name + "q", f"`flotilla {name}`"
    for verb in {name.split()[-1] for name in commands}:
        yield f"zebra {verb}", "`flotilla help` lists"
    yield "queue create q --max-retries 3", "did you mean --max-attempts?"
    yield "doctor --bundle report.tar.gz", "--output"
    yield "rm x", "`flotilla help` lists"
    yield "tpoic lst", "`flotilla topic list`"
    yield "vhost zebra", "has these commands: create list delete"
    yield "queue dead zebra", '"queue dead zebra"'


def wrong_kinds(commands):
    for index, (name, argument) in enumerate(commands.items()):
        if argument.lower() in KINDS:
            kind = [kind for kind in KINDS if kind != argument.lower()][index % 3]
            yield f"{name} my-{kind} {FURTHER.get(name, '')}", f"{kind} has this name"
    yield "produce my-queue x", "`flotilla queue send`"
    yield "queue send my-topic x", "`flotilla produce`"
    yield "consume my-topic my-queue", "`flotilla queue peek`"
    yield "queue create q --topic my-queue", "`flotilla queue describe`"
    yield "exchange bind amq.direct my-exchange", "--to-exchange"
    yield "exchange bind amq.direct my-topic", "topic has this name"
    yield "group reset my-group --to end --topic my-queue", "queue has this name"
    yield "produce nothing x", "`flotilla topic create`"
    yield "queue send nothing x", "`flotilla queue list`, or create one with `flotilla queue create`"


def main():
    os.environ["PATH"] = sys.argv[1] + os.pathsep + os.environ["PATH"]
    manual = subprocess.check_output(["flotilla", "man"], text=True).replace("\\-", "-").replace(" [OPTIONS]", "")
    commands = dict(re.findall(r'^\.SS "flotilla ([a-z0-9 -]*[a-z]) ?([A-Z]*)', manual, re.M))
    assert commands["produce"] == "TOPIC"
    # A typo after `restore` is that command's URL.
    names = [name for name in commands if name.rpartition(" ")[0] not in commands]
    with cluster("--nodes", "1") as c:
        for line in "topic create my-topic -p 1", "queue create my-queue", "exchange create my-exchange", "group reset my-group -t my-topic --to end":
            c.tool(*line.split())
        problems = []
        for line, text in [*unknown_commands(names), *wrong_kinds(commands), *GUESSES.items()]:
            error = error_of(line, c.environment)
            if text not in error or re.search(": .*create.* has this name", error):
                problems.append(f"{line}: expected {text} and no other advice, but got: {error}")
    sys.exit("\n".join(problems) or 0)


main()
