"""What the Python drivers share. See ../clients.py."""
import os
import threading
import traceback

LANES = range(3)
PACE_S = 0.2


def report(*words):
    os.write(1, " ".join(map(str, words)).replace("\n", " ").encode() + b"\n")


def end_process(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = end_process
