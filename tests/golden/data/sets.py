"""A golden set is a compressed tar file with a directory for each case:

    n1/ ...       the disk of each host
    bucket/       the objects of the archive and of remote storage
    start.json    the time, and the settings of each host
    content.txt   each probe (history.py), and below it one line for each value of its result
"""
import dataclasses
import io
import json
import re
import tarfile

from golden.data.cluster import leaves

SETTLE_MS = 5000
# These values describe the process or the moment, and not what is stored. Keep each pattern narrow: it applies to all results.
VOLATILE = re.compile(r"""\.(
    receipt | ReceiptHandle | holder\.(node | peer | protocol | unknown | user) | (heartbeat_ | oldest_)?age_ms | (healthy_)?lag_ms
    | (waiting | handling)_time\.\w+ | time_left_ms | (size | storage_used | upload_backlog)_bytes | (current_)?leader | items\.\d+\.leader_epoch
    | (?<=^result\.)(bytes | controller | cursor | (totals_)?estimated | last_error(_ms)? | move_blocked | newest_ms | problems\..*
        | ticket | ts | verified_ms | damage\.\d+\.message | nodes\.\d+\.(leaders | max_feature_level | uptime_ms | version))
)$""", re.X)

# The releases that have a set, oldest first, with their feature levels.
RELEASES = {"1.0.0-rc.1": 1, "1.0.0": 1}
SUFFIX = ".tar.xz"
OUTDATED = {"1.0.0-rc.1": ("data/groups/*/*.trace",)}  # See Case.outdated.


def comparable(value):
    """Marks the end of each list, so that a further item is a difference. Only lists of settings may grow."""
    if isinstance(value, (list, tuple)):
        return [*map(comparable, value), "(end)"]
    if not isinstance(value, dict):
        return value
    return {key: {s["name"]: s.get("value") for s in item} if key == "settings" and isinstance(item, list) else comparable(item)
            for key, item in value.items()}


def content_of(result):
    values = {".".join(map(str, path)): json.dumps(value) for path, value in leaves(comparable(result), ("result",))}
    return {path: value for path, value in values.items() if not VOLATILE.search(path)}


@dataclasses.dataclass
class Case:
    files: dict  # The content of each path, or None for a directory.
    time_ms: int
    starts: list
    content: list = dataclasses.field(default_factory=list)  # Pairs of a probe and its content_of.
    release: str = ""  # The name of its set.

    @property
    def outdated(self):
        """The kinds of derived files that nodes rebuild, because their version has changed since."""
        return OUTDATED.get(self.release, ())

    def open(self, c):
        c.run("set_clocks", ms=self.time_ms)
        for path, content in sorted(self.files.items()):
            place, name = path.split("/", 1)
            if place == "bucket":
                c.run("put_object", name=name, bytes=content, is_origin="--start-as=restore" in self.starts[0]["flags"])
            else:
                c.put(int(place[1:]), "/" + name, content)
        for arguments in self.starts:
            c.start(**arguments)
        c.wait(SETTLE_MS)


def save(cases, path):
    files = {}
    for name, case in cases.items():
        text = "".join(json.dumps(probe) + "\n" + "".join(f"    {key} = {value}\n" for key, value in values.items())
                       for probe, values in case.content)
        own = {"start.json": json.dumps([case.time_ms, case.starts], indent=1).encode(), "content.txt": text.encode()}
        files |= {f"{name}/{file}": content for file, content in (case.files | own).items()}
    with tarfile.open(path, "x:xz", preset=9) as tar:
        for name, content in sorted(files.items()):
            info = tarfile.TarInfo(name)
            info.type, info.mode, info.size = (tarfile.DIRTYPE, 0o755, 0) if content is None else (tarfile.REGTYPE, 0o644, len(content))
            tar.addfile(info, io.BytesIO(content))


def load(path):
    directories, cases = {}, {}
    with tarfile.open(path) as tar:
        for info in tar:
            name, file = info.name.split("/", 1)
            directories.setdefault(name, {})[file] = None if info.isdir() else tar.extractfile(info).read()
    for name, files in directories.items():
        case = cases[name] = Case(files, *json.loads(files.pop("start.json")), release=path.name.removesuffix(SUFFIX))
        for line in files.pop("content.txt").decode().splitlines():
            if line.startswith(" "):
                case.content[-1][1].update([line.strip().split(" = ", 1)])
            else:
                case.content.append((json.loads(line), {}))
    return cases
