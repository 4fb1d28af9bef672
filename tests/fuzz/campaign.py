#!/usr/bin/env python3
"""Runs a libFuzzer program for an amount of CPU time, and minimizes what it has found. `./run fuzz` calls it.

The state of a target is in the directory STATE/TARGET, so a later run continues an earlier one. The exit status is 1 if
an input has failed."""
import argparse
import collections
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parent.parent
LOGGED_OUT = "logged_out_"
OTHER_CORPORA = {"nats_connection": "nats", "stomp_connection": "stomp"}
FOUND = "found.inputs"
FOUND_MAX_BYTES = 32 * 1024  # The limit on that file, which every run of the tests replays.
ESCAPES = {ord("\\"): "\\\\", ord("\r"): "\\r", ord("\n"): "\\n"}


def list_targets():
    names = [path.stem.removeprefix("fuzz_") for path in TESTS.glob("fuzz/fuzz_*.c")]
    names.remove("logged_out")
    return sorted(names + [path.name for path in TESTS.glob(f"fuzz/corpus/{LOGGED_OUT}*")])


# ---- files with one input in each line; support/fuzz_main.c describes them ----


def pack(data):
    def is_plain(i, byte):
        return 32 <= byte < 127 and (i, byte) not in ((0, ord("#")), (len(data) - 1, ord(" ")))

    return "".join(ESCAPES.get(b) or (chr(b) if is_plain(i, b) else f"\\x{b:02x}") for i, b in enumerate(data))


def read_inputs(path):
    if path.suffix != ".inputs":
        return [path.read_bytes()]
    lines = [line for line in path.read_bytes().split(b"\n") if line and not line.startswith(b"#")]
    return [line.decode("unicode_escape").encode("latin-1") for line in lines]


def unpack(paths, directory):
    directory.mkdir(parents=True, exist_ok=True)
    for path in paths:
        for i, data in enumerate(read_inputs(path)):
            (directory / f"{path.name}-{i}").write_bytes(data)


# ---- libFuzzer ----


