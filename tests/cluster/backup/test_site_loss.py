#!/usr/bin/env python3
"""test_site_loss.py BUILD_DIR [CASE...]: a shop (shop.py) backs up to a real S3 server, and continues on another cluster.

Every order up to the restore point must be there, and must then be paid exactly once, and get a receipt or become a dead letter."""
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time

from cluster.backup.shop import is_abandoned, is_undeliverable, orders_of
from support import install, s3_server
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.wait import wait_until

SKIPPED = 77
CLOCK_ERROR_MS = 50  # Between this machine's clock and the cluster's time.
HOLD_MAX_MS = 640  # The positions of a restore point are taken up to this long after its time.
LATER_CARTS = range(1000000, 1000010)
SHOP = [install.PYTHON, os.path.join(os.path.dirname(os.path.abspath(__file__)), "shop.py")]


class Shop(contextlib.AbstractContextManager):
    def __init__(self, c, carts):
        self.output, self.errors = tempfile.NamedTemporaryFile("w"), tempfile.NamedTemporaryFile("w")
        self.process = subprocess.Popen([*SHOP, str(carts.start), str(len(carts))], env=c.environment, stdout=self.output, stderr=self.errors)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def steps(self, name, before_ms=float("inf")):
        with open(self.output.name) as file:
            return [step for line in file if line.endswith("\n") and (step := json.loads(line))["step"] == name and step["ms"] < before_ms]

    def await_until(self, condition):
        wait_until(lambda: condition() or self.process.poll() is not None, timeout_s=120)
        assert self.process.poll() is None, open(self.errors.name).read()


def read_topic(c, topic):
    """Returns the position of each order, which must occur only once."""
    records = [json.loads(line) for line in c.tool("consume", topic, "--exit-at-end", "--json").splitlines()]
    positions = {record["value"]: [record["partition"], record["offset"]] for record in records}
    assert len(positions) == len(records), f"{topic} has duplicates"
    return positions


def take_messages(c, queue):
    return set(c.run_tool("queue", "receive", queue, "--count", "0", "--timeout", "1s").stdout.split())


@contextlib.contextmanager
def site(nodes, *options):
    with cluster("--nodes", str(nodes), "--archive-key-file", key_file, "--node-option=--archive-interval=1s", STABLE_LEADERS, *options) as c:
        yield c


@contextlib.contextmanager
def busy_shop(c):
    """Yields a running shop, of whose every step the archive has many."""
    for topic, partitions in [("orders", 6), ("stock", 2), ("payments", 3)]:
        c.tool("topic", "create", topic, "--partitions", str(partitions))
    c.tool("queue", "create", "shipping", "--topic", "payments", "--from", "beginning")
    c.tool("queue", "create", "invoices", "--partitions", "2")
    c.tool("queue", "create", "receipts")
    with Shop(c, range(LATER_CARTS.start)) as shop:
        shop.await_until(lambda: len(shop.steps("invoices")) >= 200)
        now_ms = time.time() * 1000
        shop.await_until(lambda: c.tool_json("backup", "status").get("newest_ms", 0) > now_ms + 2000)
        yield shop


def destroy(c):
    for node in range(1, len(c.addresses) + 1):
        c.local("kill", str(node))
    c.local("destroy")
    shutil.rmtree(c.directory, ignore_errors=True)


def check_restore_point(c, shop, restore_point_ms):
    """Returns the restored orders."""
    subprocess.run([*SHOP, "fence"], env=c.environment, check=True)
    before_ms, after_ms = restore_point_ms - CLOCK_ERROR_MS, restore_point_ms + HOLD_MAX_MS + CLOCK_ERROR_MS
    orders, payments = read_topic(c, "orders"), read_topic(c, "payments")
    carts = {int(order.split(".")[0]) for order in orders}
    assert set(orders) == set(read_topic(c, "stock")) == {order for cart in carts for order in orders_of(cart)}, "a transaction is split"
    assert carts == {cart for cart in range(max(carts) + 1) if not is_abandoned(cart)}, "a cart is missing, or was aborted"
    assert shop.steps("ordered", before_ms)[-1]["cart"] <= max(carts) <= shop.steps("committing", after_ms)[-1]["cart"]
    assert all(orders[order] == position for step in shop.steps("ordered") if step["cart"] in carts for order, position in step["positions"].items())

    committed = {p["partition"]: p.get("committed_offset", 0) for p in c.tool_json("group", "describe", "billing")["partitions"]}
    assert set(payments) == {order for order, (partition, offset) in orders.items() if offset < committed.get(partition, 0)}
    assert set(payments) >= {order for step in shop.steps("paid", before_ms) for order in step["orders"]}
    print(f"  restored {len(orders)} orders and {len(payments)} payments, of {4 * len(shop.steps('ordered'))} confirmed orders")
    return set(orders)


