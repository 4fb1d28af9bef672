"""The fixture `flotilla_dev`. pytest loads this module when the package is installed."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ._client import close_all_clients
from ._settings import LOGIN_OPTIONS
from .testing import DevNode


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("flotilla_definitions", "the definitions file for flotilla_dev (default: flotilla.yaml)")


@pytest.fixture
def flotilla_definitions(pytestconfig: pytest.Config) -> Path | None:
    """The file with the application's topics and queues. Override this fixture to use another one."""
    if configured := pytestconfig.getini("flotilla_definitions"):
        return pytestconfig.rootpath / str(configured)
    default = pytestconfig.rootpath / "flotilla.yaml"
    return default if default.exists() else None


@pytest.fixture
def flotilla_dev(flotilla_definitions: Path | None, monkeypatch: pytest.MonkeyPatch) -> Iterator[DevNode]:
    """A new node for this test. Every client without addresses of its own uses it, as does the tool."""
    with DevNode(flotilla_definitions) as node:
        for option in (*LOGIN_OPTIONS, "ca_file"):
            monkeypatch.delenv(f"FLOTILLA_{option.upper()}", raising=False)
        monkeypatch.setenv("FLOTILLA_HTTP", node.url)
        monkeypatch.setenv("FLOTILLA_BOOTSTRAP", node.addresses["native"])
        close_all_clients()  # An application usually creates its client when it is imported.
        yield node
        close_all_clients()
