"""Lists the kinds of stored state from the tables that define them, and finds those that no golden set has."""
import dataclasses
import fnmatch
import re
from collections.abc import Iterator
from pathlib import Path

from golden.data.cluster import SOURCE
from golden.data.sets import Case

# observer.c reports the numbers of these enums.
ENUMS = {"batch_control_type": "proto/batch.h", "batch_state_kind": "proto/batch.h", "batch_attribute": "proto/batch.h",
         "batch_codec": "proto/batch.h", "journal_record_type": "node/storage/journal/journal_format.h",
         "operation_type": "node/queue/table/operation.h", "move_operation": "node/queue/move/move_table.c",
         "file_kind": "node/base/file_format.h", "id_kind": "node/queue/dedup/recent_ids.h",
         "message_event_kind": "node/queue/history/event.h"}
ABSENT = Path(__file__).with_name("absent.txt")
UNRELEASED = ABSENT.with_name("unreleased.txt")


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


def listed(path: Path) -> set[str]:
    return set(re.sub("#.*", "", path.read_text()).split())


@dataclasses.dataclass
class Census:
    """The kinds that some cases have, and the Protobuf fields that exist."""
    found: set[str] = dataclasses.field(default_factory=set)
    fields: set[str] = dataclasses.field(default_factory=set)
    is_complete: bool = True  # False if a case has failed before its report.

    def add(self, case: Case, report: dict | None) -> Iterator[str]:
        self.is_complete &= report is not None
        if report is not None:
            members = enum_members()
            self.found |= {members.get(kind, kind) for kind in report["kinds"]}
            self.fields |= set(report["fields"])
        for path, content in case.files.items():
            if kind := file_kind(path):
                self.found.add(kind)
            elif content is not None and re.match(r"n\d/data/|bucket/", path):
                yield f"the reference pages do not list the file {path}"


def released_problems(census: Census) -> Iterator[str]:
    """Requires that the sets of the releases have every kind that no list names."""
    missing = {*FILES, *enum_members().values(), *census.fields} - census.found
    for kind in sorted(missing - listed(ABSENT) - listed(UNRELEASED)):
        yield f"no golden set has {kind}: add it to history.py and {UNRELEASED.name}, or give a reason in {ABSENT.name}"
    for path in ABSENT, UNRELEASED:
        for kind in sorted(listed(path) - missing):
            yield f"remove {kind} from {path.name}, because it is in a golden set or does not exist"


def new_problems(census: Census, is_released_level: bool) -> Iterator[str]:
    """Requires that a new set has all unreleased kinds, or none of them if it has the feature level of a release."""
    if is_released_level:
        for kind in sorted(listed(UNRELEASED) & census.found):
            yield f"nodes have stored {kind} below its feature level"
    else:
        for kind in sorted(listed(UNRELEASED) - census.found):
            yield f"a new set lacks {kind}, which {UNRELEASED.name} lists: add it to history.py"
