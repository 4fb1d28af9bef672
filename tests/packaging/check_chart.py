#!/usr/bin/env python3
"""check_chart.py SOURCE HELM FLOTILLAD: checks that the rendered chart is consistent with the image, the program and itself."""
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

import yaml

source, helm, flotillad = sys.argv[1:4]


def check(condition, message):
    if not condition:
        sys.exit("FAILED: " + message)


def render(values):
    text = subprocess.check_output([helm, "template", "flotilla", f"{source}/docker/chart", "--set", values])
    return {d["kind"] + "/" + d["metadata"]["name"]: d.get("spec", {}) for d in yaml.safe_load_all(text) if d}


def variables(specs):
    node = specs["StatefulSet/flotilla"]["template"]["spec"]["containers"][0]
    return {e["name"]: e.get("value") for e in node["env"]}


def check_pod(specs):
    stateful = specs["StatefulSet/flotilla"]
    pod = stateful["template"]["spec"]
    node = pod["containers"][0]
    check(specs["Service/" + stateful["serviceName"]]["publishNotReadyAddresses"], "unready nodes must find each other")
    check(specs["PodDisruptionBudget/flotilla"]["maxUnavailable"] == 1, "the budget allows a partition's majority to stop")
    for name, spec in specs.items():
        if name == "Deployment/flotilla-rollout":
            check(spec["template"]["metadata"]["labels"] != stateful["selector"]["matchLabels"], "the rollout's pod counts as a node")
            continue
        selector = spec.get("selector", {})
        check(selector.get("matchLabels", selector).items() <= stateful["template"]["metadata"]["labels"].items(),
              f"{name} selects other pods")
    for probe, path in (("startup", "/livez"), ("liveness", "/livez"), ("readiness", "/readyz")):
        check(node[probe + "Probe"]["httpGet"] == {"path": path, "port": "http", "scheme": "HTTPS"}, f"the {probe} probe")
    restricted = {**pod["securityContext"], **node["securityContext"]}
    check(restricted["runAsNonRoot"] and restricted["seccompProfile"]["type"] == "RuntimeDefault" and
          not restricted["allowPrivilegeEscalation"] and restricted["capabilities"] == {"drop": ["ALL"]},
          "the restricted Pod Security Standard would reject the pod")
    dockerfile = open(f"{source}/docker/Dockerfile").read()
    check(f'USER {restricted["runAsUser"]}:' in dockerfile, "the image's user is not the pod's")
    check(f'\nVOLUME {node["volumeMounts"][0]["mountPath"]}\n' in dockerfile, "the image's volume is not the pod's")
    guide = open(f"{source}/docs/how-to/kubernetes.md").read()
    check(f'create secret generic {pod["volumes"][0]["secret"]["secretName"]} ' in guide, "the guide creates another Secret")


def check_growth(outside):
    small, large = (render(f"replicas={n},{outside}")["StatefulSet/flotilla"] for n in (1, 7))
    check((small.pop("replicas"), large.pop("replicas")) == (1, 7), "replicas has no effect")
    check(small == large, "a change of replicas restarts the pods")


def listeners_of_pod(specs, index):
    """Runs pod.sh up to the start of the node, and returns the listeners that it passes on."""
    with tempfile.TemporaryDirectory() as directory:
        entrypoint = pathlib.Path(directory, "flotilla-entrypoint")
        entrypoint.write_text('#!/bin/sh\necho "$FLOTILLA_LISTENERS"\n')
        entrypoint.chmod(0o755)
        pathlib.Path(directory, "identity").touch()
        return subprocess.check_output(["bash", f"{source}/docker/pod.sh"], text=True, env={
            "PATH": f'{directory}:{os.environ["PATH"]}', "HOSTNAME": f"flotilla-{index}", "FLOTILLA_DATA_DIR": directory,
            "PODS_DOMAIN": "d", "PODS_FOUNDERS": "3", "PODS_REPLICAS": "4",
            "FLOTILLA_LISTENERS": variables(specs)["FLOTILLA_LISTENERS"].replace("$(POD_INDEX)", str(index))})


def check_outside(values, advertised, ports=1):
    specs = render(f"replicas=4,outside.portsPerPod={ports},{values}")
    node_ports = []
    for index in range(4):
        service = specs[f"Service/flotilla-{index}-outside"]
        check(service["selector"]["statefulset.kubernetes.io/pod-name"] == f"flotilla-{index}", f"service {index} selects other pods")
        listeners = listeners_of_pod(specs, index)
        published = [(p["port"], advertised.format(index=index, **p)) for p in service["ports"] if p["name"] not in ("amqp", "http")]
        of_cores = [(int(bound) + core, f"{host}:{int(port) + core}")
                    for bound, host, port in re.findall(r"outside=\w+://:(\d+)\?advertise=(\S+):(\d+)", listeners) for core in range(ports)]
        check(of_cores == published and len(published) == 2 * ports, f"pod {index} advertises {listeners}, but has {published}")
        check(len({p["name"] for p in service["ports"]}) == len(service["ports"]), "two ports have the same name")
        node_ports += [p["nodePort"] for p in service["ports"] if "nodePort" in p]
    check(len(set(node_ports)) == len(node_ports), "two cores have the same NodePort")


