#!/usr/bin/env python3
"""test_backup.py BUILD_DIR [TEST...]: mistakes with the backup and the standby; see support/runbook.py."""
import contextlib
import glob
import json
import os
import pathlib
import shutil
import subprocess

from support.cases import run_cases
from support.runbook import TIMEOUT_S, TOPIC, Rehearsal, command_in, rehearsal, wait_until

OFTEN = "--node-option=--archive-interval=500ms"
ARCHIVED = "--archive", "{}/archive", OFTEN


def await_backup(r):
    """Waits for a restore point that has all acknowledged messages."""
    def covered_until_ms():
        status = r.report("backup", "status")
        return status["time_ms"] - status["lag_ms"] if "lag_ms" in status else 0

    now_ms = r.report("backup", "status")["time_ms"] + 50  # The nodes' estimates of the cluster's time differ.
    wait_until(lambda: covered_until_ms() > now_ms, "the backup does not catch up")


@contextlib.contextmanager
def unmounted(path):
    os.rename(path, path + ".away")
    open(path, "w").close()
    yield
    os.remove(path)
    os.rename(path + ".away", path)


@contextlib.contextmanager
def second_site(r, *options):
    """Yields an empty cluster with the same archive."""
    site = Rehearsal(f"{r.scratch}/second", "--nodes", "1", "--archive", f"{r.scratch}/archive", OFTEN, *options)
    try:
        yield site
    finally:
        site.local("destroy")


def replace_cluster(r):
    """Gives all nodes empty disks, after the backup has caught up."""
    r.clients.stop()
    await_backup(r)
    r.local("stop")
    for data in glob.glob(f"{r.directory}/node-*/data"):
        shutil.rmtree(data)
    r.local("start")


def test_archive_is_unmounted():
    with rehearsal(*ARCHIVED) as r:
        await_backup(r)
        with unmounted(f"{r.scratch}/archive"):
            shown = r.follow(r.expect("backup_behind", "Remove the cause"), "flotilla backup status", check=False)
            assert "archive" in shown, shown
        await_backup(r)


def test_switchover_is_abandoned():
    with rehearsal(*ARCHIVED) as r:
        await_backup(r)
        r.tool("standby", "demote")
        r.follow(r.expect("demoted"), "flotilla standby demote --cancel")


def test_new_cluster_is_not_restored_and_restore_is_not_finished():
    with rehearsal(*ARCHIVED) as r:
        replace_cluster(r)
        r.follow(r.expect("unassigned"), "flotilla restore")
        r.clients.start()
        r.follow(r.expect("restore_unfinished"), "flotilla restore finish")


def test_archive_is_unmounted_during_a_restore():
    with rehearsal(*ARCHIVED) as r:
        replace_cluster(r)
        with unmounted(f"{r.scratch}/archive/data"):
            restore = subprocess.Popen(command_in(r.expect("unassigned"), "flotilla restore").split(), env=r.environment)
            r.cleanup.callback(restore.kill)
            shown = r.follow(r.expect("restore_stuck", "Remove the cause"), "flotilla restore status", check=False)
            assert "data/" in shown, shown
        assert restore.wait(TIMEOUT_S) == 0
        r.follow(r.expect("restore_unfinished"), "flotilla restore finish")


def test_primary_starts_without_its_archive():
    with rehearsal(*ARCHIVED) as r:
        await_backup(r)
        with second_site(r) as standby:
            standby.tool("standby", "start")
            wait_until(lambda: glob.glob(f"{r.scratch}/archive/standby/*"), "the standby does not register")
            await_backup(r)
        r.local("stop")
        with unmounted(f"{r.scratch}/archive"):
            r.local("start")
            r.follow(r.expect("waiting_for_archive", "If no standby has been promoted"), "flotilla backup accept-writes")
            wait_until(lambda: r.clients.send(TOPIC), "writes are still rejected")


