#!/usr/bin/env python3
"""test_demo_keep.py BUILD_DIR: tests that `flotilla demo --keep` leaves traffic, which ends with the cluster."""
import os
import re
import select
import subprocess

from test_http_api import Client, eventually

output = subprocess.run(["flotilla", "demo", "--keep", "--messages", "100"], stdout=subprocess.PIPE, text=True).stdout
stop = re.search(r"Stop it: +(.*)", output)[1].split()
try:
    traffic = os.pidfd_open(int(re.search(r"process (\d+)", output)[1]))
    api = Client(re.search(r"Console: +http://(.*)/", output)[1])
    eventually(lambda: {e["kind"] for e in api("GET", "/flows")["edges"]} == {"binding", "attached", "dead_letter", "group"})
    eventually(lambda: len(api("GET", "/queues/shipping.dead/dead-letters")["groups"]) == 2)
    headers = {h["name"]: h["value"] for h in api("GET", "/queues/shipping.dead/messages")["messages"][0]["headers"]}
    assert api("GET", "/topics/payments/records?key=" + headers["correlation-id"])["records"]
    eventually(lambda: api("GET", "/groups/reporting").get("lag", 0) > 100)
finally:
    subprocess.run(stop, check=True, stdin=subprocess.DEVNULL)
assert select.select([traffic], [], [], 30)[0], "the traffic outlives the cluster"
assert not os.path.exists(stop[-1])
