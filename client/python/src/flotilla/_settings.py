"""A client's addresses, TLS and credentials, from its arguments and the environment."""

import asyncio
import base64
import os
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypedDict

from ._errors import Duration, Error, seconds

DEFAULT_URL = "http://127.0.0.1:9392"  # That of `flotilla dev`.
MAX_DEADLINE = 300  # A queue remembers an idempotency key for this long, so a later retry could duplicate.

type File = str | os.PathLike[str]


class Options(TypedDict, total=False):
    """The keyword arguments of a client. `user` and the files default to FLOTILLA_USER and so on."""

    vhost: str
    deadline: Duration
    user: str
    password_file: File
    token_file: File
    token: Callable[[], str]
    ca_file: File
    cert_file: File
    key_file: File


LOGIN_OPTIONS = ("user", "password_file", "token_file", "cert_file", "key_file")


def _urls_from_environment() -> str:
    """FLOTILLA_HTTP_NODES is stale if FLOTILLA_HTTP has been pointed at another cluster."""
    first, nodes = os.environ.get("FLOTILLA_HTTP") or DEFAULT_URL, os.environ.get("FLOTILLA_HTTP_NODES", "")
    return nodes if first in nodes.split(",") else first


class Settings:
    def __init__(self, urls: str | Sequence[str] | None, options: Options) -> None:
        urls = urls or _urls_from_environment()
        self.urls = [url.strip().rstrip("/") for url in (urls.split(",") if isinstance(urls, str) else urls)]
        for url in self.urls:
            if not url.startswith(("http://", "https://")):
                raise ValueError(f"the address {url!r} must be a URL, such as {DEFAULT_URL}")
        self.vhost = options.get("vhost")
        self.deadline = seconds(options.get("deadline", 30), "deadline")
        if not 0 < self.deadline <= MAX_DEADLINE:
            raise ValueError(f"the deadline must be above 0 and at most {MAX_DEADLINE} seconds")

        def setting(name: str) -> str | None:
            return str(options.get(name) or os.environ.get(f"FLOTILLA_{name.upper()}", "")) or None

        self._user, self._password_file = setting("user"), setting("password_file")
        self._cert_file, self._key_file = setting("cert_file"), setting("key_file")
        # A password in the arguments takes precedence over a token in the environment.
        self._token_file = None if "password_file" in options else setting("token_file")
        self._get_token = options.get("token")
        self._token: str | None = None
        self._token_lock = asyncio.Lock()
        if self._password_file and not (self._user or self._token_file or self._get_token):
            raise ValueError("a password needs a user: set FLOTILLA_USER, or pass user")

        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if any(url.startswith("https://") for url in self.urls):
            try:
                if ca_file := setting("ca_file"):
                    self.tls.load_verify_locations(ca_file)
                else:
                    self.tls.load_default_certs()
                self.load_certificate()
            except OSError as error:
                raise Error(f"cannot load the CA file, the certificate or its key: {error}") from error

    def load_certificate(self) -> None:
        if self._cert_file:
            self.tls.load_cert_chain(self._cert_file, self._key_file)

    async def authorization(self) -> str | None:
        """Returns the header's value. The files are read for each request, so they can change at any time."""
        if self._get_token:
            async with self._token_lock:
                try:
                    self._token = self._token or await asyncio.to_thread(self._get_token)
                except Exception as error:  # A worker outlasts an Error, and thus an outage of the issuer.
                    raise Error(f"the token function failed: {error!r}") from error
                return f"Bearer {self._token}"
        if self._token_file:
            return f"Bearer {_read_secret(self._token_file)}"
        if self._password_file:
            login = f"{self._user}:{_read_secret(self._password_file)}"
            return f"Basic {base64.b64encode(login.encode()).decode()}"
        return None

    def discard_token(self) -> None:
        self._token = None


def _read_secret(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8").partition("\n")[0]
    except OSError as error:
        raise Error(f"cannot read the credentials: {error}") from error
