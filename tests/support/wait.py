"""Polls until something happens. A timeout only ends a test that hangs, so it must be enough for a busy machine.

Every function takes the keyword arguments of attempts()."""
import functools
import itertools
import time


def attempts(what="", *, timeout_s=30, interval_s=0.05, polls=None, error=AssertionError, sleep=time.sleep):
    """Yields at once, and again after each interval. Raises error(text) unless the caller leaves the loop in time.

    `what` is added to the text. It may be a function, which is called only after the timeout. With `polls`, the limit is that
    number of attempts instead of `timeout_s`, so a busy machine gets more time."""
    deadline = time.monotonic() + timeout_s
    for count in itertools.count(1):
        yield
        if count >= polls if polls else time.monotonic() >= deadline:
            limit = f"{polls} attempts" if polls else f"{timeout_s} s"
            detail = what() if callable(what) else what
            raise error(f"timed out after {limit}: {detail}" if detail else f"timed out after {limit}")
        sleep(interval_s)


def wait_for_result(read, is_expected, what="", *, ignore=(), error=AssertionError, **limits):
    """Returns the first result of read() that is expected. An exception of the types in `ignore` counts as another result."""
    def describe():
        goal = what() if callable(what) else what
        return f"{goal} (the last result was {result!r:.2000})".lstrip()

    def fail(text):
        raise error(text) from result if isinstance(result, Exception) else None

    for _ in attempts(describe, error=fail, **limits):
        try:
            if is_expected(result := read()):
                return result
        except ignore as exception:
            result = exception


def wait_until(condition, what="", **options):
    """Returns the first true result of condition()."""
    return wait_for_result(condition, bool, what, **options)


def wait_for_value(read, expected, **options):
    wait_for_result(read, lambda result: result == expected, f"expected {expected!r}", **options)


def retry(action, ignore, **limits):
    """Returns the result of the first call of action() that raises no exception of the types in `ignore`."""
    return wait_for_result(action, lambda _: True, ignore=ignore, **limits)


def waiter(**defaults):
    """Returns wait_until with other defaults, for a file whose waits share a timeout."""
    return functools.partial(wait_until, **defaults)
