#!/usr/bin/env python3
"""test_commands.py BUILD_DIR [CASE...]: tests `flotilla backup`, the backup's problems and alerts, and the options that turn it on."""
import contextlib
import datetime
import glob
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import unittest.mock

from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client
from support.tool import run_tool
from support.wait import wait_until

OFTEN = "--node-option=--archive-interval=100ms"


def result(c, *arguments, status=0):
    done = c.run_tool(*arguments, "--json")
    assert done.returncode == status, done
    return json.loads(done.stdout)


def fails(c, text, *arguments, status=1):
    done = c.run_tool(*arguments) if c else run_tool(*arguments, status=None)
    assert done.returncode == status and text in done.stderr + done.stdout, done


def backup(c):
    return json.loads(c.run_tool("backup", "status", "--json").stdout)


def await_restore_point(c):
    """Returns the newest restore point once it has everything that has been acknowledged."""
    now_ms = backup(c)["time_ms"] + 50  # The nodes' estimates of the cluster's time differ.
    wait_until(lambda: (status := backup(c))["time_ms"] - status.get("lag_ms", status["time_ms"]) > now_ms)
    return backup(c)["newest_ms"]


def add_restore_point(c):
    c.tool("produce", "t", input="order\n")
    return await_restore_point(c)


def problems(c):
    return [(p["code"], p.get("node")) for p in result(c, "cluster", "status")["problems"] if p["code"].startswith("backup")]


def alerts(c):
    return [(a["code"], a["subject"]) for a in result(c, "cluster", "alerts")["items"] if a["code"].startswith("backup")]


@contextlib.contextmanager
def archived_cluster(*options):
    with tempfile.TemporaryDirectory() as directory, cluster("--archive", directory + "/a", OFTEN, STABLE_LEADERS, *options) as c:
        c.archive = directory + "/a"
        c.tool("topic", "create", "t", "--partitions", "1")
        yield c


def check_list(c):
    times = [add_restore_point(c) for _ in range(3)]
    listed = result(c, "backup", "list", "-n", "100")
    restore_points = [item["time_ms"] for item in listed["items"]]
    assert restore_points == sorted(set(restore_points), reverse=True) and set(times) <= set(restore_points), listed
    assert (listed["newest_ms"], listed["oldest_ms"]) == (restore_points[0], restore_points[-1]), listed
    assert result(c, "backup", "list", "-n", "1")["oldest_ms"] == result(c, "backup", "status")["oldest_ms"] == restore_points[-1]
    printed = [line.split()[0] for line in c.tool("backup", "list", "-n", "100").split("\n\n")[1].splitlines()[1:]][-len(restore_points):]
    assert result(c, "backup", "list", "--at", printed[1])["items"][0]["time_ms"] == restore_points[1], "a printed time selects another restore point"
    zoned = datetime.datetime.fromtimestamp(restore_points[1] / 1000, datetime.timezone(-datetime.timedelta(hours=3, minutes=30)))
    assert result(c, "backup", "list", "--at", zoned.isoformat(timespec="milliseconds"))["items"][0]["time_ms"] == restore_points[1]
    assert result(c, "backup", "list", "--at", "2001-01-01")["items"] == []


def check_damage_and_restart(c):
    assert result(c, "backup", "verify", "--node", "3")["node"] == 3
    intact_ms, before = await_restore_point(c), set(glob.glob(c.archive + "/data/*"))
    damaged_ms = add_restore_point(c)
    victim = min(set(glob.glob(c.archive + "/data/*")) - before)
    os.truncate(victim, 10)
    name = os.path.relpath(victim, c.archive)
    report = result(c, "backup", "verify", status=4)
    assert [item["object"] for item in report["damage"]] == [name], report
    assert intact_ms <= report["newest_intact_ms"] < damaged_ms, report
    fails(c, name, "backup", "verify", "--latest", status=4)
    assert {Client(address)("GET", "/backup/verification")["started_ms"] for address in c.addresses} == {report["started_ms"]}
    assert [item["object"] for item in backup(c)["damage"]] == [name]
    wait_until(lambda: result(c, "backup", "verify", status=4)["newest_intact_ms"] > damaged_ms)
    wait_until(lambda: problems(c) == [("backup_history_damaged", None)])
    assert name in c.tool("backup", "status")
    listed = result(c, "backup", "list", "-n", "100")
    marks = {item["time_ms"]: item["damaged"] for item in listed["items"]}
    assert marks[damaged_ms] and not marks[intact_ms] and not marks[listed["newest_ms"]] and listed["damaged"], listed
    assert backup(c)["oldest_ms"] == listed["oldest_ms"] > damaged_ms and "may be damaged" in c.tool("backup", "list", "-n", "1")
    c.tool("backup", "restart")
    add_restore_point(c)


