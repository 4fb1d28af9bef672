"""Gives each message an id that names no other message.

All queues of a topic see the same job.id, and producers can give different messages the same one. An id that
contains job.id is therefore replaced by a digest of the job, the destination and that id. TypeScript's
identity.ts computes the same digest, which must never change: a job's attempts can span an upgrade.
"""

import contextlib
import contextvars
import hashlib
import secrets
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal
from urllib.parse import parse_qs

from ._errors import ApiError
from ._message import Json, header_bytes, member_bytes, serialize

MAX_ID_LENGTH = 255
JOB_PREFIX = "flotilla-job:"  # A node drops the repetition of such an id, whatever its content.
RANDOM_PREFIX = 0xF107111A  # A node relies on such a UUID to be used by one call only.
TRACE_HEADERS = ("traceparent", "tracestate", "b3")


@dataclass(frozen=True)
class Destination:
    kind: Literal["queue", "topic"]
    name: str
    cluster: tuple[str | None, ...]
    """Distinguishes the clients of a handler that sends to several clusters or virtual hosts."""


@dataclass(eq=False)
class Attempt:
    """One attempt of a job, and the ids that it has used. Any thread may use it."""

    job_id: str
    scope: bytes
    """The same in all attempts of the job, and different for any other job."""
    is_running: bool = False
    _contents: dict[tuple[Destination, str], list[bytes]] = field(default_factory=dict)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Makes the client's own methods act for this job while its handler runs."""
        _current.set(self)
        _running[id(self.job_id)] = self
        self.is_running = True
        try:
            yield
        finally:
            self.is_running = False
            _running.pop(id(self.job_id), None)

    def join(self) -> None:
        """Extends `running` to the calling thread, because a new thread does not inherit the context."""
        if self.is_running:
            _current.set(self)

    def claim(self, destination: Destination, wanted: str, record: Json) -> Callable[[], object]:
        """Raises ApiError if the id names another message. Returns a function that frees the id again."""
        # No node compares the messages of a job, so their headers count here. A tracer changes its own.
        headers = record["headers"].items() if self.job_id in wanted else ()
        compared = sorted((name, value) for name, value in headers if name not in TRACE_HEADERS)
        content = _digest(serialize(record | {"headers": compared}))
        claims = self._contents.setdefault((destination, wanted), [])
        claims.append(content)
        if claims[0] != content:
            claims.remove(content)
            raise ApiError(
                f"{destination.kind} {destination.name!r}: this job has already sent a different message "
                f'with the id {wanted!r}; give each its own, such as f"{{job.id}}/1" and f"{{job.id}}/2"',
                422,
                "id_reused",
            )
        return lambda: claims.remove(content)


_current: contextvars.ContextVar[Attempt | None] = contextvars.ContextVar("flotilla job", default=None)
# By the address of job.id, for a thread that gets this object as an argument. An equal string proves nothing.
_running: dict[int, Attempt] = {}


def begin_attempt(vhost: str | None, queue: str, job_id: str, delivery: Json) -> Attempt:
    # Several services can share a dead-letter queue. An edit repairs a job, and does not make a new one.
    death = parse_qs((header_bytes(delivery, "flotilla-first-death") or b"").decode(errors="replace"))
    key, body = (
        member_bytes(delivery, member) if (was := header_bytes(delivery, header)) is None else was
        for member, header in (("key", "flotilla-was-key"), ("value", "flotilla-was-body"))
    )
    origin = death.get("queue", [queue])[0]
    return Attempt(job_id, _digest(vhost or "/", queue, origin, job_id, key or b"", body or b""))


def attempt_of_caller(wanted: str) -> Attempt | None:
    """Returns the attempt for which a client's method is called with this id, if any."""
    is_unique_object = len(wanted) > 1  # Python shares the strings of one character.
    attempt = (is_unique_object and _running.get(id(wanted))) or _current.get()
    # A task or a thread can outlive its job, and go on to other work.
    return attempt if attempt and (attempt.is_running or attempt.job_id in wanted) else None


def check_id(wanted: str | uuid.UUID) -> str:
    if not isinstance(wanted, str | uuid.UUID):
        raise TypeError(f"id must be a string or a UUID, but is {wanted!r}")
    if not wanted:
        raise ValueError("a message's id must not be empty")
    return str(wanted)


def random_id() -> str:
    # uuid8 itself would use the module random, which an application may seed.
    first = RANDOM_PREFIX << 16 | secrets.randbits(16)
    return str(uuid.uuid8(first, secrets.randbits(12), secrets.randbits(62)))


def message_id(wanted: str, destination: Destination, attempt: Attempt | None) -> str:
    """Returns an id that can be an HTTP header. Any id must work, because a job's id is another sender's."""
    if attempt and attempt.job_id in wanted:
        return JOB_PREFIX + _digest(attempt.scope, destination.kind, destination.name, wanted)[:16].hex()
    fits = len(wanted.encode()) <= MAX_ID_LENGTH and wanted.isprintable() and wanted == wanted.strip()
    if fits and not wanted.startswith(JOB_PREFIX):
        return wanted
    return hashlib.sha256(wanted.encode()).hexdigest()


def _digest(*parts: str | bytes) -> bytes:
    """Hashes each part with its length, so that no two lists have the same input."""
    digest = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        digest.update(len(data).to_bytes(4))
        digest.update(data)
    return digest.digest()
