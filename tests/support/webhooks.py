"""An endpoint that records the requests of webhooks, and the calls that create and inspect their queues."""
import base64
import hmac
import http.server
import os
import threading

from support.wait import wait_until


def new_secret():
    return "whsec_" + base64.b64encode(os.urandom(32)).decode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.requests.append((body, self.headers))
        status, headers = self.server.respond(body, int(self.headers["flotilla-attempt"]))
        self.send_response(status)
        for header in {"Content-Length": 0, **headers}.items():
            self.send_header(*header)
        self.end_headers()
        while "Content-Length" in headers:  # Until the node disconnects.
            self.wfile.write(bytes(65536))

    def log_message(self, *arguments):
        pass


class Endpoint(http.server.ThreadingHTTPServer):
    """Records its requests. `respond` gets the body and the attempt, and returns the status and headers."""
    request_queue_size = 128

    def __init__(self, respond=lambda body, attempt: (204, {}), tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.socket = tls.wrap_socket(self.socket, server_side=True) if tls else self.socket
        self.respond, self.requests = respond, []
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/hook"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, address):
        pass  # The tests make the node abandon requests.

    def attempts(self, body):
        return [headers for other, headers in self.requests if other == body]

    def check_signatures(self, secret):
        for body, headers in self.requests:
            content = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{body}".encode()
            digest = hmac.digest(base64.b64decode(secret[len("whsec_"):]), content, "sha256")
            assert "v1," + base64.b64encode(digest).decode() in headers["webhook-signature"].split()


def headers_of(message):
    return {header["name"]: header.get("value") for header in message["headers"]}


def messages(api, queue):
    return api("GET", f"/queues/{queue}/messages")["messages"]


def dead_letters(api, queue, count):
    """Returns the error text of each body."""
    wait_until(lambda: api.send("GET", f"/v1/queues/{queue}.dead")[0] == 200 and len(messages(api, queue + ".dead")) == count)
    return {m["value"]: headers_of(m)["flotilla-dead-error"] for m in messages(api, queue + ".dead")}


def create(api, queue, *bodies, **settings):
    api("PUT", f"/queues/{queue}", {"settings": {name.replace("_", "-"): value for name, value in settings.items()}})
    for body in bodies:
        api("POST", f"/queues/{queue}/messages", {"value": body})


def take_request(api, queue):
    """Acknowledges a request, and returns the path to which its reply is published."""
    message, = api("POST", f"/queues/{queue}/receive", {"wait_ms": 10000, "limit": 1})["messages"]
    api("POST", f"/queues/{queue}/settle", {"receipt": message["receipt"], "outcome": "done"})
    return f"/queues/{headers_of(message)['reply-to'].replace('/', '%2F')}/messages"
