"""Stands in for the suite's module tests.utils, which starts a new nats-server for each test, and is missing from the archive."""
import asyncio
import functools
import pathlib
import sys
import types
import unittest.mock  # The suite uses it without an import.

import nats.aio.client
import pytest

from compat.nats.raw_client import Client

LINES = pathlib.Path(__file__).with_name("exclusions.txt").read_text().splitlines()
EXCLUDED = {line.split()[0] for line in LINES if line and not line.startswith("#")}
FOR_ONE_NODE = {line.split()[0] for line in LINES if line.endswith(" one-node")}
TIMEOUT_S = 60


def async_test(test):
    @functools.wraps(test)
    def run(self):
        asyncio.run(asyncio.wait_for(test(self), TIMEOUT_S))
    return run


class Plugin:
    def __init__(self, cluster, runs_all, has_one_node):
        self.cluster = cluster
        self.is_selected = lambda name: runs_all or (name in FOR_ONE_NODE if has_one_node else name not in EXCLUDED)
        self.urls = cluster.environment["NATS_URL"].split(",")

    def stop(self):
        for number in range(len(self.urls)):
            self.cluster.kill(number + 1)

    def pytest_configure(self):
        server = types.SimpleNamespace(start=self.cluster.start, stop=self.stop)
        case = type("Case", (unittest.TestCase,), {"server_pool": [server]})
        sys.modules["tests"] = types.ModuleType("tests")
        sys.modules["tests.utils"] = utils = types.ModuleType("tests.utils")
        vars(utils).update(async_test=async_test, async_long_test=async_test, SingleJetStreamServerTestCase=case,
                           SingleJetStreamServerLimitsTestCase=case)
        connect = nats.aio.client.Client.connect
        nats.aio.client.Client.connect = lambda client, servers=None, **options: connect(client, self.urls[0], **options)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, config, items):
        if unknown := EXCLUDED - {item.name for item in items}:
            raise pytest.UsageError("exclusions.txt names tests that do not exist: " + ", ".join(sorted(unknown)))
        config.hook.pytest_deselected(items=[item for item in items if not self.is_selected(item.name)])
        items[:] = [item for item in items if self.is_selected(item.name)]

    def pytest_runtest_setup(self):
        client = Client(self.urls[0])
        while streams := client.api("STREAM.NAMES")["streams"]:
            for stream in streams:
                assert client.api("STREAM.DELETE." + stream).get("success"), stream
        client.close()
