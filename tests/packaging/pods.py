#!/usr/bin/env python3
"""pods.py SOURCE HELM: the scenarios of test_pods.sh, which prepares the namespaces and the working directory."""
import itertools
import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

from support.wait import attempts

source, helm = sys.argv[1:3]
work = Path.cwd()
PODMAN = (f"podman --root {work}/storage --runroot {work}/run --tmpdir {work}/tmp --runtime runc --cgroup-manager cgroupfs "
          "--events-backend none")
DOMAIN = "flotilla-nodes.default.svc.cluster.local"
HOST_IP = "10.78.0.1"
PARTITIONS = 12
serials = itertools.count(2)  # Every new pod gets another IP address.


def run(command, **options):
    return subprocess.run(shlex.split(command), stdout=subprocess.PIPE, text=True, check=True, timeout=120, **options).stdout


def check(condition, message):
    if not condition:
        sys.exit("FAILED: " + message)


class Pod:
    def __init__(self, release, index):
        self.release, self.index, self.name = release, index, f"flotilla-{index}"
        serial = next(serials)
        self.id, self.address = f"pod{serial}", f"10.78.0.{serial}"
        self.log = work / f"{self.id}.log"
        self.process, self.exits = None, []
        run(f"ip netns add {self.id}")
        run(f"ip link add {self.id} up master bridge type veth peer name eth0 netns {self.id}")
        for command in ("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0", f"route add default via {HOST_IP}"):
            run(f"ip -netns {self.id} {command}")

    def variables(self, container):
        image = re.search(r"^ENV (.*)", Path(source, "docker/Dockerfile").read_text(), re.M)[1]
        values = dict(pair.split("=") for pair in image.split())
        fields = {"status.hostIP": HOST_IP, "metadata.labels['apps.kubernetes.io/pod-index']": str(self.index)}
        for entry in container["env"]:
            origin = entry.get("valueFrom", {})
            if reference := origin.get("configMapKeyRef"):
                value = self.release.objects["ConfigMap/" + reference["name"]]["data"][reference["key"]]
            elif reference := origin.get("fieldRef"):
                value = fields[reference["fieldPath"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], entry["value"])
            values[entry["name"]] = value
        return values

    def keep_running(self):
        if self.process is not None:
            if self.process.poll() is None:
                return
            self.exits.append(self.process.returncode)
        spec = self.release.stateful["template"]["spec"]
        container = spec["containers"][0]
        user, group = spec["securityContext"]["runAsUser"], spec["securityContext"]["runAsGroup"]
        volumes = {"data": self.release.claim(self.index), "keys": self.release.secret}
        volumes["data"].mkdir(exist_ok=True)
        run(f"chown {user}:{group} {volumes['data']}")
        command = shlex.split(
            f"{PODMAN} run --rm --name {self.id} --hostname {self.name} --network ns:/run/netns/{self.id} --http-proxy=false "
            f"--no-hosts --volume {work}/hosts:/etc/hosts:ro --user {user}:{group} --read-only --cap-drop ALL "
            "--read-only-tmpfs=false --security-opt no-new-privileges --ulimit nproc=1024:1024 --ulimit nofile=1024:1024")
        command += [f"--volume={volumes[m['name']]}:{m['mountPath']}:{'ro' if m.get('readOnly') else 'rw'}"
                    for m in container["volumeMounts"]]
        command += [f"--env={name}={value}" for name, value in self.variables(container).items()]
        with open(self.log, "a") as log:
            self.process = subprocess.Popen([*command, "--rootfs", work / "root", *container["command"]], stdout=log, stderr=log)

    def is_ready(self):
        probe = f"curl --silent --fail --insecure --noproxy * --max-time 2 https://{self.address}:9392/readyz"
        return subprocess.run(probe.split(), stdout=subprocess.DEVNULL).returncode == 0

    def delete(self):
        while self.process is not None and self.process.poll() is None:
            subprocess.run(f"{PODMAN} stop --time 60 {self.id}".split(), capture_output=True)
        run(f"ip link delete {self.id}")
        run(f"ip netns delete {self.id}")