def test_list_verify_and_restart():
    with archived_cluster() as c:
        check_list(c)
        check_damage_and_restart(c)


def test_backup_is_behind_while_a_partition_has_no_leader():
    with archived_cluster() as c:
        Client(c.addresses[0])("POST", "/topics", {"name": "lone", "assignment": [{"replicas": [3]}]})
        await_restore_point(c)
        assert problems(c) == []
        c.local("kill", "3")
        wait_until(lambda: alerts(c) == [("backup_behind", "cluster")])
        status = result(c, "backup", "status", status=5)
        assert status["state"] == "behind" and status["stale_partitions"] == 1 and "lone/0" in status["failure"], status
        found = result(c, "cluster", "status", status=5)["problems"]
        assert [p.get("node") for p in found if p["code"] == "backup_behind"] == [None], found
        c.local("restart", "3")
        await_restore_point(c)
        gap = result(c, "backup", "status")["gaps"][-1]
        assert gap["from_ms"] < status["time_ms"] < gap["to_ms"] and gap in result(c, "backup", "list")["gaps"]
        wait_until(lambda: alerts(c) == [])


def promote_on_terminal(c, answer):
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "wb") as screen:
        keys.write(answer + b"\n")
        return subprocess.run(["flotilla", "standby", "promote"], env=c.environment, stdin=screen, stderr=screen, stdout=subprocess.PIPE, text=True, timeout=120)


def decline_on_terminal(c, *command):
    """Checks that the command announces a jump of offsets before its question, and stops without consent."""
    keyboard, terminal = os.openpty()
    with open(keyboard, "r+b", buffering=0) as keys, open(terminal, "wb") as screen:
        keys.write(b"n\n")
        status = subprocess.run(command, env=c.environment, stdin=screen, stdout=screen, stderr=screen, timeout=120).returncode
        os.write(terminal, b"\0")
        shown = b""
        while not shown.endswith(b"\0"):
            shown += keys.read(65536)
    assert status != 0 and re.search(rb"jump\s+to about 15 digits.*Continue\?.*nothing was changed", shown, re.S), (command, shown)


def test_commands_announce_a_jump_before_they_change_anything():
    def files(directory):
        return {path: os.stat(path).st_mtime_ns for path in glob.glob(directory + "/**", recursive=True)}

    with archived_cluster("--nodes", "1") as c:
        add_restore_point(c)
        for command in "backup take-over", "cluster recover --accept-data-loss", "restore --topic t --as t":
            decline_on_terminal(c, "flotilla", *command.split())
        with cluster("--nodes", "1", "--archive-key-file", c.archive + ".key") as new:
            for options in [], ["--allow-stale"]:
                decline_on_terminal(new, "flotilla", "restore", c.archive, *options)
            assert "15 digits" in new.run_tool("restore", c.archive, "--json").stderr
        with cluster("--nodes", "1", "--archive", c.archive, OFTEN) as standby:
            standby.tool("standby", "start")
            decline_on_terminal(standby, "flotilla", "standby", "promote")

        c.local("stop")
        data = c.directory + "/node-1/data"
        usage = subprocess.check_output(["flotillad", "--help-all"], text=True).split("On a stopped node")[1].split("Settings:")[0]
        repairs = set(re.findall(r"^  (--[\w-]+)", usage, re.M)) - {"--force-bootstrap", "--discard-stopped-replicas", "--accept-former-directory"}
        repairs.remove("--drop-doubtful-writes")  # It acts only with =yes.
        assert "15 digits" in subprocess.run(["flotillad", "--data-dir", data, "--drop-doubtful-writes"], capture_output=True, text=True).stdout
        before = files(data)
        for option in repairs:
            decline_on_terminal(c, "flotillad", "--data-dir", data, option)
        assert repairs and before and files(data) == before


