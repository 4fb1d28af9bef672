"""Send messages to Flotilla, and run workers for its queues.

The modules, from the bottom up:

    _errors    the exceptions
    _message   bodies and headers, to and from the JSON of the HTTP API
    _identity  the ids of messages, and the job that an id belongs to
    _settings  addresses, TLS and credentials
    _cluster   HTTP requests, failover and retries
    _batcher   concurrent calls that share a request
    _threads   the threads of the event loops and of blocking handlers
    _core      the operations, on an event loop of their own
    _sender    send, publish and request, in the blocking and the asyncio form
    _job       what a handler receives, and how it is called
    _worker    receiving, leases, outcomes and stopping
    _client    Client and AsyncClient
"""

from ._client import AsyncClient, Client
from ._errors import ApiError, Error, Reject, RequestFailed, RequestTimeout, Retry, Unavailable
from ._job import AsyncJob, Job
from ._message import Message, Reply, SendResult

__all__ = [
    "ApiError",
    "AsyncClient",
    "AsyncJob",
    "Client",
    "Error",
    "Job",
    "Message",
    "Reject",
    "Reply",
    "RequestFailed",
    "RequestTimeout",
    "Retry",
    "SendResult",
    "Unavailable",
]
