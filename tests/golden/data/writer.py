"""Writes the cases of a golden set; see ../README.md."""
import base64
import hashlib
import hmac
import re

from golden.data import history
from golden.data.cluster import ADMIN, PASSWORD, Cluster, Failure
from golden.data.history import ask, call, probe
from golden.data.sets import SETTLE_MS, Case, content_of

SEED = 1
FLAGS = ["--data-dir=/data", "--cluster-id=golden", "--insecure=true", "--listen-host=0.0.0.0", "--memory-bytes=4GiB",
         "--disk-reserve=64KiB", "--wal-bytes=8MiB", "--wal-checkpoint=1h", "--super-users=" + ADMIN, "--initial-users-file=/users",
         "--offsets-partitions=2", "--transaction-state-partitions=2", "--group-consumer-session-timeout=1h",
         "--nats-port=4222", "--sqs-port=9324", "--stomp-port=61613", "--pulsar-port=6650", "--webhook-hosts=hooks.test",
         "--retention-check=500ms", "--cleaner-check=500ms", "--archive-interval=5s", "--rack=east", "--disks-encrypted=true"]
FOUNDER = [*FLAGS, "--peers=1@n1:9292"]
ARCHIVE = ["--archive=s3://backups/shop?endpoint=http://bucket.test", "--archive-key-file=/archive.key"]
SMALL_JUMP = "--unsafe-offset-jump=1000"
KEY = "--secrets-key-file=/secrets.key"
# With these thresholds reduced, a few records fill files and objects that would otherwise need megabytes.
SMALL = ["ID_CHUNK", "SIDE_RUN", "TRACE_BLOCK", "REMOTE", "SEGMENT_INDEX"]
ENDED_BY_RESTORE = {"EndTxn", "Heartbeat", "settleMessage", "DeleteMessage", "getClone"}


def configuration_files():
    salt = b"a salt of 16 ..."
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), salt, 4096)
    parts = salt, hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest(), hmac.digest(salted, b"Server Key", "sha256")
    return {"/users": b"%s SCRAM-SHA-256$4096:%s$%s:%s\n" % (ADMIN.encode(), *map(base64.b64encode, parts)),
            "/secrets.key": bytes(range(32, 64)).hex().encode() + b"\n", "/definitions.yaml": b"topics:\n  defined: {partitions: 1}\n"}


def start(c, host, flags, small_thresholds=SMALL):
    for path, content in configuration_files().items():
        c.put(host, path, content)
    c.start(host, flags, small_thresholds)
    c.wait(SETTLE_MS)


def wipe(c, host):
    c.stop(host)
    c.run("remove_directory", host=host, path="/data")


def replace_disk(c, host, files):
    wipe(c, host)
    for path, content in sorted(files.items()):
        c.put(host, path, content)


def capture(c, starts):
    """Returns the present state as a case without probes. Its nodes get the usual thresholds, unless files depend on them."""
    files = {f"bucket/{name}": bytes.fromhex(content) for name, content in c.run("get_objects").items()}
    for host in starts:
        files |= {f"n{host}{path}": content for path, content in (configuration_files() | c.files(host)).items()}
    return Case(files, c.now_ms(), [arguments | {"small_thresholds": ["ID_CHUNK", "TRACE_BLOCK"]} for arguments in starts.values()])


def everything(c):
    """One host with two cores, which was a standby and was promoted before it got most of its state."""
    flags = [*FOUNDER, "--cores=2", *ARCHIVE]
    start(c, 1, flags)
    history.add_secrets(c)
    history.create_topic(c, "restored")
    c.call("produceRecord", topic="restored", value="before the restore")
    c.call("resetGroup", group="restored", topic="restored", offset=1)
    c.call("demotePrimary")
    c.wait(11000)
    wipe(c, 1)
    start(c, 1, [*flags, "--start-as=standby"])
    c.promote(planned=True)
    c.call("produceRecord", topic="restored", value="after the restore")
    c.stop(1)
    start(c, 1, [*flags, KEY])
    probes = [*history.topic_probes("restored"), call("getGroup", group="restored")]
    for part in history.PARTS:
        probes += part(c)
    c.disconnect()
    c.wait(15000)  # The indexes and the archive catch up.
    return probes


