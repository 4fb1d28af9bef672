#!/usr/bin/env python3
"""check_manifests.py SOURCE FLOTILLAD: checks that the deployment files are consistent with the program and each other."""
import re
import subprocess
import sys

import yaml

source, flotillad = sys.argv[1:3]
settings = {line.split(":")[0].lstrip("# ") for line in
            subprocess.run([flotillad, "--print-defaults"], capture_output=True, text=True, check=True).stdout.splitlines()
            if re.match(r"^#? ?[a-z-]+:", line)}


def check(condition, message):
    if not condition:
        sys.exit("FAILED: " + message)


def check_variables(names, where):
    for name in names:
        setting = name.removeprefix("FLOTILLA_").lower().replace("_", "-")
        check(setting in settings, f"{where}: {name} is not a setting")
        check(setting != "insecure", f"{where}: the node may start without security")


def outside_listeners(text):
    """Returns the bound port and the advertised address of each listener named "outside"."""
    found = re.findall(r"outside=\w+://:(\d+)\?advertise=(\S+)", text)
    check(len(found) == 2, f"expected a native and a Kafka listener named outside in: {text}")
    return found


compose = yaml.safe_load(open(f"{source}/docker/compose.yaml"))
CORES = 4  # as the comment on x-cores promises
ids, published = set(), []
init = compose["services"].pop("init")
operator_volume, keys_volume = init["volumes"]
check(compose["services"].pop("admin")["volumes"] == [operator_volume], "compose.yaml: admin cannot read the password")
for name, service in compose["services"].items():
    variables = service["environment"]
    check_variables(variables, f"compose.yaml, {name}")
    ids.add(variables["FLOTILLA_NODE_ID"])
    check(f'{variables["FLOTILLA_NODE_ID"]}@{name}:9292' in init["command"][-1], f"compose.yaml: {name} is not in its peers")
    check(service["volumes"][1:] == [keys_volume + ":ro"], f"compose.yaml: {name} must mount its keys, and not the CA's key")
    for port, address in outside_listeners(variables["FLOTILLA_LISTENERS"]):
        first = int(address.removeprefix("localhost:"))
        check(f"127.0.0.1:{first}-{first + CORES - 1}:{port}-{int(port) + CORES - 1}" in service["ports"],
              f"compose.yaml: {name} advertises {address}, but does not map the ports of {CORES} cores from there to {port}")
        published += range(first, first + CORES)
    check(1 <= variables["FLOTILLA_CORES"] <= CORES, f"compose.yaml: {name} has cores without mapped ports")
    check(all(p.startswith("127.0.0.1:") for p in service["ports"]), f"compose.yaml: {name} is open to other machines")
    volume = service["volumes"][0].split(":")[0]
    check(volume in compose["volumes"], f"compose.yaml: volume {volume}")
check(len(set(published)) == len(published), "compose.yaml: two cores advertise the same port")
check(ids == {1, 2, 3}, "compose.yaml: node ids")

dockerfile = open(f"{source}/docker/Dockerfile").read()
for name in re.findall(r"\bFLOTILLA_[A-Z_]+(?==)", dockerfile):
    check_variables([name], "Dockerfile")
yaml.safe_load(open(f"{source}/docker/debian/flotilla.yaml"))
yaml.safe_load(open(f"{source}/docs/alerts.yml"))
print("the manifests are consistent")
