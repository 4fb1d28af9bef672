"""What the scenarios use: the driver's processes, the HTTP API, and a proxy that loses responses."""
import base64
import collections
import contextlib
import http.client
import http.server
import itertools
import json
import os
import signal
import ssl
import subprocess
import tempfile
import threading
import urllib.error
import urllib.parse
import urllib.request

from compat.harness import Cluster
from compat.program import TIMEOUT_S, same
from compat.secure import Failure, check
from support.wait import waiter

numbers = itertools.count()


wait_until = waiter(timeout_s=TIMEOUT_S, error=Failure)


class Driver:
    def __init__(self, command, environment):
        self.lines, self.log = [], tempfile.TemporaryFile("w+", errors="replace")
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True)
        self.reader = threading.Thread(target=lambda: self.lines.extend(map(json.loads, self.process.stdout)), daemon=True)
        self.reader.start()

    def describe(self):
        return "%.400s; stderr: %s" % (self.lines[-2:], os.pread(self.log.fileno(), 1 << 20, 0)[-400:].decode(errors="replace"))

    def select(self, count, **fields):
        """Waits for `count` lines of output with these fields, and returns all such lines."""
        def enough():
            has_ended = not self.reader.is_alive()
            found = [line for line in list(self.lines) if fields.items() <= line.items()]
            check(len(found) >= count or not has_ended, "the driver has ended without %s: %s" % (fields, self.describe()))
            return len(found) >= count and [found]
        return wait_until(enough, lambda: "fewer than %d of %s: %s" % (count, fields, self.describe()))[0]

    def started(self, count=0, **fields):
        return self.select(count, event="started", **fields)

    def exit_status(self):
        wait_until(lambda: self.process.poll() is not None, lambda: "the driver does not exit: " + self.describe())
        self.reader.join()
        return self.process.returncode

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        check(self.exit_status() == 0, "the driver has failed: " + self.describe())

    def kill(self):
        self.process.kill()
        self.process.wait()

    def begin(self, op, to, **fields):
        """Starts a call, and returns its number."""
        number = next(numbers)
        print(json.dumps({"n": number, "op": op, "to": to, **fields}), file=self.process.stdin, flush=True)
        return number

    def result(self, number):
        result = self.select(1, n=number)[0]
        check(result["ok"], "the call has failed: %s" % result.get("error"))
        return result.get("text")

    def call(self, op, to, **fields):
        return self.result(self.begin(op, to, **fields))

    def outcome(self, op, to, **fields):
        return self.select(1, n=self.begin(op, to, **fields))[0]

    def error(self, op, to, **fields):
        result = self.outcome(op, to, **fields)
        check(not result["ok"], "%s to %s has succeeded" % (op, to))
        return result["error"]