def test_clients_stay_on_the_former_primary():
    with rehearsal(*ARCHIVED) as r:
        await_backup(r)
        standby = Rehearsal(f"{r.scratch}/second", "--nodes", "1", "--archive", f"{r.scratch}/archive", OFTEN)
        r.cleanup.callback(standby.local, "destroy")
        standby.tool("standby", "start")
        r.tool("standby", "demote")
        standby.follow(r.expect("demoted", "on the standby"), "flotilla standby promote", confirm=True)
        r.expect("superseded", "Send all clients to the promoted standby")
        r.clients.stop()
        r.environment = standby.environment


def test_copy_of_production_is_started():
    with rehearsal(*ARCHIVED, "--nodes", "1") as r:
        await_backup(r)
        r.local("stop")
        shutil.copytree(f"{r.directory}/node-1/data", f"{r.scratch}/copy")
        r.local("start")
        await_backup(r)
        with second_site(r) as copy:
            copy.local("stop")
            shutil.rmtree(f"{copy.directory}/node-1/data")
            os.rename(f"{r.scratch}/copy", f"{copy.directory}/node-1/data")
            layout = pathlib.Path(copy.directory, "cluster.json")
            layout.write_text(json.dumps({**json.loads(layout.read_text()), "cluster_id": r.report("status")["id"]}))
            copy.local("start")
            advice = r.expect("backup_claimed", "Remove the other cluster")
        r.follow(advice, "flotilla backup release")


def test_staging_gets_the_archive_of_production():
    with rehearsal("--nodes", "1") as r, rehearsal(*ARCHIVED, "--nodes", "1") as production:
        await_backup(production)
        key = {"FLOTILLA_ARCHIVE_KEY_FILE": f"{production.scratch}/archive.key", "FLOTILLA_ARCHIVE_INTERVAL": "500ms"}
        r.restart(1, FLOTILLA_ARCHIVE=f"file://{production.scratch}/archive", **key)
        r.expect("backup_conflict", "its own archive")
        os.mkdir(f"{r.scratch}/own")
        r.restart(1, FLOTILLA_ARCHIVE=f"file://{r.scratch}/own", **key)
        await_backup(r)


def test_window_is_shortened():
    with rehearsal(*ARCHIVED, "--nodes", "1") as r:
        await_backup(r)
        r.restart(1, FLOTILLA_ARCHIVE_WINDOW="1h")
        r.follow(r.expect("history_kept", "deletes the older restore points"), "flotilla backup shorten", confirm=True)


def test_object_of_the_archive_is_deleted():
    with rehearsal(*ARCHIVED) as r:
        await_backup(r)
        victim = min(glob.glob(f"{r.scratch}/archive/data/*"))
        os.rename(victim, f"{r.scratch}/version")
        r.shell("flotilla backup verify", check=False)
        advice = r.expect("backup_history_damaged", os.path.basename(victim), "put the object back")
        os.rename(f"{r.scratch}/version", victim)
        r.follow(advice, "flotilla backup verify")


def test_remote_records_are_unmounted_and_deleted():
    records = ("x" * 1000 + "\n") * 3000
    with rehearsal(*ARCHIVED, "--nodes", "1") as r:
        r.tool("topic", "create", "history", "-p", "1", "-c", "remote.storage.enable=true", "-c", "local.retention.bytes=1MiB")
        r.tool("produce", "history", input=records)
        wait_until(lambda: r.report("topic", "describe", "history")["partition_details"][0]["local_start_offset"], "nothing is evicted")
        with unmounted(f"{r.scratch}/archive"):
            r.tool("produce", "history", input=records)
            r.expect("remote_storage_failing", "Repair the access to the bucket")
        r.wait_until_healthy()

        victim = min(glob.glob(f"{r.scratch}/archive/remote/*"))
        os.rename(victim, f"{r.scratch}/version")
        r.shell("flotilla backup verify", check=False)
        r.expect("remote_object_damaged", os.path.basename(victim), "Restore the named object")
        advice = r.expect("backup_damaged", os.path.basename(victim), "put the object back")
        os.rename(f"{r.scratch}/version", victim)
        r.follow(advice, "flotilla backup verify")
        assert r.tool("consume", "history", "--from", "beginning", "--exit-at-end") == 2 * records


run_cases(globals())
