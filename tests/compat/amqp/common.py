"""The code that the Python programs share. harness.py describes their input and output."""
import itertools
import os
import time
import traceback

URLS = os.environ["AMQP_URL"].split(",")
TIMEOUT_S = 60
_numbers = itertools.count()


def new_name():
    return "%s-%d" % (os.environ["COMPAT_PREFIX"], next(_numbers))


def expect(actual, wanted):
    assert actual == wanted, "got %.300r instead of %.300r" % (actual, wanted)


def wait_for(condition, what, pause=time.sleep):
    """Returns the first true value of condition()."""
    end = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < end, "timed out waiting for " + what
        pause(0.02)
    return value


def run_features(find_test):
    """Runs and reports each wanted feature. find_test returns the function with a given name."""
    for feature in os.environ["COMPAT_FEATURES"].split():
        try:
            find_test("test_" + feature.replace("-", "_"))()
            print("pass", feature, flush=True)
        except Exception as e:
            lines = [str(frame.lineno) for frame in traceback.extract_tb(e.__traceback__) if frame.name.startswith("test_")]
            print("fail", feature, "line %s: %r" % (",".join(lines), e), flush=True)
