#!/usr/bin/env python3
"""Usage: folder_cycles.py DIRECTORY... Fails if folders under these directories depend on each other in a cycle.

Within each folder, the subfolders (with all that they contain) and the folder's own files must have an order. A file depends on
the headers that it includes, and on the files that define the functions it declares, so a prototype cannot hide an edge.
The C library's public headers are an interface below its code, so their functions count for the files that call them."""
import graphlib
import os
import pathlib
import re
import sys

FUNCTION = r"^(?!static|typedef|__attribute__)\w[^\n(;]*?(\w+)\([^;{]*\)"
PUBLIC_HEADERS = "client/include/"


def dependencies(sources):
    sources = {path: re.sub(r"^ERROR_FORMAT\(\d+\)\s", "", text, flags=re.M) for path, text in sources.items()}
    homes = {name: path for path, text in sources.items() for name in re.findall(FUNCTION + r"\n\{", text, re.M)}
    for path, text in sources.items():
        functions = []
        if not path.startswith(PUBLIC_HEADERS):
            code = re.sub(r"/\*.*?\*/", "", text, flags=re.S)
            functions = re.findall(FUNCTION + ";", code, re.M) + re.findall(r"\b(flotilla_\w+)\(", code)
        used = re.findall(r'#include "(.*?)"', text) + [homes.get(name) for name in functions]
        yield from ((path, other) for other in used if other in sources)


def part_of(folder, path):
    """Names the subfolder of `folder` that contains the file, or the folder's own files."""
    first, *rest = path[len(folder) + 1:].split("/")
    return f"{folder}/{first}/" if rest else f"{folder}/*.[ch]"


def find_cycle(sources):
    """Returns one line for each edge of a cycle, or no lines."""
    graph = {}
    for user, used in dependencies(sources):
        if os.path.dirname(user) != os.path.dirname(used):
            folder = os.path.commonpath([user, used])
            graph.setdefault(part_of(folder, user), {})[part_of(folder, used)] = f"{user} needs {used}"
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        parts = error.args[1][::-1]
        return [f"  {a} -> {b}: {graph[a][b]}" for a, b in zip(parts, parts[1:])]
    return []


def check_detection():
    def including(*edges):
        pairs = [edge.split() for edge in edges]
        return {used: "" for _, used in pairs} | {user: f'#include "{used}"' for user, used in pairs}

    assert not find_cycle(including("n/a/x.c n/b/y.h", "n/b/y.c n/z.h"))
    assert find_cycle(including("n/a/x.c n/b/y.h", "n/b/y.c n/c/z.h", "n/c/z.c n/a/x.h"))
    assert find_cycle(including("n/x.c n/a/y.h", "n/a/y.c n/x.h"))
    assert find_cycle(including("n/a/high/x.c n/b/y.h", "n/b/y.c n/a/low/z.h"))
    assert find_cycle({"n/a/x.h": "void f(void);", "n/b/y.c": '#include "n/a/x.h"\nvoid f(void)\n{'})


check_detection()
cycle = find_cycle({str(path): path.read_text() for root in sys.argv[1:] for path in sorted(pathlib.Path(root).rglob("*.[ch]"))})
if cycle:
    sys.exit("\n".join(["these folders form a cycle; move the shared part down, or let the higher one pass a callback:", *cycle]))