class Case(contextlib.ExitStack):
    """One scenario's view of a cluster. Leaving the context ends its processes."""

    def __init__(self, language, command, cluster):
        super().__init__()
        self.language, self.command, self.cluster = language, command, cluster
        self.url = self.driver_url = cluster.environment["FLOTILLA_HTTP"].split(",")[0]
        self.directory = self.enter_context(tempfile.TemporaryDirectory())

    def start(self, *arguments, environment=None):
        variables = {**self.cluster.environment, "FLOTILLA_HTTP": self.driver_url, "FLOTILLA_HTTP_NODES": None,
                     "DRIVER_FORM": self.language, **(environment or {})}
        driver = Driver([*self.command, *arguments], {name: value for name, value in variables.items() if value is not None})
        self.callback(driver.kill)
        return driver

    def caller(self, environment=None, **options):
        return self.start("call", json.dumps(options), environment=environment)

    def worker(self, queue, environment=None, **options):
        return self.start("work", json.dumps({"queue": queue, **options}), environment=environment)

    def api(self, method, path, body=None):
        """Returns the result, or None for a missing resource or a transient error."""
        request = urllib.request.Request(self.url + "/v1" + path, body and json.dumps(body).encode(), method=method)
        environment, context = self.cluster.environment, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if "FLOTILLA_CA_FILE" in environment:
            context.load_verify_locations(environment["FLOTILLA_CA_FILE"])
            with open(environment["FLOTILLA_PASSWORD_FILE"]) as file:
                login = environment["FLOTILLA_USER"] + ":" + file.read().strip()
            request.add_header("Authorization", "Basic " + base64.b64encode(login.encode()).decode())
        try:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
            with opener.open(request, timeout=60) as response:
                return json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            check(error.code in (404, 503, 504), "%s %s: %s" % (method, path, error.read()))
            return None

    def topic(self, partitions=1):
        name = "t%d" % next(numbers)
        self.cluster.flotilla("topic", "create", name, "--partitions", str(partitions))
        return name

    def queue(self, **settings):
        """Creates a queue, whose name needs escaping in a URL. Its back-off is short unless the settings say otherwise."""
        name = "eu/q%d" % next(numbers)
        settings = {"backoff-min": "10ms", **{key.replace("_", "-"): str(value) for key, value in settings.items()}}
        wait_until(lambda: self.api("PUT", path_of(name), {"settings": settings}) is not None, lambda: "cannot create " + name)
        return name

    def put(self, queue, *attempts, id=None, **headers):
        """Sends a job without the library, with a list of steps for each attempt."""
        headers = {"content-type": "application/json", **({"message-id": id} if id else {}), **headers}
        body = {"value": json.dumps({"steps": attempts or [[]]}), "headers": headers}
        check(self.api("POST", path_of(queue) + "/messages", body) is not None, "cannot send to " + queue)

    def figures(self, queue, **expected):
        """Waits until the queue has these figures."""
        def actual():
            return {name: value for name, value in (self.api("GET", path_of(queue)) or {}).items() if name in expected}
        wait_until(lambda: actual() == expected, lambda: "%s has %s instead of %s" % (queue, actual(), expected))

    def drained(self, queue, **expected):
        self.figures(queue, ready=0, in_flight=0, delayed=0, moving=0, **expected)

    def messages(self, queue, count):
        """Waits for `count` messages, requires that there are no more, and returns them with their headers as a map."""
        def browse():
            found = (self.api("GET", path_of(queue) + "/messages?limit=1000") or {}).get("messages", [])
            return len(found) >= count and found
        messages = wait_until(browse, lambda: "%s has fewer than %d messages" % (queue, count))
        same(len(messages), count)
        return [dict(message, headers={h["name"]: h.get("value") for h in message["headers"]}) for message in messages]

    def dead_error(self, queue):
        return self.messages(queue + ".dead", 1)[0]["headers"].get("flotilla-dead-error", "")

    def other_cluster(self):
        """Starts a second cluster, and returns a case for it."""
        cluster = Cluster(self.cluster.environment["PATH"].split(":")[0], {}, nodes=1)
        self.callback(cluster.destroy)
        return self.enter_context(Case(self.language, self.command, cluster))

    def gate(self):
        """Returns a step that waits, and the function that lets it continue."""
        path = os.path.join(self.directory, "gate-%d" % next(numbers))
        return {"do": "await_file", "path": path}, lambda: open(path, "w").close()

    def proxy(self, loses=lambda operation, body, response: False):
        """Makes the drivers that start from now on use a proxy."""
        proxy = Proxy(self.url, loses)
        self.callback(proxy.server_close)
        self.callback(proxy.shutdown)
        self.driver_url = proxy.url
        return proxy


def path_of(queue):
    return "/queues/" + urllib.parse.quote(queue, safe="")


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards each request, and closes the connection instead of responding if loses(operation, body, response).

    The operation is the last part of the path. While `is_open` is clear, nothing is forwarded."""

    request_queue_size = 256

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            proxy, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path = self.path.split("?")[0]
            operation = "result" if path.startswith("/v1/requests/") else path.rsplit("/", 1)[1]
            with proxy.lock:
                proxy.seen[operation] += 1
            if not proxy.is_open.is_set():
                return
            with contextlib.closing(http.client.HTTPConnection(proxy.target)) as connection:
                connection.request(self.command, self.path, body or None, dict(self.headers))
                response = connection.getresponse()
                content = response.read()
            if operation == "endpoints":
                content = json.dumps({name: value for name, value in dict(json.loads(content), urls=proxy.advertised).items() if name != proxy.hidden}).encode()
            with proxy.lock:
                if proxy.loses(operation, body, content):
                    proxy.lost[operation] += 1
                    return
            self.send_response(response.status)
            self.send_header("Content-Type", response.getheader("Content-Type", "application/json"))
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST

        def log_message(self, *_):
            pass

    def __init__(self, target, loses):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.target, self.loses, self.url = urllib.parse.urlsplit(target).netloc, loses, "http://%s:%d" % self.server_address
        self.lock, self.seen, self.lost, self.is_open = threading.Lock(), collections.Counter(), collections.Counter(), threading.Event()
        self.is_open.set()
        self.advertised, self.hidden = [self.url], None  # The URLs in /v1/endpoints, and a member that it lacks.
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def handle_error(self, *_):
        """A driver may end while its long poll is pending."""
