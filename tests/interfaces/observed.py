"""Yields the facts that only running programs show: the output of --json, and the metrics."""
import json
import re
import ssl
import subprocess
import tempfile
import time

from interfaces.declared import ROOT, operations, output, source, table
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import TYPES, Client

TYPE_NAMES = {kind: name for name, kind in TYPES.items()}


def result_schema(api, reference):
    operation, *members = reference.split(".")
    schema = api[operation]["response"]["content"]["application/json"]["schema"]
    for member in members:
        schema = schema["properties"][member]
    return schema


def shape_facts(path, value, schema, references, api):
    """Yields the type of each field. Which optional fields an operation's result has depends on timing, so the facts refer
    to its schema, which the baseline `http` has, and list only the fields that the command adds."""
    if references.get(path) == "any":
        yield f"{path} is present"
        return
    if path in references:
        schema = result_schema(api, references[path])
        yield f"{path} is the result of {references[path]}" if value else f"{path} is empty"
    kind = TYPE_NAMES[type(value)]
    if schema:
        assert kind in schema["type"], f"{path} has changed from {schema['type']} to {kind}"
    else:
        yield f"{path}: {kind}"
    if isinstance(value, dict):
        assert not (lost := set(schema.get("required", [])) - set(value)), f"{path} has lost {sorted(lost)}"
        for name, member in value.items():
            described = schema["properties"].get(name, {}) if "properties" in schema else schema.get("additionalProperties", {})
            yield from shape_facts(f"{path}.{name}", member, described, references, api)
    elif isinstance(value, list):
        for item in value:
            yield from shape_facts(path + "[]", item, schema.get("items", {}), references, api)


def json_output():
    commands = {line.split(" --")[0] for line in table("commands") if " --json:" in line}
    api, untested = operations(), set(commands)
    for line in output(ROOT / "tests/interfaces/json_cases.sh").splitlines():
        expected, arguments, text = line.split("\t")
        command = max((name for name in commands if f"{arguments} ".startswith(f"{name} ")), key=len)
        untested.discard(command)
        references = {f"{command} ${path}": reference for path, reference in re.findall(r"(?:([.\w]+)=)?([.\w]+)", expected)}
        while text := text.strip():
            value, end = json.JSONDecoder().raw_decode(text)
            yield from shape_facts(f"{command} $", value, {}, references, api)
            text = text[end:]
    assert not untested, f"add a case to tests/interfaces/json_cases.sh for each of {sorted(untested)}"


def use_features(c):
    """Creates the series that exist only for an object, or after an event."""
    for line in ("topic create t --partitions 1 -c remote.storage.enable=true", "produce t a b", "consume t --group g --from beginning -n 1",
                 "topic create gone --partitions 1", "produce gone a b", "consume gone --group behind --from beginning -n 1", "topic trim gone --before end --yes",
                 "topic create keys --partitions 1 -c cleanup.policy=compact", "queue create q --max-length 1 --dead-letter drop", "queue send q a b",
                 "queue create failing", "queue send failing a", "queue receive failing --outcome reject --timeout 1m"):
        c.tool(*line.split())
    for failing in "produce keys keyless", "api readRecords topic=t partition=0 offset=9":
        subprocess.run(["flotilla", *failing.split()], env=c.environment, capture_output=True)


def metrics():
    """Scrapes a cluster until it has exported every metric that the sources name."""
    named = set(re.findall(r'"(flotilla_\w+)"', source("node/**/*.c"))) - {"flotilla_warnings"}  # That is a field of JSON.
    options = ("oauth-issuer=unreachable", "oauth-audience=flotilla", "oauth-jwks-url=http://127.0.0.1:1/keys", "offsets-partitions=1",
               "otlp-endpoint=http://127.0.0.1:1")
    with tempfile.TemporaryDirectory() as directory, cluster("--nodes=2", "--cores=2", "--secure", f"--archive={directory}/a", STABLE_LEADERS,
                                                             *(f"--node-option=--{option}" for option in options)) as c:
        use_features(c)
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as password:
            login = f"{c.environment['FLOTILLA_USER']}:{password.read().strip()}"
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        nodes = [Client(f"127.0.0.1:{node['http_port']}", tls, login) for node in json.loads(c.tool("local", "status", "--json"))["nodes"]]
        text, deadline = "", time.monotonic() + 120
        while missing := named - set(types := dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M))):
            assert time.monotonic() < deadline, f"extend use_features, so that a node exports {sorted(missing)}"
            time.sleep(0.2)
            text = "".join(node.send("GET", "/metrics")[2].decode() for node in nodes)
    for series, labels in re.findall(r"^(\w+)(.*)", text, re.M):
        if (name := series if series in types else series.removesuffix("_count")) in types:
            yield f"{name}: {types[name]} {{{', '.join(sorted(re.findall(r'[{,]([a-z_]+)=', labels)))}}}"
