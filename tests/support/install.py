"""Installs the clients and tools of all tests from their package registries into build/compat.

An installer is a function without arguments. It returns the installed version, or raises NotInstalled."""
import fcntl
import filecmp
import functools
import glob
import json
import os
import re
import shutil
import subprocess
import sys

from support import ROOT

TREE = str(ROOT)
COMPAT = os.path.join(TREE, "tests", "compat")  # The paths of projects and sources are relative to it.
CACHE = os.path.join(TREE, "build", "compat")
VENV = os.path.join(CACHE, "venv")
PYTHON = os.path.join(VENV, "bin", "python")
NODE_MODULES = os.path.join(CACHE, "js", "node_modules")
ZIPKIN_VERSION = "3.6.1"
ZIPKIN = os.path.join(CACHE, "java", "zipkin", "zipkin-server-%s-exec.jar" % ZIPKIN_VERSION)


class NotInstalled(Exception):
    pass


def exclusive(install):
    """Makes an installer wait for those of other tests, which share the cache. It must not call another such installer."""
    @functools.wraps(install)
    def locked():
        os.makedirs(CACHE, exist_ok=True)
        with open(os.path.join(CACHE, "lock"), "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return install()
    return locked


def shell(command, cwd=None, timeout=900):
    done = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timeout)
    if done.returncode != 0:
        raise NotInstalled("%s: %s" % (" ".join(command), done.stdout.strip()[-300:]))
    return done.stdout


def needs(program, package):
    if shutil.which(program) is None:
        raise NotInstalled("%s is missing: install the package %s" % (program, package))


def needs_release(language, oldest):
    """Raises NotInstalled unless the PATH has Python, Node or Java in the release `oldest`, such as "3.14", or a later one."""
    program = {"Python": "python3", "Node": "node", "Java": "javac"}[language]
    found = re.search(r"\d+(\.\d+)*", shell([program, "--version"]))[0] if shutil.which(program) else None
    if not found or [*map(int, found.split("."))] < [*map(int, oldest.split("."))]:
        raise NotInstalled("%s %s or later is needed, but %s is %s" % (language, oldest, program, found or "missing"))


def pip(package, module, *more, version=None, venv=VENV):
    @exclusive
    def install():
        python = os.path.join(venv, "bin", "python")
        if not os.path.exists(python):
            shell([sys.executable, "-m", "venv", venv])
        # Another suite may have installed the package without the further ones, or in another version.
        if more or version or subprocess.run([python, "-c", "import " + module], stderr=subprocess.DEVNULL).returncode != 0:
            shell([python, "-m", "pip", "install", "-q", package + "==" + version if version else package, *more])
            shell([python, "-c", "import " + module])  # an older package may not support this Python
        return shell([python, "-c", "from importlib.metadata import version; print(version('%s'))" % package]).strip()
    return install


def use_venv(venv):
    """Lets this process import the packages of a virtual environment, in preference to the system's.

    This is the only function that changes the search path. PYTHONPATH cannot name a directory that a test has yet to install."""
    sys.path[:0] = glob.glob(os.path.join(venv, "lib", "python*", "site-packages"))


def npm(package, version=None, scripts=False):
    """Returns an installer. The packages share a directory, so with `scripts` npm may also run those of the others."""
    options = [] if scripts else ["--ignore-scripts"]

    @exclusive
    def install():
        needs("npm", "npm")
        workdir = os.path.join(CACHE, "js")
        os.makedirs(workdir, exist_ok=True)
        manifest = os.path.join(workdir, "node_modules", package, "package.json")
        if not os.path.exists(manifest):
            shell(["npm", "install", "--no-audit", "--no-fund", "--prefix", workdir, *options, package + "@" + version if version else package])
        return shell(["node", "-p", "require(process.argv[1]).version", manifest]).strip()
    return install


