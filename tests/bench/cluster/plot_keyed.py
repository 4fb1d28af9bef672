#!/usr/bin/env python3
"""Plots the output of `./run bench steady --json` as SVG, with gnuplot. Each file becomes one row of panels."""
import argparse
import json
import re
import subprocess
import sys

NAME = re.compile(r"keyed, (?P<partitions>\d+) partitions(, (?P<limit>\d+) syncs/s)?(?P<baseline>, baseline)?: (?P<figure>.+)")
# The title of the panel for each figure of the report.
PANELS = {"p99": "p99 latency (ms, log scale)",
          "CPU time of all nodes per record": "CPU time per record (µs)",
          "syncs per node": "Syncs per second and node",
          "peak resident memory per node": "Peak memory per node (MiB)"}
COLORS = {"baseline": "#d55e00", "build": "#0072b2"}  # These remain distinct for colour-blind readers.
PANEL_WIDTH, PANEL_HEIGHT, HEADER_HEIGHT = 270, 240, 40  # In pixels.
BAR_WIDTH = 0.42  # The groups of bars are 1 apart.


def read(path):
    """Returns a description of the disk, and the values as {figure: {series: {partitions: value}}}."""
    figures, limits = {}, set()
    with open(path, encoding="utf-8") as file:
        for row in map(json.loads, file):
            if name := NAME.fullmatch(row["name"]):
                limits.add(name["limit"])
                series = "baseline" if name["baseline"] else "build"
                figures.setdefault(name["figure"], {}).setdefault(series, {})[int(name["partitions"])] = row["figure"]
    if len(limits) != 1 or not PANELS.keys() <= figures.keys():
        raise ValueError("the file does not contain exactly one kind of keyed load")
    limit = limits.pop()
    return f"Disk limited to {limit} syncs/s" if limit else "Local disk", figures


def panel(figure, series):
    """Yields the commands that draw one group of bars for each number of partitions."""
    groups = sorted({partitions for values in series.values() for partitions in values})
    highest = max(value for values in series.values() for value in values.values())
    ticks = ", ".join(f"'{partitions:,}' {x}" for x, partitions in enumerate(groups))
    yield f"set title '{PANELS[figure]}'; set xtics ({ticks}); set xrange [-0.55:{len(groups) - 0.45}]"
    yield f"set logscale y; set yrange [0.1:{highest * 4}]" if figure == "p99" else f"unset logscale y; set yrange [0:{highest * 1.15}]"
    names = [name for name in COLORS if name in series]
    for index, name in enumerate(names):
        yield f"${name} << END"
        for partitions, value in series[name].items():
            x = groups.index(partitions) + (index - (len(names) - 1) / 2) * BAR_WIDTH
            yield f"{x} {value} {value:,.{1 if value < 10 else 0}f}"
        yield "END"
    yield "plot " + ", ".join(f"${name} using 1:2 with boxes linecolor '{COLORS[name]}', "
                              f"${name} using 1:2:3 with labels offset 0,0.5 font ',10'" for name in names)


def script(rows, names):
    """Yields the commands for the whole plot. `rows` are results of read(), and `names` label the series."""
    height = HEADER_HEIGHT + PANEL_HEIGHT * len(rows)
    header_y = 1 - HEADER_HEIGHT / 2 / height
    yield f"set terminal svg size {PANEL_WIDTH * len(PANELS)},{height} font 'sans-serif,12' noenhanced background 'white'"
    yield f"set encoding utf8; unset key; set border 1; set style fill solid noborder; set boxwidth {BAR_WIDTH * 0.92}"
    yield "unset ytics; set xtics nomirror scale 0; set xlabel 'partitions' offset 0,0.5; set lmargin 4; set rmargin 1"
    yield f"set label 'Keyed records of 1 KiB, three nodes, acks=all' at screen 0.01,{header_y} font ',15'"
    for x, name in zip((0.7, 0.85), (name for name in COLORS if any(name in figures["p99"] for _, figures in rows))):
        text = names[name].replace("'", "''")
        yield f"set label '{text}' at screen {x},{header_y} point pointtype 5 pointsize 1.5 linecolor '{COLORS[name]}' offset 1,-0.1"
    yield f"set multiplot layout {len(rows)},{len(PANELS)} title ' ' font ',20'"
    for disk, figures in rows:
        yield f"set label '{disk}' at graph -0.07,0.5 center rotate"
        for figure in PANELS:
            yield from panel(figure, figures[figure])
            yield "unset label"
    yield "unset multiplot"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="+", metavar="FILE")
    parser.add_argument("--name", default="this build", help="label of the build that was measured")
    parser.add_argument("--baseline-name", default="baseline", help="label of the build given with --baseline")
    options = parser.parse_args()
    rows = []
    for path in options.files:
        try:
            rows.append(read(path))
        except (OSError, ValueError, KeyError, TypeError) as error:
            sys.exit(f"cannot read {path}: {error}; expected the output of ./run bench steady --json")
    commands = "\n".join(script(rows, {"build": options.name, "baseline": options.baseline_name}))
    try:
        sys.exit(subprocess.run(["gnuplot"], input=commands.encode()).returncode)
    except FileNotFoundError:
        sys.exit("gnuplot is missing: apt-get install gnuplot-nox")


if __name__ == "__main__":
    main()
