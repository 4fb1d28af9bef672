#!/usr/bin/env python3
"""test_runbooks_nodes.py BUILD_DIR [TEST...]: mistakes with nodes and their settings; see runbook.py."""
import sys

sys.dont_write_bytecode = True
from runbook import rehearsal
from test_http_api import run_cases


def test_node_is_killed():
    with rehearsal() as r:
        r.local("kill", "3")
        r.expect("node_down", "Start the node")
        r.expect("under_replicated", "Stop no other node")
        r.local("restart", "3")


run_cases(globals())
