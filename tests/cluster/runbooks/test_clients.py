#!/usr/bin/python3
"""test_clients.py BUILD_DIR [TEST...]: mistakes with queues, groups and limits; see support/runbook.py.

The alerts here outlast their cause by up to two minutes, so each test checks the effect of the advice itself."""
import contextlib
import json
import socket
import subprocess
import time

import pika

from support.cases import run_cases
from support.runbook import TOPIC, rehearsal, wait_until

ONE = "--nodes", "1"


def receive(r, queue, *options):
    return r.tool("queue", "receive", queue, *options).split()


def add_user(r, *rights):
    """Creates the user alice, and returns the environment of her commands."""
    password = f"{r.scratch}/alice.password"
    r.tool("user", "create", "alice", "--generate", "--new-password-file", password)
    r.tool("acl", "grant", "alice", *rights)
    return {**r.environment, "FLOTILLA_USER": "alice", "FLOTILLA_PASSWORD_FILE": password}


def test_consumer_rejects_good_messages():
    with rehearsal(*ONE, lasting=["dead_letters"]) as r:
        r.tool("vhost", "create", "shop")
        mails = "mails", "--vhost", "shop"
        r.tool("queue", "create", *mails)
        r.tool("queue", "send", *mails, "a", "b")
        receive(r, *mails, "-n", "2", "--outcome", "reject", "--error", "wrong password")
        advice = r.expect("dead_letters", "fix the cause")
        assert "wrong password" in r.follow(advice, "flotilla queue dead list")
        r.follow(advice, "flotilla queue dead redrive")
        assert sorted(receive(r, *mails, "-n", "2")) == ["a", "b"]


def test_name_that_a_shell_would_run_stays_out_of_the_advice():
    with rehearsal(*ONE, lasting=["dead_letters"]) as r:
        r.tool("queue", "create", name := "a;reboot")
        r.tool("queue", "send", name, "a")
        receive(r, name, "--outcome", "reject")
        assert "reboot" not in r.expect("dead_letters", "dead list QUEUE`")


def test_queue_has_no_dead_letter_queue():
    with rehearsal(*ONE, lasting=["messages_dropped"]) as r:
        r.tool("queue", "create", "jobs", "--dead-letter", "drop", "--max-attempts", "1")
        r.tool("queue", "send", "jobs", "dropped", "kept")
        receive(r, "jobs", "--outcome", "retry")
        r.follow(r.expect("messages_dropped"), "flotilla queue alter")
        receive(r, "jobs", "--outcome", "retry")
        wait_until(lambda: "kept" in r.tool("queue", "dead", "list", "jobs"), "the next message is dropped too")


def test_binding_is_missing():
    with rehearsal(*ONE, lasting=["messages_unroutable"]) as r:
        r.tool("queue", "create", "mails")
        publish = "exchange", "publish", "amq.direct", "--routing-key", "welcome", "--allow-unroutable"
        r.tool(*publish, "dropped")
        r.expect("messages_unroutable", "amq.direct", "Add the missing binding")
        r.tool("exchange", "bind", "amq.direct", "mails", "--routing-key", "welcome")
        r.tool(*publish, "kept")
        assert receive(r, "mails") == ["kept"]


def test_dead_letter_queue_is_too_short():
    with rehearsal(*ONE) as r:
        r.tool("queue", "create", "failed", "--max-length", "0", "--overflow", "reject-publish")
        r.tool("queue", "create", "jobs", "--dead-letter-queue", "failed")
        r.tool("queue", "send", "jobs", "a")
        receive(r, "jobs", "--outcome", "reject")
        r.expect("move_blocked", "to queue failed", "raise")
        r.tool("queue", "alter", "failed", "--max-length", "10")
        assert receive(r, "failed", "--timeout", "60s") == ["a"]


def test_policy_matches_too_much():
    with rehearsal(*ONE) as r:
        r.tool("queue", "create", "audit", "--topic", TOPIC)
        r.tool("policy", "set", "cap", ".*", "--overflow", "reject-publish")
        r.expect("policy_conflict", "overflow", "Change the policy or its pattern")
        r.tool("policy", "set", "cap", "^receipts$", "--overflow", "reject-publish")


