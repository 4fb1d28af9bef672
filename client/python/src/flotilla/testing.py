"""A node for an application's tests. With pytest, use the fixture `flotilla_dev`."""

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Mapping
from typing import Self
from urllib.parse import quote

import httpx

from ._errors import Duration, Error, seconds
from ._message import Message
from ._settings import File


class DevNode:
    """Runs `flotilla dev` on free ports, with the topics and queues of a definitions file, until `close`."""

    url: str
    """The address for a Client."""
    addresses: Mapping[str, str]
    """The address of each protocol, such as "kafka" and "amqp"."""

    def __init__(self, definitions: File | None = None, *, program: File = "flotilla") -> None:
        path = shutil.which(os.fspath(program))
        if path is None:
            raise Error(f"cannot find the program {os.fspath(program)!r}; add its directory to PATH")
        command = [path, "dev", "--any-ports", "--json"]
        if definitions is not None:
            command += ["--definitions", os.fspath(definitions)]
        with tempfile.TemporaryFile() as messages:  # A pipe would block the node when it is full.
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=messages
            )
            try:
                assert self._process.stdout is not None
                if not (line := self._process.stdout.readline()):
                    messages.seek(0)
                    raise Error(f"flotilla dev did not start: {messages.read().decode(errors='replace')}")
                self.addresses = json.loads(line)
            except BaseException:
                self.close()
                raise
        self.url = self.addresses["http"]

    def wait_for_messages(self, queue: str, count: int = 1, *, timeout: Duration = 10) -> list[Message]:
        """Returns a queue's first `count` messages as soon as it has them, and does not consume them.

        The queue may still be missing, as a dead-letter queue is until its first message.
        """
        end = time.monotonic() + seconds(timeout, "timeout")
        with httpx.Client(base_url=self.url, trust_env=False, verify=False) as http:  # The node has no TLS.
            while True:
                response = http.get(f"/v1/queues/{quote(queue, safe='')}/messages", params={"limit": count})
                records = response.json().get("messages", [])
                if len(records) >= count:
                    return [Message(record) for record in records]
                if time.monotonic() > end:
                    found = f"it has {len(records)}" if response.is_success else response.json()["detail"]
                    raise TimeoutError(f"expected {count} messages in the queue {queue!r}, but {found}")
                time.sleep(0.02)

    def close(self) -> None:
        """Stops the node, which deletes its data."""
        self._process.terminate()
        self._process.communicate()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
