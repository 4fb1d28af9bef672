"""Runs Jaeger, or Zipkin behind an OpenTelemetry Collector, with in-memory storage.

A backend is a context manager. It yields the URL that receives OTLP, and a function that returns the spans of a trace id."""
import collections
import contextlib
import json
import os
import shutil
import socket
import urllib.error
import urllib.request

from compat.secure import TIMEOUT_S, Process, wait_until
from compat.zipkin_server import Zipkin
from support.install import CACHE, COMPAT, ZIPKIN, exclusive, needs, shell
from support.ports import free_port

JAEGER_VERSION = "1.75.0"
COLLECTOR_VERSION = "0.139.0"  # This Jaeger is built on it, so the two programs share nearly all compiled packages.
PROGRAMS = os.path.join(CACHE, f"jaeger-{JAEGER_VERSION}")
BUILD_TIMEOUT_S = 1800

# `error` is the text of a failed span, or None. The values of `tags` are strings.
Span = collections.namedtuple("Span", "service name id parent start_us end_us error tags")


@exclusive
def install():
    if os.path.exists(os.path.join(PROGRAMS, "collector")):
        return
    needs("go", "golang-go")
    jaeger = "github.com/jaegertracing/jaeger/cmd/jaeger"
    exporter = "github.com/open-telemetry/opentelemetry-collector-contrib/exporter/zipkinexporter"
    shutil.rmtree(PROGRAMS, ignore_errors=True)
    os.makedirs(PROGRAMS)
    shutil.copy(os.path.join(COMPAT, "tracing", "collector.go"), PROGRAMS)
    # `go install` rejects Jaeger, because its module has a replace directive.
    for command in ("mod init collector", f"get {jaeger}@v{JAEGER_VERSION} {exporter}@v{COLLECTOR_VERSION}", "build " + jaeger, "build"):
        shell(["go", *command.split()], cwd=PROGRAMS, timeout=BUILD_TIMEOUT_S)


def get(url):
    """Returns the JSON of a response, or None for status 404."""
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def collector(program, exporters, extensions):
    """Runs a Collector, which Jaeger is too, and yields the URL of its receiver."""
    port = free_port()
    settings = {"receivers": {"otlp": {"protocols": {"http": {"endpoint": f"127.0.0.1:{port}"}}}},
                "exporters": exporters, "extensions": extensions,
                "service": {"extensions": list(extensions), "telemetry": {"metrics": {"level": "none"}},
                            "pipelines": {"traces": {"receivers": ["otlp"], "exporters": list(exporters)}}}}
    with Process([os.path.join(PROGRAMS, program), "--config", "yaml:" + json.dumps(settings)], os.environ) as process:
        process.wait_until(lambda: listens(port), program + " does not start")
        yield f"http://127.0.0.1:{port}"


@contextlib.contextmanager
def jaeger():
    address = f"127.0.0.1:{free_port()}"

    def convert(span, processes):
        tags = {tag["key"]: str(tag["value"]) for tag in span["tags"]}
        parent = next((reference["spanID"] for reference in span["references"] if reference["refType"] == "CHILD_OF"), None)
        return Span(processes[span["processID"]]["serviceName"], span["operationName"], span["spanID"], parent, span["startTime"],
                    span["startTime"] + span["duration"], tags.get("otel.status_description", "") if "error" in tags else None, tags)

    def spans(id):
        traces = (get(f"http://{address}/api/traces/{id}?raw=true") or {}).get("data") or []
        return [convert(span, trace["processes"]) for trace in traces for span in trace["spans"]]

    extensions = {"jaeger_storage": {"backends": {"memory": {"memory": {"max_traces": 1000}}}},
                  "jaeger_query": {"storage": {"traces": "memory"}, "http": {"endpoint": address},
                                   "grpc": {"endpoint": f"127.0.0.1:{free_port()}"}}}
    with collector("jaeger", {"jaeger_storage_exporter": {"trace_storage": "memory"}}, extensions) as endpoint:
        yield endpoint, spans


@contextlib.contextmanager
def zipkin():
    def convert(span):
        tags = span.get("tags", {})
        error = tags.get("otel.status_description", tags["error"]) if "error" in tags else None
        return Span(span["localEndpoint"]["serviceName"], span["name"], span["id"], span.get("parentId"), span["timestamp"],
                    span["timestamp"] + span.get("duration", 0), error, tags)

    with contextlib.ExitStack() as stack:
        server = Zipkin(ZIPKIN, {})
        stack.callback(server.stop)
        wait_until(lambda: listens(server.port), lambda: "Zipkin does not start")
        api = f"http://127.0.0.1:{server.port}/api/v2"
        endpoint = stack.enter_context(collector("collector", {"zipkin": {"endpoint": api + "/spans"}}, {}))
        yield endpoint, lambda id: [convert(span) for span in get(f"{api}/trace/{id}") or []]
