"""Installs SeaweedFS from conda-forge unless `weed` is on the path, and runs it as an S3 server on the loopback interface."""
import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
import urllib.parse
from unittest import mock

from support.install import CACHE, exclusive, needs, shell
from support.ports import free_ports

VERSION = "4.18"  # Earlier versions let two conditional writes succeed.
PREFIX = os.path.join(CACHE, "seaweedfs-" + VERSION)
KEY_ID, SECRET, BUCKET = "test", "test-secret", "backups"
START_TIMEOUT_S = 180


@exclusive
def install():
    """Returns the program's path, or raises NotInstalled."""
    program = shutil.which("weed") or os.path.join(PREFIX, "bin", "weed")
    if not os.path.exists(program):
        needs("micromamba", "micromamba from conda-forge")
        shell(["micromamba", "create", "--yes", "--quiet", "--prefix", PREFIX, "--channel", "conda-forge", "seaweedfs=" + VERSION])
    return program


class S3:
    def __init__(self, program, directory):
        services = ["s3.port", "s3.port.grpc"] + [f"{part}.port{kind}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        ports = dict(zip(services, free_ports(len(services))))
        self.directory, self.port, self.process = directory, ports["s3.port"], None
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self.command = [program, "server", "-s3", "-s3.config=identities.json", "-s3.port.iceberg=0", "-dir=.",
                        "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=1024",
                        "-volume.max=100", *(f"-{name}={port}" for name, port in ports.items())]

    def start(self):
        """Returns when the server stores objects. It keeps those of its earlier runs."""
        with open(self.directory + "/log", "a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        deadline = time.monotonic() + START_TIMEOUT_S
        while not self.is_ready():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError("SeaweedFS did not start:\n" + open(log.name).read()[-2000:])

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def url(self, prefix):
        return f"s3://{BUCKET}/{prefix}?endpoint={self.endpoint}"

    def curl(self, paths, *options, **how):
        return subprocess.run(["curl", "--no-progress-meter", "--fail", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY_ID}:{SECRET}",
                               "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *options,
                               *(f"{self.endpoint}/{BUCKET}{path}" for path in paths)], **how)

    def keys(self, prefix):
        """Returns the first 1,000."""
        listing = self.curl(["?list-type=2&prefix=" + urllib.parse.quote(prefix, safe="")], check=True, capture_output=True, text=True)
        return re.findall("<Key>(.*?)</Key>", listing.stdout)

    def get(self, key):
        return self.curl(["/" + key], check=True, stdout=subprocess.PIPE).stdout

    def put(self, key, content):
        self.curl(["/" + key], "--request", "PUT", "--header", "Content-Type: application/octet-stream", "--data-binary", "@-",
                  input=content, check=True)

    def delete(self, prefix):
        while keys := self.keys(prefix):
            self.curl(["/" + key for key in keys], "--request", "DELETE", check=True)

    def is_ready(self):
        """The server responds long before it can store objects, and may accept a first write before it stalls."""
        self.curl([""], "--request", "PUT", capture_output=True)
        for _ in range(4):
            time.sleep(0.5)
            if self.curl([f"/ready{time.time_ns()}"], "--request", "PUT", "--data-binary", "@-", "--max-time", "10",
                         "--write-out", "%{http_code}", input=bytes(1 << 20), capture_output=True).stdout != b"200":
                return False
        return True


@contextlib.contextmanager
def s3_server(program):
    """Yields an S3 with an empty bucket. Meanwhile, new processes inherit its credentials."""
    identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
    with tempfile.TemporaryDirectory() as directory:
        with open(directory + "/identities.json", "w") as file:
            json.dump({"identities": [identity]}, file)
        s3 = S3(program, directory)
        try:
            s3.start()
            with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID=KEY_ID, AWS_SECRET_ACCESS_KEY=SECRET, AWS_SESSION_TOKEN=""):
                yield s3
        finally:
            s3.kill()
