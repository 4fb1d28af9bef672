#!/usr/bin/env python3
"""tutorial.py --build BUILD_DIR PAGE: follows a page of docs/tutorials as its reader would, with the page as the only source.

The fenced blocks of the page are:

  A file      Its first line is a comment with the file's path.
  `console`   Commands after "$ ", each followed by its output. Times and white space may differ, and a line "..." stands for any lines.
              A command that ends in "# keeps running" gets its own terminal, and Ctrl-C at the end.
  `text`      Lines that such commands have printed by now, in any order. They must not print one of them more often than the page does.

At the end, the services are killed, and get every order again. They must not repeat any work.

The pages use the default ports, so the commands run in their own network namespace. Those that download run before that."""
import argparse
import collections
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile

from compat.redelivery import await_idle, redeliver
from support.install import NotInstalled, needs_release
from support.tool import flotilla
from support.wait import attempts

TUTORIALS = pathlib.Path(__file__).resolve().parents[2] / "docs" / "tutorials"
FILE_NAME = re.compile(r"(?:#|//|<!--) ([\w./-]+\.\w+)(?: -->)?\n")
DOWNLOADS = re.compile(r"python3 -m venv |\S*pip install |mvn |npm ")
READ_ONLY = re.compile(r"flotilla (trace|queue list|queue dead list) ?")  # Repeated until the workers have caught up.
TIMES = re.compile(r"\d{4}-\d\d-\d\d[T ][\d:.]+Z?|\+?\b[\d.]+ ?m?s\b")
WORK = re.compile(r"^(?:mail|billing|stock|shipping)\b(?!: attempt).*", re.M)  # What the services print instead of working.
TIMEOUT_S = 300  # Only for a hang. A JVM can take a minute to start on a busy machine.


def blocks(page):
    """Returns the language and the text of each fenced block."""
    return re.findall(r"^```(\w+)\n(.*?)^```$", page.read_text(), re.M | re.S)


def commands(text):
    """Returns each command of a console block with its output."""
    return re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", text, re.M)


def lines(text):
    return [" ".join(TIMES.sub("TIME", line).split()) for line in text.splitlines() if line.strip()]


def matches(shown, output):
    pattern = "".join(r"(?:.*\n)*" if line == "..." else re.escape(line) + "\n" for line in lines(shown))
    return re.fullmatch(pattern, "".join(line + "\n" for line in lines(output))) is not None


def wait_for(is_expected, read, shown, patient=True):
    limit = {"timeout_s": TIMEOUT_S, "interval_s": 0.2} if patient else {"polls": 1}
    for _ in attempts(lambda: f"FAILED: the page shows\n{shown}\nbut the output is\n{output}", error=SystemExit, **limit):
        if is_expected(output := read()):
            return


def run(command, shown):
    def read():
        done = subprocess.run(["bash", "-o", "pipefail", "-c", command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=900)
        return done.stdout + (f"exit status {done.returncode}\n" if done.returncode != 0 else "")

    print("$", command, flush=True)
    wait_for(lambda output: matches(shown, output) and "exit status" not in output, read, shown, READ_ONLY.match(command))


class Terminal:
    """A command that keeps running."""

    def __init__(self, command):
        print("$", command, flush=True)
        self.command = command
        self.log = tempfile.NamedTemporaryFile()
        self.process = subprocess.Popen(["bash", "-c", "exec " + command], stdin=subprocess.DEVNULL, stdout=self.log,
                                        stderr=subprocess.STDOUT, env=dict(os.environ, PYTHONUNBUFFERED="1"))

    def read(self):
        output = pathlib.Path(self.log.name).read_text()
        if self.process.poll() is not None:
            sys.exit(f"FAILED: {self.process.args[-1]} has ended:\n{output}")
        return output

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.process.kill()


def prepare(page):
    for language, text in blocks(page):
        if name := FILE_NAME.match(text):
            pathlib.Path(name[1]).parent.mkdir(parents=True, exist_ok=True)
            pathlib.Path(name[1]).write_text(text)
        elif language == "console":
            for command, shown in commands(text):
                if DOWNLOADS.match(command):
                    run(command, shown)
        elif language != "text":
            sys.exit(f"FAILED: this block is neither a file nor a command, so nothing tests it:\n{text}")


def follow(page, terminals):
    printed = collections.Counter()

    def check_terminals():
        def is_expected(output):
            counts = collections.Counter(lines(output))
            return all(counts[line] == count for line, count in printed.items())

        wait_for(is_expected, lambda: "".join(terminal.read() for terminal in terminals), "\n".join(printed.elements()))

    for language, text in blocks(page):
        if language == "text":
            printed.update(line for line in lines(text) if line != "...")
            check_terminals()
        for command, shown in commands(text) if language == "console" else []:
            if command.endswith("# keeps running"):
                terminals.append(Terminal(command))
                wait_for(lambda output: matches(shown + "...", output), terminals[-1].read, shown)
            elif not DOWNLOADS.match(command):
                run(command, shown)
    if not printed:
        sys.exit("FAILED: the page shows no output of its services")
    check_terminals()


def crash_and_redrive(page, terminals):
    services = re.findall(r"(\w+)(?:: \{topic:| --topic) orders", page.read_text())
    await_idle(flotilla, [*services, "mail"])
    if len(services) < 2 or not WORK.search(terminals[-1].read()):
        sys.exit("FAILED: the last terminal must run at least two services")
    terminals[-1].process.kill()
    terminals[-1].process.wait()
    for queue in services:
        redeliver(flotilla, queue)
    mails = json.loads(flotilla("queue", "describe", "mail", "--json"))["published"]
    terminals[-1] = Terminal(terminals[-1].command)
    await_idle(flotilla, [*services, "mail"])
    if repeated := WORK.findall(terminals[-1].read()):
        sys.exit(f"FAILED: after a crash and a redrive, the services repeat {repeated}")
    if json.loads(flotilla("queue", "describe", "mail", "--json"))["published"] != mails:
        sys.exit("FAILED: after a crash and a redrive, the services send a mail again")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--build", required=True, type=os.path.abspath)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("page")
    options = parser.parse_args()
    page = TUTORIALS / options.page
    if options.isolated:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        terminals = []
        try:
            follow(page, terminals)
            crash_and_redrive(page, terminals)
        finally:
            for terminal in reversed(terminals):
                terminal.stop()
        print("the tutorial works")
        return 0

    try:
        needs_release(*re.search(r"(Python|Node|Java)\s([\d.]+)\sor\slater", page.read_text()).groups())
    except NotInstalled as reason:
        print("skipped:", reason)
        return 77
    isolate = ["unshare", "--net"] + (["--map-root-user"] if os.getuid() != 0 else [])
    if subprocess.run(isolate + ["true"]).returncode != 0:
        print("namespaces are not permitted here")
        return 77
    script = os.path.abspath(__file__)
    os.environ["PATH"] = options.build + ":" + os.environ["PATH"]
    os.environ["CHECKOUT"] = str(TUTORIALS.parents[1])
    os.environ.pop("FLOTILLA_BOOTSTRAP", None)
    os.environ.pop("FLOTILLA_HTTP", None)
    with tempfile.TemporaryDirectory(prefix="flotilla-tutorial-") as directory:
        os.chdir(directory)
        prepare(page)
        return subprocess.run(isolate + [sys.executable, script, "--build", options.build, "--isolated", options.page]).returncode


if __name__ == "__main__":
    sys.exit(main())
