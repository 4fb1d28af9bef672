#!/usr/bin/env python3
"""Checks that the public headers follow the rules that let libflotilla keep its ABI (decision 66)."""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
HEADERS = sorted(ROOT.glob("client/include/*.h"))
ARGUMENTS_MAX = 6  # Without the error buffer, and without a callback's `data`.
FIXED = {"flotilla_header"}
PADDING = {"flotilla_binding": 4, "flotilla_commit": 4}  # Bytes between fields that every library knows.


def code_of(paths):
    return re.sub(r"/\*.*?\*/", "", "".join(path.read_text() for path in paths), flags=re.S)


text = code_of(HEADERS)
library = code_of(path for part in ("api", "context", "core", "driver") for path in ROOT.glob(f"client/{part}/**/*.c"))
structs = dict(re.findall(r"^struct (\w+) \{(.*?)^\};", text, flags=re.S | re.M))
functions = {name: (result.strip(), " ".join(arguments.split()))
             for result, name, arguments in re.findall(r"^(\w[\w *]*?)(flotilla_\w+)\(([^;]*)\);", text, flags=re.M)}


def check_functions():
    for name, (result, arguments) in functions.items():
        rest = arguments.removesuffix(", char *error, size_t error_size")
        if (result == "int") != (rest != arguments):
            yield f"{name} must both return int and end with `error` and `error_size`, or do neither"
        if rest.replace(", void *data", "").count(",") >= ARGUMENTS_MAX:
            yield f"{name} has more than {ARGUMENTS_MAX} arguments: pass a struct"
    for name in set(re.findall(r"^(?!static)\w[\w *]*?\b(flotilla_[a-z]\w*)\(", library, flags=re.M)) ^ set(functions):
        yield f"{name} must be both exported and declared in a public header"


def check_inputs():
    """A struct is an input if a function takes it and none returns it."""
    taken = {s for _, arguments in functions.values() for s in re.findall(r"struct (\w+) \*?\w", arguments)}
    returned = set(re.findall(r"const struct (\w+) \*(?:\*|flotilla_)", text))
    program = "".join(f'#include "{path}"\n' for path in HEADERS)
    test = (ROOT / "tests/unit/client/api/test_abi.c").read_text()
    for name in sorted(taken & set(structs) - returned):
        sizes = " + ".join(f"sizeof({name.upper()}().{field})" for field in re.findall(r"(\w+)[,;]", structs[name]))
        # Padding is not initialized. A newer library would read it as a field, and an older one would reject it.
        program += f"""_Static_assert(offsetof(struct {name}, struct_size) == 0, "{name} must start with struct_size");
            _Static_assert({sizes} + {PADDING.get(name, 0)} == sizeof(struct {name}), "{name} must not add padding");"""
        for function, (_, arguments) in functions.items():
            if f"struct {name} *" in arguments and f"{function}(" not in test:
                yield f"{function} takes a {name}: add it to tests/unit/client/api/test_abi.c"
    if subprocess.run(["cc", "-fsyntax-only", "-xc", "-"], input=program, text=True).returncode != 0:
        yield "a struct that the application fills cannot grow"


def check_nesting():
    embedded = re.findall(r"struct (\w+) (\w+)[;,)\[]", text)
    arrays = re.findall(r"struct (\w+) \*(\w+)[;,]\s*size_t \w*count", text)
    for name, field in embedded + arrays:
        if name not in FIXED:
            yield f"{name} cannot grow in `{field}`: use a pointer, or an array of pointers"


def check_errors():
    public = dict(re.findall(r"FLOTILLA_ERR_(\w+) = (-\d+)", text))
    internal = re.findall(r"case ERR_(\w+):", (ROOT / "client/api/errors.c").read_text())
    for name, number in re.findall(r"X\((\w+), (-\d+),", (ROOT / "proto/error.h").read_text()):
        if public.get(name) != (None if name in internal else number):
            yield f"ERR_{name} must either be in flotilla.h as {number}, or be replaced by client_public_error"


sys.exit("\n".join([*check_functions(), *check_inputs(), *check_nesting(), *check_errors()]) or None)
