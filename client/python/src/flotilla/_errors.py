"""The exceptions that the library raises, and those that a handler raises to choose its job's outcome."""

from datetime import timedelta

type Duration = float | timedelta
"""A number is in seconds."""


def seconds(duration: Duration, name: str) -> float:
    """`name` is the argument's, for the error."""
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, but is {duration!r}")
    if not 0 <= value < float("inf"):
        raise ValueError(f"{name} must be finite and not negative, but is {duration!r}")
    return value


def milliseconds(duration: Duration, name: str) -> int:
    return round(seconds(duration, name) * 1000)


class Error(Exception):
    """The base of the library's errors."""


class ApiError(Error):
    """The cluster has rejected a call. `code` is stable, such as "unknown_queue", and `status` is HTTP's."""

    def __init__(self, message: str, status: int, code: str) -> None:
        super().__init__(message, status, code)  # Pickling needs all arguments.
        self.status = status
        self.code = code

    def __str__(self) -> str:
        return str(self.args[0])


class Unavailable(Error):
    """No node has completed a call before the deadline. The call may have had its effect nevertheless."""


class RequestFailed(Error):
    """The worker has rejected a request, or has failed in the last attempt."""


class RequestTimeout(Error, TimeoutError):
    """A request has had no reply in time. A worker may still process it."""


class Reject(Exception):
    """Raise this in a handler to make the job a dead letter now. The text becomes the dead letter's error."""


class Retry(Exception):
    """Raise this in a handler to repeat the job after the given delay. The attempt counts as failed."""

    def __init__(self, after: Duration, reason: str = "the handler asked for a retry") -> None:
        super().__init__(after, reason)
        self.after = seconds(after, "after")
        self.reason = reason

    def __str__(self) -> str:
        return self.reason
