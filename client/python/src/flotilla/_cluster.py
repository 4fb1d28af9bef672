"""Sends HTTP requests to one node at a time, and moves to another node when that one fails."""

import asyncio
import contextlib
import logging
import random
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from time import monotonic

import httpx

from ._errors import ApiError, Error, Unavailable
from ._message import Json
from ._settings import Settings

log = logging.getLogger("flotilla")

# All in seconds.
PROBE_AFTER = 2.0  # A request that is pending for this long may be a long poll, or its node may be frozen.
PROBE_TIMEOUT = 2.0
RESPONSE_TIMEOUT = 15.0  # A node responds within 10 s, so the connection is broken.
SILENT_NODE_PENALTY = 15.0  # Another try at a silent node costs seconds, so the others come first.
ADDRESSES_MAX_AGE = 60.0
CHECK_MAX_AGE = 1.0  # After such a silence, another cluster may have taken over a learned address.
BACKOFF_MIN, BACKOFF_MAX = 0.05, 1.0

TRANSIENT_STATUSES = {408, 429, 500, 502, 503, 504}


class NoResponse(Exception):
    """A request has ended without a response, so its outcome is unknown."""


class ForeignNode(Exception):
    """A learned address leads elsewhere, as it can behind a mapped port."""


@dataclass(frozen=True)
class Call:
    subject: str
    """What the call is about, for error messages."""
    path: str
    content: bytes | None = None
    """The JSON of a POST. Without it, the call is a GET."""
    headers: Mapping[str, str] = field(default_factory=dict)

    def error(self, problem: Json) -> ApiError:
        detail = problem.get("detail") or problem.get("title")
        return ApiError(f"{self.subject}: {detail}", problem["status"], problem.get("code", ""))


@dataclass
class _Node:
    url: str
    failed_at: float = 0.0
    """The node with the lowest value is in use."""
    pending: dict[asyncio.Timeout, float] = field(default_factory=dict)
    """The timeout of each request in flight, with the time of its start."""
    is_watched: bool = False
    is_reachable: bool = True
    cluster: str | None = None
    """Only of a learned address: the founding id of the cluster that has advertised it."""
    checked_until: float = 0.0
    """Until then, a learned address is known to lead to that cluster."""
    check_lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def demote(self, penalty: float = 0.0) -> None:
        self.failed_at = max(self.failed_at, monotonic() + penalty)


