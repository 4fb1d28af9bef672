#!/usr/bin/env python3
"""test_losses.py BUILD_DIR [TEST...]: all machines return to older snapshots, or the bucket loses records; see support/runbook.py."""
import glob
import json
import os
import shutil
import time

from support.cases import run_cases
from support.cluster import Cluster
from support.runbook import QUEUE, TOPIC, rehearsal, wait_until

ARCHIVE = ("--archive", "{}/archive", "--node-option=--archive-interval=500ms")


def backup_status(r):
    return json.loads(r.shell("flotilla backup status --json 2>/dev/null", check=False) or "{}")


def await_backup(r):
    now_ms = wait_until(lambda: backup_status(r).get("time_ms"), "the backup has no status")
    wait_until(lambda: (s := backup_status(r)).get("time_ms", 0) - s.get("lag_ms", now_ms) > now_ms, "the backup is behind")


def roll_back(r):
    """Returns the advice for the loss, and the messages that the snapshots have."""
    r.clients.stop()
    await_backup(r)
    kept = {target: set(values) for target, values in r.clients.acknowledged.items()}
    r.local("stop")
    shutil.copytree(r.directory, f"{r.scratch}/snapshot")

    r.local("start")
    for target in TOPIC, QUEUE:
        wait_until(lambda: r.clients.send(target), f"{target} accepts no writes")
    await_backup(r)

    r.local("stop")
    shutil.rmtree(r.directory)
    os.rename(f"{r.scratch}/snapshot", r.directory)
    r.local("start")
    assert not r.clients.send(TOPIC) and not r.clients.send(QUEUE), "the outdated cluster accepts writes"

    text = r.expect("data_loss", "restore the backup")
    assert not r.report("status")["healthy"]
    assert "take-over" not in json.dumps(r.findings()), "a finding advises giving the records up"
    assert "flotilla cluster losses" in r.shell("flotilla backup take-over", check=False)
    return text, kept


def test_rolled_back_cluster_is_restored():
    with rehearsal(*ARCHIVE) as r:
        text, _ = roll_back(r)
        assert "flotilla cluster losses 1" in r.follow(text, "flotilla cluster losses")
        way_back = r.shell("flotilla cluster losses 1")

        r.local("destroy")
        Cluster.__init__(r, r.directory, "--archive", f"{r.scratch}/new-archive", "--archive-key-file", f"{r.scratch}/archive.key")
        r.follow(way_back, "flotilla restore")
        r.expect("restore_unfinished", "flotilla restore finish")
        r.tool("restore", "finish")


def test_rollback_is_accepted():
    with rehearsal(*ARCHIVE) as r:
        text, kept = roll_back(r)
        assert "given up" in r.follow(text, "flotilla cluster accept-loss", check=False)
        assert not r.clients.send(TOPIC), "the loss was accepted without a confirmation"
        r.follow(text, "flotilla cluster accept-loss", confirm=True)
        r.clients.acknowledged = kept

        wait_until(lambda: "take-over" in r.expect("backup_conflict"), "no takeover is advised")
        r.follow(r.expect("backup_conflict"), "flotilla backup take-over")
        r.follow(r.expect("backup_claimed"), "flotilla backup release")


def test_rolled_back_cluster_starts_before_its_mount():
    with rehearsal(*ARCHIVE) as r:
        r.clients.stop()
        r.tool("topic", "create", "orders", "-p", "1")
        await_backup(r)
        r.local("stop")
        shutil.copytree(r.directory, f"{r.scratch}/snapshot")
        r.local("start")
        r.tool("produce", "orders", input="lost\n")
        await_backup(r)

        r.local("stop")
        shutil.rmtree(r.directory)
        os.rename(f"{r.scratch}/snapshot", r.directory)
        os.rename(f"{r.scratch}/archive", f"{r.scratch}/unmounted")
        os.mkdir(f"{r.scratch}/archive")
        started = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        r.local("start")
        r.tool("produce", "orders", input="meanwhile\n")
        shutil.rmtree(f"{r.scratch}/archive")
        os.rename(f"{r.scratch}/unmounted", f"{r.scratch}/archive")

        r.expect("data_loss", "records that the other lacks")
        wait_until(lambda: "is at most" in r.shell("flotilla cluster losses 1"), "the cost has no count")
        way_back = r.shell("flotilla cluster losses 1")
        assert "do not remove this cluster" in way_back
        own = r.follow(way_back.replace("TOPIC", "orders").replace("TIME", started), "flotilla consume")

        r.local("destroy")
        Cluster.__init__(r, r.directory, "--archive", f"{r.scratch}/new-archive", "--archive-key-file", f"{r.scratch}/archive.key")
        r.follow(way_back, "flotilla restore")
        r.tool("restore", "finish")
        r.tool("produce", "orders", input=own)
        assert r.tool("consume", "orders", "--from", "beginning", "--exit-at-end") == "lost\nmeanwhile\n"


def fill_remote_storage(r):
    """Returns the records, of which the first ones are only in the bucket."""
    records = [f"{i:01000}" for i in range(3000)]
    r.tool("topic", "create", "history", "-p", "1", "-c", "remote.storage.enable=true", "-c", "local.retention.bytes=1MiB")
    r.tool("produce", "history", input="".join(f"{record}\n" for record in records))
    wait_until(lambda: r.report("topic", "describe", "history")["partition_details"][0]["local_start_offset"], "nothing is evicted")
    await_backup(r)
    return records


def assert_lacks_only_listed_offsets(r, records):
    lost = {offset for loss in r.report("cluster", "losses")["items"] if loss["kind"] == "remote"
            for offset in range(loss["first_offset"], loss["end_offset"])}
    read = {int(line) for line in r.tool("consume", "history", "--from", "beginning", "--exit-at-end").split()}
    assert 0 not in read and read | lost == set(range(len(records))), f"{len(read)} records are read, and {len(lost)} lost"


def test_lost_remote_object_is_accepted():
    with rehearsal(*ARCHIVE, "--nodes", "1") as r:
        records = fill_remote_storage(r)
        os.remove(min(glob.glob(f"{r.scratch}/archive/remote/*")))
        r.shell("flotilla backup verify", check=False)
        text = r.expect("data_loss", "history/0")
        assert "Put back the objects" in r.shell("flotilla cluster losses 1")
        r.follow(text, "flotilla cluster accept-loss", confirm=True)
        r.wait_until_healthy()
        assert_lacks_only_listed_offsets(r, records)


def test_vanished_archive_is_accepted():
    with rehearsal(*ARCHIVE, "--nodes", "1") as r:
        records = fill_remote_storage(r)
        os.rename(f"{r.scratch}/archive", f"{r.scratch}/gone")
        os.mkdir(f"{r.scratch}/archive")
        text = r.expect("data_loss", "the archive has disappeared")
        assert "Mount the archive again" in r.shell("flotilla cluster losses 1")
        r.follow(text, "flotilla cluster accept-loss", confirm=True)
        r.wait_until_healthy()
        assert_lacks_only_listed_offsets(r, records)


run_cases(globals())
