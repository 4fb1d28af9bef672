#!/usr/bin/env python3
"""webhook_receiver.py PORT: prints each webhook that is signed with $WEBHOOK_SECRET, and rejects the others."""
import base64
import hmac
import http.server
import os
import sys
import time

KEY = base64.b64decode(os.environ["WEBHOOK_SECRET"].removeprefix("whsec_"))


def is_authentic(headers, body):
    timestamp = headers.get("webhook-timestamp", "0")
    content = f"{headers['webhook-id']}.{timestamp}.".encode() + body
    expected = b"v1," + base64.b64encode(hmac.digest(KEY, content, "sha256"))
    is_signed = any(hmac.compare_digest(expected, s) for s in headers.get("webhook-signature", "").encode().split())
    return is_signed and abs(time.time() - int(timestamp)) < 300  # An old request may be a replay.


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if not is_authentic(self.headers, body):
            return self.send_error(401)
        print(f"{self.headers['flotilla-queue']}: {body.decode(errors='replace')}", flush=True)
        self.send_response(204)
        self.end_headers()


http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
