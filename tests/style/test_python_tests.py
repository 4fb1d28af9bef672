#!/usr/bin/env python3
"""Checks that the Python tests use tests/support instead of copies of it, and that their imports of each other resolve.

Most of them are long tests, in which a wrong import would otherwise show only at night."""
import ast
import functools
import sys

from support import ROOT

TESTS = ROOT / "tests"
OLDEST_PYTHON = 3, 11  # That of Debian 12.
FOLDERS = {path.name for path in TESTS.iterdir() if path.is_dir()} - {"packaging"}  # That is also the name of a library.
# The rules that a file need not follow.
EXEMPT = {
    "support/install.py": "search path",
    "support/wait.py": "waiting",
    "support/tool.py": "tool",
    "compat/migrate/kafka.py": "waiting",  # It times a reader, without a limit.
    "torture/drivers/probes.py": "waiting",  # It paces its clients until it is stopped.
}


def is_python(path):
    if path.suffix or "corpus" in path.parts or not path.is_file():
        return path.suffix == ".py"
    with open(path, "rb") as file:
        return file.readline(100).startswith(b"#!/usr/bin/env python")


@functools.cache
def parse(path):
    return ast.parse(path.read_text(), path, feature_version=OLDEST_PYTHON)


def calls_in(node):
    return [call for call in ast.walk(node) if isinstance(call, ast.Call)]


def changes_search_path(node):
    return isinstance(node, ast.Attribute) and (getattr(node.value, "id", ""), node.attr) in (("sys", "path"), ("site", "addsitedir"))


def is_waiting_loop(function):
    """Returns true if a loop sleeps and calls a parameter of the function, unless support.wait drives that loop."""
    parameters = {argument.arg for argument in function.args.args}
    for loop in ast.walk(function):
        if isinstance(loop, ast.While) or isinstance(loop, ast.For) and ast.unparse(loop.iter).startswith("range("):
            called = {ast.unparse(call.func) for call in calls_in(loop)}
            if called & parameters and called & {"time.sleep", "sleep"}:
                return True
    return False


def is_tool_wrapper(function):
    """Returns true if the function's first statement passes its *arguments to the tool, and it does little else."""
    body = function.body[bool(ast.get_docstring(function)):]
    if not function.args.vararg or not 1 <= len(body) <= 3 or isinstance(body[0], (ast.With, ast.Try)):
        return False
    commands = [ast.unparse(call.args[0]) for call in calls_in(body[0])
                if ast.unparse(call.func) in ("subprocess.run", "subprocess.check_output", "subprocess.check_call")]
    return any("flotilla'" in command and "*" + function.args.vararg.arg in command for command in commands)


@functools.cache
def names_in(path):
    """Returns the names that a module defines or imports in any scope."""
    nodes = list(ast.walk(parse(path)))
    return ({node.name for node in nodes if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef))}
            | {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
            | {node.asname or node.name for node in nodes if isinstance(node, ast.alias)})


def import_faults(node):
    names = [alias.name for alias in node.names]
    module = getattr(node, "module", None) or ""
    if any(part.startswith("test_") for name in [module, *names] for part in name.split(".")):
        yield "move what the tests share into a module of its own, instead of importing a test"
    elif module.split(".")[0] in FOLDERS:
        base = TESTS.joinpath(*module.split("."))
        source = base / "__init__.py" if base.is_dir() else base.with_suffix(".py")
        defined = names_in(source) if source.exists() else set()
        yield from (f"{module} has no {name}" for name in names if name not in defined and not (base / f"{name}.py").exists())


def faults(path):
    exempt = EXEMPT.get(str(path.relative_to(TESTS)))
    for node in ast.walk(parse(path)):
        if changes_search_path(node) and exempt != "search path":
            yield node, "import a module by its path in tests/, or call support.install.use_venv"
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            yield from ((node, fault) for fault in import_faults(node))
        elif isinstance(node, ast.FunctionDef):
            if exempt != "waiting" and is_waiting_loop(node):
                yield node, f"{node.name} must wait with support.wait"
            if exempt != "tool" and is_tool_wrapper(node):
                yield node, f"{node.name} must run the tool with support.tool"


def main():
    scripts = sorted(filter(is_python, TESTS.rglob("*")))
    assert {TESTS / name for name in EXEMPT} <= set(scripts), "an exempt file is gone"
    sys.exit("\n".join(f"{path.relative_to(ROOT)}:{node.lineno}: {text}" for path in scripts for node, text in faults(path)) or 0)


main()