def cpu_seconds(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Target:
    def __init__(self, name, programs, state):
        self.name = name
        self.corpus = TESTS / "fuzz/corpus" / OTHER_CORPORA.get(name, name)
        self.state = state / name
        self.found, self.seeds = self.state / "found", self.state / "seeds"
        self.environment = {"ASAN_OPTIONS": "detect_leaks=0:abort_on_error=1:quarantine_size_mb=64",
                            "UBSAN_OPTIONS": "print_stacktrace=1", **os.environ}
        program, max_bytes = name, 256 * 1024
        if name.startswith(LOGGED_OUT):
            program, max_bytes = "logged_out", 72 * 1024  # Just above the limit on a frame before the login.
            self.environment["FUZZ_LISTENER"] = name.removeprefix(LOGGED_OUT)
        # support/cost.c limits the CPU time of an input, so the limits on wall time are off. A whole node has so many
        # features that the entropic schedule takes half of the time.
        self.command = [programs / f"fuzz_{program}", f"-max_len={max_bytes}", "-timeout=0", "-report_slow_units=86400",
                        "-entropic=0", "-detect_leaks=0", "-rss_limit_mb=2048", f"-artifact_prefix={self.state}/"]
        self.seed_files = sorted(self.corpus.iterdir()) + (sorted(TESTS.glob("golden/batch/*")) if name == "batch" else [])
        self.found.mkdir(parents=True, exist_ok=True)
        shutil.rmtree(self.seeds, ignore_errors=True)
        unpack(self.seed_files, self.seeds)

    def run(self, *arguments):
        return subprocess.run([*self.command, *arguments], env=self.environment, check=True, text=True, errors="replace",
                              stdout=subprocess.DEVNULL, stderr=subprocess.PIPE).stderr

    def fuzz(self, seconds, seed):
        """Prints one line of figures, and returns False if an input has failed."""
        path = self.state / "log"
        print(f"fuzzing {self.name}; the log is {path}", file=sys.stderr)
        with path.open("w") as log:
            child = subprocess.Popen([*self.command, "-print_final_stats=1", "-print_funcs=0", f"-seed={seed}", self.found,
                                      self.seeds], env=self.environment, stdout=log, stderr=log)
        used = 0
        try:
            while child.poll() is None and (used := cpu_seconds(child.pid)) < seconds:
                time.sleep(1)
        finally:
            child.send_signal(signal.SIGUSR1)  # libFuzzer exits after the current input.
            child.wait()
        text = path.read_text(errors="replace")
        progress = re.findall(r"^#\d+\s.* cov: (\d+) .* corp: (\d+)/", text, re.M) or [(0, 0)]
        start = re.search(r"INITED cov: (\d+)", text)
        inputs = re.search(r"number_of_executed_units: (\d+)", text)
        failure = re.search(r"Test unit written to (\S+)", text)
        print(f"target={self.name} cpu_seconds={used:.0f} inputs={inputs[1] if inputs else 0} "
              f"edges_at_start={start[1] if start else 0} edges={progress[-1][0]} corpus={progress[-1][1]} "
              f"failure={failure[1] if failure else 'none' if child.returncode == 0 else path}")
        return child.returncode == 0

    def print_coverage(self):
        """Prints what the inputs reach in each file. The edges have no total, because each check of UBSan adds one that no input may reach."""
        report = self.run("-runs=0", "-print_coverage=1", self.found, self.seeds)
        edges, entered, functions = (collections.Counter() for _ in range(3))
        for count, path in re.findall(r"COVERED_FUNC: hits: \d+ edges: (\d+)/\d+ \S+ \S*?((?:node|proto|schema|client)/\S+):\d+", report):
            edges[path] += int(count)
            entered[path] += count != "0"
            functions[path] += 1
        print(f"{'EDGES':>6}  {'FUNCTIONS':>10}  FILE")
        for path in sorted(+edges):
            print(f"{edges[path]:6}  {entered[path]:3} of {functions[path]:3}  {path}")

    def minimize(self):
        """Replaces FOUND with the shortest inputs that add edges to the handwritten ones."""
        with tempfile.TemporaryDirectory() as name:
            merged = Path(name)
            unpack([path for path in self.seed_files if path.name != FOUND], merged)
            handwritten = set(merged.iterdir())
            self.run("-set_cover_merge=1", "-use_counters=0", merged, self.found, self.seeds)
            lines = sorted((pack(path.read_bytes()) + "\n" for path in set(merged.iterdir()) - handwritten),
                           key=lambda line: (len(line), line))
        text, count = f"# Written by ./run fuzz {self.name} --minimize\n", 0
        while count < len(lines) and len(text) + len(lines[count]) <= FOUND_MAX_BYTES:
            text += lines[count]
            count += 1
        (self.corpus / FOUND).write_text(text)
        print(f"{self.corpus / FOUND}: {count} of {len(lines)} inputs with further edges, {len(text)} bytes")


def main():
    parser = argparse.ArgumentParser(prog="./run fuzz", description=__doc__.split(". ")[0] + ".",
                                     epilog="targets: " + ", ".join(list_targets()))
    parser.add_argument("target", choices=list_targets(), metavar="TARGET")
    parser.add_argument("--minutes", type=float, metavar="M", help="CPU time; the default is 1, or 0 with one of the next two options")
    parser.add_argument("--coverage", action="store_true", help="list the edges and functions that all inputs so far reach in each file")
    parser.add_argument("--minimize", action="store_true", help=f"store the best inputs so far as {FOUND} in the target's corpus")
    parser.add_argument("--seed", type=int, default=0, metavar="S", help="libFuzzer's seed; the default is random")
    parser.add_argument("--programs", type=Path, default=Path("build/fuzz/tests"), metavar="DIR", help="default: %(default)s")
    parser.add_argument("--state", type=Path, default=Path("build/fuzz/state"), metavar="DIR", help="default: %(default)s")
    parser.add_argument("--print-program", action="store_true", help="only print the name of the target's program")
    options = parser.parse_args()
    if options.print_program:
        print("fuzz_" + ("logged_out" if options.target.startswith(LOGGED_OUT) else options.target))
        return 0
    target = Target(options.target, options.programs, options.state)
    minutes = options.minutes if options.minutes is not None else 0 if options.coverage or options.minimize else 1
    if minutes > 0 and not target.fuzz(minutes * 60, options.seed):
        return 1
    try:
        if options.coverage:
            target.print_coverage()
        if options.minimize:
            target.minimize()
    except subprocess.CalledProcessError as error:
        print(error.stderr, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