def check_shop_continues(c, old_shop, restore_point_ms):
    orders = check_restore_point(c, old_shop, restore_point_ms) | {order for cart in LATER_CARTS if not is_abandoned(cart) for order in orders_of(cart)}
    undeliverable, receipts, dead = set(filter(is_undeliverable, orders)), set(), set()

    def is_complete():
        receipts.update(take_messages(c, "receipts"))
        dead.update(take_messages(c, "shipping.dead"))
        return receipts | dead >= orders

    with Shop(c, LATER_CARTS) as shop:
        shop.await_until(is_complete)
    assert (receipts, dead) == (orders - undeliverable, undeliverable)
    assert set(read_topic(c, "payments")) == orders
    # An acknowledgement has no confirmation, but the worker's next step proves that the node has received it.
    for queue in ("shipping", "invoices"):
        settled = {step["order"] for step in old_shop.steps(queue, restore_point_ms - 1000)[:-10]}
        assert settled and not settled & {step["order"] for step in shop.steps(queue)}, f"{queue} repeats settled messages"


def test_restore_into_a_cluster_of_another_size():
    with site(3, "--archive", s3.url("restore")) as lost, busy_shop(lost) as shop:
        destroy(lost)
    with site(5) as c:
        restore_point_ms = c.tool_json("restore", s3.url("restore"))["restore_point_ms"]
        c.tool("restore", "finish")
        check_shop_continues(c, shop, restore_point_ms)


def test_restore_of_an_earlier_restore_point_into_one_node():
    with site(3, "--archive", s3.url("earlier")) as lost, busy_shop(lost) as shop:
        at_ms = lost.tool_json("backup", "status")["newest_ms"] + 1
        shop.await_until(lambda: lost.tool_json("backup", "status")["newest_ms"] > at_ms + 2000)
        lost.tool("topic", "delete", "stock", "--yes", "--discard-messages")
        destroy(lost)
    with site(1) as c:
        at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(at_ms // 1000 + 1))
        restore_point_ms = c.tool_json("restore", s3.url("earlier"), "--at", at)["restore_point_ms"]
        assert at_ms - 1 <= restore_point_ms <= at_ms + 1000
        c.tool("restore", "finish")
        check_shop_continues(c, shop, restore_point_ms)


@contextlib.contextmanager
def primary_and_standby(prefix):
    with site(3, "--archive", s3.url(prefix)) as primary, busy_shop(primary) as shop, site(3, "--archive", s3.url(prefix)) as standby:
        standby.tool("standby", "start")
        now_ms = time.time() * 1000
        shop.await_until(lambda: standby.tool_json("standby", "status").get("restore_point_ms", 0) > now_ms)
        yield primary, shop, standby


def check_archive_continues(c):
    now_ms = time.time() * 1000
    c.tool("produce", "stock", input="later\n")
    wait_until(lambda: c.tool_json("backup", "status").get("newest_ms", 0) > now_ms)
    c.tool("backup", "verify")


def test_promotion_after_the_loss_of_the_primary():
    with primary_and_standby("lost") as (primary, shop, standby):
        destroy(primary)
        check_shop_continues(standby, shop, standby.tool_json("standby", "promote")["restore_point_ms"])
        check_archive_continues(standby)


def test_promotion_stops_a_running_primary():
    with primary_and_standby("running") as (primary, shop, standby):
        restore_point_ms = standby.tool_json("standby", "promote")["restore_point_ms"]
        wait_until(lambda: primary.tool_json("standby", "status")["cluster_mode"] == "superseded")
        for command in (["produce", "orders"], ["queue", "send", "receipts"]):
            done = primary.run_tool(*command, input="late\n")
            assert done.returncode != 0 and "superseded" in done.stderr, done.stderr
        check_shop_continues(standby, shop, restore_point_ms)


if __name__ == "__main__":
    try:
        weed = s3_server.install()
        install.pip("confluent-kafka", "confluent_kafka")()
        install.pip("pika", "pika")()
    except install.NotInstalled as error:
        print(f"cannot install the S3 server and the clients: {error}")
        sys.exit(SKIPPED)
    with s3_server.s3_server(weed) as s3, tempfile.TemporaryDirectory() as keys:
        key_file = keys + "/archive.key"
        run_cases(globals())
