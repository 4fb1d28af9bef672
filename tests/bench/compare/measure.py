"""Runs a load against two brokers in turn, in the same way for every broker.

A load program reads one number of seconds from each line of its input. It runs its load for that long, waits for the messages in
flight, and responds with a line of JSON: "messages", "seconds" and, if it measures latency, "p50_ms" and "p99_ms". It adds "cpu_s"
if it is its own server. Between requests it is idle, and at the end of its input it deletes its data if the protocol can."""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench.compare import stalls
from bench.features.report import Failed

LEAD_IN_S = 1  # The load before each run, in which the client connects and the caches fill.
RESPONSE_TIMEOUT_S = 90  # In addition to the requested time.
QUIET_CPU_SHARE = 0.2
QUIET_WAIT_MAX_S = 3
FREE_BYTES_MIN = 2 << 30


class Server(NamedTuple):
    environment: dict  # For its clients.
    pids: list
    clean: Callable = lambda: None  # Deletes the data that a client has left. It may change the other fields in place.


class Program:
    """A running load program."""

    def __init__(self, command, environment):
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def read_line(self):
        if not (line := self.process.stdout.readline()):
            raise Failed(f"the client ended with status {self.process.wait()}")
        return line.decode()

    def run(self, seconds, usage):
        """Returns the response, with "cpu_s" as the increase of usage() meanwhile."""
        before = usage()
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(f"{seconds}\n".encode())
        response = json.loads(self.read_line())
        return {"cpu_s": usage() - before, **response}

    def finish(self):
        self.process.stdin.close()
        if status := self.process.wait():
            raise Failed(f"the client ended with status {status}")

    def kill(self):
        with self.process:
            self.process.kill()


class PerfTest(Program):
    """Adapts RabbitMQ's load generator, which runs without a break and prints a line each second. It is frozen between requests."""

    # The columns are the time, the rates of sent, confirmed, rejected and received messages, and min/p50/p75/p95/p99 in microseconds.
    LINE = re.compile(r"\s*([\d.]+)s +(\d+) msg/s +\d+ msg/s +\d+ msg/s +(\d+) msg/s +\d+/(\d+)/\d+/\d+/(\d+)")
    INTERVAL_MIN_S = 0.1  # After a pause, PerfTest catches up with almost empty intervals.

    def next_interval(self, start_s):
        while not (match := self.LINE.match(self.read_line())) or float(match[1]) - start_s < self.INTERVAL_MIN_S:
            pass
        return [float(number) for number in match.groups()]

    def run(self, seconds, usage):
        self.process.send_signal(signal.SIGCONT)
        start_s = end_s = self.next_interval(self.next_interval(0)[0])[0]  # The first interval contains the pause.
        before, messages, latencies_us = usage(), 0, []
        while end_s - start_s < seconds - self.INTERVAL_MIN_S or not latencies_us:
            time_s, _, received_per_s, *percentiles = self.next_interval(end_s)
            messages += received_per_s * (time_s - end_s)
            latencies_us += [percentiles] if received_per_s else []
            end_s = time_s
        self.process.send_signal(signal.SIGSTOP)
        p50_ms, p99_ms = (median(column) / 1000 for column in zip(*latencies_us))
        return {"messages": messages, "seconds": end_s - start_s, "cpu_s": usage() - before, "p50_ms": p50_ms, "p99_ms": p99_ms}

    def finish(self):
        self.kill()


class Load(NamedTuple):
    name: str
    command: list
    figures: tuple  # The keys of figures.FIGURES that are published.
    rate: int | None = None  # The messages per second that the command offers, if it has a fixed rate.
    keeps_client: bool = True  # Otherwise each run gets a new client, and its data is deleted so that it cannot fill the disk.
    program: type = Program


def cpu_s(pids):
    stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def resident_mib(pids):
    return sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids) * os.sysconf("SC_PAGE_SIZE") / 2**20


def busy_share():
    """Returns the share of the next 0.2 s in which the machine's CPUs work or wait for the disk."""
    def ticks():
        user, nice, system, idle, io_wait = map(int, Path("/proc/stat").read_text().split()[1:6])
        return user + nice + system + io_wait, idle

    before = ticks()
    time.sleep(0.2)
    used, idle = (new - old for old, new in zip(before, ticks()))
    return used / max(used + idle, 1)


def settle():
    """Lets the previous run's background work end, such as the writes of a broker that does not sync."""
    os.sync()
    end = time.monotonic() + QUIET_WAIT_MAX_S
    while busy_share() > QUIET_CPU_SHARE and time.monotonic() < end:
        pass


@contextlib.contextmanager
def watchdog(client, seconds):
    """Kills the client if it takes too long, or before it fills the disk."""
    def watch():
        end = time.monotonic() + seconds + RESPONSE_TIMEOUT_S
        while not done.wait(1):
            is_full = shutil.disk_usage(tempfile.gettempdir()).free < FREE_BYTES_MIN
            if is_full or time.monotonic() > end:
                print("the disk is almost full; set TMPDIR to a larger one" if is_full else "the client does not respond", file=sys.stderr)
                client.process.kill()
                return

    done = threading.Event()
    threading.Thread(target=watch, daemon=True).start()
    try:
        yield
    finally:
        done.set()


class Side:
    """One load against one broker."""

    def __init__(self, load, server, warm_up_s):
        self.load, self.server, self.warm_up_s, self.client = load, server, warm_up_s, None

    def request(self, seconds):
        self.client = self.client or self.load.program(self.load.command, self.server.environment)
        with watchdog(self.client, seconds):
            return self.client.run(seconds, lambda: cpu_s(self.server.pids))

    def finish(self):
        if self.client:
            with watchdog(self.client, 0):
                self.client.finish()
        self.close()

    def close(self):
        if client := self.client:
            self.client = None
            client.kill()
            self.server.clean()

    def run(self, seconds):
        """Returns the figures of one run. The first one begins with the warm-up."""
        settle()
        self.request(self.warm_up_s or LEAD_IN_S)
        self.warm_up_s = 0
        if "p99_ms" in self.load.figures:
            response, stalled_share = stalls.during(lambda: self.request(seconds))
            latency = {"p50_ms": response["p50_ms"], "p99_ms": response["p99_ms"], "stalled_share": stalled_share}
        else:
            response, latency = self.request(seconds), {}
        if not response["messages"]:
            raise Failed("no message arrived")
        run = {"seconds": response["seconds"], "per_s": response["messages"] / response["seconds"],
               "cpu_us": response["cpu_s"] * 1e6 / response["messages"], "memory_mib": resident_mib(self.server.pids), **latency}
        if not self.load.keeps_client:
            self.finish()
        return {key: value and float(f"{value:.5g}") for key, value in run.items()}


def alternate(sides, runs, seconds, report):
    """Returns the runs of each of `sides`, which maps names to a Side, and calls report(name, run) after each.

    A run that fails is recorded with its "error", so that the rest of a long comparison is kept."""
    results = {name: [] for name in sides}
    try:
        for number in range(1, runs + 1):
            for name, side in sides.items():
                try:
                    run = side.run(seconds)
                    if number == runs:
                        side.finish()
                except (Failed, OSError, subprocess.SubprocessError) as error:
                    side.close()
                    run = {"error": str(error)}
                results[name].append(run)
                report(name, run)
    finally:
        for side in sides.values():
            side.close()
    return results
