"""The clusters on which a scenario can run. Both classes have the same interface."""
import contextlib
import json
import re
import shutil
import urllib.request
from pathlib import Path

from compat import harness
from differential import brokers


class Flotilla:
    """Three local nodes."""
    replicas = 3

    def __init__(self, build, directory, has_archive=False):
        settings = ["--offsets-partitions=3", "--access-control=permissive", "--super-users=ANONYMOUS"]
        options = [word for setting in settings for word in ("--node-option", setting)]
        options += ["--archive", str(directory / "archive")] if has_archive else []
        self.directory = directory
        self.cluster = harness.Cluster(build, {}, *options, retention_check="1s")
        self.bootstrap = self.cluster.environment["KAFKA_BOOTSTRAP"]
        self.metrics_urls = ["http://127.0.0.1:%d/metrics" % node["http_port"]
                             for node in json.loads(self.cluster.local("status", "--json"))["nodes"]]

    def close(self):
        for log in Path(self.cluster.environment["COMPAT_CLUSTER"]).glob("node-*/log"):
            shutil.copy(log, self.directory / (log.parent.name + ".log"))
        self.cluster.destroy()

    def cleaner_counters(self, name):
        """Returns the value of a cleaner's counter on each node. Raises OSError if a node is down."""
        pages = (urllib.request.urlopen(url, timeout=60).read().decode() for url in self.metrics_urls)
        return [int(re.search(r"^flotilla_cleaner_%s_total (\d+)$" % name, page, re.M).group(1)) for page in pages]

    def check(self):
        """Raises an error if a node has crashed or a cleaner has failed. Clients can survive both without an error."""
        for name in "failures", "undecodable_batches":
            if any(self.cleaner_counters(name)):
                raise RuntimeError("a node's cleaner reports " + name)

    @contextlib.contextmanager
    def without(self, node):
        self.check()
        self.cluster.local("kill", str(node))
        yield
        self.cluster.local("restart", str(node))

    def has_compacted(self):
        """Returns true if every node has completed a compaction pass since it started."""
        return all(self.cleaner_counters("passes"))


class Kafka(contextlib.ExitStack):
    """One Kafka node, which is never killed."""
    replicas = 1

    def __init__(self, jars, directory, more_settings=None):
        super().__init__()
        directory.mkdir()
        settings = {"log.cleaner.backoff.ms": 1000} | (more_settings or {})
        port = self.enter_context(brokers.kafka(Path(jars), directory, settings)).anonymous
        self.bootstrap = "%s:%d" % (brokers.HOST, port)

    def check(self):
        pass

    def without(self, node):
        return contextlib.nullcontext()

    def has_compacted(self):
        return True
