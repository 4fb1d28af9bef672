"""Installs the test's dependencies into a cache directory: Kafka's jars and two Python packages."""
import hashlib
import shutil
import subprocess
import sys
from pathlib import Path

from support.install import use_venv

HERE = Path(__file__).resolve().parent
TIMEOUT_S = 600


class NotInstalled(Exception):
    pass


def _run(*command):
    try:
        subprocess.run(command, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                       timeout=TIMEOUT_S)
    except subprocess.SubprocessError as e:
        raise NotInstalled(f"{e}\n{(e.output or '')[-1000:]}") from e


def _require(program, package):
    if shutil.which(program) is None:
        raise NotInstalled(f"{program} is missing: install the package {package}")


def _cached(directory, manifest, install):
    """Calls install() unless `directory` holds a complete installation of this version of `manifest`."""
    stamp = directory / "installed"
    digest = hashlib.sha256(manifest.read_bytes() + sys.version.encode()).hexdigest()
    if stamp.exists() and stamp.read_text() == digest:
        return
    print(f"Installing {manifest.name} into {directory}", file=sys.stderr)
    shutil.rmtree(directory, ignore_errors=True)
    install()
    stamp.write_text(digest)


def kafka_jars(cache):
    """Returns the directory that contains the broker's jars."""
    jars, pom = cache / "jars", HERE / "pom.xml"

    def install():
        _require("mvn", "maven")
        _run("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DincludeScope=runtime",
             f"-DoutputDirectory={jars}")

    _require("java", "default-jdk-headless")
    _cached(jars, pom, install)
    return jars


def python_packages(cache, requirements=HERE / "requirements.txt"):
    """Makes the packages of `requirements` importable in this process."""
    venv = cache / "venv"

    def install():
        _run(sys.executable, "-m", "venv", venv)
        _run(venv / "bin" / "pip", "install", "-q", "-r", requirements)

    _cached(venv, requirements, install)
    use_venv(venv)
