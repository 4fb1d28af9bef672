"""Receives jobs, renews their leases, settles them, and stops. Everything here runs on the core's loop."""

import asyncio
import logging
import os
import socket
import traceback
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._core import Core
from ._errors import ApiError, Error, Reject, Retry, milliseconds
from ._job import AsyncJob, BaseJob, Execution, Job, Result, execute_in_loop, execute_in_thread, is_async
from ._message import Json, encode
from ._threads import ThreadPool

log = logging.getLogger("flotilla")

MAX_ERROR_BYTES = 1024  # The node keeps no more.
MAX_RETRY_DELAY = 12 * 3600  # The API's limit, in seconds.
MAX_HUNG_HANDLERS = 64  # Besides one for each slot.
PAUSE_AFTER_ERROR = 2.0
RELEASE_DEADLINE = 4.0  # With the default grace period, the worker ends within Kubernetes' 30 s.


@dataclass(frozen=True)
class Registration:
    queue: str
    handler: Callable[[Any], Any]
    concurrency: int
    timeout: float
    lease_ms: int | None


class TimeLimitExceeded(Exception):
    pass


class Worker:
    """Runs one handler for one queue."""

    def __init__(
        self, core: Core, registration: Registration, handler_loop: asyncio.AbstractEventLoop
    ) -> None:
        self._core = core
        self._registration = registration
        self._queue = registration.queue
        self._name = f"{socket.gethostname()[:64]}-{os.getpid()}-{uuid.uuid4().hex[:12]}"
        self._handler_loop = handler_loop
        self._threads = ThreadPool(f"flotilla {self._queue}")
        self._hung: set[Future[Result]] = set()
        self.jobs: set[asyncio.Task[None]] = set()

    async def check(self) -> None:
        """Raises an error for a missing queue or right. The name is new, so the call releases nothing."""
        await self._core.release(self._queue, self._name)

    async def receive(self) -> None:
        """Starts jobs until it is cancelled."""
        concurrency, lease_ms = self._registration.concurrency, self._registration.lease_ms
        while True:
            if len(self.jobs) >= concurrency:
                await asyncio.wait(self.jobs, return_when=asyncio.FIRST_COMPLETED)
                continue
            self._hung = {result for result in self._hung if not result.done()}
            if len(self._hung) > concurrency + MAX_HUNG_HANDLERS:
                raise Error(
                    f"queue {self._queue!r}: {len(self._hung)} handlers ignore their cancellation; "
                    "restart the process, and give their calls a timeout"
                )
            try:
                deliveries = await self._core.receive(
                    self._queue, self._name, concurrency - len(self.jobs), lease_ms
                )
            except Error as error:  # A worker outlasts an outage, an expired token and a recreated queue.
                log.error("cannot receive, and will try again: %s", error)
                await asyncio.sleep(PAUSE_AFTER_ERROR)
                continue
            for delivery in deliveries:
                task = asyncio.create_task(self._process(delivery))
                self.jobs.add(task)
                task.add_done_callback(self.jobs.discard)

    async def close(self) -> None:
        """Cancels the remaining jobs, and returns their messages to the queue without a failure."""
        await _cancel(list(self.jobs))
        self._threads.close()
        try:
            await self._core.release(self._queue, self._name, RELEASE_DEADLINE)
        except Error as error:
            log.warning("unfinished jobs will return when their leases end: %s", error)

    def _execute(self, delivery: Json) -> Execution:
        handler = self._registration.handler
        if is_async(handler):
            return execute_in_loop(self._handler_loop, handler, AsyncJob(self._core, self._queue, delivery))
        return execute_in_thread(self._threads, handler, Job(self._core, self._queue, delivery))

    async def _process(self, delivery: Json) -> None:
        execution = self._execute(delivery)
        job, timeout = execution.job, self._registration.timeout
        lease = asyncio.create_task(self._keep_lease(delivery))
        try:
            handler = asyncio.wrap_future(execution.result)
            try:
                either: list[asyncio.Future[Any]] = [handler, lease]
                await asyncio.wait(either, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            finally:
                if not handler.done():
                    execution.cancel()
                    self._hung.add(execution.result)
            if handler.done():
                result = handler.result()
            elif lease.done():
                log.warning("job %s of %s is cancelled, because its lease is lost", job.id, job.queue)
                return
            else:
                result = Result(error=TimeLimitExceeded(f"the job exceeded its time limit of {timeout:g} s"))
            settlement = await self._conclude(job, result)
            await self._core.settle(self._queue, {"receipt": delivery["receipt"], **settlement})
        except Error as error:
            log.warning("job %s may run again, because its outcome is not confirmed: %s", job.id, error)
        finally:
            lease.cancel()

    async def _keep_lease(self, delivery: Json) -> None:
        """Renews a lease, and returns when it is lost."""
        length = delivery["lease_ms"] / 1000
        renewal = {"receipt": delivery["receipt"], "outcome": "extend", "delay_ms": delivery["lease_ms"]}
        end = monotonic() + length
        while True:
            left = end - monotonic()
            await asyncio.sleep(max(left - length * 2 / 3, min(left, length / 10)))
            sent = monotonic()  # The node starts the new lease no earlier than this.
            if sent >= end:
                return
            try:
                await self._core.settle(self._queue, renewal, end - sent)
                end = sent + length
            except Error as error:
                if isinstance(error, ApiError) and error.code == "lease_lost":
                    return
                log.warning("cannot renew a lease: %s", error)

    async def _conclude(self, job: BaseJob, result: Result) -> Json:
        """Replies if the job is a request, and returns its settlement."""
        error = result.error
        if error is None:
            try:
                await self._reply(job, b"" if result.value is None else result.value, {})
                return {"outcome": "done"}
            except Exception as failure:
                error = failure

        raised, error = error, _decisive(error)
        is_deliberate = isinstance(error, Reject | Retry | TimeLimitExceeded)
        summary, stack = _describe(error, is_deliberate)
        is_final = isinstance(error, Reject) or job.attempts_left == 0
        log.log(
            logging.ERROR if is_final else logging.WARNING,
            "job %s of %s failed in attempt %d: %s",
            *(job.id, job.queue, job.attempt, summary),
            exc_info=None if is_deliberate and raised is error else raised,
        )
        if is_final:
            try:
                await self._reply(job, b"", {"reply-error": summary})
            except Error as failure:
                log.warning("cannot report the failure of job %s to its caller: %s", job.id, failure)
        settlement: Json = {
            "outcome": "dead" if isinstance(error, Reject) else "retry",
            "error": _clip(summary + stack),
        }
        if isinstance(error, Retry):
            settlement["delay_ms"] = milliseconds(min(error.after, MAX_RETRY_DELAY), "after")
        return settlement

    async def _reply(self, job: BaseJob, body: object, headers: dict[str, str]) -> None:
        if address := job.headers.get("reply-to"):
            try:
                await self._core.reply(address, encode(body, None, job._outgoing_headers(headers, body)))
            except ApiError as error:
                if error.status not in (404, 410):
                    raise
                log.info("the caller of job %s is gone: %s", job.id, error)


class WorkerGroup:
    """Runs a client's workers from their start to their end. Any thread may use it."""

    def __init__(
        self,
        core: Core,
        registrations: Sequence[Registration],
        handler_loop: asyncio.AbstractEventLoop,
        grace: float,
    ) -> None:
        self._loop = core.loop
        self._workers = [Worker(core, registration, handler_loop) for registration in registrations]
        self._grace = grace
        self._stop, self._hurry = asyncio.Event(), asyncio.Event()
        self.started: Future[None] = Future()
        """Completes when the workers are receiving, or have ended. Only `finished` has the error."""
        self.started.set_running_or_notify_cancel()  # A cancelled waiter must not cancel it.
        self.finished = core.submit(self._run())
        self.finished.add_done_callback(
            lambda _: None if self.started.done() else self.started.set_result(None)
        )

    def stop(self) -> None:
        """Stops receiving. A second call ends the grace period. It is safe in a signal handler."""
        if not self.finished.done():
            self._loop.call_soon_threadsafe(
                lambda: (self._hurry if self._stop.is_set() else self._stop).set()
            )

    async def _run(self) -> None:
        await _until(self._stop, [asyncio.create_task(worker.check()) for worker in self._workers])
        if self._stop.is_set():
            return
        self.started.set_result(None)
        try:
            await _until(self._stop, [asyncio.create_task(worker.receive()) for worker in self._workers])
        finally:
            await asyncio.gather(*(self._finish(worker) for worker in self._workers))

    async def _finish(self, worker: Worker) -> None:
        if worker.jobs:
            log.info("waiting up to %g s for %d jobs", self._grace, len(worker.jobs))
            await _until(
                self._hurry, [asyncio.create_task(asyncio.wait(set(worker.jobs), timeout=self._grace))]
            )
        await worker.close()


async def _until(event: asyncio.Event, tasks: Sequence[asyncio.Task[Any]]) -> None:
    """Runs the tasks until all have ended, one has failed, or the event is set, and cancels the others."""
    interruption, work = asyncio.create_task(event.wait()), asyncio.gather(*tasks)
    work.add_done_callback(lambda _: work.cancelled() or work.exception())  # Marks it as retrieved.
    try:
        either: list[asyncio.Future[Any]] = [interruption, work]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if work.done():
            work.result()
    finally:
        await _cancel([interruption, *tasks])


async def _cancel(tasks: Sequence[asyncio.Task[Any]]) -> None:
    # The HTTP library can absorb a cancellation that arrives while it connects, so this repeats it.
    while pending := [task for task in tasks if task.cancel()]:
        await asyncio.wait(pending, timeout=0.1)


def _decisive(error: BaseException) -> BaseException:
    """Returns the member of a group that decides the outcome: a Reject, the longest Retry, or the first."""
    if not isinstance(error, BaseExceptionGroup):
        return error
    return max(
        map(_decisive, error.exceptions),
        key=lambda each: (isinstance(each, Reject), each.after if isinstance(each, Retry) else -1),
    )


def _describe(error: BaseException, is_deliberate: bool) -> tuple[str, str]:
    """Returns an error's text and stack. The innermost frame comes first, because the end may be cut off."""
    details = traceback.TracebackException.from_exception(error, lookup_lines=False)
    if is_deliberate:
        return _clip(str(details) or type(error).__name__), ""
    frames = [
        frame for frame in details.stack if os.path.dirname(frame.filename) != os.path.dirname(__file__)
    ]
    stack = "".join(f"\n  at {frame.name} ({frame.filename}:{frame.lineno})" for frame in reversed(frames))
    return _clip(f"{type(error).__name__}: {details}"), stack


def _clip(text: str) -> str:
    """Makes any text acceptable to the API."""
    return text.replace("\0", "?").encode(errors="replace")[:MAX_ERROR_BYTES].decode(errors="ignore")
