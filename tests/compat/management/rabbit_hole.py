"""Runs the tests of the Go client rabbit-hole. They have fixed addresses, so a copy takes them from the environment."""
import glob
import json
import os
import re
import subprocess
import tempfile

from support.install import CACHE, exclusive, needs, shell

MODULE, VERSION = "github.com/michaelklishin/rabbit-hole/v3", "v3.6.0"
SUITE = os.path.join(CACHE, "rabbit-hole-tests-" + VERSION)
VARIABLES = """package rabbithole
import ("os"; "strconv")
var managementURL, closeReason = os.Getenv("MANAGEMENT_URL"), os.Getenv("CLOSE_REASON")
var amqpAddress = "@127.0.0.1:" + os.Getenv("AMQP_PORT")
var amqpPort, _ = strconv.Atoi(os.Getenv("AMQP_PORT"))
"""
REPLACEMENTS = [
    ('"http://127.0.0.1:15672"', "managementURL"),
    ('@localhost:5672/%s", username, password,', '@127.0.0.1:%d/%s", username, password, amqpPort,'),
    ('"@localhost:5672/%2f"', 'amqpAddress + "/%2f"'),
    ("BeEquivalentTo(5672)", "BeEquivalentTo(amqpPort)"),
    ("HealthCheckPortListener(5672)", "HealthCheckPortListener(uint(amqpPort))"),
    ('"CONNECTION_FORCED - Closed via management plugin"', "closeReason"),
    ("SetDefaultEventuallyTimeout(5 *", "SetDefaultEventuallyTimeout(60 *"),
]

# These tests run against neither broker. Each entry is a regular expression for a test's full name.
OTHER_FEATURES = {
    "(?i)federation|shovel|/api/parameters|global.parameters": "runtime parameters, and the plugins that they configure",
    "-limits": "limits of virtual hosts and users, which quotas replace",
    "GET /queues(/{vhost})? with arguments": "past samples, which RabbitMQ has in time only with other retention settings",
    "topic-permissions": "tests/compat/definitions runs them, with access control",
    "/users|/permissions|definition export|/api/definitions": "likewise",
}
# These run only against RabbitMQ.
DIFFERENCES = {
    "GET /whoami": "without access control, which would need TLS here, every client is anonymous",
    "non-privileged user, case 2": "it expects a denial, which needs access control too; logins_and_rights checks the rights",
    "ProtocolPorts": "it expects one port on all nodes, and a local cluster has three",
    "PUT /cluster-name": "the cluster's id cannot change",
    "lists deprecated feature flags$": "the list is empty",
}


@exclusive
def install():
    needs("go", "golang-go")
    if not os.path.exists(os.path.join(SUITE, "tests")):
        os.makedirs(SUITE, exist_ok=True)
        source = json.loads(subprocess.check_output(["go", "mod", "download", "-json", MODULE + "@" + VERSION], cwd=CACHE))["Dir"]
        for path in glob.glob(source + "/*.go") + glob.glob(source + "/go.*"):
            text = open(path).read()
            for old, new in REPLACEMENTS if path.endswith("_test.go") else []:
                text = text.replace(old, new)
            with open(os.path.join(SUITE, os.path.basename(path)), "w") as file:
                file.write(text)
        with open(os.path.join(SUITE, "variables_test.go"), "w") as file:
            file.write(VARIABLES)
        shell(["go", "test", "-c", "-vet=off", "-gcflags=-N -l", "-o", "tests"], cwd=SUITE)
    return VERSION


def run(broker):
    """Yields (name, failure or None) for each test that has run."""
    broker.request("PUT", "/vhosts/rabbit%2Fhole")
    if broker.is_rabbitmq:
        broker.request("PUT", "/users/policymaker", dict(password="policymaker", tags="policymaker"))
        for path in ("rabbit%2Fhole/guest", "%2F/policymaker"):
            broker.request("PUT", "/permissions/" + path, dict(configure=".*", write=".*", read=".*"))
    reason = "Closed via management plugin" if broker.is_rabbitmq else "an administrator has closed this connection"
    environment = dict(os.environ, MANAGEMENT_URL=broker.base, AMQP_PORT=str(broker.amqp.port),
                       CLOSE_REASON="CONNECTION_FORCED - " + reason)
    skipped = "|".join("(%s)" % pattern for pattern in [*OTHER_FEATURES, *([] if broker.is_rabbitmq else DIFFERENCES)])
    with tempfile.NamedTemporaryFile() as report:
        subprocess.run([os.path.join(SUITE, "tests"), "-ginkgo.skip", skipped, "-ginkgo.json-report", report.name],
                       env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=1500)
        specs = json.load(open(report.name))[0]["SpecReports"]
    for spec in specs:
        if spec["State"] != "skipped" and spec["LeafNodeType"] == "It":
            failure = spec.get("Failure")
            yield (" ".join([*spec["ContainerHierarchyTexts"][1:], spec["LeafNodeText"]]),
                   failure and "line %d: %s" % (failure["Location"]["LineNumber"], re.sub(r"\s+", " ", failure["Message"])))
