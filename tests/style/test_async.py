#!/usr/bin/env python3
"""Checks the rules of node/env/async.h that the compiler and the assertions cannot."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TABLE = "tests/unit/service/test_async.c"
REQUEST_LAYERS = ("session", "service", "monitor", "api")
# A settlement exists for each message, and often has no callback. The relay is a transport below the requests.
# The queries of health and metrics may call back within the call, because they must respond while the node stops.
# A search repeats the worker job of its caller's request.
WITHOUT_HEADER = {"record_search_repeat", "lease_settle", "lease_release_worker", "relay_send", "host_health_query", "status_report_prepare", "scrape_host"}
STRUCT = re.compile(r"^struct (\w+) \{\n(.*?)^\};", re.M | re.S)
FUNCTION = re.compile(r"(^/\*(?:(?!\*/).)*\*/\n)?^\w[\w *]*?(\w+)\(([^;{]*)\);", re.M | re.S)

sources = {path.relative_to(ROOT): path.read_text() for path in sorted((ROOT / "node").rglob("*.[ch]"))}
headers = {path: text for path, text in sources.items() if path.suffix == ".h"}
structs = {name: body for text in headers.values() for name, body in STRUCT.findall(text)}
requests = {name for name, body in structs.items() if "ASYNC_HEADER;" in body}
functions = [(path, *found) for path, text in headers.items() for found in FUNCTION.findall(text)]


def check_verbs():
    for path, comment, name, parameters in functions:
        words = name.split("_")
        calls_back = "callback still runs" in " ".join(comment.replace("*", " ").split())
        if "abandon" in words:
            yield f"{path}: {name} must say cancel, stop or abort"
        if "stop" in words and "try" not in words and calls_back:
            yield f"{path}: {name} must say cancel, because the callback still runs"
        if "cancel" not in words or name.endswith(("_on_cancel", "_handle_cancel")):  # These react to one.
            continue
        if not calls_back:
            yield f"{path}: {name} must state that the callback still runs, or say stop or abort"
        if words[-1] == "cancel" and requests.intersection(re.findall(r"struct (\w+)", parameters)):
            yield f"{path}: {name} must be the `cancel` of an async_type"


def check_shapes():
    """A struct that is passed to a callback with a status is a request, unless it is a wait or a step of one."""
    stoppable = {name for _, _, function, parameters in functions if function.endswith(("_stop", "_cancel"))
                 for name in re.findall(r"struct (\w+)", parameters)}
    for path, text in headers.items():
        if path.parts[1] in REQUEST_LAYERS:
            for name in set(re.findall(r"\(\*\w*cb\)\(struct (\w+) \*\w+,\s+int status", text)) - requests - stoppable:
                yield f"{path}: struct {name} must begin with ASYNC_HEADER"


def check_submissions():
    """A function that takes a completion callback from a higher layer takes a request, or can be stopped."""
    def named(text):
        return set(re.findall(r"struct (\w+)", text))

    def is_request(name):
        base = re.match(r"\s*(?:/\*.*?\*/\s*)?struct (\w+) \w", structs.get(name, ""), re.S)
        return name in requests or bool(base) and is_request(base[1])

    accepted = set(filter(is_request, structs))
    for _, _, name, parameters in functions:
        if name.endswith("_stop") and "," not in parameters:
            accepted |= {wait for wait in named(parameters) if re.search(r"\bcb\b", structs.get(wait, ""))}
    called = {name for path, text in sources.items() if path.parts[1] in ("api", "frontend", "app")
              for name in re.findall(r"\b(\w+)\(", text)}
    bare = {name: path for path, _, name, parameters in functions
            if path.parts[1] in ("session", "service", "monitor") and name in called
            and re.search(r"_cb\s+\w|\(\*(cb|done)\)", parameters) and not named(parameters) & accepted
            and not name.endswith(("_open", "_stop"))}
    for name in bare.keys() - WITHOUT_HEADER:
        yield f"{bare[name]}: {name} must take a request that begins with ASYNC_HEADER"
    for name in WITHOUT_HEADER - bare.keys():
        yield f"remove {name} from WITHOUT_HEADER"


def check_table():
    rows = set(re.findall(r"ROW\((\w+)\)", (ROOT / TABLE).read_text()))
    for path, text in sources.items():
        for hook in re.findall(r"struct async_type \w+ = \{[^}]*\.cancel = (\w+)", text):
            name = re.search(rf"void {hook}\([^)]*\)\n\{{.*?struct (\w+), async\)", text, re.S)[1]
            if name not in rows:
                yield f"{path}: struct {name} can be canceled, and needs a row in {TABLE}"


problems = [*check_verbs(), *check_shapes(), *check_submissions(), *check_table()]
sys.exit("\n".join(problems) if problems else 0)
