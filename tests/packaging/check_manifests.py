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
ids = set()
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
        check(f'{address.replace("localhost", "127.0.0.1")}:{port}' in service["ports"],
              f"compose.yaml: {name} advertises {address}, which is not mapped to port {port}")
    check(all(p.startswith("127.0.0.1:") for p in service["ports"]), f"compose.yaml: {name} is open to other machines")
    volume = service["volumes"][0].split(":")[0]
    check(volume in compose["volumes"], f"compose.yaml: volume {volume}")
check(ids == {1, 2, 3}, "compose.yaml: node ids")

documents = {d["kind"] + "/" + d["metadata"]["name"]: d for d in yaml.safe_load_all(open(f"{source}/docker/kubernetes.yaml"))}
stateful = documents["StatefulSet/flotilla"]["spec"]
pod = stateful["template"]["spec"]
node = pod["containers"][0]
variables = {e["name"]: e["value"] for e in node["env"] if "value" in e}
check_variables(variables, "kubernetes.yaml")
guide = open(f"{source}/docker/README.md").read().split("\n## Kubernetes\n")[1]
peers = re.search(r"--peers (\S+)", guide)[1].split(",")
check(f"--san '*.{stateful['serviceName']}." in guide, "README.md: the certificate lacks the pods' advertised names")
keys = pod["volumes"][0]
check(f'create secret generic {keys["secret"]["secretName"]} ' in guide and
      {"name": keys["name"], "mountPath": "/etc/flotilla", "readOnly": True} in node["volumeMounts"], "kubernetes.yaml: the keys")
check(all(node[probe + "Probe"]["httpGet"]["scheme"] == "HTTPS" for probe in ("startup", "liveness", "readiness")),
      "kubernetes.yaml: a probe does not use TLS")
check(peers == [f'{i + 1}@flotilla-{i}.{stateful["serviceName"]}:9292' for i in range(stateful["replicas"])], "kubernetes.yaml: peers")
check("Service/" + stateful["serviceName"] in documents, "kubernetes.yaml: the headless service")
check(documents["Service/" + stateful["serviceName"]]["spec"]["publishNotReadyAddresses"], "kubernetes.yaml: unready nodes must find each other")
budget = documents["PodDisruptionBudget/flotilla"]["spec"]
check(stateful["replicas"] - budget["maxUnavailable"] > stateful["replicas"] // 2, "kubernetes.yaml: the budget allows a majority to stop")
check(node["livenessProbe"]["httpGet"]["path"] == "/livez" and node["readinessProbe"]["httpGet"]["path"] == "/readyz", "kubernetes.yaml: probes")
# The requirements of the "restricted" Pod Security Standard.
restricted = {**pod["securityContext"], **node["securityContext"]}
check(restricted["runAsNonRoot"] and restricted["seccompProfile"]["type"] == "RuntimeDefault" and
      not restricted["allowPrivilegeEscalation"] and restricted["capabilities"] == {"drop": ["ALL"]},
      "kubernetes.yaml: a restricted namespace would reject the pod")
labels = stateful["template"]["metadata"]["labels"]
for name, document in documents.items():
    selector = document["spec"].get("selector", {})
    selector = selector.get("matchLabels", selector)
    check(selector.items() <= labels.items(), f"kubernetes.yaml: {name} selects other pods")

services = list(yaml.safe_load_all(open(f"{source}/docker/kubernetes-nodeports.yaml")))
check(len(services) == stateful["replicas"], "kubernetes-nodeports.yaml: each pod needs one service")
for index, service in enumerate(services):
    check(service["spec"]["selector"] == {**labels, "statefulset.kubernetes.io/pod-name": f"flotilla-{index}"},
          f"kubernetes-nodeports.yaml: service {index} selects other pods")
    ports = {p["name"]: p for p in service["spec"]["ports"]}
    # AMQP tells clients no addresses, so it needs no listener of its own for those outside.
    check(f'amqp://:{ports.pop("amqp")["port"]}' in variables["FLOTILLA_LISTENERS"].split(),
          f"kubernetes-nodeports.yaml: service {index} does not lead to the AMQP listener")
    mapped = [(str(p["port"]), f'$(HOST_IP):{p["nodePort"]}') for p in ports.values()]
    check(mapped == outside_listeners(variables["FLOTILLA_LISTENERS"].replace("$(POD_INDEX)", str(index))),
          f"kubernetes-nodeports.yaml: pod {index} does not advertise its NodePorts")

dockerfile = open(f"{source}/docker/Dockerfile").read()
check(f'USER {pod["securityContext"]["runAsUser"]}:' in dockerfile, "the image's user is not the pod's")
for name in re.findall(r"FLOTILLA_[A-Z_]+(?==)", dockerfile):
    check_variables([name], "Dockerfile")
check(node["volumeMounts"][0]["mountPath"] in re.findall(r"^VOLUME (\S+)", dockerfile, re.M), "the image's volume is not the pod's")
yaml.safe_load(open(f"{source}/docker/debian/flotilla.yaml"))
yaml.safe_load(open(f"{source}/docs/alerts.yml"))
print("the manifests are consistent")
