"""Restarts a test in private namespaces, where it may mount file systems."""
import os
import subprocess
import sys
import tempfile


def enter_namespaces():
    """The mounts and all processes end with the test. The shell reaps the orphans."""
    unshare = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", *(["--map-root-user"] if os.getuid() else [])]
    if subprocess.run([*unshare, "mount", "-t", "tmpfs", "none", tempfile.gettempdir()]).returncode != 0:
        print("mounting a tmpfs in a private namespace is not permitted here")
        sys.exit(77)
    os.execvp("unshare", [*unshare, "bash", "-c", '"$@"; exit', "bash", sys.executable, *sys.argv, "--inside"])
