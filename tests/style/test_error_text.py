#!/usr/bin/env python3
"""Checks that no code decides by the text of an error, and that a failure is reported as struct error (proto/error.h).

Code may compare two messages with each other, for example to log a repeated one only once."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

# The text of an error is the result of error_describe, or a variable or field whose name ends in one of these words.
WORDS = r"(?:error|message|reason|problem|detail|failure|why|cause|advice)"
TEXT = re.compile(rf"error_describe\(.*|(?:.*[.>])?(?:[a-z_]+_)?{WORDS}(?:(?:\.|->|_)text)?")
CONSTANT = re.compile(r'".*|[A-Z][A-Z_0-9]+|error_text\(.*')
SEARCH = re.compile(r"\b(strstr|strcasestr|memmem|sscanf|fnmatch|regexec|strto[ul]+)\(")
COMPARISON = re.compile(r"\b(strn?(?:case)?cmp|memcmp|\w*(?:equals|starts_with|ends_with|has_prefix|has_suffix))\(")
SCRIPT_SEARCH = re.compile(rf"(?i)\b{WORDS}\)?\??\.(?:includes|startsWith|endsWith|match|indexOf|search)\(|\.test\([\w.?]*\b{WORDS}\)")
BUFFER_PARAMETER = re.compile(rf"(?<!const )char \*(?:\w+_)?{WORDS},\s+size_t (?:\w+_)?size\b")

# These files read text that is not one of our errors. Each has the number of its searches, and the reason.
FOREIGN_TEXT = {
    "client/cli/pipe/value.c": (1, "jq quotes the input in its errors"),
    "node/frontend/common/api/operation_match.c": (1, "Jansson quotes the input in its errors"),
    "node/security/oidc.c": (2, "the field `error` of OAuth is a code"),
}
# The C library's ABI has a buffer and its size (decision 66), and so have the functions that stand in for one of its calls.
BUFFER_USERS = (
    "client/include/", "client/api/", "client/examples/", "client/core/base/options.c",
    "client/context/profile.", "client/cli/base/connect_profile.", "client/cli/bench/load.",
    "client/cli/migrate/kafka/scram_login.c",  # A callback of librdkafka.
    "node/monitor/limit_gauges.",  # It edits the message of an alert.
)

FORMER_MISTAKES = [
    'if (strstr(detail, "webhook") != NULL)',
    'strncmp(error.reason, "expected a", 10) != 0',
    "strcmp(message, error_text(status)) != 0",
    'sscanf(result->error_message, "%ld %ld", &offset, &mark)',
    "strcasestr(error_describe(&r->error),\n word)",
]
HARMLESS = ["strcmp(slot->failure, message) == 0", 'strcmp(key, "message") == 0', 'strncmp(message->subject, "$JS", 3)']


def arguments(source, start):
    """Returns the arguments of the call whose opening parenthesis ends at `start`."""
    found, depth, begin = [], 0, start
    for token in re.compile(r'"(?:[^"\\]|\\.)*"|\'(?:[^\'\\]|\\.)\'|[(),]').finditer(source, start):
        if token[0] in ",)" and depth == 0:
            found.append(source[begin:token.start()].strip())
            begin = token.end()
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if depth < 0:
            break
    return found


def decisions(source):
    """Yields the position of each call that searches the text of an error, or compares it with a constant."""
    for call in SEARCH.finditer(source):
        if any(TEXT.fullmatch(argument) for argument in arguments(source, call.end())[:2]):
            yield call.start()
    for call in COMPARISON.finditer(source):
        given = arguments(source, call.end())[:2]
        if any(map(TEXT.fullmatch, given)) and any(map(CONSTANT.fullmatch, given)):
            yield call.start()


def findings():
    for text in FORMER_MISTAKES + HARMLESS:
        if bool(list(decisions(text))) != (text in FORMER_MISTAKES):
            yield f"the patterns misjudge: {text}"

    for path in sorted(p for folder in ("node", "client", "proto", "schema") for p in (ROOT / folder).rglob("*")):
        if path.suffix not in (".c", ".cc", ".h", ".js"):
            continue
        name, source = str(path.relative_to(ROOT)), path.read_text()
        found = [m.start() for m in SCRIPT_SEARCH.finditer(source)] if path.suffix == ".js" else list(decisions(source))

        def place(position):
            return f"{name}:{source.count(chr(10), 0, position) + 1}"

        if name not in FOREIGN_TEXT:
            yield from (f"{place(at)}: decides by the text of an error; use its code or add a field" for at in found)
        elif len(found) != FOREIGN_TEXT[name][0]:
            yield f"{name}: has {len(found)} searches, and FOREIGN_TEXT lists {FOREIGN_TEXT[name][0]}"
        if not name.startswith(BUFFER_USERS):
            yield from (f"{place(m.start())}: pass a struct error instead of a buffer" for m in BUFFER_PARAMETER.finditer(source))


sys.exit("\n".join(findings()) or None)