def test_promotion_asks_before_it_drops_healthy_topics():
    def records(c, topic):
        return c.run_tool("consume", topic, "--from", "beginning", "--exit-at-end").stdout.split()

    with archived_cluster() as c:
        Client(c.addresses[0])("POST", "/topics", {"name": "lone", "assignment": [{"replicas": [3]}]})
        add_restore_point(c)
        with cluster("--nodes", "1", "--archive", c.archive, OFTEN) as standby:
            standby.tool("standby", "start")
            assert promote_on_terminal(standby, b"n").returncode == 1
            c.local("kill", "3")
            c.tool("produce", "t", input="late\n")
            now_ms = backup(c)["time_ms"] + 50
            wait_until(lambda: (stale := backup(c).get("stale")) and stale["time_ms"] > now_ms and stale["count"] == 1)
            wait_until(lambda: backup(c)["state"] == "behind")
            fails(c, "lone/0, as of", "backup", "status", status=5)
            c.tool("restore", "--topic", "t", "--as", "back")
            assert "late" in records(c, "back")

            preview = result(standby, "standby", "promote", "--dry-run")["preview"]
            assert preview["restore_point_ms"] <= preview["stale"]["partitions"][0]["time_ms"] < preview["stale"]["time_ms"], preview
            fails(standby, "--allow-stale", "standby", "promote", "--yes")
            assert promote_on_terminal(standby, b"").returncode == 1
            done = promote_on_terminal(standby, b"l")
            assert done.returncode == 0 and "Later state" in done.stdout and "late" in records(standby, "t"), done


def test_archive_outlives_its_cluster():
    with archived_cluster("--nodes", "1") as lost:
        newest_ms, url, key = add_restore_point(lost), "file://" + lost.archive, lost.archive + ".key"
        fails(lost, "without this archive", "local", "start", "--archive", lost.archive + "2")
        assert not glob.glob(lost.archive + "2*")
        lost.local("destroy")
        with cluster("--nodes", "1", "--archive-key-file", key) as c:
            assert result(c, "backup", "status", status=5)["state"] == "off"
            for command in "list", "verify", "restart":
                fails(c, "setting archive", "backup", command)
            fails(c, "no archive", "backup", "list", url + "/none")
            fails(c, "no archive", "backup", "verify", url + "/none")
            assert result(c, "backup", "list", url)["newest_ms"] == result(c, "backup", "verify", url)["newest_intact_ms"] >= newest_ms
        with cluster("--nodes", "1", "--archive", lost.archive, OFTEN) as c:
            wait_until(lambda: problems(c) == [("backup_conflict", None)])
            status = result(c, "backup", "status", status=5)
            assert status["state"] == "conflict" and not {"lag_ms", "bytes", "newest_ms"} & set(status), status
        with cluster("--nodes", "1", "--archive", lost.archive + "3") as c:
            fails(c, "key", "backup", "list", url)
        os.unlink(key)
        start = "local", "start", "--dir", lost.archive + "-cluster", "--archive"
        fails(None, "name it with --archive-key-file", *start, lost.archive)
        fails(None, "needs --archive-key-file", *start, "s3://bucket/prefix")
        fails(None, "inside the archive", *start, lost.archive + "4", "--archive-key-file", lost.archive + "4/key")


def test_window_moves_on():
    with archived_cluster("--nodes", "1", "--node-option=--archive-window=1s") as c:
        first_ms = add_restore_point(c)
        wait_until(lambda: add_restore_point(c) and backup(c)["oldest_ms"] > first_ms)
        listed = result(c, "backup", "list")
        assert first_ms < listed["oldest_ms"] <= listed["newest_ms"], listed
        assert result(c, "backup", "verify")["state"] == "passed"