def check_cores():
    large = "resources.requests.cpu=8,resources.limits.memory=64Gi"
    for values, cores in (("cores=0", 1), ("cores=null", 1), ("cores=5", 5), (large, 7), (large + ",cores=2", 2),
                          (large + ",resources.requests.cpu=500m", 1), (large + ",resources.requests.cpu=4500m", 3),
                          (large + ",resources.requests.cpu=96", 16), ("resources.requests.cpu=8", 2),
                          (large + ",settings.memory-bytes=768MiB", 3), (large + ",settings.memory-bytes=1073741824", 4),
                          (large + ",outside.type=NodePort", 1), (large + ",outside.type=NodePort,outside.portsPerPod=4", 4)):
        found = variables(render(values))["FLOTILLA_CORES"]
        check(found == str(cores), f"{values} gives {found} cores instead of {cores}")
    before, after = (render(f"outside.type=NodePort,outside.portsPerPod=4,cores={n}")["Service/flotilla-1-outside"] for n in (4, 1))
    check(before == after, "lowering cores closes the ports of cores that have not left yet")


def check_protocols():
    """The chart and the image list the optional protocols, which must be those of the program's descriptors."""
    usage = " ".join(subprocess.check_output([flotillad, "--help-all"], text=True).split())
    ports = {name: int(port) for name, port in re.findall(r"--(\w+)-port Port for [^[]*, usually (\d+)\.", usage)}
    schema = json.loads(pathlib.Path(source, "docker/chart/values.schema.json").read_text())
    check(set(schema["properties"]["protocols"]["propertyNames"]["enum"]) == set(ports),
          f"protocols in values.schema.json must allow exactly {sorted(ports)}")
    exposed = re.search(r"^EXPOSE (.*)", pathlib.Path(source, "docker/Dockerfile").read_text(), re.M)[1].split()
    specs = render(",".join(f"protocols.{name}={port}" for name, port in ports.items()))
    for name, port in ports.items():
        check(str(port) in exposed, f"the image does not expose the {name} port")
        check(f"{name}://:{port}" in variables(specs)["FLOTILLA_LISTENERS"].split(), f"the pods have no {name} listener")
        check({"name": name, "port": port} in specs["Service/flotilla"]["ports"], f"the service has no {name} port")


def check_backup():
    specs = render("settings.archive=file:///mnt/archive/a,archiveClaimName=shared,serviceAccountName=backup")
    pod = specs["StatefulSet/flotilla"]["template"]["spec"]
    check(variables(specs)["FLOTILLA_ARCHIVE"] == "file:///mnt/archive/a", "the pods have no archive")
    check({"name": "archive", "mountPath": "/mnt/archive"} in pod["containers"][0]["volumeMounts"] and
          {"name": "archive", "persistentVolumeClaim": {"claimName": "shared"}} in pod["volumes"], "the pods lack the archive's volume")
    check(pod["serviceAccountName"] == "backup", "the pods lack the service account")


def objects(release, namespace, values):
    text = subprocess.check_output([helm, "template", release, f"{source}/docker/chart", "--namespace", namespace, "--set", values])
    return [d for d in yaml.safe_load_all(text) if d]


def check_load_balancers():
    values = "outside.type=LoadBalancer,outside.domain=d,outside.sourceRanges={192.0.2.0/24},outside.annotations.dns=$(POD_NAME).d"
    service, = (d for d in objects("a", "n", values) if d["metadata"]["name"] == "a-2-outside")
    check(service["metadata"]["annotations"] == {"dns": "a-2.d"}, "the annotations are not passed on")
    check(service["spec"]["loadBalancerSourceRanges"] == ["192.0.2.0/24"], "the source ranges are not passed on")


def check_releases_share_nothing():
    claimed = []
    for index, (release, namespace) in enumerate((("a", "n"), ("b", "n"), ("a", "m"))):
        ports = (f"outside.nodePorts.{name}=31{index}{i}0" for i, name in enumerate(("clients", "kafka", "amqp", "http")))
        for d in objects(release, namespace, "outside.type=NodePort," + ",".join(ports)):
            claimed.append((d["kind"], d["kind"].startswith("Cluster") or namespace, d["metadata"]["name"]))
            claimed += [port["nodePort"] for port in d.get("spec", {}).get("ports", []) if "nodePort" in port]
    check(len(set(claimed)) == len(claimed), "two releases use the same name or port")


check_load_balancers()
check_releases_share_nothing()
check_protocols()
check_cores()
check_backup()
for anti_affinity in ("required", "preferred"):
    check_pod(render("antiAffinity=" + anti_affinity))
check_growth("outside.type=None")
check_growth("outside.type=NodePort")
check_outside("outside.type=NodePort", "$(HOST_IP):{nodePort}")
check_outside("outside.type=NodePort,outside.nodePorts.kafka=31000", "$(HOST_IP):{nodePort}")
check_outside("outside.type=LoadBalancer,outside.domain=example.org", "flotilla-{index}.example.org:{port}")
check_outside("outside.type=NodePort", "$(HOST_IP):{nodePort}", ports=4)
check_outside("outside.type=LoadBalancer,outside.domain=example.org", "flotilla-{index}.example.org:{port}", ports=3)
check(variables(render("settings.memory-bytes=1073741824"))["FLOTILLA_MEMORY_BYTES"] == "1073741824", "settings are not passed on")
print("the chart is consistent")
