#!/usr/bin/env python3
"""test_dashboard.py BUILD_DIR: runs the queries of docs/dashboard.json in a real Prometheus.

Prometheus scrapes three nodes under load, and evaluates docs/alerts.yml. Every query must return numbers, and the labels
that its legend uses. Grafana is not involved: the test substitutes the variables itself. Skipped (77) without Prometheus."""
import itertools
import json
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.error
import urllib.parse
import urllib.request

from support import ROOT
from support.ports import free_port
from support.tool import run_tool
from support.wait import wait_for_result

if not shutil.which("prometheus"):
    print("no prometheus")
    sys.exit(77)

build = os.path.realpath(sys.argv[1])
docs = str(ROOT / "docs")
dashboard = json.load(open(f"{docs}/dashboard.json"))
panels = {panel["title"]: panel for panel in dashboard["panels"] if panel["type"] != "row"}
directory = tempfile.mkdtemp()
processes = []


def fail(what):
    sys.exit(f"FAILED: {what}; the files of the nodes and of Prometheus are in {directory}")


def eventually(what, get, accept):
    wait_for_result(get, accept, f"expected that {what}", polls=120, interval_s=0.5, error=fail)
    print(f"ok: {what}", flush=True)


# ---- the cluster ----

def flotilla(command, *arguments, lines=0):
    run_tool(*command.split(), *arguments, program=f"{build}/flotilla", error=fail, input="x\n" * lines)


def local(command):
    flotilla(f"local {command}", "--dir", f"{directory}/c")


def start_cluster():
    """Returns the address at which each node is scraped."""
    # Checkpoints sync the partition logs.
    local(f"start --nodes 3 --node-option --wal-checkpoint=1s --archive {directory}/archive --node-option --archive-interval=1s")
    nodes = json.load(open(f"{directory}/c/cluster.json"))["nodes"]
    os.environ["FLOTILLA_BOOTSTRAP"] = ",".join(f"127.0.0.1:{node['client_port']}" for node in nodes)
    return [f"127.0.0.1:{node['http_port']}" for node in nodes]


def start_traffic():
    """Leaves a lag of 30 records, 7 ready messages and 3 dead letters, and starts a producer and two consumers."""
    for topic in "orders", "invoices":
        flotilla(f"topic create {topic} --partitions 3 --replicas 3")
    flotilla("produce invoices --partition 0", lines=50)
    flotilla("consume invoices --group billing --count 20")
    flotilla("queue create emails")
    flotilla("queue send emails", lines=10)
    flotilla("queue receive emails --count 3 --outcome reject")
    flotilla("queue create packing --topic orders")
    with open(f"{directory}/orders", "w") as f:
        f.writelines(f"{key}:order\n" for key in range(30000))
    for arguments in (["produce", "orders", "--key-separator", ":", "--rate", "100", "--file", f.name],
                      ["consume", "orders", "--group", "shipping"], ["queue", "receive", "packing", "--follow"]):
        processes.append(subprocess.Popen([f"{build}/flotilla", *arguments], stdout=subprocess.DEVNULL))


# ---- Prometheus ----

