#!/usr/bin/env python3
"""test_fuzz.py BUILD_DIR: has Schemathesis generate valid and invalid requests from /openapi.json.

No response may be a server error or violate the document, and the node must still serve afterwards. The cluster has
one node, which cannot be drained or removed. The variables SEED and EXAMPLES select another or a longer run."""
import os
import subprocess
import sys

from support.cluster import cluster
from support.http_api import Client
from support.install import CACHE, NotInstalled, pip

VENV = os.path.join(CACHE, "venv-schemathesis")
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
# Random names rarely exist, so without these most requests would end with 404.
EXISTING_NAMES = """[parameters]
"path.topic" = "t"
"path.partition" = 0
"path.queue" = "q"
"path.exchange" = "x"
"query.vhost" = "/"
"""


def create_objects(api):
    api("POST", "/topics", {"name": "t", "partitions": 1})
    api("PUT", "/queues/q", {"settings": {"dedup-window": "1h"}})
    api("PUT", "/exchanges/x", {"type": "fanout"})
    api("POST", "/exchanges/x/bind", {"destination": "q"})
    api("POST", "/topics/t/records", {"value": "first"})
    api("POST", "/queues/q/messages", {"value": "first"})


def fuzz(c, configuration, *options):
    with open(c.directory + "/schemathesis.toml", "w") as file:
        file.write(configuration)
    subprocess.run([VENV + "/bin/schemathesis", "run", f"http://{c.addresses[0]}/openapi.json", "--checks", CHECKS,
                    "--seed", os.environ.get("SEED", "1"), "--max-examples", os.environ.get("EXAMPLES", "30"),
                    "--generation-database", "none", "--suppress-health-check", "all", "--warnings", "off",
                    "--request-timeout", "30", "--no-shrink", "--no-color",
                    "--exclude-operation-id", "followTopic", "--exclude-operation-id", "followQueue",  # Their responses have no end.
                    *options], cwd=c.directory, check=True)


try:
    pip("schemathesis", "schemathesis", "hypothesis==6.179.0", version="4.32.5", venv=VENV)()
except NotInstalled as error:
    print("skipped:", error)
    sys.exit(77)

with cluster("--nodes", "1") as c:
    api = Client(c.addresses[0])
    create_objects(api)
    fuzz(c, EXISTING_NAMES, "--phases", "coverage,fuzzing", "--exclude-method", "DELETE")
    fuzz(c, "", "--phases", "coverage,fuzzing")
    assert [node["alive"] for node in api("GET", "/cluster")["nodes"]] == [True]
    api("POST", "/topics", {"name": "after-fuzzing", "partitions": 1})
    assert api("POST", "/topics/after-fuzzing/records", {})["offset"] == 0