class Release:
    """An installed chart, with its keys, volume claims and pods."""

    def __init__(self, founders, cores):
        self.founders, self.cores, self.pods, self.records, self.rules = founders, cores, {}, [], None
        self.directory = work / f"release-{founders}"
        self.directory.mkdir()
        guide = Path(source, "docs/how-to/kubernetes.md").read_text().replace("\\\n", "")
        run(re.search(r"^    (flotilla init .*)", guide, re.M)[1] + f" --san {HOST_IP}", cwd=self.directory)
        self.admin = self.directory / "flotilla-cluster/admin"
        # Kubernetes gives the files of a Secret to root and to the pod's fsGroup.
        self.secret = self.directory / "flotilla-cluster/node"
        run(f"chown -R 0:10001 {self.secret}")
        run(f"chmod -R u=rX,g=rX,o= {self.secret}")
        self.upgrade(founders)

    def claim(self, index):
        return self.directory / f"data-flotilla-{index}"

    def upgrade(self, replicas):
        text = run(f"{helm} template flotilla {source}/docker/chart --namespace default --set outside.type=NodePort,zoneLabel=,addressDelaySeconds=0 "
                   f"--set founders={self.founders},replicas={replicas},settings.memory-bytes=128MiB,settings.offsets-partitions=2 "
                   f"--set cores={self.cores},outside.portsPerPod=2")
        self.objects = {d["kind"] + "/" + d["metadata"]["name"]: d for d in yaml.safe_load_all(text) if d}
        self.stateful = self.objects["StatefulSet/flotilla"]["spec"]
        self.delete_pods(*(i for i in self.pods if i >= replicas))

    def delete_pods(self, *indexes):
        for index in indexes:
            self.pods.pop(index).delete()

    def delete_claims(self, *indexes):
        for index in indexes:
            shutil.rmtree(self.claim(index))

    def reconcile(self, pending):
        """Runs all pods, except those in `pending`, which have no host and no DNS name."""
        for index in range(self.stateful["replicas"]):
            if index not in self.pods and index not in pending:
                self.pods[index] = Pod(self, index)
        names = "127.0.0.1 localhost\n" + "".join(f"{p.address} {p.name}.{DOMAIN}\n" for p in self.pods.values())
        with open(work / "hosts", "r+") as hosts:  # Truncating would hide all names for a moment.
            hosts.write(names.ljust(1000, "\n"))
        self.map_node_ports()
        for pod in self.pods.values():
            pod.keep_running()

    def map_node_ports(self):
        """Forwards the NodePorts of the Services to their pods, as kube-proxy does."""
        rules = "".join(f"-A PREROUTING -d {HOST_IP} -p tcp --dport {port['nodePort']} -j DNAT --to {pod.address}:{port['port']}\n"
                        for pod in self.pods.values() for port in self.objects[f"Service/{pod.name}-outside"]["spec"]["ports"])
        if rules != self.rules:
            run("iptables-restore", input=f"*nat\n{rules}COMMIT\n")
            self.rules = rules

    def wait_until(self, description, condition, pending=()):
        for _ in attempts(description, timeout_s=120, interval_s=0.3, error=lambda text: check(False, text)):
            self.reconcile(pending)
            if condition():
                return

    def client(self, protocol, is_outside):
        """Returns the prefix that runs a client on that side, and its bootstrap addresses. Outside, it knows only one port."""
        if is_outside:
            return "ip netns exec outside", f"{HOST_IP}:{dict(native=30190, kafka=30090)[protocol]}"
        return "", ",".join(f"{pod.name}.{DOMAIN}:{dict(native=9192, kafka=9092)[protocol]}" for pod in self.pods.values())

    def tool(self, arguments, is_outside=False, **options):
        prefix, bootstrap = self.client("native", is_outside)
        return run(f"{prefix} env FLOTILLA_CA_FILE={self.admin}/ca.crt FLOTILLA_USER=admin FLOTILLA_PASSWORD_FILE={self.admin}/password "
                   f"flotilla {arguments} --bootstrap {bootstrap}", **options)

    def kcat(self, arguments, is_outside, **options):
        prefix, bootstrap = self.client("kafka", is_outside)
        return run(f"{prefix} kcat -b {bootstrap} -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=admin "
                   f"-X ssl.ca.location={self.admin}/ca.crt -X sasl.password={(self.admin / 'password').read_text()} {arguments}", **options)

    def leading_cores(self):
        (topic,) = json.loads(self.kcat("-L -J -t orders", True))["topics"]
        return {partition["leader"] // 100000 for partition in topic["partitions"]}

    def exchange_records(self, step):
        """Has a native and a Kafka client on each side write to all partitions, and then read all records so far."""
        for is_outside, (client, command) in itertools.product((False, True), (
                (self.tool, "produce orders --key-separator ="), (self.kcat, "-P -t orders -K = -X enable.idempotence=true"))):
            added = [f"{step} {client.__name__} {is_outside} {i}" for i in range(100)]
            client(command, is_outside, input="".join(f"{i}={record}\n" for i, record in enumerate(added)))
            self.records += added
        for is_outside, (client, command) in itertools.product((False, True), (
                (self.tool, "consume orders --from beginning --exit-at-end --format"), (self.kcat, "-C -t orders -e -q -f"))):
            read = [line.split(" ", 1) for line in client(command + r" '%p %s\n'", is_outside).splitlines()]
            check(sorted(record for _, record in read) == sorted(self.records),
                  f"{step}: {client.__name__}, outside: {is_outside}, read {len(read)} of {len(self.records)} records")
        writes = {(partition, record.rsplit(" ", 1)[0]) for partition, record in read if record in self.records[-400:]}
        check(len(writes) == 4 * PARTITIONS, f"{step}: the keys missed a partition")

    def ids(self):
        """Returns the node ids in the order of their pods, or None unless the cluster is settled with one node per pod."""
        try:
            status = json.loads(self.tool("cluster status --json", stderr=subprocess.DEVNULL))
        except subprocess.CalledProcessError:
            return None
        nodes = sorted(status["nodes"], key=lambda node: node["host"])
        is_settled = status.get("moving") == status.get("under_replicated") == 0 and all(node["alive"] for node in nodes)
        is_settled = is_settled and all(node.get("cores") == self.cores for node in nodes)
        has_all = [node["host"] for node in nodes] == [f"flotilla-{i}.{DOMAIN}" for i in sorted(self.pods)]
        return [node["id"] for node in nodes] if is_settled and has_all else None

    def settle(self, step, expected_ids):
        """Waits for the expected nodes, adds records, and reads all records so far. Returns the ids in the order of their pods."""
        ids = []

        def is_settled():
            ids[:] = all(pod.is_ready() for pod in self.pods.values()) and self.ids() or []
            return sorted(ids) == sorted(expected_ids)

        self.wait_until(f"the nodes are {expected_ids} after: {step}", is_settled)
        if not self.records:
            self.tool(f"topic create orders --partitions {PARTITIONS} --replicas {self.founders}")
        self.wait_until(f"{self.cores} cores lead partitions after: {step}", lambda: self.leading_cores() == set(range(self.cores)))
        self.exchange_records(step)
        print(f"{step}: nodes {ids}, {len(self.records)} records")
        return ids

    def change_cores(self, cores, ids):
        self.cores = cores
        self.upgrade(len(ids))
        for index in reversed(range(len(ids))):
            self.delete_pods(index)
            self.wait_until(f"pod {index} is ready with {cores} cores", lambda: self.pods[index].is_ready())
        self.settle(f"change to {cores} cores", ids)

    def grow(self, replicas, expected_ids):
        before = [pod.process for pod in self.pods.values()]
        self.upgrade(replicas)
        ids = self.settle(f"grow to {replicas}", expected_ids)
        check(all(process.poll() is None for process in before), "growing restarted a pod")
        return ids


def lose_only_replica(release, ids):
    """The empty pod must become ready while its partition waits, or else it would block rollouts."""
    release.tool(f"topic create scratch --assignment {ids[1]}")
    release.tool("produce scratch lost")
    release.delete_pods(1)
    release.delete_claims(1)
    release.wait_until("the empty pod is ready", lambda: release.pods[1].is_ready())
    release.wait_until("the loss is reported", lambda: "scratch/0" in release.tool("cluster losses"))

    release.tool("cluster accept-loss --all --yes")
    check(release.settle("pod 1 loses an only replica", ids) == ids, "a pod has changed its id")
    release.tool("produce scratch new")
    check(release.tool("consume scratch --from beginning --exit-at-end").split() == ["new"], "the partition has not restarted empty")
    release.tool("topic delete scratch --yes")


def from_three(release):
    release.settle("install three", [1, 2, 3])
    ids = release.grow(5, [1, 2, 3, 4, 5])

    for index in (0, 3):
        release.delete_pods(index)
        release.delete_claims(index)
        check(release.settle(f"pod {index} loses its volume", ids) == ids, "a pod has changed its id")
    lose_only_replica(release, ids)

    release.upgrade(3)
    release.upgrade(5)
    release.settle("scale down by mistake and up again", ids)

    for node in ids[3:]:
        release.tool(f"cluster decommission {node} --no-wait")
    for node in ids[3:]:
        release.tool(f"cluster decommission {node}")
    release.wait_until("the retired pods restart in vain", lambda: all(release.pods[i].exits[-2:] == [4, 4] for i in (3, 4)))
    release.upgrade(3)
    release.delete_claims(3, 4)
    release.settle("shrink to 3", [1, 2, 3])
    release.grow(4, [1, 2, 3, 6])

    release.delete_pods(0, 1, 2, 3)
    release.settle("all pods get new addresses", [1, 2, 3, 6])

    release.tool("cluster decommission 6")
    release.tool("cluster decommission 3 --shrink")
    release.upgrade(2)
    release.delete_claims(2, 3)
    release.settle("shrink below the founders", [1, 2])
    release.grow(3, [1, 2, 7])


def from_one(release):
    release.settle("install one", [1])
    ids = release.grow(3, [1, 2, 3])
    release.tool("topic alter orders --replicas 3")
    release.settle("raise the replication factor", ids)

    release.delete_pods(0, 1, 2)
    release.delete_claims(0)
    release.wait_until("the lone founder exits", lambda: release.pods[0].exits, pending=(1, 2))
    check("does not found a cluster" in release.pods[0].log.read_text(), "the founder failed for another reason")
    check(not any(release.claim(0).iterdir()), "the founder has written to its empty volume")
    check(release.settle("the only founder loses its volume while the others are down", ids) == ids, "a pod has changed its id")

    release.change_cores(2, ids)
    release.change_cores(1, ids)


for founders, cores, scenario in ((3, 2, from_three), (1, 1, from_one)):
    installed = Release(founders, cores)
    try:
        scenario(installed)
    except BaseException:
        for failed in installed.pods.values():
            print(f"== {failed.name}, exits {failed.exits}", *failed.log.read_text().splitlines()[-15:], sep="\n")
        raise
    finally:
        installed.delete_pods(*installed.pods)