class Prometheus:
    def __init__(self, instances):
        # The job `other` stands for a second cluster. A query that ignores $cluster counts every node twice.
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                  "rule_files": [f"{docs}/alerts.yml"],
                  "scrape_configs": [{"job_name": job, "static_configs": [{"targets": instances}]} for job in ("flotilla", "other")]}
        with open(f"{directory}/prometheus.yml", "w") as f:
            json.dump(config, f)
        self.address = f"127.0.0.1:{free_port()}"
        self.process = subprocess.Popen(["prometheus", f"--config.file={f.name}", f"--storage.tsdb.path={directory}/tsdb",
                                         f"--web.listen-address={self.address}"], stderr=open(f"{directory}/prometheus.log", "w"))
        processes.append(self.process)
        eventually("Prometheus is ready", self.is_ready, bool)

    def is_ready(self):
        if self.process.poll() is not None:
            fail("Prometheus exited: " + open(f"{directory}/prometheus.log").readlines()[-1])
        try:
            urllib.request.urlopen(f"http://{self.address}/-/ready", timeout=30).close()
        except OSError:
            return False
        return True

    def get(self, path, parameters=()):
        try:
            with urllib.request.urlopen(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            fail(f"Prometheus rejected {parameters}: {error.read().decode()}")

    def series(self, target, node=".+"):
        """Returns {legend: value} for a panel's query, without the series that Grafana cannot draw (NaN and infinity)."""
        found = {}
        for series in self.get("query", {"query": substitute(target["expr"], node)})["result"]:
            try:
                legend = re.sub(r"{{(\w+)}}", lambda label: series["metric"][label[1]], target.get("legendFormat", ""))
            except KeyError as label:
                fail(f"{target['expr']} returns no label {label} for its legend")
            if legend in found:
                fail(f"{target['expr']} returns several series with the legend '{legend}'")
            found[legend] = float(series["value"][1])
        return {legend: value for legend, value in found.items() if math.isfinite(value)}

    def panel(self, title, node=".+"):
        return {legend: value for target in panels[title]["targets"] for legend, value in self.series(target, node).items()}

    def variable(self, name):
        query = next(variable["query"] for variable in dashboard["templating"]["list"] if variable["name"] == name)
        selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", substitute(query)).groups()
        return self.get(f"label/{label}/values", {"match[]": selector})

    def expect(self, title, legend, low, high=None):
        high = low if high is None else high
        eventually(f"'{title}' shows {legend or 'a value'} in [{low}, {high}]", lambda: self.panel(title),
                   lambda shown: low <= shown.get(legend, math.nan) <= high)


def substitute(query, node=".+"):
    return query.replace("$cluster", "flotilla").replace("$node", node).replace("$__rate_interval", "10s")


# ---- tests ----

def test_panels_are_complete_and_do_not_overlap():
    if len({panel["id"] for panel in dashboard["panels"]}) != len(dashboard["panels"]):
        fail("two panels have the same id")
    for title, panel in panels.items():
        if not panel.get("description") or not panel["fieldConfig"]["defaults"].get("unit"):
            fail(f"'{title}' needs a description and a unit")
        if panel["datasource"]["uid"] != "${datasource}":
            fail(f"'{title}' ignores the variable datasource")
    for a, b in itertools.combinations(dashboard["panels"], 2):
        p, q = a["gridPos"], b["gridPos"]
        if a["title"] == b["title"] or all(p[at] < q[at] + q[size] and q[at] < p[at] + p[size] for at, size in ("xw", "yh")):
            fail(f"'{a['title']}' and '{b['title']}' overlap, or have the same title")


def test_queries_use_documented_metrics_of_one_cluster():
    """A misspelled metric would go unnoticed in a query that ends with `or vector(0)`."""
    documented = re.findall(r"^\| `(\w+)`", open(f"{docs}/reference/metrics.md").read(), re.M)
    for title, panel in panels.items():
        for target in panel["targets"]:
            for name, labels in re.findall(r"(flotilla_\w+)({.*?})?", target["expr"]):
                if name.removesuffix("_bucket") not in documented or 'job="$cluster"' not in labels:
                    fail(f"{name} in '{title}' is not in the metrics reference, or ignores $cluster")


def test_variables_list_clusters_and_nodes(prometheus, instances):
    for name, values in ("cluster", ["flotilla", "other"]), ("node", sorted(instances)):
        eventually(f"${name} offers {values}", lambda: prometheus.variable(name), lambda offered: sorted(offered) == values)


def test_every_query_returns_data(prometheus):
    def without_data():
        return [target["expr"] for panel in panels.values() for target in panel["targets"] if not prometheus.series(target)]

    eventually("every query returns data", without_data, lambda queries: not queries)


def test_panels_show_the_traffic(prometheus):
    prometheus.expect("Nodes up", "", 3)
    prometheus.expect("Controller", "", 1, 3)
    for title in "Nodes unreachable", "Leaderless partitions", "Under-replicated partitions", "Failed replicas":
        prometheus.expect(title, "", 0)
    prometheus.expect("Records produced", "orders", 10, 150)  # the producer sends at most 100 per second
    prometheus.expect("Records consumed", "orders", 10, 150)
    prometheus.expect("Consumer lag", "billing on invoices", 30)
    prometheus.expect("Ready messages", "emails in /", 7)
    prometheus.expect("Dead letters", "emails.dead in /", 3)
    for title in "Waiting time", "Handling time":
        prometheus.expect(title, "p50 of packing in /", 0, 600)


def test_selected_node_hides_the_others(prometheus, instances):
    eventually("'Disk used' shows only the selected node", lambda: prometheus.panel("Disk used", node=instances[0]),
               lambda shown: list(shown) == instances[:1] and 0 < shown[instances[0]] < 1)


def test_killed_node_shows_in_panels_and_alerts(prometheus):
    local("kill 3")
    prometheus.expect("Nodes up", "", 2)
    prometheus.expect("Nodes unreachable", "", 1)
    prometheus.expect("Under-replicated partitions", "", 6, math.inf)
    prometheus.expect("Ready messages", "emails in /", 7)
    eventually("FlotillaNodeDown is pending", lambda: {alert["labels"]["alertname"] for alert in prometheus.get("alerts")["alerts"]},
               lambda active: "FlotillaNodeDown" in active)


def test_every_alert_rule_evaluates(prometheus):
    expected = dict.fromkeys(re.findall(r"- alert: (\w+)", open(f"{docs}/alerts.yml").read()), "ok")
    eventually(f"Prometheus evaluates {len(expected)} alert rules",
               lambda: {rule["name"]: rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]},
               lambda health: health == expected)


def main():
    test_panels_are_complete_and_do_not_overlap()
    test_queries_use_documented_metrics_of_one_cluster()
    try:
        instances = start_cluster()
        prometheus = Prometheus(instances)
        start_traffic()
        test_variables_list_clusters_and_nodes(prometheus, instances)
        test_every_query_returns_data(prometheus)
        test_panels_show_the_traffic(prometheus)
        test_selected_node_hides_the_others(prometheus, instances)
        test_killed_node_shows_in_panels_and_alerts(prometheus)
        test_every_alert_rule_evaluates(prometheus)
    finally:
        for process in processes:
            process.kill()
            process.wait()
        local("stop --now")
    shutil.rmtree(directory)


main()