def switch_over(primary, standby):
    await_restore_point(primary)
    standby.tool("standby", "start")
    primary.tool("standby", "demote")
    return standby.tool("standby", "promote", "--planned")


@contextlib.contextmanager
def waiting_consumers(c, *commands):
    """Yields the running commands once each has reported that it waits for the primary."""
    processes = [subprocess.Popen(["flotilla", *command], env=c.environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
                 for command in commands]
    try:
        for process in processes:
            assert "this cluster is" in (line := process.stderr.readline()) and process.poll() is None, (process.args, line)
        yield processes
    finally:
        for process in processes:
            process.kill()
            process.communicate()


def test_consumers_wait_for_a_promotion_but_not_on_a_superseded_cluster():
    with archived_cluster("--nodes", "1") as primary, tempfile.NamedTemporaryFile("w", suffix=".yaml") as plan:
        plan.write("{name: copy, from: {topic: t}, steps: [{filter: 'true'}], to: {topic: out}}")
        plan.flush()
        primary.tool("topic", "create", "out")
        primary.tool("queue", "create", "q")
        primary.tool("queue", "send", "q", "message")
        add_restore_point(primary)
        commands = ["consume", "t", "--group", "g", "-n", "1"], ["queue", "receive", "q", "--timeout", "60s"], ["pipe", "-f", plan.name, "--exit-at-end"]
        with cluster("--nodes", "1", "--archive", primary.archive, OFTEN) as c:
            c.tool("standby", "start")
            primary.tool("standby", "demote")
            with waiting_consumers(primary, *commands) as left, waiting_consumers(c, *commands) as moved:
                c.tool("standby", "promote", "--planned")
                for process in moved:
                    output, errors = process.communicate(timeout=60)
                    assert process.returncode == 0 and output, (process.args, errors)
                for process in left:
                    errors = process.communicate(timeout=60)[1]
                    assert process.returncode == 1 and "superseded" in errors, (process.args, errors)


def test_shorter_settings_of_a_standby_delete_nothing_until_a_command():
    shorter = "--node-option=--archive-window=1s", "--node-option=--offsets-retention=1s", "--node-option=--retention-check=100ms"
    with archived_cluster("--nodes", "1") as primary:
        first_ms = add_restore_point(primary)
        primary.tool("consume", "t", "--group", "idle", "--from", "beginning", "-n", "1")
        with cluster("--nodes", "1", "--archive", primary.archive, OFTEN, *shorter) as c:
            switch_over(primary, c)
            for _ in range(4):
                add_restore_point(c)
                time.sleep(1)
            assert result(c, "backup", "list")["oldest_ms"] <= first_ms and "idle" in c.tool("group", "list")
            assert "history_kept" in c.run_tool("cluster", "status", "--json").stdout and "backup shorten" in c.tool("backup", "status")
            c.tool("backup", "shorten")
            wait_until(lambda: add_restore_point(c) and backup(c)["oldest_ms"] > first_ms and "idle" not in c.tool("group", "list"))
            fails(c, "apply already", "backup", "shorten")


def test_archived_password_wins_unless_the_login_is_kept():
    secure = "--nodes", "1", "--secure"
    with archived_cluster(*secure) as primary:
        await_restore_point(primary)
        with cluster(*secure, "--archive-key-file", primary.archive + ".key") as c:
            assert "restored the point" in c.tool("restore", primary.archive, "--keep-login")
        with cluster(*secure, "--archive", primary.archive, OFTEN) as c:
            c.tool("standby", "start")
            primary.tool("standby", "demote")
            done = c.run_tool("standby", "promote", "--planned")
            assert "this login has ended" in done.stdout, done
            assert done.returncode == (0 if "this cluster is the primary" in done.stdout else 3), done
            assert c.run_tool("user", "whoami").returncode != 0
            shutil.copy(primary.environment["FLOTILLA_PASSWORD_FILE"], c.environment["FLOTILLA_PASSWORD_FILE"])
            c.local("restart", "1")
            assert result(c, "standby", "status")["phase"] == "done"


def test_definitions_file_of_a_standby_applies_only_after_it_has_changed():
    with archived_cluster("--nodes", "1") as primary, tempfile.NamedTemporaryFile("w") as file:
        print("topics:\n  deleted: {partitions: 1}", file=file, flush=True)
        await_restore_point(primary)
        with cluster("--nodes", "1", "--archive", primary.archive, OFTEN, "--node-option=--definitions-file=" + file.name) as c:
            switch_over(primary, c)
            c.local("restart", "1")
            add_restore_point(c)
            assert "deleted" not in c.tool("topic", "list")
            print("  added: {partitions: 1}", file=file, flush=True)
            c.local("restart", "1")
            wait_until(lambda: "added" in c.tool("topic", "list"))


def test_definitions_file_that_changes_during_the_pause_applies_after_it():
    with archived_cluster("--nodes", "1") as primary, tempfile.NamedTemporaryFile("w") as file:
        print("topics:\n  deleted: {partitions: 1}", file=file, flush=True)
        await_restore_point(primary)
        with cluster("--nodes", "1", "--archive", primary.archive, "--node-option=--definitions-file=" + file.name) as c:
            c.tool("restore", primary.archive)
            assert "deleted" not in c.tool("topic", "list")
            print("  added: {partitions: 1}", file=file, flush=True)
            c.local("restart", "1")
            time.sleep(1)  # The node checks its file meanwhile.
            c.tool("restore", "finish")
            wait_until(lambda: "added" in c.tool("topic", "list"))


def test_work_for_a_silent_bucket_is_limited_and_can_be_canceled():
    credentials = {"AWS_ACCESS_KEY_ID": os.urandom(8).hex(), "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
    with socket.create_server(("127.0.0.1", 0)) as server, unittest.mock.patch.dict(os.environ, credentials), \
            archived_cluster("--nodes", "1") as c:
        url, api, held = f"s3://bucket/p?endpoint=http://127.0.0.1:{server.getsockname()[1]}", Client(c.addresses[0]), []
        server.settimeout(30)

        def start(command):
            process = subprocess.Popen(["flotilla", "backup", command, url], env=c.environment, stdout=subprocess.DEVNULL)
            held.append(server.accept()[0])
            return process

        verifier = start("verify")
        fails(c, "is verifying", "backup", "verify")
        assert result(c, "backup", "verify", url, "--no-wait")["state"] == "running"
        verifier.send_signal(signal.SIGINT)
        assert verifier.wait(30) == 130 and api("GET", "/backup/verification")["state"] == "canceled"
        listers = [start("list"), start("list")]
        api("GET", "/backup/restore-points", status=429)
        listers[0].kill()
        wait_until(lambda: api.send("GET", "/v1/backup/restore-points")[0] == 200)
        c.tool("backup", "verify", url, "--no-wait")
        c.local("stop")
        assert json.loads(c.tool("local", "status", "--json"))["nodes"][0]["end"].endswith("status 0")
        for lister in listers:
            lister.kill()
            lister.wait()


def test_init_gives_all_nodes_the_archive_and_its_key():
    with tempfile.TemporaryDirectory() as directory:
        def node_files(cluster_name, node):
            return [open(f"{directory}/{cluster_name}/node-{node}/{name}").read() for name in ("flotilla.yaml", "secrets.key")]

        init = "init", "--peers", "1@localhost:9292", "--archive"
        fails(None, "--archive must be", *init, "bucket", "--dir", directory + "/a", status=2)
        run_tool(*init, "s3://b/p", "--dir", directory + "/a")
        run_tool(*init, "s3://b/p", "--dir", directory + "/b", "--archive-key-file", directory + "/a/node-1/secrets.key")
        run_tool("cert", "node", "2@two:9292", "--dir", directory + "/b")
        for settings, key in node_files("b", 1), node_files("b", 2):
            assert "archive-key-file: secrets.key\narchive: 's3://b/p'\n" in settings and key == node_files("a", 1)[1]


def succeeds(c, *arguments):
    done = c.run_tool(*arguments) if c else run_tool(*arguments, status=None)
    assert done.returncode == 0, done
    return done.stdout


def run_printed_command(c, output):
    succeeds(c, *shlex.split(re.search(r"^  flotilla (.*)$", output, re.M)[1]))


def check_deleted_topic(c):
    c.tool("produce", "t", input="one\ntwo\n")
    await_restore_point(c)
    succeeds(c, "topic", "delete", "t", "--yes")
    await_restore_point(c)
    fails(c, "--as", "restore", "--topic", "t", status=2)
    hint = c.run_tool("restore", "--topic", "t", "--as", "back")
    assert hint.returncode == 1, hint
    output = succeeds(c, "restore", "--topic", "t", "--as", "back", "--at", re.search(r"--at (\S+Z)", hint.stderr)[1])
    assert succeeds(c, "consume", "back", "--from", "earliest", "-n", "2") == "one\ntwo\n"
    assert "retention.ms=" in output, output
    run_printed_command(c, output)
    assert result(c, "restore", "status")["clone"]["state"] == "done"
    succeeds(c, "restore", "cancel")


def check_queue(c):
    succeeds(c, "queue", "create", "q", "--ttl", "1h", "--dead-letter-queue", "has failed")
    c.tool("queue", "send", "q", input="one\ntwo\n")
    await_restore_point(c)
    output = succeeds(c, "restore", c.archive, "--queue", "q", "--as", "q2")
    succeeds(c, "queue", "purge", "q", "--yes")
    assert "moved 2 messages from q2 to q" in succeeds(c, *re.search(r"^  flotilla (queue move .*)$", output, re.M)[1].split())
    assert succeeds(c, "queue", "receive", "q", "-n", "2") == "one\ntwo\n"
    assert "--ttl=1h" in output, output
    run_printed_command(c, output)
    assert "1h" in succeeds(c, "queue", "describe", "q2")
    fails(c, "already exists", "restore", "--queue", "q", "--as", "q2")
    succeeds(c, "queue", "delete", "q2", "--if-empty", "--yes")


def test_partitions_of_every_kind_work_after_they_were_left_out():
    def use(c, value):
        c.tool("queue", "send", "q", input=value + "\n")
        assert succeeds(c, "queue", "receive", "q") == value + "\n"
        for topic in "t", "table":
            c.tool("produce", topic, "--key-separator", ":", input=f"key:{value}\n")
            assert succeeds(c, "consume", topic, "--group", "g", "--from", "beginning", "-n", "1") == value + "\n"
        assert succeeds(c, "queue", "receive", "attached") == value + "\n"

    with archived_cluster("--nodes", "1") as lost:
        lost.tool("topic", "create", "table", "--partitions", "1", "--config", "cleanup.policy=compact")
        lost.tool("queue", "create", "q", "--partitions", "1")
        lost.tool("queue", "create", "attached", "--topic", "t")
        use(lost, os.urandom(20000).hex())
        await_restore_point(lost)
        before = set(glob.glob(lost.archive + "/data/*"))
        lost.tool("backup", "restart")  # All partitions then share one object.
        await_restore_point(lost)
        lost.tool("topic", "create", "intact", "--partitions", "1")
        lost.tool("produce", "intact", input="kept\n")
        await_restore_point(lost)
        lost.local("destroy")
        os.unlink(max(set(glob.glob(lost.archive + "/data/*")) - before, key=os.path.getsize))
        with cluster("--nodes", "1", "--archive-key-file", lost.archive + ".key") as c:
            fails(c, "--skip-damaged", "restore", lost.archive, status=4)
            output = succeeds(c, "restore", lost.archive, "--skip-damaged")
            assert all(name in output for name in (" t/0", "table/0", "queue q/0", "__consumer_offsets/")) and "intact" not in output, output
            assert succeeds(c, "consume", "intact", "--from", "beginning", "-n", "1") == "kept\n"
            use(c, "new")


def test_restore_of_one_topic_or_queue():
    with archived_cluster() as c:
        check_deleted_topic(c)
        check_queue(c)


run_cases(globals())
