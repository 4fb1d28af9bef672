"""What a handler receives, and how it is called."""

import asyncio
import contextlib
import contextvars
import inspect
import os
import re
import threading
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from ._core import Core
from ._identity import TRACE_HEADERS, Attempt, begin_attempt
from ._message import Json, Message, SendResult
from ._sender import AsyncSender, BaseSender, Sender
from ._threads import ThreadPool

# These identify, route or schedule one message. A handler may well choose the lifetime that its job has.
OWN_HEADER = re.compile(r"message-id$|reply-to$|flotilla-(?!ttl$)")
BODY_HEADERS = {"content-type", "content-encoding"}


class BaseJob(Message, BaseSender):
    queue: str
    attempt: int
    """1 at first, and one more after each failure."""
    attempts_left: int | None
    """The attempts that follow if this one fails, or None if the queue has no limit."""

    def __init__(self, core: Core, queue: str, delivery: Json) -> None:
        super().__init__(delivery)
        self._core = core
        self.queue = queue
        # A queue that is created again or restored reuses positions, but not their timestamps.
        timestamp = delivery.get("first_timestamp_ms", delivery["timestamp_ms"])
        position = f"{queue}:{delivery['partition']}:{delivery['offset']}:{timestamp}"
        job_id = self.headers.get("message-id") or self.headers.get("flotilla-first-position")
        self._attempt = begin_attempt(core.settings.vhost, queue, job_id or position, delivery)
        self.attempt = delivery["failures"] + 1
        self.attempts_left = delivery.get("attempts_left")

    @property
    def id(self) -> str:
        """The same in each attempt and after a redrive: the header message-id, or else the first position."""
        self._attempt.join()
        return self._attempt.job_id

    def _attempt_for(self, wanted: str) -> Attempt:
        return self._attempt

    def _get_core(self) -> Core:
        if self._core.pid != os.getpid():  # A fork does not copy the core's thread.
            self._core = Core(self._core.settings)
        return self._core

    def _outgoing_headers(self, given: Mapping[str, str], body: object) -> dict[str, str]:
        """Adds the inherited headers, and omits the copied ones that are true only of the job's message."""
        copied = {name for name in self.headers if given.get(name) == self.headers[name]}
        if omitted := set(filter(OWN_HEADER.match, copied)):
            data = body.encode() if isinstance(body, str) else body
            is_same_body = isinstance(data, bytes) and data == self.body
            omitted |= copied & {"flotilla-ttl", *(() if is_same_body else BODY_HEADERS)}
        traces = {name: self.headers[name] for name in TRACE_HEADERS if name in self.headers}
        kept = {name: value for name, value in given.items() if name not in omitted}
        return {"correlation-id": self.headers.get("correlation-id", self.id), **traces, **kept}


class Job(BaseJob, Sender):
    """The argument of a `def` handler. The messages that it sends inherit its correlation and trace ids."""

    cancelled: threading.Event
    """Set when the lease is lost, the time is up, or the worker stops waiting. The result is then ignored."""

    def __init__(self, core: Core, queue: str, delivery: Json) -> None:
        super().__init__(core, queue, delivery)
        self.cancelled = threading.Event()


class AsyncJob(BaseJob, AsyncSender):
    """The argument of an `async def` handler. It is like Job, with methods to await."""

    cancelled: asyncio.Event
    """Set like that of a Job, just before the handler's task is cancelled."""

    def __init__(self, core: Core, queue: str, delivery: Json) -> None:
        super().__init__(core, queue, delivery)
        self.cancelled = asyncio.Event()


@dataclass(frozen=True)
class Result:
    value: object = None
    error: BaseException | None = None


@dataclass(frozen=True)
class Execution:
    """One call of a handler. Any thread may use it."""

    job: BaseJob
    result: Future[Result]
    """Completes when the handler has really ended, which can be long after `cancel`."""
    cancel: Callable[[], None]


def is_async(handler: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(type(handler).__call__)


def execute_in_thread(pool: ThreadPool, handler: Callable[[Job], object], job: Job) -> Execution:
    future: Future[Result] = Future()

    def handle() -> object:
        with job._attempt.running():
            return handler(job)

    def call() -> Callable[[], None]:
        try:
            result = _returned(contextvars.Context().run(handle))
        except BaseException as error:  # Even sys.exit() ends only the job.
            result = Result(error=error)
        return lambda: future.set_result(result)

    pool.submit(call)
    return Execution(job, future, job.cancelled.set)


def execute_in_loop(
    loop: asyncio.AbstractEventLoop, handler: Callable[[AsyncJob], Awaitable[object]], job: AsyncJob
) -> Execution:
    future: Future[Result] = Future()
    task: asyncio.Task[Result]

    async def call() -> Result:
        try:
            with job._attempt.running():
                return _returned(await handler(job))
        except BaseException as error:
            return Result(error=error)

    def start() -> None:
        nonlocal task
        task = loop.create_task(call(), name=f"flotilla job {job.id}")
        task.add_done_callback(lambda _: future.set_result(Result() if task.cancelled() else task.result()))

    def cancel() -> None:
        job.cancelled.set()
        task.cancel()

    def cancel_from_any_thread() -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed, and has cancelled its tasks.
            loop.call_soon_threadsafe(cancel)

    loop.call_soon_threadsafe(start)
    return Execution(job, future, cancel_from_any_thread)


def _returned(value: object) -> Result:
    if inspect.isawaitable(value) or inspect.isgenerator(value) or inspect.isasyncgen(value):
        # Acknowledging the job would lose it silently.
        raise TypeError(f"the handler returned a {type(value).__name__} that never ran; is an await missing?")
    return Result(None if isinstance(value, SendResult) else value)  # `return job.send(...)` has no reply.
