#!/usr/bin/env python3
"""Checks the help of every command, and that the commands and options which messages and pages name exist.

    tests/style/test_commands.py BUILD_DIR
"""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
HELP_LINES_MAX = 28
COMMON_OPTIONS_MAX = 8
RESERVED_LETTERS = {"b": "bootstrap", "c": "config", "g": "group", "n": "count", "r": "replicas", "t": "topic", "y": "yes"}
# Options of other programs, placeholders, and the labels of key derivations.
OTHER_OPTIONS = {"argv0", "describe", "entity-default", "entity-type", "inhibit-cache", "library-path", "list", "name", "run-pipe-steps", "throttle"}
OTHER_PHRASES = "flotilla and ", "flotilla archive object", "flotilla key id"
OTHER_PHRASES += tuple(re.findall(r'"(flotilla [a-z-]+)"', (ROOT / "node/base/file_format.c").read_text()))  # Magic strings.
OPTION = r"(?<![\w=-])--([a-z][a-z0-9-]*[a-z0-9])(?![\w%*-])"
STRING = r'"(?:[^"\\\n]|\\.)*"'


def output(program, *arguments):
    return subprocess.check_output([f"{sys.argv[1]}/{program}", *arguments], text=True)


def defined_options(text):
    lines = re.findall(r"^  (?:-., |    )?(--.*?)(?:  |$)", re.sub(r"(?s)\nExamples:.*?(\n\n|$)", "\n", text), re.M)
    return set(re.findall(OPTION, " ".join(lines)))


NAMES = re.findall(r'^    "([a-z0-9 -]+)"$', output("flotilla", "completion", "bash"), re.M)
FULL_HELP = {command: output(*command.split(), "--help-all") for command in ["flotillad"] + [f"flotilla {name}" for name in NAMES]}
OPTIONS = {command: defined_options(text) | {"help-all", "man"} for command, text in FULL_HELP.items()}
OPTIONS |= {f"flotilla {name}": set() for name in ("connecting", "man", "version")}
GROUPS = {command.rsplit(" ", n)[0] for command in OPTIONS for n in (1, 2)} - {"flotillad"}


def help_problems():
    overview = output("flotilla", "help").splitlines()
    if len(overview) > 24 or max(map(len, overview)) > 80:
        yield "flotilla help: exceeds one screen"
    for word in {name.split()[0] for name in NAMES} - {word for line in overview for word in re.findall(r"\w+", line[8:32])}:
        yield f"flotilla help: lacks the group {word}"
    for command in FULL_HELP:
        text = output(*command.split(), "--help")
        shown = defined_options(text)
        if text.count("\n") > HELP_LINES_MAX or len(shown) > COMMON_OPTIONS_MAX:
            yield f"{command}: the help has {len(text.splitlines())} lines and {len(shown)} options; name fewer in .common"
        if command not in text.partition("\nExamples:\n")[2]:
            yield f"{command}: the help has no example"
        if defined_options(FULL_HELP[command]) - shown - {"help"} and "--help-all" not in text:
            yield f"{command}: the help does not mention --help-all"


def letter_problems():
    """An option has at most one letter. A letter has one meaning in a group such as `topic`, or everywhere if it is reserved."""
    letters, meanings = {"force": None, "dry-run": None}, {}
    for command, text in FULL_HELP.items():
        for letter, option in re.findall(r"^  -(.), --(\S+)", text, re.M):
            # -f is customary for both, and only one of them takes a value.
            meaning = {"partitions": "partition", "follow": "file"}.get(option, option)
            if (letters.setdefault(option, letter) != letter or RESERVED_LETTERS.get(letter, option) != option
                    or meanings.setdefault((command.split()[1], letter), meaning) != meaning):
                yield f"{command}: -{letter} for --{option} conflicts with another command"
    assert len(meanings) > 100


def mention_problems(text):
    """Checks each command line in the text. Outside of code, "flotilla" starts one only before the name of a command."""
    for found in re.finditer(r"(?<![\w./=@:$-])(flotillad?)(?= ([^`\n|;&#)]*))", text.replace("\\\n", " ")):
        line = re.split(r" flotillad? | -- |[.,:] ", re.sub(r"""'[^']*'|"[^"]*"|(--node-option|-o) \S+|\$\(.*""", "X", found[2]))[0]
        command, words = found[1], line.rstrip(".\"',:").removeprefix("help").split()
        while words and (f"{command} {words[0]}" in OPTIONS or f"{command} {words[0]}" in GROUPS):
            command += " " + words.pop(0)
        if command in OPTIONS:
            yield from (f"`{command}` has no option --{name}" for name in re.findall(OPTION, line) if name not in OPTIONS[command])
        elif words and re.fullmatch("[a-z][a-z-]*", words[0]) and not found.string.startswith(OTHER_PHRASES, found.start()):
            if command != "flotilla" or re.search(r"(`|  |\b[Rr]un |\b[Ss]ee |\b[Uu]se |with )$", found.string[max(found.start() - 6, 0):found.start()]):
                yield f"there is no command `{command} {words[0]}`"
    # Advice within the tool often omits the program's name.
    for line in re.findall(r"`([a-z][a-z -]* --[^`\n]*)`", text):
        if line.split()[0] in {name.split()[0] for name in NAMES}:
            yield from mention_problems("flotilla " + line)


def strings_of(source):
    """Returns the string literals of a C file, one on each line, and joins adjacent ones."""
    runs = re.findall(rf"(?s)/\*.*?\*/|'(?:\\.|.)'|((?:{STRING}\s*(?:\\\n\s*)?)+)", source)
    return "\n".join("".join(part[1:-1] for part in re.findall(STRING, run)) for run in runs if run).replace("\\n", "\n").replace('\\"', '"')


def source_problems():
    every_option = OTHER_OPTIONS.union(*OPTIONS.values())
    folders = "client", "docker", "docs", "node", "packaging", "proto", "schema"
    for path in [ROOT / "README.md", ROOT / "run", *(path for folder in folders for path in (ROOT / folder).rglob("*"))]:
        if not path.is_file() or path.parent.name in ("decisions", "man"):
            continue
        text = path.read_text(errors="ignore")
        if "flotilla " not in text and "--" not in text:
            continue
        if path.suffix in (".c", ".h"):
            text = strings_of(text)
            for name in set(re.findall(OPTION, text)) - every_option:
                yield f"{path.relative_to(ROOT)}: no command has the option --{name}"
        yield from (f"{path.relative_to(ROOT)}: {problem}" for problem in mention_problems(text))


for wrong in '"see `flotilla " "topic lisst`"', '"run flotilla node list"', '"flotilla topic list --lease 1s"', '"`consume --lease`"', '"flotillad --json"':
    assert list(mention_problems(strings_of(wrong))), f"the check accepts {wrong}"
sys.exit("\n".join(sorted({*help_problems(), *letter_problems(), *source_problems()})) or 0)
