"""Runs pipes in the background, and reads their output topics."""
import contextlib
import json
import subprocess

TIMEOUT_S = 120


class Process(contextlib.AbstractContextManager):
    def __init__(self, environment, *arguments):
        self.environment, self.arguments = environment, arguments
        self.start()

    def start(self):
        self.child = subprocess.Popen(["flotilla", *self.arguments], env=self.environment, stdout=subprocess.DEVNULL)

    def check_running(self):
        assert self.child.poll() is None, f"{self.arguments} exited with {self.child.returncode}"

    def kill(self):
        self.child.kill()
        self.child.wait()

    def restart(self):
        self.check_running()
        self.kill()
        self.start()

    def __exit__(self, *error):
        self.kill()


def read(c, topic, *options):
    return [json.loads(line) for line in c.tool("consume", topic, "--exit-at-end", "--json", *options).splitlines()]
