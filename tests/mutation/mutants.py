"""Finds the small changes that can be made to C sources, and draws a sample of them."""
import collections
import dataclasses
import difflib
import hashlib
import pathlib
import re

OPPOSITE = {"==": "!=", "!=": "==", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "&&": "||", "||": "&&"}
NOT_CODE = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|^#(?:\\\n|[^\n])*""", re.S | re.M)
# Statements that only observe the node, or that inject the simulator's deliberate bugs.
EXEMPT = re.compile(r"\b(?:LOG\w*|logger_\w+|ASSERT|_Static_assert|\w*metric\w*|histogram_\w+|traffic_add|\w*sabotaged)\b")


@dataclasses.dataclass
class Mutant:
    id: str  # Stays the same when other lines of the file change.
    path: str
    line: int
    change: str
    original: str  # The contents of the file.
    start: int
    end: int
    replacement: str

    def text(self):
        return self.original[:self.start] + self.replacement + self.original[self.end:]

    def patch(self):
        return "".join(difflib.unified_diff(self.original.splitlines(True), self.text().splitlines(True),
                                            f"a/{self.path}", f"b/{self.path}"))


def digest(*parts):
    return hashlib.sha256(repr(parts).encode()).hexdigest()


def end_of_brackets(code, start):
    """Returns the position after the bracket that closes the one at `start`."""
    depth = 0
    for position in range(start, len(code)):
        depth += (code[position] in "({") - (code[position] in ")}")
        if depth == 0:
            return position + 1
    return len(code)


def exempt_ranges(code):
    """Yields each exempt statement, including the block that a sabotage enables."""
    for match in EXEMPT.finditer(code):
        start = max(code.rfind(separator, 0, match.start()) for separator in ";{}") + 1
        end = re.compile("[;{]").search(code, match.end()).start()
        if code[end] == "{" and match[0].endswith("sabotaged") and code[match.start() - 1] != "!":
            end = end_of_brackets(code, end)
        yield range(start, end)


def changes(code):
    """Yields the start, the end, the description and the replacement of each change. `{}` stands for the old text."""
    for match in re.finditer(r"(?<=\s)(?:[=!<>]=|[<>]|&&|\|\|)(?=\s)", code):
        yield match.start(), match.end(), f"{match[0]} to {OPPOSITE[match[0]]}", OPPOSITE[match[0]]
    for match in re.finditer(r"\bif (?=\()", code):
        end = end_of_brackets(code, match.end())
        # Negating a single comparison would repeat the change above.
        if not re.search(r"\s(?:[=!<>]=|[<>])\s", code[match.end():end]) or re.search(r"&&|\|\|", code[match.end():end]):
            yield match.end(), end, "negate condition", "(!{})"
    for match in re.finditer(r"(?:[;{}):]|else)\n\s+((?:\(void\))?([a-zA-Z_][\w.>-]*))(?=\()", code):
        end = end_of_brackets(code, match.end())
        if code[end] == ";":
            yield match.start(1), end, f"drop {match[2]}()", "(void)0"


def mutants_of(root, path):
    original = (root / path).read_text()
    code = NOT_CODE.sub(lambda match: re.sub(r"[^\n]", " ", match[0]), original)
    exempt, lines, seen = list(exempt_ranges(code)), original.split("\n"), collections.Counter()
    for start, end, change, replacement in changes(code):
        if any(start in statement for statement in exempt):
            continue
        line = original.count("\n", 0, start) + 1
        key = (path, lines[line - 1].strip(), change)
        seen[key] += 1
        yield Mutant(digest(key, seen[key])[:8], path, line, change, original, start, end,
                     replacement.format(original[start:end]))


def shuffled(root, layer, seed):
    """Returns all mutants of a layer. The order depends on their ids, so most of a sample survives changes to the code."""
    paths = [str(path.relative_to(root)) for path in pathlib.Path(root, "node", layer).rglob("*.c")]
    mutants = [mutant for path in paths if "metrics" not in path for mutant in mutants_of(root, path)]
    return sorted(mutants, key=lambda mutant: digest(seed, mutant.id))
