"""The library's threads. All are daemons, so that a hung handler cannot prevent the process from exiting."""

import asyncio
import contextlib
import queue
import threading
from collections.abc import Callable


class LoopThread:
    """An event loop on a thread of its own."""

    def __init__(self, name: str) -> None:
        self.loop = asyncio.new_event_loop()
        self._is_stopped = False
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self.loop):  # Cancels the remaining tasks at its end.
            while not self._is_stopped:
                # asyncio raises these two out of the loop, but also gives them to the task's waiter.
                with contextlib.suppress(SystemExit, KeyboardInterrupt):
                    self.loop.run_forever()

    def _stop(self) -> None:
        self._is_stopped = True
        self.loop.stop()

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self._stop)


class ThreadPool:
    """Runs each function without delay, and reuses threads for the sake of thread-local connections.

    ThreadPoolExecutor does not serve here, because the interpreter joins its threads at the exit.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._functions: queue.SimpleQueue[Callable[[], Callable[[], None]] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)

    def submit(self, function: Callable[[], Callable[[], None]]) -> None:
        """`function` returns a callback, which runs when the thread counts as idle. Neither may raise."""
        self._functions.put(function)
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._run, name=self._name, daemon=True).start()

    def _run(self) -> None:
        while function := self._functions.get():
            report = function()
            self._idle.release()
            report()
        self._functions.put(None)  # For the next thread.

    def close(self) -> None:
        self._functions.put(None)
