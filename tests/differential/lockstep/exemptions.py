"""Compares observations. All differential tests decide here what may differ."""
import itertools
import re
from typing import NamedTuple


class Messages(list):
    """Messages that a client has received, or that a broker stores, in order. No exemption applies to them."""


class Exemption(NamedTuple):
    """Observations that may differ. `paths` is a regular expression, and `notice` states what an application would notice."""
    paths: str
    notice: str


class KnownDifference(NamedTuple):
    """An input for which other messages arrive. A sequence cannot continue after it, and begins again with its remaining steps
    (BaseSession.explain), or leaves it out (BaseSession.avoids).

    It cannot be hidden: the tests fail unless the protocol's reference page contains `notice`, and `steps` still show it."""
    notice: str
    steps: list

    def __hash__(self):
        return hash(self.notice)


class Field(NamedTuple):
    path: str
    expected: object
    actual: object
    has_messages: bool


def messages_in(value):
    """Returns the Messages of an observation that are not empty."""
    if isinstance(value, Messages):
        return [value] if value else []
    items = value.values() if isinstance(value, dict) else value if isinstance(value, (list, tuple)) else ()
    return [messages for item in items for messages in messages_in(item)]


def _fields(path, expected, actual):
    types = {type(expected), type(actual)} - {type(None)}
    if expected == actual:
        return
    if types == {Messages}:
        expected, actual = expected or [], actual or []
        for i, (a, b) in enumerate(itertools.zip_longest(expected, actual)):
            if a != b:
                yield Field("%s.%d" % (path, i), expected[i:], actual[i:], True)
                break
    elif types == {dict} and ("error" in (expected or {})) == ("error" in (actual or {})):
        expected, actual = expected or {}, actual or {}
        for name in sorted(expected.keys() | actual.keys()):
            yield from _fields("%s.%s" % (path, name), expected.get(name), actual.get(name))
    else:
        yield Field(path, expected, actual, messages_in(expected) != messages_in(actual))


def differing(path, expected, actual, exemptions=()):
    """Returns the fields that differ and are not exempt, with those that have messages first."""
    if not all(exemption.notice for exemption in exemptions):
        raise ValueError("an exemption must state what an application would notice")
    fields = [field for field in _fields(path, expected, actual)
              if field.has_messages or not any(re.fullmatch(exemption.paths, field.path) for exemption in exemptions)]
    return sorted(fields, key=lambda field: not field.has_messages)


def is_published(notice, page):
    return notice in " ".join(page.read_text().replace("`", "").split())