def go(module, version="latest", directory="go", sources="go"):
    @exclusive
    def install():
        needs("go", "golang-go")
        workdir = os.path.join(CACHE, directory)
        os.makedirs(workdir, exist_ok=True)
        if not os.path.exists(os.path.join(workdir, "go.mod")):
            shell(["go", "mod", "init", "compat"], cwd=workdir)
        for path in glob.glob(os.path.join(COMPAT, sources, "*.go")):
            shutil.copy(path, workdir)
        if (module if version == "latest" else module + " " + version) not in open(os.path.join(workdir, "go.mod")).read():
            shell(["go", "get", module + "@" + version], cwd=workdir)
        shell(["go", "mod", "tidy"], cwd=workdir)
        shell(["go", "build", "-o", "compat", "."], cwd=workdir)
        return shell(["go", "list", "-m", "-f", "{{.Version}}", module], cwd=workdir).strip()
    return install


def copy_go_module(module, version, directory):
    """Downloads a module, and makes a copy in which its tests can be adapted."""
    needs("go", "golang-go")
    shell(["go", "mod", "download", module + "@" + version], cwd=CACHE)
    original = json.loads(shell(["go", "mod", "download", "-json", module + "@" + version], cwd=CACHE))["Dir"]
    shell(["cp", "-rT", "--no-preserve=mode", original, str(directory)])


def go_program(package, path):
    """Returns an installer that builds PACKAGE@VERSION, whose program must have the file name of `path`."""
    @exclusive
    def install():
        if not os.path.exists(path):
            needs("go", "golang-go")
            shell(["env", "GOBIN=" + os.path.dirname(path), "go", "install", package])
        return package.split("@v")[1]
    return install


def maven(project, directory, artifact):
    """Returns an installer that copies the project's jars to `directory` and returns the version of
    `artifact`."""
    @exclusive
    def install():
        needs("java", "default-jdk-headless")
        jars = os.path.join(CACHE, "java", directory)
        source, installed = os.path.join(COMPAT, project), os.path.join(jars, "pom.xml")
        if not os.path.exists(installed) or not filecmp.cmp(source, installed):
            needs("mvn", "maven")
            for stale in jars, jars + ".partial":
                shutil.rmtree(stale, ignore_errors=True)
            shell(["mvn", "-q", "-B", "-f", source, "dependency:copy-dependencies",
                   "-DincludeScope=runtime", "-DoutputDirectory=" + jars + ".partial"])
            shutil.copy(source, os.path.join(jars + ".partial", "pom.xml"))
            os.rename(jars + ".partial", jars)
        return re.search("^%s-([0-9].*).jar$" % artifact, "\n".join(os.listdir(jars)), re.M).group(1)
    return install


def javac(install_jars, sources, jars, classes):
    """Returns an installer that runs `install_jars`, and compiles `sources` into the directory `classes`.

    `sources` holds file patterns with spaces between them."""
    @exclusive
    def compile_changed():
        # Another test may be running these classes, so they are rewritten only if a source or the jars have changed.
        paths = [path for pattern in sources.split() for path in glob.glob(os.path.join(COMPAT, pattern))]
        directory, libraries = os.path.join(CACHE, "java", classes), os.path.join(CACHE, "java", jars)
        stamp = os.path.join(directory, "compiled-" + re.sub(r"\W", "_", sources))
        if not os.path.exists(stamp) or any(os.path.getmtime(path) > os.path.getmtime(stamp) for path in [*paths, libraries]):
            needs("javac", "default-jdk-headless")
            shell(["javac", "-parameters", "-proc:none", "-cp", os.path.join(libraries, "*"), "-d", directory, *paths])
            open(stamp, "w").close()

    def install():
        version = install_jars()
        compile_changed()
        return version
    return install


def zipkin():
    @exclusive
    def install():
        needs("java", "default-jdk-headless")
        if not os.path.exists(ZIPKIN):
            needs("mvn", "maven")
            shell(["mvn", "-q", "-B", "dependency:copy", "-Dartifact=io.zipkin:zipkin-server:%s:jar:exec" % ZIPKIN_VERSION,
                   "-DoutputDirectory=" + os.path.dirname(ZIPKIN)])
        return ZIPKIN_VERSION
    return install
