"""Builds each library's package, and installs it with its driver into an empty project.

A project is reused until one of its sources changes. NotInstalled means that a tool or a dependency is unavailable,
whereas Failure means that our package is broken."""
import fcntl
import hashlib
import json
import pathlib
import shutil
import subprocess
import tomllib

from compat.secure import check
from support.install import CACHE, TREE, needs, needs_release, shell

HERE = pathlib.Path(__file__).resolve().parent
PYTHON_SOURCES = pathlib.Path(TREE, "client", "python")
TYPESCRIPT_SOURCES = pathlib.Path(TREE, "client", "typescript")
GENERATED = ("node_modules", "dist", "__pycache__")


def must(command, directory):
    done = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
    check(done.returncode == 0, "%s: %s" % (" ".join(map(str, command)), done.stdout[-3000:]))


def project(name, sources, driver, install):
    """Returns the project's directory. install(project, copy of the sources) fills a new one."""
    root = pathlib.Path(CACHE, "workers", name)
    root.parent.mkdir(parents=True, exist_ok=True)
    files = [path for path in sorted(sources.rglob("*")) if path.is_file() and not set(path.relative_to(sources).parts) & set(GENERATED)]
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in [*files, driver, pathlib.Path(__file__)])).hexdigest()
    with open(root.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (root / digest).exists():
            shutil.rmtree(root, ignore_errors=True)
            shutil.copytree(sources, root / "sources", ignore=shutil.ignore_patterns(*GENERATED))
            (root / "project").mkdir()
            shutil.copy(driver, root / "project")
            install(root / "project", root / "sources")
            shutil.rmtree(root / "sources")
            (root / digest).touch()
    return root / "project"


def python(with_tools=False):
    """Returns the driver's command. The tools have a project of their own, so they cannot hide a missing dependency."""
    manifest = tomllib.loads((PYTHON_SOURCES / "pyproject.toml").read_text())
    needs_release("Python", manifest["project"]["requires-python"].removeprefix(">="))

    def install(directory, sources):
        pip = [str(directory / "venv/bin/python"), "-m", "pip", "--quiet", "--disable-pip-version-check"]
        shell(["python3", "-m", "venv", str(directory / "venv")])
        shell([*pip, "install", "--no-compile", *manifest["build-system"]["requires"], *manifest["project"]["dependencies"],
               *(["mypy", "pytest"] if with_tools else [])])
        must([*pip, "wheel", "--no-build-isolation", "--no-deps", "--wheel-dir", sources / "dist", sources], directory)
        must([*pip, "install", "--no-index", *sources.glob("dist/*.whl")], directory)

    directory = project("python-tools" if with_tools else "python", PYTHON_SOURCES, HERE / "driver.py", install)
    return [str(directory / "venv/bin/python"), str(directory / "driver.py")]


def typescript():
    manifest = json.loads((TYPESCRIPT_SOURCES / "package.json").read_text())
    needs_release("Node", manifest["engines"]["node"].removeprefix(">="))

    def install(directory, sources):
        needs("npm", "npm")
        npm_install = ["npm", "install", "--no-audit", "--no-fund", "--prefer-offline"]
        tools = manifest["devDependencies"]
        (directory / "package.json").write_text('{"private": true, "type": "module"}')
        shell([*npm_install, "--ignore-scripts"], cwd=sources)
        shell([*npm_install, *("%s@%s" % (name, tools[name]) for name in ("typescript", "@types/node"))], cwd=directory)
        must(["npm", "pack"], sources)
        must([*npm_install, *sources.glob("*.tgz")], directory)
        must(["npx", "tsc", "--strict", "--module", "nodenext", "--noEmit", "--types", "node", "driver.ts"], directory)

    return ["node", str(project("typescript", TYPESCRIPT_SOURCES, HERE / "driver.ts", install) / "driver.ts")]