def test_transaction_is_larger_than_the_prefetch():
    with rehearsal(*ONE) as r, pika.BlockingConnection(pika.URLParameters(r.environment["AMQP_URL"].split(",")[0])) as connection:
        r.tool("queue", "create", "jobs", "--partitions", "1")
        r.tool("queue", "send", "jobs", "a", "b")
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        channel.tx_select()
        deliveries = channel.consume("jobs")
        channel.basic_ack(next(deliveries)[0].delivery_tag)
        advice = r.expect("transaction_stuck", "commit more often")
        assert "127.0.0.1" in r.follow(advice, "flotilla queue consumers")
        channel.tx_commit()
        method, _, body = next(deliveries)
        channel.basic_ack(method.delivery_tag)
        channel.tx_commit()
        assert body == b"b"


def test_client_leaks_connections():
    with rehearsal(*ONE, "--node-option=--max-connections=40", lasting=["limit_near"]) as r:
        with contextlib.ExitStack() as leaked:
            host, port = r.environment["FLOTILLA_BOOTSTRAP"].split(":")
            for _ in range(32):
                leaked.enter_context(socket.create_connection((host, int(port))))
            advice = r.expect("limit_near", "close idle connections")
            assert "connections" in r.follow(advice, "flotilla cluster limits")


def test_user_takes_all_connections():
    with rehearsal(*ONE, "--secure", "--node-option=--max-connections=40", lasting=["share_reached"]) as r:
        alice = add_user(r, "--consumer", "--topic", TOPIC)
        with contextlib.ExitStack() as leaked:
            for _ in range(32):
                leaked.callback(subprocess.Popen(["flotilla", "consume", TOPIC], env=alice, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).kill)
            assert "alice" in r.follow(r.expect("share_reached", "alice"), "flotilla cluster limits")
        subprocess.run(["flotilla", "consume", TOPIC, "--exit-at-end"], env=alice, check=True, stdout=subprocess.DEVNULL)


def test_storage_quota_is_too_small():
    with rehearsal(*ONE, "--secure", lasting=["storage_quota_reached"]) as r:
        r.tool("queue", "create", "scans")
        r.tool("quota", "set", "alice", "--storage", "1MiB")
        r.tool("quota", "assign", "alice", "--queue", "scans")
        send = "head -c 100000 /dev/zero | flotilla queue send scans --file -"
        wait_until(lambda: "storage quota" in r.shell(send, check=False), "the quota has no effect")
        assert "of 1 MiB" in r.follow(r.expect("storage_quota_reached", "alice", "raise the limit"), "flotilla quota list")
        r.tool("quota", "set", "alice", "--storage", "1GiB")
        wait_until(lambda: "storage quota" not in r.shell(send, check=False), "the quota still applies")


def test_author_of_a_binding_loses_a_right():
    with rehearsal(*ONE, "--secure", lasting=["messages_withheld"]) as r:
        for line in "exchange create news", "exchange create copies", "queue create mails", "exchange bind copies mails --routing-key k":
            r.tool(*line.split())
        alice = add_user(r, "--operation", "all", "--exchange", "news", "--exchange", "copies")
        bind = "exchange", "bind", "news", "copies", "--to-exchange", "--routing-key", "k"
        publish = "exchange", "publish", "news", "--routing-key", "k", "--allow-unroutable"
        subprocess.run(["flotilla", *bind], env=alice, check=True)
        r.tool("acl", "deny", "alice", "--exchange", "news", "--operation", "read")
        r.tool(*publish, "withheld")
        r.expect("messages_withheld", "define it again as a user who may read its source")
        r.tool(*bind)
        r.tool(*publish, "delivered")
        assert receive(r, "mails") == ["delivered"]


def test_script_leaves_a_group_behind_on_each_run():
    groups = [f"run-{i}" for i in range(101)]
    with rehearsal(*ONE, "--node-option=--memory-bytes=128MiB") as r:
        r.tool("topic", "create", "wide", "-p", "100")
        for group in groups:
            r.tool("group", "reset", group, "--topic", "wide", "--to", "end")
        assert "lag_series" in r.follow(r.expect("monitoring_incomplete", "unused groups"), "flotilla cluster limits")
        for group in groups:
            r.tool("group", "delete", group)


