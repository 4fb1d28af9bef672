"""The blocking and the asyncio form of the client."""

import asyncio
import concurrent.futures
import contextlib
import os
import signal
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any, Self, Unpack

from ._core import Core
from ._errors import Duration, milliseconds, seconds
from ._job import AsyncJob, Job
from ._sender import AsyncSender, BaseSender, Sender
from ._settings import Options, Settings
from ._threads import LoopThread
from ._worker import Registration, WorkerGroup

DEFAULT_GRACE = 25
MAX_LEASE_MS = 12 * 3600 * 1000
STOP_SIGNALS = [getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGBREAK") if hasattr(signal, name)]
# Python handles signals on the main thread, but a signal does not wake that thread on every system.
SIGNAL_POLL_INTERVAL = 0.2

_clients: weakref.WeakSet[BaseClient] = weakref.WeakSet()
_replaced_handlers: dict[int, Any] = {}  # By signal, while `run` is active.
_forking = threading.local()


class BaseClient(BaseSender):
    def __init__(self, urls: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        """Creates a client, which reads the environment and connects at its first use.

        `urls` are the HTTP addresses of some nodes. The default is FLOTILLA_HTTP, or else `flotilla dev`.
        """
        if unknown := options.keys() - Options.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {unknown.pop()!r}")
        self._urls, self._options = urls, options
        self._registrations: list[Registration] = []
        self._core: Core | None = None
        self._lock = threading.Lock()
        _clients.add(self)

    def worker[Handler: Callable[[Job], object] | Callable[[AsyncJob], object]](
        self, queue: str, *, concurrency: int = 1, timeout: Duration = 300, lease: Duration | None = None
    ) -> Callable[[Handler], Handler]:
        """Returns a decorator that makes a function the handler of a queue's jobs.

        A `def` runs on a thread and gets a Job. An `async def` runs as a task and gets an AsyncJob. Returning
        acknowledges the job, and the value answers a request. Reject makes the job a dead letter, and any
        other exception leads to a retry.

        At most `concurrency` jobs run at a time, each for at most `timeout`. `lease` replaces the queue's
        setting, and is the time after which the jobs of a crashed worker return.
        """
        if not isinstance(queue, str):
            raise TypeError('a worker needs the name of its queue, as in @app.worker("mail")')
        if not isinstance(concurrency, int):
            raise TypeError(f"concurrency must be an integer, but is {concurrency!r}")
        limit = seconds(timeout, "timeout")
        lease_ms = None if lease is None else milliseconds(lease, "lease")
        if concurrency < 1 or limit == 0:
            raise ValueError("concurrency and timeout must be positive")
        if lease_ms is not None and not 0 < lease_ms <= MAX_LEASE_MS:
            raise ValueError("a lease must last from 1 ms to 12 hours")

        def register(handler: Handler) -> Handler:
            self._registrations.append(Registration(queue, handler, concurrency, limit, lease_ms))
            return handler

        return register

    def _get_core(self) -> Core:
        with self._lock:
            if self._core is None or self._core.pid != os.getpid():  # A fork does not copy the core's thread.
                self._core = Core(Settings(self._urls, self._options))
            return self._core

    def _close(self) -> concurrent.futures.Future[None] | None:
        with self._lock:
            core, self._core = self._core, None
        return core.close() if core and core.pid == os.getpid() else None

    def _start(self, handler_loop: asyncio.AbstractEventLoop, grace: Duration) -> WorkerGroup:
        if not self._registrations:
            raise RuntimeError("the client has no workers; register one with @app.worker(QUEUE)")
        return WorkerGroup(self._get_core(), self._registrations, handler_loop, seconds(grace, "grace"))


class Client(BaseClient, Sender):
    """A client whose methods block. All threads of a process can share it."""

    def run(self, *, grace: Duration = DEFAULT_GRACE) -> None:
        """Runs the workers until SIGTERM or SIGINT, and then gives their jobs `grace` to finish.

        Raises ApiError if a queue or a right is missing at the start, or Unavailable if no node responds.
        """
        with self._workers(grace) as group, _stop_on_signals(group):
            while not concurrent.futures.wait([group.finished], SIGNAL_POLL_INTERVAL).done:
                pass

    @contextlib.contextmanager
    def running(self, *, grace: Duration = DEFAULT_GRACE) -> Iterator[None]:
        """Runs the workers in the background of a `with` block, and leaves the signals to the application."""
        with self._workers(grace) as group:
            group.started.result()
            if group.finished.done():
                group.finished.result()
            yield

    @contextlib.contextmanager
    def _workers(self, grace: Duration) -> Iterator[WorkerGroup]:
        with contextlib.closing(LoopThread("flotilla handlers")) as handlers:
            group = self._start(handlers.loop, grace)
            try:
                yield group
            finally:
                group.stop()
                group.finished.result()

    def close(self) -> None:
        """Closes the connections, after the workers have stopped. A later call opens new ones."""
        if closed := self._close():
            closed.result()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(BaseClient, AsyncSender):
    """A client for asyncio. Its `async def` handlers run on the event loop that runs the workers."""

    async def run(self, *, grace: Duration = DEFAULT_GRACE) -> None:
        """Runs the workers until SIGTERM, SIGINT or its cancellation. Otherwise it is like Client.run."""
        async with self._workers(grace) as (group, finished):
            with _stop_on_signals(group):
                while not finished.done():
                    await asyncio.wait([finished], timeout=SIGNAL_POLL_INTERVAL)

    @contextlib.asynccontextmanager
    async def running(self, *, grace: Duration = DEFAULT_GRACE) -> AsyncIterator[None]:
        """Runs the workers in the background of an `async with` block, such as a web server's lifespan."""
        async with self._workers(grace) as (group, finished):
            await asyncio.wrap_future(group.started)
            if group.finished.done():
                await finished
            yield

    @contextlib.asynccontextmanager
    async def _workers(self, grace: Duration) -> AsyncIterator[tuple[WorkerGroup, asyncio.Future[None]]]:
        group = self._start(asyncio.get_running_loop(), grace)
        finished = asyncio.wrap_future(group.finished)
        try:
            yield group, finished
        finally:
            group.stop()
            await asyncio.shield(finished)

    async def close(self) -> None:
        """Closes the connections, after the workers have stopped. A later call opens new ones."""
        if closed := self._close():
            await asyncio.wrap_future(closed)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def close_all_clients() -> None:
    """Makes each client read the environment again at its next use."""
    for client in list(_clients):
        if closed := client._close():
            closed.result()


@contextlib.contextmanager
def _stop_on_signals(group: WorkerGroup) -> Iterator[None]:
    # An event loop's add_signal_handler does not exist on Windows.
    previous: dict[int, Any] = {}
    if threading.current_thread() is threading.main_thread():
        previous = {number: signal.getsignal(number) or signal.SIG_DFL for number in STOP_SIGNALS}
    is_outermost = bool(previous) and not _replaced_handlers
    if is_outermost:
        _replaced_handlers.update(previous)
    _set_handlers(dict.fromkeys(previous, lambda *_: group.stop()))
    try:
        yield
    finally:
        _set_handlers(previous)
        if is_outermost:
            _replaced_handlers.clear()


def _set_handlers(handlers: dict[int, Any]) -> None:
    for number, handler in handlers.items():
        signal.signal(number, handler)


def _block_signals() -> None:
    # Python discards a signal that reaches a child before its handlers are restored.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_replaced_handlers))


def _unblock_signals() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _reset_child() -> None:
    """A forked child has neither the workers that a signal would stop, nor the threads that hold locks."""
    for client in _clients:
        client._lock = threading.Lock()
    _set_handlers(_replaced_handlers)
    _replaced_handlers.clear()
    _unblock_signals()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_child)
