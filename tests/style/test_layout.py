#!/usr/bin/env python3
"""Checks how the C tests are registered, where they are, and the lists in the CMake files of the tests."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TESTS = ROOT / "tests"
# The folders of tests/unit that mirror nothing: shared code, and subjects that span a whole node or all of its frontends.
WITHOUT_SOURCE = ("support", "app/cores", "app/holes", "app/remote", "app/removal", "app/small_appends", "frontend/access",
                  "frontend/all_protocols")

sources = {path.relative_to(ROOT): path.read_text() for path in sorted(TESTS.rglob("*.[ch]"))}
cmake_files = {path.relative_to(ROOT): re.sub(r"(?m)(^|\s)#.*", "", path.read_text()) for path in sorted(TESTS.rglob("CMakeLists.txt"))}


def words_of_cmake_file(folder):
    return set(re.findall(r"[\w/.]+", cmake_files[pathlib.Path("tests", folder, "CMakeLists.txt")]))


def check_registration():
    for path, text in sources.items():
        if path.parent.name != "runner" and re.search(r"cmocka_unit_test|cmocka_run_group|struct CMUnitTest \w+\[|<cmocka\.h>", text):
            yield f"{path}: define tests with tests/runner/c_test.h, and do not list them"


def is_in_source(folder):
    """A folder can also be named after a module without a folder, such as consensus/recovery for recovery_*.c."""
    places = [base / folder for base in (ROOT / "node", ROOT, TESTS)]
    return any(place.is_dir() or place.with_suffix(".c").exists() or any(place.parent.glob(f"{place.name}_*.c")) for place in places)


def check_mirror():
    folders = {path.parent.relative_to("tests/unit") for path in sources if path.parent.is_relative_to("tests/unit")}
    for folder in sorted(folders):
        if not is_in_source(folder) and not any(map(folder.is_relative_to, WITHOUT_SOURCE)):
            yield f"tests/unit/{folder} mirrors no folder or module of the source"
    for name in WITHOUT_SOURCE:
        if pathlib.Path(name) not in folders:
            yield f"remove {name} from WITHOUT_SOURCE"
    built = words_of_cmake_file("unit")
    for layer in {folder.parts[0] for folder in folders if folder.parts} - built - {"support"}:
        yield f"tests/unit/CMakeLists.txt must call unit_tests for {layer}"


def check_cmake():
    for path, text in cmake_files.items():
        if re.search(r"file\(\s*(READ|STRINGS)|COMMAND\s+(git\s+)?grep", text):
            yield f"{path} must not search source text; state the result, and check it here"
        if re.search(r"SAN_OPTIONS", text):
            yield f"{path} must not change what the sanitizers check"


def check_lists():
    """Compares the lists in the CMake files with the code, because most omissions would cause no error."""
    for path, text in sources.items():
        for name in sorted(set(re.findall(r"(?m)(?:^WRAP\([^,]*, |\b__wrap_)(?!NAME\b)(\w+)", text))):
            if name not in words_of_cmake_file(path.parts[1]):
                yield f"{path}: pass {name} to wrap_functions in tests/{path.parts[1]}/CMakeLists.txt"
    dimensions = re.findall(r'(?m)^    \{"(\w+)"', sources[pathlib.Path("tests/scale/dimensions.c")])
    for name in set(dimensions) - words_of_cmake_file("scale"):
        yield f"tests/scale/CMakeLists.txt needs a test of the dimension {name}"
    for path in (ROOT / "node").rglob("*.c"):
        name = str(path.relative_to(ROOT))
        if re.search("FEATURE_LEVEL_MAX|Flotilla__ClusterRecord", path.read_text()) and name not in words_of_cmake_file("next"):
            yield f"add {name} to the dependents in tests/next/CMakeLists.txt"


problems = [*check_registration(), *check_mirror(), *check_cmake(), *check_lists()]
sys.exit("\n".join(problems) if problems else 0)
