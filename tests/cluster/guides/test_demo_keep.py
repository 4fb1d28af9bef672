#!/usr/bin/env python3
"""test_demo_keep.py BUILD_DIR: tests that `flotilla demo --keep` leaves traffic, which ends with the cluster,
and that redriving its dead letters repeats no payment."""
import os
import re
import subprocess

from support.cluster import has_exited
from support.http_api import Client
from support.wait import wait_until


def paid_orders():
    orders = []
    for partition in range(3):
        page = {"next_offset": 0}
        while (page := api("GET", f"/topics/payments/partitions/{partition}/records?limit=1000&offset={page['next_offset']}"))["records"]:
            orders += [record["key"] for record in page["records"]]
    return orders


output = subprocess.run(["flotilla", "demo", "--keep", "--count", "100"], stdout=subprocess.PIPE, text=True).stdout
stop = re.search(r"Stop it: +(.*)", output)[1].split()
try:
    traffic = int(re.search(r"process (\d+)", output)[1])
    api = Client(re.search(r"Console: +http://(.*)/", output)[1])
    wait_until(lambda: {e["kind"] for e in api("GET", "/flows")["edges"]} == {"binding", "attached", "dead_letter", "group"})
    wait_until(lambda: len(api("GET", "/queues/shipping.dead/dead-letters")["groups"]) == 2)
    headers = {h["name"]: h["value"] for h in api("GET", "/queues/shipping.dead/messages")["messages"][0]["headers"]}
    assert api("GET", "/topics/payments/records?key=" + headers["correlation-id"])["records"]
    wait_until(lambda: api("GET", "/groups/reporting").get("lag", 0) > 100)

    # The queue that reads the orders seldom fails by itself.
    api("PATCH", "/queues/fraud.review", {"settings": {"paused": "true", "max-length": "0"}})
    wait_until(lambda: api("GET", "/queues/fraud.review.dead/messages")["messages"])
    api("PATCH", "/queues/fraud.review", {"settings": {"paused": "false", "max-length": "none"}})
    assert api.redrive("/queues/fraud.review.dead", {"to": "fraud.review"})["moved"] > 0
    before = len(paid_orders())
    wait_until(lambda: len(paid_orders()) > before + 50)
    orders = paid_orders()
    assert len(orders) == len(set(orders)), "an order was paid twice"
finally:
    subprocess.run(stop, check=True, stdin=subprocess.DEVNULL)
wait_until(lambda: has_exited(traffic))
assert not os.path.exists(stop[-1])
