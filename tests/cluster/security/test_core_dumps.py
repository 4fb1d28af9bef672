#!/usr/bin/env python3
"""test_core_dumps.py BUILD_DIR: crashes a secure node, and searches what the kernel writes for its secrets."""
import mmap
import os
import resource
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from support.ports import free_port

BUILD = Path(sys.argv[1]).resolve()
UNLIMITED = (resource.RLIM_INFINITY, resource.RLIM_INFINITY)
PATTERN = Path("/proc/sys/kernel/core_pattern").read_text()

if PATTERN[0] in "|@" or "/" in PATTERN or resource.getrlimit(resource.RLIMIT_CORE)[1] != resource.RLIM_INFINITY:
    print("this host does not write core dumps into the working directory")
    sys.exit(77)
if any(name in (BUILD / "flotillad").read_bytes() for name in (b"__asan_init", b"__tsan_init")):
    print("sanitizers handle faults and core dumps themselves")
    sys.exit(77)
resource.setrlimit(resource.RLIMIT_CORE, UNLIMITED)


def crash(how, *options, raises_limit=True):
    """Returns the names of the secrets in the node's core dump, or None if there is no dump."""
    with tempfile.TemporaryDirectory() as name:
        directory, http_port = Path(name), free_port()
        subprocess.run([BUILD / "flotilla", "init", "--peers", f"1@127.0.0.1:{free_port()}", "--dir", directory / "cluster"],
                       check=True, stdout=subprocess.DEVNULL)
        files, dumps = directory / "cluster/node-1", directory / "dumps"
        dumps.mkdir()
        known = {"TLS key": (files / "node.key").read_bytes().split(b"\n")[2],
                 "secrets key": bytes.fromhex((files / "secrets.key").read_text().split()[-1]),
                 "bucket credentials": secrets.token_hex(20).encode()}
        environment = {**os.environ, "AWS_SECRET_ACCESS_KEY": known["bucket credentials"].decode()}
        if isinstance(how, str):
            environment.update(LD_PRELOAD=str(BUILD / "crash_fault.so"), CRASH_FAULT=f"{how} accept4")
        with subprocess.Popen([BUILD / "flotillad", "--config", files / "flotilla.yaml", "--client-port", str(free_port()),
                               "--http-port", str(http_port), "--kafka-port", "0", "--amqp-port", "0", "--offsets-partitions", "1",
                               *options], cwd=dumps, env=environment, stderr=subprocess.PIPE) as node:
            log = b""
            while b'msg="started"' not in log:
                log += (line := node.stderr.readline())
                assert line, log
            if raises_limit:  # The kernel ignores the limit if a program collects the dumps.
                resource.prlimit(node.pid, resource.RLIMIT_CORE, UNLIMITED)
            if isinstance(how, str):
                with socket.create_connection(("127.0.0.1", http_port)) as connection:
                    connection.send(b"\x16")
            else:
                node.send_signal(how)
            node.communicate()
        assert node.returncode < 0, node.returncode
        for path in dumps.iterdir():
            with path.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as dump:
                return {name for name, secret in known.items() if dump.find(secret) >= 0}
        return None


assert crash(signal.SIGABRT, "--allow-core-dumps=true", raises_limit=False) == {"TLS key", "secrets key", "bucket credentials"}
assert crash(signal.SIGABRT) is None
assert crash(signal.SIGSEGV) is None
assert crash("exit") is None
assert crash("unhandled", raises_limit=False) is None
assert crash("unhandled") == set()
print("ok")
