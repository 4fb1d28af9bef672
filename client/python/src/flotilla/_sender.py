"""send, publish and request, which clients and jobs share."""

import abc
import asyncio
import uuid
from collections.abc import Mapping
from concurrent.futures import Future
from typing import TypedDict, Unpack

from ._core import Core
from ._errors import Duration, milliseconds, seconds
from ._message import Json, Message, encode, message_id


class Envelope(TypedDict, total=False):
    """The keyword arguments that every kind of message takes."""

    id: str | uuid.UUID | None
    """The header message-id, by which the cluster drops a repetition. The default is a random UUID."""
    key: str | bytes | None
    """Selects the partition, and orders the messages of a queue that has order=key."""
    headers: Mapping[str, str] | None


class BaseSender(abc.ABC):
    """Encodes a message on the caller's thread, which may change the body afterwards, and submits it."""

    @abc.abstractmethod
    def _get_core(self) -> Core: ...

    def _outgoing_headers(self, given: Mapping[str, str], body: object) -> dict[str, str]:
        return dict(given)

    def _record(self, body: object, envelope: Envelope) -> Json:
        if unknown := envelope.keys() - Envelope.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {unknown.pop()!r}")
        headers = self._outgoing_headers(envelope.get("headers") or {}, body)
        if names := headers.keys() & {"message-id", "flotilla-dedup-id"}:
            raise ValueError(
                f"the header {names.pop()} could make different messages count as one; "
                "pass id= instead, or forward a job's headers with the job's own methods"
            )
        headers["message-id"] = message_id(envelope.get("id"))
        return encode(body, envelope.get("key"), headers)

    def _send(
        self, queue: str, body: object, delay: Duration | None, priority: int | None, envelope: Envelope
    ) -> Future[None]:
        record = self._record(body, envelope)
        if delay is not None:
            record["delay_ms"] = milliseconds(delay, "delay")
        if priority is not None:
            record["priority"] = priority
        core = self._get_core()
        return core.submit(core.send(queue, record))

    def _publish(self, topic: str, body: object, envelope: Envelope) -> Future[None]:
        core = self._get_core()
        return core.submit(core.publish(topic, self._record(body, envelope)))

    def _request(self, queue: str, body: object, timeout: Duration, envelope: Envelope) -> Future[Message]:
        core = self._get_core()
        return core.submit(core.request(queue, self._record(body, envelope), seconds(timeout, "timeout")))


class Sender(BaseSender):
    def send(
        self,
        queue: str,
        body: object,
        *,
        delay: Duration | None = None,
        priority: int | None = None,
        **envelope: Unpack[Envelope],
    ) -> None:
        """Sends a message to a queue, and returns when a majority of its replicas has stored it.

        Bytes and strings are sent as they are, and any other body as JSON. Raises ApiError or Unavailable.
        """
        self._send(queue, body, delay, priority, envelope).result()

    def publish(self, topic: str, body: object, **envelope: Unpack[Envelope]) -> None:
        """Appends a record to a topic, and thus to each attached queue. Otherwise it is like `send`."""
        self._publish(topic, body, envelope).result()

    def request(
        self, queue: str, body: object, *, timeout: Duration = 30, **envelope: Unpack[Envelope]
    ) -> Message:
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
    ) -> None:
        """Sends a message to a queue, and returns when a majority of its replicas has stored it.

        Bytes and strings are sent as they are, and any other body as JSON. Raises ApiError or Unavailable.
        """
        await asyncio.wrap_future(self._send(queue, body, delay, priority, envelope))

    async def publish(self, topic: str, body: object, **envelope: Unpack[Envelope]) -> None:
        """Appends a record to a topic, and thus to each attached queue. Otherwise it is like `send`."""
        await asyncio.wrap_future(self._publish(topic, body, envelope))

    async def request(
        self, queue: str, body: object, *, timeout: Duration = 30, **envelope: Unpack[Envelope]
    ) -> Message:
        """Sends a message like `send`, and returns the reply. Also raises RequestFailed or RequestTimeout."""
        return await asyncio.wrap_future(self._request(queue, body, timeout, envelope))
