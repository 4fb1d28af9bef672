"""Lets concurrent calls of a batch operation share HTTP requests. No call waits for a batch to fill."""

import asyncio
from collections import deque
from dataclasses import dataclass, field, replace

from ._cluster import Call, Cluster
from ._errors import ApiError
from ._message import Json

MAX_ITEMS = 1000
MAX_BYTES = 1 << 20
MAX_IN_FLIGHT = 4  # For each queue. With only one, a slow partition would hold up the renewal of leases.


@dataclass(frozen=True)
class _Item:
    content: bytes
    result: asyncio.Future[Json]


@dataclass
class _Lane:
    waiting: deque[_Item] = field(default_factory=deque)
    senders: int = 0
    has_fresh_sender: bool = False
    """A sender has been started but has not run yet, so it will also take the items that arrive now."""

    def take(self) -> list[_Item]:
        batch: list[_Item] = []
        size = 0
        while self.waiting and len(batch) < MAX_ITEMS:
            size += len(self.waiting[0].content)
            if batch and size > MAX_BYTES:
                break
            batch.append(self.waiting.popleft())
        return batch


class Batcher:
    def __init__(self, cluster: Cluster, member: str) -> None:
        """`member` is the name of the list in the operation's body."""
        self._cluster = cluster
        self._prefix = f'{{"{member}":['.encode()
        self._lanes: dict[str, _Lane] = {}

    async def call(self, call: Call, deadline: float | None = None) -> Json:
        """Sends the call's content as one item of a batch, with retries, and returns that item's result."""
        return await self._cluster.retry(call.subject, lambda: self._enqueue(call), deadline)

    def _enqueue(self, call: Call) -> asyncio.Future[Json]:
        assert call.content is not None
        item = _Item(call.content, asyncio.get_running_loop().create_future())
        lane = self._lanes.setdefault(call.path, _Lane())
        lane.waiting.append(item)
        if lane.senders < MAX_IN_FLIGHT and not lane.has_fresh_sender:
            lane.senders += 1
            lane.has_fresh_sender = True
            self._cluster.spawn(self._drain(call, lane))
        return item.result

    async def _drain(self, call: Call, lane: _Lane) -> None:
        lane.has_fresh_sender = False
        while lane.waiting:
            await self._send(call, lane.take())
        lane.senders -= 1
        if lane.senders == 0:
            del self._lanes[call.path]

    async def _send(self, call: Call, batch: list[_Item]) -> None:
        batch = [item for item in batch if not item.result.cancelled()]
        if not batch:
            return
        content = self._prefix + b",".join(item.content for item in batch) + b"]}"
        outcomes: list[Json | Exception]
        try:
            results = (await self._cluster.attempt(replace(call, content=content)))["results"]
            outcomes = [
                call.error(result["problem"]) if "problem" in result else result for result in results
            ]
        except Exception as error:
            if isinstance(error, ApiError) and error.status in (400, 413) and len(batch) > 1:
                # One malformed item fails the whole request, but must not fail the other callers.
                await self._send(call, batch[: len(batch) // 2])
                await self._send(call, batch[len(batch) // 2 :])
                return
            outcomes = [error] * len(batch)
        for item, outcome in zip(batch, outcomes, strict=True):
            if item.result.cancelled():
                continue
            if isinstance(outcome, Exception):
                item.result.set_exception(outcome)
            else:
                item.result.set_result(outcome)
