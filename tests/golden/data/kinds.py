"""Lists the kinds of stored state from the tables that define them, and finds those that no golden set has."""
import fnmatch
import re
from pathlib import Path

from golden.data.cluster import SOURCE

# observer.c reports the numbers of these enums.
ENUMS = {"batch_control_type": "proto/batch.h", "batch_state_kind": "proto/batch.h", "batch_attribute": "proto/batch.h",
         "batch_codec": "proto/batch.h", "journal_record_type": "node/storage/journal/journal_format.h",
         "operation_type": "node/queue/table/operation.h", "move_operation": "node/queue/move/move_table.c",
         "file_kind": "node/base/file_format.h"}
ABSENT = Path(__file__).with_name("absent.txt")


def enum_members():
    """Returns the name of each "enum number"."""
    names = {}
    for enum, path in ENUMS.items():
        body = re.search(r"^enum %s \{(.*?)\};" % enum, (SOURCE / path).read_text(), re.S | re.M)[1]
        number = -1
        for name, value in re.findall(r"(\w+)(?: = (\w+))?", re.sub(r"/\*.*?\*/", "", body, flags=re.S)):
            number = int(value, 0) if value else number + 1
            if name != enum.upper() + "S":  # That member only counts the others.
                names[f"{enum} {number}"] = name
    return names


def documented_files():
    """Yields a shell pattern for each file and object of the reference pages, and whether nodes read it."""
    layout = (SOURCE / "docs/reference/disk-format.md").read_text().split("```")[1]
    for line in re.sub("<.*?>", "*", layout.replace("<data>/", "")).strip().splitlines():
        for name in line.strip().split("  ")[0].split(", "):
            folder = "groups/*/" if line.startswith(" ") else ""
            yield "data/" + folder + re.sub(r"^\.", "*.", name).rstrip("/"), "; never read" not in line
    objects = (SOURCE / "docs/internals/archive.md").read_text().split("## Objects")[1].split("\n## ")[0]
    for cell in re.findall(r"^\| (`.*?) \|", objects, re.M):
        for name in re.findall("`(.*?)`", cell):
            yield "bucket/" + re.sub(r"<.*?>|\.\.\.", "*", name), True


FILES = dict(documented_files())


def file_kind(path):
    """Returns the most specific pattern in FILES for a path of a case, or None."""
    path = re.sub(r"^n\d/data/(cores/\d+/)?(restore/(?!state))?", "data/", path)
    return max((kind for kind in FILES if fnmatch.fnmatchcase(path, kind) and kind.count("/") == path.count("/")), key=len, default=None)


def problems(cases, reports):
    members = enum_members()
    found = {members.get(kind, kind) for report in reports for kind in report["kinds"]}
    for case in cases:
        for path, content in case.files.items():
            found.add(kind := file_kind(path))
            if kind is None and content is not None and re.match(r"n\d/data/|bucket/", path):
                yield f"the reference pages do not list the file {path}"
    missing = {*FILES, *members.values(), *(field for report in reports for field in report["fields"])} - found
    excused = set(re.sub("#.*", "", ABSENT.read_text()).split())
    for kind in sorted(missing - excused):
        yield f"no golden set has {kind}: add it to history.py and write the set of the next release, or give a reason in {ABSENT.name}"
    for kind in sorted(excused - missing):
        yield f"remove {kind} from {ABSENT.name}, because it is in a golden set or does not exist"
