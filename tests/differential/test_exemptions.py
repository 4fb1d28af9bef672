#!/usr/bin/env python3
"""Tests that no exemption or repetition can hide a difference in messages."""
import importlib
import unittest
from pathlib import Path

from differential import differences
from differential.amqp import differences as amqp
from differential.lockstep.exemptions import Exemption, Messages, differing, is_published
from differential.lockstep.sequences import Pace, Run, confirm
from differential.lockstep.session import BaseSession

EVERYTHING = [Exemption(".*", "Anything.")]
HERE = Path(__file__).resolve().parent
REFERENCE = HERE.parents[1] / "docs" / "reference"


class Exemptions(unittest.TestCase):
    def test_count_differs_unless_exempt(self):
        observations = [{"count": count, "received": Messages("ab")} for count in (1, 2)]
        self.assertEqual([field.path for field in differing("state", *observations)], ["state.count"])
        self.assertFalse(differing("state", *observations, EVERYTHING))

    def test_lost_repeated_or_reordered_messages_are_never_exempt(self):
        for wrap in lambda value: value, lambda value: {"queue": value}, lambda value: [1, {"queue": value}]:
            for actual in *(wrap(Messages(bodies)) for bodies in ("", "a", "abb", "ba")), None, {"error": 1}:
                self.assertTrue(differing("state", wrap(Messages("ab")), actual, EVERYTHING), actual)

    def test_exemption_without_notice_is_rejected(self):
        self.assertRaises(ValueError, differing, "state", 1, 2, [Exemption(".*", "")])

    def test_reference_states_each_difference(self):
        differences.read_intended()
        pages = [("amqp", amqp.FEATURES), ("management-api", amqp.MANAGEMENT)]
        for protocol in (path.parent.name for path in HERE.glob("*/differences.py")):
            pages.append((protocol, getattr(importlib.import_module(f"differential.{protocol}.differences"), "KNOWN", [])))
        self.assertEqual([f"docs/reference/{page}.md must state: {row.notice}" for page, rows in pages for row in rows
                          if not is_published(row.notice, REFERENCE / f"{page}.md")], [])

    def test_row_of_kafka_table_covers_no_records(self):
        for field, is_covered in ("timestamp", True), ("value", False), ("offset", False):
            responses = [{"records": [{"batch": [{field: value}]}]} for value in (1, 2)]
            self.assertEqual(differences.Intended(*"*****").covers(*differences.compare("Fetch", "x", *responses, {})), is_covered)

    def test_row_of_kafka_table_covers_only_its_field(self):
        found = differences.compare("Fetch", "x", {"a": 1, "b": 1}, {"a": 2, "b": 2}, {})
        self.assertEqual([differences.Intended("*", "*", "a=*", "a=*", "Nothing").covers(d) for d in found], [True, False])


class Scripted(BaseSession):
    """Observes one word of its script after the other, and then keeps the last. "-" is no message, and "!" raises an exception."""

    def __init__(self, script, name):
        self.words, self.name = script.split(), name

    def observe(self):
        word = self.words.pop(0) if self.words[1:] else self.words[0]
        if word == "!":
            raise ConnectionError()
        return {self.name: Messages(word.strip("-"))}

    def close(self):
        pass


class Repetitions(unittest.TestCase):
    def start(self, original, flotilla, converge_s=0):
        return Run(Scripted, (original, flotilla), [["close", {}]], Pace(0, converge_s))

    def test_matching_repetition_excuses_only_the_original(self):
        for original, flotilla in ("ab", "ba"), ("ab", "-"), ("ab", "!"), ("a", "b"), ("ba", "ab"), ("!", "ab"):
            run = self.start(original, flotilla).finish()
            self.assertIs(confirm(run, lambda *_: self.start("ab", "ab")), None if flotilla == "ab" else run)

    def test_sequence_continues_only_after_a_difference_that_its_session_explains(self):
        class Explaining(Scripted):
            def explain(self, fields):
                return fields[0].actual == ["x"] and "known"

        for flotilla, known, step_count in ("x", {"known": 3}, 3), ("y", {}, 1), ("!", {}, 1):
            run = Run(Explaining, ("a", flotilla), [["close", {}]] * 3, Pace(0, 0)).finish()
            self.assertEqual((run.known, run.step_count, bool(run.fields)), (known, step_count, not known))

    def test_step_waits_for_late_brokers(self):
        run = self.start("- ab", "- - a ab", converge_s=600).finish()
        self.assertEqual((run.fields, run.message_count), ([], 2))


unittest.main()
