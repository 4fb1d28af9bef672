#!/usr/bin/env python3
"""test_drill_copy.py BUILD_DIR [CASE...]: follows "Make a safe copy for a drill" of docs/how-to/copy-data.md.

Production is idle meanwhile, so a copy that could write to the archive would win it. The copy runs in network and mount
namespaces of its own, and the test is skipped where those are not permitted."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

RECORDS = 3000
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", *(["--map-root-user"] if os.getuid() else [])]
DRILL = f"""
ip link set lo up
flotilla local start --dir "$COPY" >/dev/null
eval "$(flotilla local env --dir "$COPY")"
until echo drill | flotilla produce t; do flotilla cluster accept-loss --all --yes; done
[ "$(flotilla consume t --from beginning --exit-at-end | wc -l)" = {RECORDS + 1} ]
until flotilla backup status | grep -q "^State  *$STATE"; do sleep 0.2; done
"""


def await_backup(c):
    api = Client(c.addresses[0])
    now_ms = api("GET", "/backup")["time_ms"]
    wait_until(lambda: (status := api("GET", "/backup"))["time_ms"] - status.get("lag_ms", now_ms) > now_ms)
    return api("GET", "/backup")


@contextlib.contextmanager
def production(*topic_options):
    with tempfile.TemporaryDirectory() as directory, cluster("--archive", directory + "/a", "--node-option=--archive-interval=200ms") as c:
        c.archive = directory + "/a"
        c.tool("topic", "create", "t", "--partitions", "1", *topic_options)
        c.tool("produce", "t", input=("x" * 1000 + "\n") * RECORDS)
        await_backup(c)
        with cluster("--nodes", "1", "--archive", c.archive) as standby:
            standby.tool("standby", "start")
        yield c
        c.tool("produce", "t", input="order\n")
        status = await_backup(c)
        assert status["state"] == "current" and "claimed" not in status, status
        assert c.tool("consume", "t", "--from", "beginning", "--exit-at-end").split()[RECORDS:] == ["order"]


def drill(c, state, archive, preparation=""):
    """Starts a snapshot of the disks with this archive or none, uses it, and waits until its backup has the state."""
    with tempfile.TemporaryDirectory() as directory:
        copy = directory + "/copy"
        await_backup(c)
        with c.frozen(1), c.frozen(2), c.frozen(3):
            shutil.copytree(c.directory, copy, ignore=shutil.ignore_patterns("pid", "reserve", "ballast"))
        path = pathlib.Path(copy, "cluster.json")
        layout = json.loads(path.read_text())
        layout["node_options"] = re.sub(r"--archive=.*\n", f"--archive=file://{archive}\n" if archive else "", layout["node_options"])
        path.write_text(json.dumps(layout))
        subprocess.run([*UNSHARE, "bash", "-ec", preparation + DRILL], env={**os.environ, "COPY": copy, "STATE": state}, check=True, timeout=120)


def test_copy_without_archive_or_with_empty_prefix():
    with production() as c, tempfile.TemporaryDirectory() as empty:
        drill(c, "off", None)
        drill(c, "current", empty)


def test_copy_reads_remote_records_from_read_only_archive():
    with production("-c", "remote.storage.enable=true", "-c", "local.retention.bytes=1MiB") as c:
        wait_until(lambda: json.loads(c.tool("topic", "describe", "t", "--json"))["partition_details"][0]["local_start_offset"] > 0)
        drill(c, r"\(behind\|conflict\)", c.archive, f"mount --bind -o ro {c.archive} {c.archive}")


if subprocess.run([*UNSHARE, "ip", "link", "set", "lo", "up"]).returncode != 0:
    print("skipped: namespaces are not permitted here")
    sys.exit(77)
run_cases(globals())
