#!/usr/bin/env python3
"""sbom.py VERSION: prints the bill of materials of a release in the format CycloneDX 1.6, dated SOURCE_DATE_EPOCH.

Each line of the standard input names an installed Debian package and, after a tab, how the release uses it. Packages with the
use "build" are listed as tools, because a build can be repeated only with the same versions. A line with the use "tool"
has the output of a program's --version instead of a package."""
import json
import os
import platform
import re
import subprocess
import sys
import time
import uuid
from pathlib import Path
from urllib.parse import quote

LICENSES = dict(line.split("\t") for line in Path(__file__).with_name("licenses.tsv").read_text().splitlines() if line[0] != "#")
SYSTEM = platform.freedesktop_os_release()
RELEASE = SYSTEM.get("VERSION_ID", "unstable")


def component(name, version, purl, **fields):
    return {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl, **fields}


def properties(**values):
    return [{"name": "flotilla:" + name, "value": value} for name, value in values.items()]


def query(package):
    """Returns the name, version, architecture, source package and source version of an installed package."""
    fields = "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}\n"
    return subprocess.check_output(["dpkg-query", "--show", "--showformat", fields, package], text=True).split()[:5]


def debian_component(use, name, version, architecture, source, source_version, vendor=SYSTEM["ID"], release=RELEASE):
    # Debian's advisories name source packages, which scanners take from the qualifier `upstream`.
    purl = f"pkg:deb/{vendor}/{quote(name)}@{quote(version, safe=':')}?arch={architecture}&distro={vendor}-{release}&upstream={quote(source)}"
    terms = {"expression": LICENSES[source]} if source in LICENSES else {"license": {"name": "see LICENSES.txt"}}
    return component(name, version, purl, licenses=[terms], properties=properties(use=use, source=f"{source}={source_version}"))


def libraft():
    """Describes the source that libraft.sh pins."""
    version = re.search(r"^version=(.+)$", Path(__file__).with_name("libraft.sh").read_text(), re.M)[1]
    return component("libraft", version, f"pkg:github/canonical/raft@{version}", licenses=[{"expression": LICENSES["raft"]}],
                     properties=properties(use="compiled in"))


def npm_components(package):
    """Yields a JavaScript package under its npm name, which most advisories use, and the libraries that it bundles."""
    name = package["name"].removeprefix("libjs-")
    text = Path(f"/usr/share/javascript/{name}/{name.removesuffix('.js')}.min.js").read_text(encoding="utf-8")
    bundled = re.findall(r"^ \* (@[\w/-]+) v([\d.]+)$", text, re.M)
    for name, version in [(name, re.match(r"[\d.]+", package["version"])[0]), *bundled]:
        yield component(name, version, f"pkg:npm/{quote(name)}@{version}", licenses=package["licenses"], properties=package["properties"])


def bill(version, uses):
    packages = [debian_component(use, *query(name)) for name, use in uses if use not in ("build", "tool")]
    scripts = [script for package in packages if package["name"].startswith("libjs-") for script in npm_components(package)]
    components = [libraft(), *packages, *scripts]
    tools = [{"type": "application", "name": name, "version": query(name)[1]} for name, use in uses if use == "build"]
    tools += [{"type": "application", "name": name, "version": name.split()[-1]} for name, use in uses if use == "tool"]
    product = component("flotilla", version, f"pkg:generic/flotilla@{quote(version)}", type="application", licenses=[{"expression": "Apache-2.0"}])
    timestamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"])))
    content = {
        "metadata": {"timestamp": timestamp, "component": product, "tools": {"components": tools}},
        "components": [{"type": "operating-system", "name": SYSTEM["ID"], "version": RELEASE}, *components],
        "dependencies": [{"ref": product["purl"], "dependsOn": [each["purl"] for each in components]}],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(content))  # A random number would differ between two builds.
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn, "version": 1, **content}


if __name__ == "__main__":
    print(json.dumps(bill(sys.argv[1], sorted({tuple(line.rstrip("\n").split("\t")) for line in sys.stdin})), indent=2))
