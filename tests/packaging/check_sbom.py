"""check_sbom.py FILE VERSION NAME...: validates a bill of materials with CycloneDX's own library and schema, and checks that it
has the named components, and a version, a package URL and a license for each."""
import json
import platform
import sys
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.spdx import is_supported_id
from cyclonedx.validation.json import JsonStrictValidator
from license_expression import Licensing
from packageurl import PackageURL


def component_problems(component):
    purl = PackageURL.from_string(component["purl"])
    if str(purl) != component["purl"] or purl.version != component["version"]:
        yield f"{component['purl']} is not canonical, or has another version than {component['version']}"
    expression = component["licenses"][0].get("expression")
    if not expression and platform.freedesktop_os_release().get("VERSION_CODENAME") == "bookworm":
        yield f"add the source package of {purl} to packaging/licenses.tsv"
    for name in Licensing().license_keys(expression):
        if not is_supported_id(name) and not name.startswith("LicenseRef-"):
            yield f"{purl} has the license {name}, which SPDX does not know"


def problems(path, version, *names):
    text = Path(path).read_text()
    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        yield str(error)
    bill = json.loads(text)
    if bill["metadata"]["component"]["version"] != version:
        yield f"the bill of materials is not for version {version}"
    components = {each["name"]: each for each in bill["components"] if each["type"] != "operating-system"}
    yield from (f"{name} is missing" for name in names if name not in components)
    for component in components.values():
        yield from component_problems(component)


sys.exit("\n".join(problems(*sys.argv[1:])) or 0)