def membership(c):
    """Hosts that have joined, left and been lost, and a move that cannot finish."""
    def join(host, *flags):
        start(c, host, [*FLAGS, "--join=n1:9292", f"--advertise-host=n{host}", "--cores=1", *flags])

    start(c, 1, [*FOUNDER, "--cores=2", "--definitions-file=/definitions.yaml"])
    c.stop(1)
    start(c, 1, [*FOUNDER, "--cores=1"])
    join(2)
    join(3)
    c.call("createTopic", name="recovered", assignment=[{"replicas": [1, 2, 3]}])
    c.call("createTopic", name="lost", assignment=[{"replicas": [2]}])
    c.call("produceRecord", topic="recovered", value="before the loss")
    for host in 2, 3:
        wipe(c, host)
    c.wait(SETTLE_MS)
    c.native("RECOVER", "", dict(lost=[2, 3], accept_data_loss=True, timeout_ms=30000))
    c.wait(SETTLE_MS)
    c.call("produceRecord", topic="recovered", value="after the loss")
    compacted = history.compaction(c)  # Its new replicas must catch up from the files.
    for host in 3, 4, 5:
        join(host)
    ids = sorted(node["id"] for node in c.call("getCluster")["nodes"])
    c.call("setReplicationFactor", topic="compacted", replicas=4)
    c.call("createTopic", name="replaced", assignment=[{"replicas": [ids[1]]}])
    c.call("decommissionNode", node=ids[3], shrink=True)
    c.until(lambda: len(c.call("getCluster")["nodes"]) == 3, "the node has left")
    c.stop(5)
    wipe(c, 3)
    c.wait(SETTLE_MS)
    join(3, f"--node-id={ids[1]}", f"--replaces={ids[1]}")
    c.wait(SETTLE_MS)
    history.accept_losses(c)
    c.call("createTopic", name="spared", partitions=1, replicas=2)
    c.call("pauseBalancer")
    c.call("createTopic", name="moving", assignment=[{"replicas": [1]}])
    c.call("drainNode", node=ids[2])
    c.stop(4)
    c.call("movePartition", topic="moving", partition=0, replicas=ids[:3])
    c.disconnect()
    c.wait(SETTLE_MS)
    return [call("getCluster"), call("getPlacement", topic="moving"), call("getPlacement", topic="recovered"), call("getTrace", id="none"), call("listTopics"),
            call("listLosses"), call("getTopic", topic="spared"), *history.topic_probes("recovered"), *compacted]


def old_age(c):
    start(c, 1, [*FOUNDER, "--cores=1", "--producer-expiry=1min", "--scrub-interval=1min", "--scrub-bytes-per-second=64KiB"], ())
    probes = history.slow_changes(c)
    c.disconnect()
    return [*probes, call("getTrace", id="none")]


def incidents(c):
    """A restored cluster that is still paused. An old copy of its disk has taken over its archive, which has a damaged object."""
    flags = [*FOUNDER, "--cores=1", *ARCHIVE, "--archive-verify-interval=10s", SMALL_JUMP]
    with Cluster(c.driver, SEED + 1) as lost:
        start(lost, 1, flags)
        history.create_topic(lost, "survivor")
        lost.call("produceRecord", topic="survivor", value="before the restore")
        lost.wait(2 * SETTLE_MS)
        empty_cluster(capture(lost, lost.running), "restore").open(c)
    c.restore()
    history.create_topic(c, "deleted")
    c.wait(SETTLE_MS)
    copy = c.files(1)
    c.call("produceRecord", topic="survivor", value="lost")
    c.wait(2 * SETTLE_MS)
    replace_disk(c, 1, copy)
    start(c, 1, flags, [*SMALL, "ARCHIVE"])
    c.wait(SETTLE_MS)
    history.accept_losses(c)
    c.call("takeOverBackup")
    c.wait(SETTLE_MS)
    c.call("deleteTopic", topic="deleted")
    history.create_topic(c, "wide", partitions=32)  # A full cut then needs sections.
    c.call("produceRecord", topic="survivor", value="after the takeover")
    c.wait(SETTLE_MS)
    c.run("put_object", name=max(name for name in c.run("get_objects") if name.startswith("data/")), bytes=b"damaged")
    c.disconnect()
    c.wait(6 * SETTLE_MS)
    return [call("getRestore"), call("getBackup"), call("getTrace", id="none"), *history.topic_probes("survivor")]


def clock_step(c):
    """A host with an archive, whose clock has jumped by an hour."""
    start(c, 1, [*FOUNDER, "--cores=1", *ARCHIVE])
    history.create_topic(c, "stepped")
    for step_ms in history.HOUR_MS, 0:
        c.call("produceRecord", topic="stepped", value="an hour apart")
        c.run("set_clocks", ms=c.now_ms() + step_ms)
        c.wait(3 * SETTLE_MS)
    c.disconnect()
    return [call("getBackup"), call("getTrace", id="none"), *history.topic_probes("stepped")]


def find_in_segments(files, text):
    """Returns the path of the segment with this text, and the text's position in it."""
    for path, content in files.items():
        if path.endswith(".log") and text in content:
            return path, content.index(text)
    raise Failure(f"no segment has {text}")


def lose_most_tails(c):
    """Two of a partition's three hosts lose their WAL, so they cannot tell where its log has ended. The metadata keeps a majority."""
    def join(host):
        start(c, host, [*FLAGS, "--join=n1:9292", f"--advertise-host=n{host}", "--cores=1", SMALL_JUMP], ())

    for host in 2, 3, 4, 5:
        join(host)
    c.call("createTopic", name="uncertain", assignment=[{"replicas": [1, 4, 5]}])
    c.call("produceRecord", topic="uncertain", value="before the loss")
    c.wait(SETTLE_MS)
    for host in 4, 5:
        replace_disk(c, host, {path: content for path, content in c.files(host).items() if not path.endswith(".wal")})
    founder = c.stop(1)  # A leader that stays up would repair the hosts one after the other.
    for host in 4, 5:
        join(host)
    c.start(**founder)
    c.wait(2 * SETTLE_MS)


