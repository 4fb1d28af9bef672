"""The command line of a script test: BUILD_DIR [CASE...]. Importing this module puts BUILD_DIR first on the PATH."""
import os
import sys

BUILD = os.path.realpath(sys.argv[1])
os.environ["PATH"] = BUILD + ":" + os.environ["PATH"]


def run_cases(cases):
    """Calls the functions that the command line names, or else each whose name begins with test_. `cases` is globals()."""
    for name in sys.argv[2:] or [name for name in cases if name.startswith("test_")]:
        print(name, flush=True)
        cases[name]()