class Cluster:
    """All methods run on one event loop."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._nodes = [_Node(url) for url in random.sample(settings.urls, len(settings.urls))]
        self._learn_at = 0.0
        self._tasks: set[asyncio.Task[None]] = set()
        # The bare transport has none of a client's cookies, proxies, redirects and log lines.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=32)
        self._http = httpx.AsyncHTTPTransport(verify=settings.tls, limits=limits)

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._http.aclose()

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Runs a task that `close` cancels."""
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def call(self, call: Call, deadline: float | None = None) -> Json:
        return await self.retry(call.subject, lambda: self.attempt(call), deadline)

    async def retry[T](
        self, subject: str, attempt: Callable[[], Awaitable[T]], deadline: float | None = None
    ) -> T:
        """Repeats `attempt` after transient failures, for `deadline` seconds. It must be idempotent."""
        deadline = self._settings.deadline if deadline is None else deadline
        backoff, may_log_in_again, reason = BACKOFF_MIN, True, f"no response from {self._current().url}"
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(deadline):
                while True:
                    node = self._current()
                    try:
                        return await attempt()
                    except NoResponse as error:
                        reason = str(error)
                    except ApiError as error:
                        reason = str(error).removeprefix(f"{subject}: ")
                        if error.status == 401 and may_log_in_again:
                            may_log_in_again = False
                        elif error.status == 429:  # Another node would have the same quota.
                            backoff = BACKOFF_MAX
                        elif error.status in TRANSIENT_STATUSES:
                            node.demote()
                        else:
                            raise
                    await asyncio.sleep(random.uniform(backoff / 2, backoff))
                    backoff = min(2 * backoff, BACKOFF_MAX)
        raise Unavailable(f"{subject}: no node completed the call within {deadline:.3g} s: {reason}")

    async def attempt(self, call: Call) -> Json:
        """Sends a call once. Raises ApiError or NoResponse."""
        node = self._current()
        if not node.is_watched:
            node.is_watched = True
            self.spawn(self._watch(node))
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT) as timeout:
                node.pending[timeout] = monotonic()
                try:
                    await self._check(node)
                    result = await self._exchange(node, call)
                    node.is_reachable = True
                    return result
                finally:
                    del node.pending[timeout]
        except ForeignNode as error:
            node.demote(SILENT_NODE_PENALTY)
            raise self._no_response(node, str(error)) from None
        except TimeoutError:
            node.demote(SILENT_NODE_PENALTY)
            raise self._no_response(node, "it is silent, stopping, or cut off from its cluster") from None
        except (httpx.TransportError, OSError) as error:
            node.demote()
            with contextlib.suppress(OSError):  # The certificate may have expired, and have a successor.
                self._settings.load_certificate()
            raise self._no_response(node, str(error) or type(error).__name__) from error

    def _current(self) -> _Node:
        return min(self._nodes, key=lambda node: node.failed_at)

    def _no_response(self, node: _Node, reason: str) -> NoResponse:
        if node.is_reachable:
            log.warning("no response from %s: %s", node.url, reason)
        node.is_reachable = False
        node.checked_until = 0.0
        self._learn_at = 0.0
        return NoResponse(f"{node.url}: {reason}")

    async def _exchange(self, node: _Node, call: Call) -> Json:
        headers = {"Content-Type": "application/json", **call.headers}
        if authorization := await self._settings.authorization():
            headers["Authorization"] = authorization.strip()
        request = httpx.Request(
            "GET" if call.content is None else "POST",
            node.url + call.path,
            content=call.content,
            headers=httpx.Headers(headers, encoding="utf-8"),
        )
        response = await self._http.handle_async_request(request)
        try:
            await response.aread()
        finally:
            await response.aclose()
        if monotonic() < node.checked_until:
            node.checked_until = monotonic() + CHECK_MAX_AGE
        if response.status_code == 204:
            return {}
        if response.status_code == 401:
            self._settings.discard_token()
        try:
            result: Json = response.json()
        except ValueError:  # The response is a proxy's, or that of another program.
            result = {"detail": f"{node.url} responded with {response.status_code}, and without JSON"}
        else:
            if response.is_success:
                return result
        raise call.error(result | {"status": response.status_code})

    async def _watch(self, node: _Node) -> None:
        """Probes a node while it has slow requests, and ends them if it fails."""
        try:
            while True:
                now = monotonic()
                is_slow = now - min(node.pending.values(), default=now) >= PROBE_AFTER
                if (is_slow or now >= self._learn_at) and not await self._probe(node) and is_slow:
                    for timeout in node.pending:
                        if not timeout.expired():
                            timeout.reschedule(0)
                if not node.pending:
                    return
                age = monotonic() - min(node.pending.values())
                await asyncio.sleep(PROBE_AFTER - age if age < PROBE_AFTER else PROBE_AFTER)
        finally:
            node.is_watched = False

    async def _check(self, node: _Node) -> None:
        """Raises ForeignNode if a learned address leads to another cluster."""
        if node.cluster is not None and monotonic() >= node.checked_until:
            async with node.check_lock:
                try:
                    if monotonic() >= node.checked_until:
                        await self._endpoints(node)
                except ApiError as error:
                    if error.status in TRANSIENT_STATUSES:
                        raise
                    # Another cluster's rejection must not end the call.
                    raise ForeignNode(f"cannot check its cluster: {error}") from error

    async def _endpoints(self, node: _Node) -> Json:
        """Returns a node's /v1/endpoints. Raises ForeignNode like `_check`."""
        endpoints = await self._exchange(node, Call("the nodes' addresses", "/v1/endpoints"))
        if "founding_id" not in endpoints:
            # A node of version 1.0 reveals it only as the start of its first topic's id, which needs a right.
            try:
                topic = await self._exchange(node, Call("the cluster's id", "/v1/topics/__consumer_offsets"))
                endpoints["founding_id"] = topic.get("id", "")[:16]
            except ApiError as error:
                if error.status in TRANSIENT_STATUSES:
                    raise
        if node.cluster is not None:
            is_same = endpoints.get("founding_id") == node.cluster
            node.checked_until = monotonic() + CHECK_MAX_AGE if is_same else 0.0
            if not is_same:
                raise ForeignNode("the cluster advertises this address, but it does not lead to that cluster")
        return endpoints

    async def _probe(self, node: _Node) -> bool:
        """Returns whether the node works, and learns the other nodes' addresses from it."""
        try:
            async with asyncio.timeout(PROBE_TIMEOUT):
                endpoints = await self._endpoints(node)
        except httpx.TransportError, OSError, ForeignNode:  # TimeoutError is an OSError.
            return False
        except Error:  # A rejection also proves that the node runs.
            return True
        if endpoints["ready"]:
            self._learn(node, endpoints["urls"], endpoints.get("founding_id"))
        return bool(endpoints["ready"])

    def _learn(self, source: _Node, urls: list[str], cluster: str | None) -> None:
        # Credentials that are meant for TLS must never be sent without it.
        allowed = "https://" if source.url.startswith("https://") else ("http://", "https://")
        learned = {source.url, *(url for url in urls if url.startswith(allowed))} if cluster else set()
        self._nodes = [
            node
            for node in self._nodes
            if node.cluster is None or (node.url in learned and node.cluster == cluster)
        ]
        new = list(learned - {node.url for node in self._nodes})
        random.shuffle(new)
        # The current node stays in use.
        self._nodes += [_Node(url, failed_at=monotonic(), cluster=cluster) for url in new]
        self._learn_at = monotonic() + ADDRESSES_MAX_AGE
