"""Runs a disposable PostgreSQL server from Debian's package."""
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from support.install import NotInstalled, shell


def programs():
    directories = [path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/postgres")]
    if not directories:
        raise NotInstalled("PostgreSQL is missing: install the package postgresql")
    return max(directories, key=lambda path: float(path.parent.name))


def version():
    return shell([str(programs() / "postgres"), "--version"]).split()[2]


def start(stage, port):
    """Starts a server that runs until the scenario ends, and returns its URL."""
    directory = stage.enter_context(tempfile.TemporaryDirectory(prefix="flotilla-postgres-"))
    options = {"cwd": directory}
    if os.geteuid() == 0:  # PostgreSQL does not run as root.
        options["user"] = "nobody"
        shutil.chown(directory, "nobody")
    subprocess.run([programs() / "initdb", "--pgdata", directory, "--username=postgres", "--auth=trust", "--no-sync", "--no-locale",
                    "--encoding=UTF8"], check=True, stdout=subprocess.DEVNULL, **options)
    server = stage.start("postgres", [programs() / "postgres", "-D", directory, "-h", "127.0.0.1", "-p", str(port), "-k", "",
                                      "--wal_level=logical", "--fsync=off"], **options)
    # Unlike SIGKILL, this signal also ends the server's child processes and frees its shared memory.
    stage.callback(server.wait)
    stage.callback(server.send_signal, signal.SIGQUIT)
    return "postgresql://postgres@127.0.0.1:%d/postgres" % port
