#!/usr/bin/env python3
"""test_settings.py BUILD_DIR [TEST...]: a node restarts with a wrong setting or version; see support/runbook.py."""
import os
import pathlib
import shutil
from unittest import mock

from support.cases import BUILD, run_cases
from support.runbook import QUEUE, rehearsal, wrapper

NEXT = f"{BUILD}/next/flotillad"
WEBHOOK = "--webhook-url", "http://127.0.0.1:1/", "--webhook-secret", "whsec_" + "A" * 32


def restart_with_listeners(r, node, listeners):
    keep = 'for a; do shift; [[ $a == --*-port=* && $a != --peer-port=* ]] || set -- "$@" "$a"; done'
    http = f"default=http://127.0.0.1:{r.ports(node)['http_port']}"
    r.restart(node, FLOTILLAD=wrapper(r, keep), FLOTILLA_LISTENERS=f"{listeners},{http}")


def write_key(r):
    path = pathlib.Path(r.scratch, "other.key")
    path.touch(0o600)
    path.write_text(os.urandom(32).hex())
    return str(path)


def test_advertised_host_is_wrong():
    with rehearsal() as r:
        r.restart(3, FLOTILLA_ADVERTISE_HOST="127.0.0.9")
        r.expect("no_response", "127.0.0.9", "correct the node's advertise-host")
        r.restart(3)


def test_listener_is_forgotten():
    with rehearsal() as r:
        restart_with_listeners(r, 3, f"default=native://127.0.0.1:{r.ports(3)['client_port']}")
        r.expect("listener_missing", "kafka", "Give all nodes the same listener names")
        r.restart(3)


def test_advertised_address_is_copied_from_another_node():
    with rehearsal() as r:
        own, copied = r.ports(3), r.ports(2)
        restart_with_listeners(r, 3, f"default=native://127.0.0.1:{own['client_port']},"
                                     f"default=kafka://127.0.0.1:{own['kafka_port']}?advertise=127.0.0.1:{copied['kafka_port']}")
        r.expect("address_conflict", "Give each node its own advertised host or port")
        r.restart(3)


def test_limit_of_open_files_is_too_low():
    with rehearsal() as r:
        r.restart(3, FLOTILLAD=wrapper(r, "ulimit -n 256"))
        r.local("add")
        r.expect("cores_limited", "ulimit -n")
        r.restart(3)


def test_definitions_ask_for_too_many_replicas():
    with rehearsal() as r:
        file = pathlib.Path(r.scratch, "definitions.yaml")
        for replicas in 5, 3:
            file.write_text(f"topics:\n  orders: {{replicas: {replicas}}}\n")
            for node in 1, 2, 3:
                r.restart(node, FLOTILLA_DEFINITIONS_FILE=str(file))
            if replicas == 5:
                r.expect("definitions_failed", "orders", "Correct definitions-file and restart the node")
        r.wait_until_healthy()
        r.tool("topic", "describe", "orders")


def test_node_lacks_the_key_of_the_secrets():
    with rehearsal() as r:
        r.restart(3, FLOTILLA_SECRETS_KEY_FILE=write_key(r))
        r.expect("secrets_key_missing", "Copy secrets-key-file from another node, and restart this one")
        r.restart(3)


def test_key_of_stored_secrets_is_replaced():
    with rehearsal() as r:
        r.tool("queue", "create", "hooks", *WEBHOOK)
        r.restart(3, FLOTILLA_SECRETS_KEY_FILE=write_key(r))
        r.expect("secrets_unreadable", "Restore secrets-key-file and restart the node")
        r.restart(3)


def test_cluster_has_no_key_for_its_secrets():
    with mock.patch.dict(os.environ, FLOTILLA_SECRETS_KEY_FILE=""), rehearsal() as r:
        r.tool("queue", "create", "hooks", *WEBHOOK)
        r.expect("secrets_unencrypted", "Start every node with the same secrets-key-file")
        key = write_key(r)
        for node in 1, 2, 3:
            r.restart(node, FLOTILLA_SECRETS_KEY_FILE=key)


def test_new_disk_is_not_encrypted():
    with mock.patch.dict(os.environ, FLOTILLA_DISKS_ENCRYPTED="true"), rehearsal() as r:
        r.tool("queue", "alter", QUEUE, "--require-encryption", "true")
        r.restart(3, FLOTILLA_DISKS_ENCRYPTED="false")
        r.expect("disks_unencrypted", "set disks-encrypted")
        r.restart(3)


def test_upgrade_is_left_half_done_and_then_rolled_back():
    with rehearsal() as r:
        r.restart(1, FLOTILLAD=NEXT)
        advice = r.expect("upgrade_pending", "Install the new version on the other nodes")
        for node in 2, 3:
            r.restart(node, FLOTILLAD=NEXT)
        r.follow(advice, "flotilla cluster upgrade")
        r.wait_until_healthy()

        r.local("kill", "3")
        shutil.rmtree(f"{r.directory}/node-3/data")  # With its data, the old version does not even start.
        r.restart(3, check=False)
        r.expect("version_too_old", "Install the version that the other nodes run")
        r.restart(3, FLOTILLAD=NEXT)


def test_disk_hangs_during_an_upgrade():
    with rehearsal() as r:
        trigger = pathlib.Path(r.scratch, "disk")
        for node in 1, 2:
            r.restart(node, FLOTILLAD=NEXT)
        r.restart(3, FLOTILLAD=NEXT, LD_PRELOAD=f"{BUILD}/disk_fault.so", DISK_FAULT_TRIGGER=str(trigger))
        r.wait_until_healthy()
        trigger.write_text("hung /node-3/")
        assert "the upgrade is incomplete" in r.shell("flotilla cluster upgrade", check=False)
        r.local("kill", "3")

        advice = r.expect("upgrade_incomplete", "Start all nodes with the new version")
        r.restart(3, FLOTILLAD=NEXT)
        r.follow(advice, "flotilla cluster upgrade")


run_cases(globals())
