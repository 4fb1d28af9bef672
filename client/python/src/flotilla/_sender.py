"""send, publish and request, which clients and jobs share."""

import abc
import asyncio
import functools
import uuid
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from typing import Literal, TypedDict, Unpack

from ._core import Core
from ._errors import ApiError, Duration, milliseconds, seconds
from ._identity import Attempt, Destination, attempt_of_caller, check_id, message_id, random_id
from ._message import Json, Reply, SendResult, encode


class Envelope(TypedDict, total=False):
    """The keyword arguments that every kind of message takes."""

    id: str | uuid.UUID | None
    """Lets the cluster drop a repetition. One that contains job.id belongs to that job. Default: a UUID."""
    key: str | bytes | None
    """Selects the partition, and orders the messages of a queue that has order=key."""
    headers: Mapping[str, str] | None


class BaseSender(abc.ABC):
    """Encodes a message on the caller's thread, which may change the body afterwards, and submits it."""

    @abc.abstractmethod
    def _get_core(self) -> Core: ...

    def _outgoing_headers(self, given: Mapping[str, str], body: object) -> dict[str, str]:
        return dict(given)

    def _attempt_for(self, wanted: str) -> Attempt | None:
        return attempt_of_caller(wanted)

    def _record(self, body: object, envelope: Envelope) -> Json:
        if unknown := envelope.keys() - Envelope.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {unknown.pop()!r}")
        headers = self._outgoing_headers(envelope.get("headers") or {}, body)
        if names := headers.keys() & {"message-id", "flotilla-dedup-id"}:
            raise ValueError(
                f"the header {names.pop()} could make different messages count as one; "
                "pass id= instead, or forward a job's headers with the job's own methods"
            )
        return encode(body, envelope.get("key"), headers)

    def _submit[T: (SendResult, Reply)](
        self,
        kind: Literal["queue", "topic"],
        name: str,
        record: Json,
        wanted: str | uuid.UUID | None,
        operation: Callable[[Core, str, Json], Awaitable[T]],
    ) -> Future[T]:
        """Gives the record its id, and starts the operation."""
        core: Core = self._get_core()
        free_id: Callable[[], object] | None = None
        if wanted is None:
            record["headers"]["message-id"] = random_id()
        else:
            text = check_id(wanted)
            attempt = self._attempt_for(text)
            vhost = (core.settings.vhost or "/") if kind == "queue" else None
            destination = Destination(kind, name, (vhost, *core.settings.urls))
            record["headers"]["message-id"] = message_id(text, destination, attempt)
            free_id = attempt.claim(destination, text, record) if attempt else None

        async def run() -> T:
            try:
                result = await operation(core, name, record)
            except ApiError:
                if free_id:  # The handler may send another message in place of a rejected one.
                    free_id()
                raise
            result.duplicate &= wanted is not None  # Only this call's own retry can repeat a random id.
            return result

        return core.submit(run())

    def _send(
        self, queue: str, body: object, delay: Duration | None, priority: int | None, envelope: Envelope
    ) -> Future[SendResult]:
        record = self._record(body, envelope)
        if delay is not None:
            record["delay_ms"] = milliseconds(delay, "delay")
        if priority is not None:
            record["priority"] = priority
        return self._submit("queue", queue, record, envelope.get("id"), Core.send)

    def _publish(self, topic: str, body: object, envelope: Envelope) -> Future[SendResult]:
        return self._submit("topic", topic, self._record(body, envelope), envelope.get("id"), Core.publish)

    def _request(self, queue: str, body: object, timeout: Duration, envelope: Envelope) -> Future[Reply]:
        request = functools.partial(Core.request, timeout=seconds(timeout, "timeout"))
        return self._submit("queue", queue, self._record(body, envelope), envelope.get("id"), request)


class Sender(BaseSender):
    def send(
        self,
        queue: str,
        body: object,
        *,
        delay: Duration | None = None,
        priority: int | None = None,
        **envelope: Unpack[Envelope],
    ) -> SendResult:
        """Sends a message to a queue, and returns when a majority of its replicas has stored it.

        Bytes and strings are sent as they are, and any other body as JSON. Raises ApiError or Unavailable.
        """
        return self._send(queue, body, delay, priority, envelope).result()

    def publish(self, topic: str, body: object, **envelope: Unpack[Envelope]) -> SendResult:
        """Appends a record to a topic, and thus to each attached queue. Otherwise it is like `send`."""
        return self._publish(topic, body, envelope).result()

    def request(
        self, queue: str, body: object, *, timeout: Duration = 30, **envelope: Unpack[Envelope]
    ) -> Reply:
        """Sends a message like `send`, and returns the reply. Also raises RequestFailed or RequestTimeout."""
        return self._request(queue, body, timeout, envelope).result()


class AsyncSender(BaseSender):
    async def send(
        self,
        queue: str,
        body: object,
        *,
        delay: Duration | None = None,
        priority: int | None = None,
        **envelope: Unpack[Envelope],
    ) -> SendResult:
        """Sends a message to a queue, and returns when a majority of its replicas has stored it.

        Bytes and strings are sent as they are, and any other body as JSON. Raises ApiError or Unavailable.
        """
        return await asyncio.wrap_future(self._send(queue, body, delay, priority, envelope))

    async def publish(self, topic: str, body: object, **envelope: Unpack[Envelope]) -> SendResult:
        """Appends a record to a topic, and thus to each attached queue. Otherwise it is like `send`."""
        return await asyncio.wrap_future(self._publish(topic, body, envelope))

    async def request(
        self, queue: str, body: object, *, timeout: Duration = 30, **envelope: Unpack[Envelope]
    ) -> Reply:
        """Sends a message like `send`, and returns the reply. Also raises RequestFailed or RequestTimeout."""
        return await asyncio.wrap_future(self._request(queue, body, timeout, envelope))
