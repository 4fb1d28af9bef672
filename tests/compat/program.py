"""Supports scenarios that are written once and control a small program for each client.

The program reads lines "ID COMMAND WORD...", runs them concurrently, and prints "ID ok WORD..." or "ID error TEXT"."""
import functools
import itertools
import queue
import re
import subprocess
import threading
import time
import traceback

from compat.secure import Failure, Process, check
from support.wait import attempts

TIMEOUT_S = 70
numbers = itertools.count()


until_timeout = functools.partial(attempts, timeout_s=TIMEOUT_S, interval_s=0, error=Failure)


def same(actual, expected):
    check(actual == expected, "got %.300s instead of %.300s" % (actual, expected))


def has(text, pattern):
    check(re.search(pattern, text), "no '%s' in: %s" % (pattern, text))


def fails(action, pattern):
    try:
        result = action()
    except Failure as failure:
        return has(str(failure), pattern)
    raise Failure("got %s instead of the error '%s'" % (result, pattern))


def passes(label, scenario, *arguments):
    """Runs a scenario, prints its verdict, and returns whether it passed."""
    start, reason = time.monotonic(), ""
    try:
        scenario(*arguments)
    except (Failure, subprocess.SubprocessError) as e:
        lines = [str(frame.lineno) for frame in traceback.extract_tb(e.__traceback__) if frame.filename.endswith("scenarios.py")]
        reason = " at scenarios.py:%s: %.900s" % (",".join(lines), e)
    print("%s %s %s (%.0f s)%s\n" % ("fail" if reason else "pass", label, scenario.__name__, time.monotonic() - start, reason),
          end="", flush=True)
    return not reason


class Program(Process):
    """Any thread may call()."""

    def __init__(self, name, command, environment):
        self.name, self.responses, self.lock = name, {}, threading.Lock()
        super().__init__(command, environment)

    def read(self):
        for line in self.process.stdout:
            number, _, response = line.partition(" ")
            if number in self.responses:
                self.responses.pop(number).put(response.split())
            else:
                self.lines.append(line)

    def call(self, *words):
        number = str(next(numbers))
        response = self.responses[number] = queue.SimpleQueue()
        with self.lock:
            print(number, *words, file=self.process.stdin, flush=True)
        try:
            verdict, *result = response.get(timeout=TIMEOUT_S)
        except queue.Empty:
            raise Failure("no response to %s: %s" % (words[0], self.messages())) from None
        check(verdict == "ok", "%s: %s" % (words[0], " ".join(result)))
        return result
