"""Lists the files of the project."""
from support import ROOT

SOURCE_DIRECTORIES = ("client", "docker", "docs", "node", "packaging", "proto", "tests")


def project_files():
    """Returns the paths of the project's files, relative to its root."""
    paths = [path for path in ROOT.iterdir() if not path.name.startswith(".")]
    for directory in SOURCE_DIRECTORIES:
        paths += (path for path in (ROOT / directory).rglob("*") if "node_modules" not in path.parts)
    return sorted(path.relative_to(ROOT) for path in paths if path.is_file() and "corpus" not in path.parts)
