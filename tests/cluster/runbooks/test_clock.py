#!/usr/bin/env python3
"""test_clock.py BUILD_DIR [TEST...]: mistakes with clocks; see support/runbook.py."""
import os
import sys

from support.cases import run_cases
from support.runbook import rehearsal


def test_node_starts_with_a_wrong_clock():
    with rehearsal() as r:
        r.restart(3, LD_PRELOAD=os.path.abspath(f"{sys.argv[1]}/clock_fault.so"), CLOCK_FAULT_SECONDS="28800")
        r.expect("clock_skewed", "Correct the clock")
        r.restart(3)


run_cases(globals())
