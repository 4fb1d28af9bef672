"""Measures for how long the machine stands still, as a virtual machine does when its host runs other work.

One process on each CPU sleeps in short steps with real-time priority. No ordinary process can delay it, so if it wakes late,
that CPU was not available to the brokers either."""
import contextlib
import json
import os
import select
import subprocess
import sys
import time

STEP_S = 0.002
LATE_S = 0.001  # A shorter delay is the normal cost of waking an idle CPU.


def watch(cpu):
    """Prints whether it has the priority, and then, once its input ends, the start and the end of each stall."""
    os.sched_setaffinity(0, {cpu})
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    except PermissionError:
        print("false")
        return
    print("true", flush=True)
    stalls, has_ended = [], False
    while not has_ended:
        due = time.monotonic() + STEP_S
        has_ended = select.select([sys.stdin], [], [], STEP_S)[0]
        if (now := time.monotonic()) - due > LATE_S:
            stalls.append((due, now))
    print(json.dumps(stalls))


def covered_s(intervals):
    """Returns the length of the intervals' union."""
    total = reached = 0
    for start, end in sorted(intervals):
        total += max(0, end - max(start, reached))
        reached = max(reached, end)
    return total


def during(action):
    """Returns action(), and the share of its time in which any CPU stood still. The share is None without real-time priority."""
    with contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(subprocess.Popen([sys.executable, __file__, str(cpu)], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                    for cpu in os.sched_getaffinity(0)]
        if not all([json.loads(watcher.stdout.readline()) for watcher in watchers]):
            return action(), None
        start = time.monotonic()
        result = action()
        end = time.monotonic()
        stalls = [stall for watcher in watchers for stall in json.loads(watcher.communicate()[0])]
    return result, covered_s((max(first, start), min(last, end)) for first, last in stalls if first < end) / (end - start)


if __name__ == "__main__":
    watch(int(sys.argv[1]))