def test_message_is_left_in_a_paused_queue():
    with rehearsal(*ONE) as r:
        r.tool("topic", "create", "orders", "-p", "2")
        r.tool("queue", "create", "jobs", "--topic", "orders")
        r.tool("queue", "pause", "jobs")
        r.tool("produce", "orders", "--from-json", input=json.dumps({"value": "old", "timestamp": int(time.time() - 1000) * 1000}))
        wait_until(lambda: "queue_old_message" in {finding["code"] for finding in r.findings()}, "no alert fires", timeout_s=120)
        advice = r.expect("queue_old_message", "start or add consumers")
        assert "paused" in r.follow(advice, "flotilla queue describe")
        r.follow(advice, "flotilla queue resume")
        r.follow(advice, "flotilla queue consumers")
        assert receive(r, "jobs", "-n", "1") == ["old"]


def test_retention_overtakes_readers():
    with rehearsal(*ONE) as r:
        r.tool("topic", "create", "clicks", "-p", "1", "--config", "retention.ms=1000s")
        r.tool("queue", "create", "jobs", "--topic", "clicks", "--hold", "false")
        r.tool("group", "reset", "stats", "--topic", "clicks", "--to", "end")
        r.tool("produce", "clicks", "--from-json", input=json.dumps({"value": "old", "timestamp": int(time.time() - 810) * 1000}))
        assert "clicks" in r.follow(r.expect("group_near_retention", "raise the retention"), "flotilla group describe")
        assert "clicks" in r.follow(r.expect("queue_near_retention", "raise the retention"), "flotilla queue describe")
        r.tool("topic", "alter", "clicks", "--config", "retention.ms=1d")
        r.wait_until_healthy()

        assert receive(r, "jobs") == ["old"]
        r.tool("topic", "trim", "clicks", "--before", "end", "--yes")
        advice = r.expect("group_overtaken", "abandoned")
        assert "missed 1 record" in r.follow(advice, "flotilla group describe")
        r.follow(advice, "flotilla group delete", confirm=True)


def test_consumers_are_forgotten():
    """A backlog must grow for 80 s and a group must stall for two minutes, so the three alerts share one wait."""
    with rehearsal(*ONE) as r:
        r.tool("queue", "create", "jobs")
        r.tool("queue", "pause", "jobs")
        r.tool("topic", "create", "clicks", "-p", "1")
        r.tool("group", "reset", "abandoned", "--topic", "clicks", "--to", "end")
        r.tool("topic", "create", "views", "-p", "1")
        r.tool("produce", "views", input=("x" * 1000 + "\n") * 500)
        # This consumer blocks, because nothing reads its output.
        hung = subprocess.Popen(["flotilla", "consume", "views", "--group", "hung", "--from", "beginning"], env=r.environment, stdout=subprocess.PIPE)
        r.cleanup.callback(hung.kill)
        sent = []

        def grow():
            sent.extend(values := [str(len(sent) + i) for i in range(20)])
            r.tool("queue", "send", "jobs", *values)
            r.tool("produce", "clicks", *values)
            return {"queue_backlog", "group_backlog"} <= {finding["code"] for finding in r.findings()}

        wait_until(grow, "the backlogs raise no alert", timeout_s=300)
        advice = r.expect("queue_backlog", "Start or add consumers")
        assert "paused" in r.follow(advice, "flotilla queue describe")
        r.follow(advice, "flotilla queue resume")
        assert sorted(receive(r, "jobs", "-n", str(len(sent)))) == sorted(sent)
        r.follow(r.expect("group_backlog", "abandoned"), "flotilla group delete", confirm=True)

        assert "views" in r.follow(r.expect("group_stalled", "restart it"), "flotilla group describe")
        hung.kill()
        r.tool("consume", "views", "--group", "hung", "--from", "beginning", "--exit-at-end")


run_cases(globals())
