#!/usr/bin/env python3
"""run_ctest.py RESULTS BUILD SELECTION...: runs the tests that ctest's options select, and records each result as it arrives.

The directory RESULTS gets the output of each test as NAME.log, a line for each test in `results`, and a line for each thing
that a test has skipped in `skipped`. A test that already has a result there does not run again, whether it passed or failed.
A later call therefore resumes an interrupted one, and never retries a failure. Exits with 1 if any recorded test has failed."""
import collections
import os
import re
import subprocess
import sys
from pathlib import Path

OUTPUT = re.compile(r"(\d+): (.*)", re.S)
RESULT = re.compile(r" *\d+/\d+ Test +#(\d+): (\S+) \.* *(?:\*\*\*)?(.*?) +([\d.]+) sec")
SKIP = re.compile(r"\bskipped(:| without)|: skipped$|: not installed: |^\[  SKIPPED \] test_", re.I)
END_OF_PREAMBLE = "Test timeout computed to be"  # Before this line, ctest prints the command and its environment.
SHOWN_LINES = 150
JOBS = 2 * len(os.sched_getaffinity(0))  # Tests of real processes spend much of their time waiting, so two share a core.

Result = collections.namedtuple("Result", "name verdict seconds")


def recorded(directory):
    path = directory / "results"
    return [Result(*line.split("\t")) for line in path.read_text().splitlines()] if path.exists() else []


def record(directory, result, lines):
    log = directory / (result.name.replace("/", "_") + ".log")
    log.write_text("".join(lines))
    reasons = [line.strip() for line in lines if SKIP.search(line)]
    if result.verdict == "Skipped" and not reasons:
        reasons = [lines[-1].strip() if lines else "it gave no reason"]
    with open(directory / "skipped", "a") as file:
        file.writelines(f"{result.name}: {reason}\n" for reason in dict.fromkeys(reasons))
    with open(directory / "results", "a") as file:
        print(*result, sep="\t", file=file)
    if has_failed(result):
        print("".join(lines[-SHOWN_LINES:]) + f"The complete output is in {log}", flush=True)


def has_failed(result):
    return result.verdict not in ("Passed", "Skipped")


def selected(build, selection):
    """Returns the number of each test of the selection, by name."""
    listing = subprocess.run(["ctest", "--test-dir", build, "-N", *selection], check=True, stdout=subprocess.PIPE, text=True).stdout
    return {name: number for number, name in re.findall(r"Test +#(\d+): (\S+)", listing)}


def run(directory, build, names):
    # The ctest of Debian 12 cannot read names from a file, and limits the length of a pattern, so the tests go by number.
    # A selection by label renumbers the tests, so the numbers come from the complete list.
    numbers = [number for name, number in selected(build, []).items() if name in names]
    command = ["ctest", "--test-dir", build, "--verbose", "--parallel", str(JOBS), "-I", ",".join(["0,0,0", *numbers])]
    outputs = collections.defaultdict(list)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace") as ctest:
        for line in ctest.stdout:
            if match := OUTPUT.fullmatch(line):
                if match[2].startswith(END_OF_PREAMBLE):
                    outputs[match[1]].clear()
                else:
                    outputs[match[1]].append(match[2])
            elif match := RESULT.match(line):
                print(line, end="", flush=True)
                record(directory, Result(*match.group(2, 3, 4)), outputs.pop(match[1], []))
            elif line.startswith(("CMake Error", "Could not find", "Unable to find")):
                print(line, end="", flush=True)


def main(directory, build, selection):
    directory.mkdir(parents=True, exist_ok=True)
    names = selected(build, selection)
    if not names:
        sys.exit("no test matches; `ctest --test-dir build/release -N` lists their names")
    done = {result.name for result in recorded(directory) if result.name in names}
    if done:
        print(f"resuming after {len(done)} of {len(names)} tests", flush=True)
    if remaining := set(names) - done:
        run(directory, build, remaining)
    results = {result.name: result for result in recorded(directory)}
    results = [results.get(name, Result(name, "No result", 0)) for name in names]
    failed = list(filter(has_failed, results))
    skipped = sum(result.verdict == "Skipped" for result in results)
    for result in failed:
        print(f"FAILED: {result.name} ({result.verdict})")
    print(f"{len(results) - len(failed) - skipped} passed, {len(failed)} failed, {skipped} skipped")
    return bool(failed)


if __name__ == "__main__":
    try:
        sys.exit(main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]))
    except KeyboardInterrupt:
        sys.exit(130)
