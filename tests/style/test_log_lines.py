#!/usr/bin/env python3
"""Checks that docs/reference/log-messages.md lists exactly the messages that a node logs.

A message is the message argument of LOG, LOG_LIMITED or LOG_REJECTION in the sources. If that argument is
a variable, the strings assigned to it in the same file are used. Debug messages need no entry.

The API and `flotilla doctor --bundle` return the lines of all levels, and empty only the field `detail`. The layers
that handle messages and logins may therefore log other text only in the fields that are listed here."""
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
MESSAGE_AT = {"LOG": 2, "LOG_LIMITED": 5, "LOG_REJECTION": 1}
LITERAL = re.compile(r'"((?:[^"\\]|\\.)*)"')

CLIENT_LAYERS = "api", "frontend", "queue", "service", "session"
NAME_FIELDS = """action api client client_id condition consumer_group directory exchange group limit listener log log_level method
                 operation outcome partition peer pool protocol queue rule source stream target topic user vhost""".split()
# Add a file only if its text cannot cite a secret, or a message's body, key, subject, routing key or headers.
REVIEWED_FIELDS = {
    "reason": """frontend/common/admission.c frontend/common/connection.c frontend/common/connection_login.c frontend/common/http/http.c
                 frontend/common/prelogin.c frontend/kafka/groups/consumer_heartbeat.c frontend/kafka/connection/kafka_request.c
                 frontend/management/definitions.c frontend/native/dispatch.c queue/runtime_requests.c queue/stream/intake.c
                 service/discovery/auto_create.c service/webhooks/webhooks.c session/login/login_log.c""",
    "routes": "service/access/access_admin.c",
    "subject": "queue/move/move_advisory.c",
    "error": "queue/leader/served_queue.c",
    "": "service/removal/removal.c service/schemas/contract.c",  # The field's name is an argument.
}


def arguments(text, start):
    """Returns the top-level arguments of the call whose opening parenthesis precedes `start`."""
    parts, depth, begin, at = [], 0, start, start
    while True:
        c = text[at]
        if c == '"':
            at = LITERAL.match(text, at).end()
            continue
        if c in "([{":
            depth += 1
        elif c in ")]}":
            if depth == 0:
                return parts + [text[begin:at]]
            depth -= 1
        elif c == "," and depth == 0:
            parts.append(text[begin:at])
            begin = at + 1
        at += 1


def literals(text):
    """Returns the string literals in `text`, with adjacent literals concatenated."""
    return LITERAL.findall(re.sub(r'"\s*"', "", text))


def messages_of(argument, text):
    if '"' in argument:
        return literals(argument)
    name = re.match(r"\s*(\w+)", argument).group(1)
    set_to = r'\b%s\b[\w\[\]\s]*=\s*((?:"(?:[^"\\]|\\.)*"|[^;"])*);' % name
    return [m for value in re.findall(set_to, text) for m in literals(value)]


def passed_on(argument, text, at):
    """Returns True if the message is a parameter of the enclosing function. Such wrappers are not checked."""
    head = text[:at].rsplit("\n{", 1)[0].rsplit("\n\n", 1)[-1]
    return f"const char *{argument.strip()}" in head


def logged():
    """Returns {message: source location}, and the locations whose message could not be determined."""
    result, unresolved = {}, []
    for path in sorted((ROOT / "node").rglob("*.c")):
        text = path.read_text()
        for call in re.finditer(r"\b(%s)\(" % "|".join(MESSAGE_AT), text):
            parts = arguments(text, call.end())
            if any(part.strip() == "LOG_DEBUG" for part in parts):
                continue
            where = f"{path.relative_to(ROOT)}:{text.count(chr(10), 0, call.start()) + 1}"
            argument = parts[MESSAGE_AT[call.group(1)]]
            if passed_on(argument, text, call.start()):
                continue
            found = messages_of(argument, text)
            if not found:
                unresolved.append(where)
            for message in found:
                result.setdefault(message, where)
    return result, unresolved


def unreviewed_fields(name, text):
    """Yields a problem for each field of the file's log lines that could reveal a message or a secret."""
    for call in re.finditer(r"\b(%s)\(" % "|".join(MESSAGE_AT), text):
        fields, *values = arguments(text, call.end())[MESSAGE_AT[call[1]] + 1:]
        safe = ["detail=%s", "error=%s"] if any("error_name(" in value for value in values) else ["detail=%s"]
        for field in re.findall(r"\S*%[.*\d]*s", " ".join(literals(fields))):
            key = re.match(r"\w*", field)[0]
            if field not in safe and key not in NAME_FIELDS and name not in REVIEWED_FIELDS.get(key, "").split():
                yield f"node/{name}: log {field} as detail=%s with logger_quote, or list it in tests/style/test_log_lines.py"


def explained():
    text = (ROOT / "docs/reference/log-messages.md").read_text()
    rows = [line.split("|")[1] for line in text.splitlines() if line.startswith("| `")]
    return [entry for row in rows for entry in re.findall(r"`([^`]+)`", row)]


def covers(entry, message):
    """Returns True if the documented entry matches the message. An entry that ends in "..." matches by
    prefix."""
    return message.startswith(entry[:-3].rstrip()) if entry.endswith("...") else message == entry


def main():
    messages, problems = logged()
    problems = [f"{where}: cannot determine the message; define it in the same file" for where in problems]
    assert len(list(unreviewed_fields("new.c", r'LOG(l, LOG_DEBUG, "m", "queue=%s reason=\"%s\" key=%.*s detail=%s")'))) == 2
    for path in sorted(path for layer in CLIENT_LAYERS for path in (ROOT / "node" / layer).rglob("*.c")):
        problems += unreviewed_fields(str(path.relative_to(ROOT / "node")), path.read_text())
    entries = explained()
    problems += [f'{where}: "{m}" is not in the table of docs/reference/log-messages.md'
                 for m, where in messages.items() if not any(covers(e, m) for e in entries)]
    problems += [f"docs/reference/log-messages.md explains `{e}`, which no node logs"
                 for e in entries if not any(covers(e, m) for m in messages)]
    print("\n".join(problems) or f"{len(messages)} log lines, all explained")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
