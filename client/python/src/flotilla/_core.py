"""The operations of the HTTP API, for both forms of the client.

They run on an event loop that executes no code of the application, so a handler that blocks its own thread or
event loop cannot delay the renewal of a lease.
"""

import asyncio
import math
import os
from collections.abc import Coroutine
from concurrent.futures import Future
from time import monotonic
from typing import Any
from urllib.parse import quote

from ._batcher import Batcher
from ._cluster import Call, Cluster
from ._errors import RequestFailed, RequestTimeout, Unavailable
from ._message import Json, Reply, SendResult, serialize
from ._settings import Settings
from ._threads import LoopThread

LONG_POLL_MS = 9000  # Below the API's limit of 10 s.
DEFAULT_RESULT_TTL = 3600
PARTITION_COUNT_TTL = 1
MAX_UNBATCHED_CALLS = 16  # Each needs a connection.


class Core:
    """Any thread may call `submit` and `close`. The coroutines must run through `submit`."""

    def __init__(self, settings: Settings) -> None:
        self.pid = os.getpid()
        self.settings = settings
        self._cluster = Cluster(settings)
        self._sends = Batcher(self._cluster, "messages")
        self._settlements = Batcher(self._cluster, "settlements")
        self._unbatched = asyncio.Semaphore(MAX_UNBATCHED_CALLS)
        self._partition_counts: dict[str, tuple[int, float]] = {}  # By topic, with the time of expiry.
        self._thread = LoopThread("flotilla")
        self.loop = self._thread.loop

    def submit[T](self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop)

    def close(self) -> Future[None]:
        closed = self.submit(self._cluster.close())
        closed.add_done_callback(lambda _: self._thread.close())
        return closed

    async def send(self, queue: str, record: Json) -> SendResult:
        item = record | {"idempotency_key": record["headers"]["message-id"]}
        return _result(record, await self._sends.call(self._queue_call(queue, "messages/batch", item)))

    async def publish(self, topic: str, record: Json) -> SendResult:
        # The node derives the partition from the record's key or else from the idempotency key. With a fixed
        # count, a retry reaches the partition that remembers the first attempt, even if the topic has grown.
        subject, path = f"topic {topic!r}", f"/v1/topics/{quote(topic, safe='')}"
        end = monotonic() + self.settings.deadline
        count, expiry = self._partition_counts.get(topic, (0, 0.0))
        if monotonic() >= expiry:
            count = (await self._call_unbatched(Call(subject, path)))["partitions"]
            self._partition_counts[topic] = count, monotonic() + PARTITION_COUNT_TTL
        content = serialize(record | {"partition_count": count})
        call = Call(subject, f"{path}/records", content, _idempotency_key(record))
        return _result(record, await self._call_unbatched(call, max(end - monotonic(), 0.001)))

    async def request(self, queue: str, record: Json, timeout: float) -> Reply:
        end = monotonic() + timeout
        key = _idempotency_key(record)
        del record["headers"]["message-id"]  # The node derives a request's id from the key and the user.
        body = record | {"result_ttl_ms": math.ceil(max(timeout, DEFAULT_RESULT_TTL) * 1000)}
        submission = self._queue_call(queue, "requests", body, key)
        result = await self._call_unbatched(submission, min(timeout, self.settings.deadline))
        duplicate = result["duplicate"]
        poll = Call(submission.subject, f"{result['url']}?wait_ms={LONG_POLL_MS}")
        try:
            while "reply" not in result:
                result = await self._cluster.call(poll, end - monotonic())
        except Unavailable as error:
            raise RequestTimeout(f"{poll.subject}: no reply within {timeout:g} s") from error
        reply = Reply(result["reply"], duplicate)
        if "reply-error" in reply.headers:
            raise RequestFailed(reply.headers["reply-error"])
        return reply

    async def reply(self, address: str, record: Json) -> None:
        await self._call_unbatched(self._queue_call(address, "messages", record))

    async def receive(self, queue: str, worker: str, limit: int, lease_ms: int | None) -> list[Json]:
        body = {"worker": worker, "limit": min(limit, 1000), "wait_ms": LONG_POLL_MS}
        if lease_ms is not None:
            body["lease_ms"] = lease_ms
        # A short deadline of the client would end each long poll.
        deadline = self.settings.deadline + LONG_POLL_MS / 1000
        return list(
            (await self._cluster.call(self._queue_call(queue, "receive", body), deadline))["messages"]
        )

    async def settle(self, queue: str, settlement: Json, deadline: float | None = None) -> None:
        await self._settlements.call(self._queue_call(queue, "settlements", settlement), deadline)

    async def release(self, queue: str, worker: str, deadline: float | None = None) -> None:
        await self._cluster.call(self._queue_call(queue, "release", {"worker": worker}), deadline)

    def _queue_call(
        self, queue: str, operation: str, body: Json, headers: dict[str, str] | None = None
    ) -> Call:
        path = f"/v1/queues/{quote(queue, safe='')}/{operation}"
        if self.settings.vhost is not None:
            path += f"?vhost={quote(self.settings.vhost, safe='')}"
        return Call(f"queue {queue!r}", path, serialize(body), headers or {})

    async def _call_unbatched(self, call: Call, deadline: float | None = None) -> Json:
        async def attempt() -> Json:
            async with self._unbatched:
                return await self._cluster.attempt(call)

        return await self._cluster.retry(call.subject, attempt, deadline)


def _result(record: Json, response: Json) -> SendResult:
    position = response.get("partition"), response.get("offset")
    return SendResult(record["headers"]["message-id"], response.get("duplicate", False), *position)


def _idempotency_key(record: Json) -> dict[str, str]:
    return {"Idempotency-Key": record["headers"]["message-id"]}
