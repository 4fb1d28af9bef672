"""Compares the instructions per plainly produced record with those of an earlier commit's flotillad."""
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

from clusters import run
from report import Failed, Target

TREE = Path(__file__).resolve().parents[3]
BUILD_SETTINGS = ("CMAKE_BUILD_TYPE", "CMAKE_C_COMPILER", "CMAKE_C_FLAGS", "FLOTILLA_LIBRAFT_PREFIX")
# The count depends a little on how the records happen to be batched.
NO_SLOWER = Target("at most", 1.03, is_ratio=True)


def _build_baseline(build, commit):
    """Returns the commit's flotillad, which is built once, with the settings of `build`."""
    if subprocess.run(["git", "-C", TREE, "cat-file", "-e", f"{commit}^{{commit}}"], capture_output=True).returncode != 0:
        raise Failed(f"the git history lacks {commit}; fetch it (git fetch --unshallow), or use --baseline none")
    commit = run("git", "-C", TREE, "rev-parse", "--short", commit).strip()
    root = build / f"baseline-{commit}"
    source, program = root / "source", root / "flotillad"
    if not program.exists():
        print(f"building commit {commit} in {root}", file=sys.stderr)
        cache = dict(re.findall(r"(?m)^(\w+):\w+=(.*)$", (build / "CMakeCache.txt").read_text()))
        source.mkdir(parents=True, exist_ok=True)
        run("git", "-C", TREE, "archive", "--output", source / "source.tar", commit)
        run("tar", "-xf", source / "source.tar", "-C", source)
        run("cmake", "-S", source, "-B", source / "build", "-G", "Ninja", *(f"-D{s}={cache[s]}" for s in BUILD_SETTINGS))
        run("ninja", "-C", source / "build", "flotillad")
        (source / "build" / "flotillad").rename(program)
        shutil.rmtree(source)
    return program


def _count(options, flotillad, directory):
    """Returns the figures of `./run bench instructions`, which runs the flotillad that is next to it."""
    directory.mkdir()
    shutil.copy(flotillad, directory)
    benchmark = shutil.copy(options.build / "bench_cluster", directory)
    output = run(benchmark, "instructions", "--duration", f"{options.seconds}s", "--json")
    return [row for row in map(json.loads, output.splitlines()) if row["unit"] == "instructions"]


def measure(options, directory, report):
    programs = {"Flotilla": options.build / "flotillad"}
    if options.baseline != "none":
        programs[options.baseline] = _build_baseline(options.build, options.baseline)
    for index, (subject, flotillad) in enumerate(programs.items()):
        for row in _count(options, flotillad, directory / f"producing-{index}"):
            report.add(subject, f"plain producing, {row['name'].partition(':')[0]}: cost per record", row["figure"],
                       row["unit"], NO_SLOWER)
