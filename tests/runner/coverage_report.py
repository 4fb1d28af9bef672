#!/usr/bin/env python3
"""Reports the lines and branches of each layer that the unit tests and a fixed sample of simulator seeds execute.

The branches of assertions and of C++ exceptions do not count. The annotated sources are in build/coverage/report/index.html."""
import argparse
import collections
import json
import os
import pathlib
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / "build/coverage"  # ./run configures it
REPORT = BUILD / "report"
DEFAULT_TESTS = ["^unit/", "^sim/(consensus|cluster_sample)$"]
# The name of each figure in the output, and in gcovr's summary.
FIGURES = {"lines": "line_total", "lines_covered": "line_covered", "branches": "branch_total", "branches_covered": "branch_covered"}


def run(*command):
    """Returns true if the command succeeds. Its output goes to stderr, which keeps stdout for the results."""
    return subprocess.run(command, cwd=BUILD, stdout=sys.stderr).returncode == 0


def run_tests(pattern, jobs):
    """Builds and runs the matching tests, starting from empty counters. Returns true if all of them pass."""
    listing = subprocess.check_output(["ctest", "--show-only=json-v1", "-R", pattern], cwd=BUILD)
    names = [test["name"] for test in json.loads(listing)["tests"]]
    if not names:
        sys.exit(f"coverage: no test matches {pattern}. List the names with: ctest --test-dir build/coverage -N")
    targets = ["needs_" + name.replace("/", "_") for name in names]
    print("building build/coverage", file=sys.stderr)
    if not run("ninja", f"-j{jobs}", *([] if sys.stderr.isatty() else ["--quiet"]), *targets):
        sys.exit("coverage: the build failed")
    for counters in BUILD.rglob("*.gcda"):
        counters.unlink()
    return run("ctest", "--progress", "--output-on-failure", "--parallel", str(jobs), "-R", pattern)


def write_report(jobs):
    """Writes the HTML report, and returns the figures of each source file."""
    print(f"writing {REPORT}/index.html", file=sys.stderr)
    shutil.rmtree(REPORT, ignore_errors=True)
    REPORT.mkdir()
    if not run("gcovr", "-j", str(jobs), "--root", ROOT, "--filter", f"{ROOT}/(node|proto|schema|client|build/libraft)/",
               "--exclude-throw-branches", "--exclude-branches-by-pattern", r"\s*ASSERT\(.*",
               "--html-details", REPORT / "index.html", "--no-html-details-syntax-highlighting",
               "--json-summary", REPORT / "summary.json", "CMakeFiles", "schema"):
        sys.exit("coverage: gcovr failed. If sources were removed or renamed, delete build/coverage and try again.")
    return json.loads((REPORT / "summary.json").read_text())["files"]


def by_layer(files):
    layers = collections.defaultdict(collections.Counter)
    for file in files:
        folders = pathlib.Path(file["filename"]).parent.parts
        layer = "/".join(folders[:2]) if folders[0] in ("node", "client") else folders[0].replace("build", "libraft")
        for name in (layer, "total"):
            layers[name].update({figure: file[key] for figure, key in FIGURES.items()})
    return [{"layer": name, **layers[name]} for name in sorted(layers)]


def print_table(rows):
    def columns(row, kind):
        return row[kind], f"{100 * row[kind + '_covered'] / row[kind]:.1f} %" if row[kind] else "-"

    line = "{:<18} {:>7} {:>8} {:>9} {:>8}"
    print(line.format("layer", "lines", "covered", "branches", "covered"))
    for row in rows:
        print(line.format(row["layer"], *columns(row, "lines"), *columns(row, "branches")))


def main():
    parser = argparse.ArgumentParser("./run coverage", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*", default=DEFAULT_TESTS, metavar="PATTERN",
                        help=f"run the tests whose names match one of these regular expressions (default: {' '.join(DEFAULT_TESTS)})")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)), metavar="J", help="parallel jobs (default: one per core)")
    parser.add_argument("--json", action="store_true", help="print the results as JSON")
    options = parser.parse_args()
    passed = run_tests("|".join(options.patterns), options.jobs)
    rows = by_layer(write_report(options.jobs))
    if options.json:
        print(json.dumps({"tests_passed": passed, "layers": rows[:-1], "total": rows[-1]}, indent=2))
    else:
        print_table(rows)
    if not passed:
        sys.exit("coverage: some tests failed (see above), so the figures are too low")


if __name__ == "__main__":
    main()