def losses(c):
    """A crash has left only replicas with holes and without their tails, and an operator has accepted that."""
    flags = [flag for flag in FOUNDER if not flag.startswith("--wal")]
    flags += ["--cores=1", "--wal-bytes=0", SMALL_JUMP]  # A replay of the WAL would repair the segments.
    topics = "hole", "torn", "jumped"
    start(c, 1, flags, ())
    for topic in topics:
        history.create_topic(c, topic)
        for value in "first", f"second of {topic}", "last":
            c.call("produceRecord", topic=topic, value=value)
    history.create_queue(c, "doubted", messages=3, headers={"correlation-id": "doubted"})
    history.settle(c, "doubted", "retry", delay_ms=history.HOUR_MS, error="in a state entry")
    history.settle(c, "doubted")
    c.wait(SETTLE_MS)

    files = c.files(1)
    for text in b"second of hole", b"in a state entry":
        path, position = find_in_segments(files, text)
        files[path] = files[path][:position] + b"?" + files[path][position + 1:]
    path, position = find_in_segments(files, b"second of torn")
    replace_disk(c, 1, files | {path: files[path][:position]})
    start(c, 1, flags, ())
    history.accept_losses(c)
    history.report_rare_losses(c, int(find_in_segments(files, b"second of jumped")[0].split("/")[-2], 16))
    c.wait(SETTLE_MS)
    for topic in topics:
        c.call("produceRecord", topic=topic, value="after the loss")
    c.call("pauseBalancer")
    lose_most_tails(c)
    c.disconnect()
    return [call("listLosses"), call("getTrace", id="none"), *(p for topic in (*topics, "uncertain") for p in history.topic_probes(topic)),
            *history.queue_probes("doubted")]


def lasting(result, case):
    """Leaves out the times at which the probes themselves ran."""
    now = range(case.time_ms, case.time_ms + 10 * SETTLE_MS)
    return {path: value for path, value in content_of(result).items() if not (value.strip('"').isdigit() and int(value.strip('"')) in now)}


def is_skipped_to(path, value):
    """After a loss, offsets and ids continue at a number that follows from the time."""
    return path.endswith(("offset", "floor", "producer_id")) and value.isdigit() and int(value) >= 1 << 40


def killed_and_stopped(driver, make_history):
    """Returns two cases with the same state. The first has it in the logs and the WAL, and the second in snapshots.

    The expected content comes from a cluster that never restarts, so it cannot hide what a start loses. Probes change the state,
    so the simulation is repeated for the second case."""
    with Cluster(driver, SEED) as c:
        probes = make_history(c)
        killed = capture(c, c.running)
        c.wait(SETTLE_MS)
        killed.content = [(p, lasting(ask(c, p), killed)) for p in probes]
    with Cluster(driver, SEED) as c:
        make_history(c)
        c.until(lambda: all([c.run("snapshot", host=host) for host in c.running]), "all logs have snapshots")
        stopped = capture(c, {host: c.stop(host) for host in list(c.running)})
        stopped.content = killed.content
    return killed, stopped


def record_values(content):
    return {value for path, value in content.items() if re.match(r"result\.(records|messages)\.\d+\.(key|value|timestamp_ms)", path)}


def record_restored(driver, case, first_probe, source):
    """A restore skips offsets and ends transactions, leases and memberships, so it has its own record."""
    with Cluster(driver, SEED) as c:
        case.open(c)
        for p, original in [(first_probe, {}), *source.content]:
            if ENDED_BY_RESTORE.isdisjoint(p[1][:1]):
                values = {path: value for path, value in lasting(ask(c, p), case).items() if not is_skipped_to(path, value)}
                # The archive may also have records that compaction has removed. The restore aborts the record "open".
                if (lost := record_values(original) - record_values(values)) and '"open"' not in lost and p[1][0] != "receiveMessages":
                    raise Failure(f"a restore has lost {lost} of {p}")
                case.content.append((p, values))
    return case


def empty_cluster(source, role):
    return Case({path: content for path, content in source.files.items() if not path.startswith("n1/data")}, source.time_ms,
                [source.starts[0] | {"flags": [*source.starts[0]["flags"], "--start-as=" + role]}])


def write(driver):
    cases = {}
    cases["killed"], cases["stopped"] = killed_and_stopped(driver, everything)
    cases["archive"] = record_restored(driver, empty_cluster(cases["killed"], "restore"), probe("restore"), cases["killed"])
    with Cluster(driver, SEED) as c:
        empty_cluster(cases["killed"], "standby").open(c)
        c.wait(10000)
        standby = capture(c, {1: c.stop(1)})
    cases["standby"] = record_restored(driver, standby, probe("promote"), cases["killed"])
    for other in membership, old_age, incidents, clock_step, losses:
        cases[other.__name__ + "-killed"], cases[other.__name__ + "-stopped"] = killed_and_stopped(driver, other)
    return cases
