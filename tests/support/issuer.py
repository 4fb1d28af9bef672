"""A small OAuth 2 issuer on loopback, with a client credentials endpoint and a JSON Web Key Set. The openssl
command creates its keys and signatures."""
import base64
import http.server
import json
import os
import ssl
import subprocess
import threading
import time

AUDIENCE = "flotilla"


def openssl(*words, data=None):
    return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def self_signed(prefix):
    """Writes PREFIX.crt and PREFIX.key for 127.0.0.1, and returns the prefix."""
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=" + os.path.basename(prefix),
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", prefix + ".key", "-out", prefix + ".crt")
    return prefix


class HttpsServer(http.server.ThreadingHTTPServer):
    """Responds to every request with the JSON of `respond(headers)`. `certificate` is the prefix of a .crt and
    a .key file, and may be changed."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = json.dumps(self.server.respond(self.headers)).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    def __init__(self, host, certificate, respond):
        super().__init__((host, 0), self.Handler)
        self.certificate, self.respond, self.failed_handshakes = certificate, respond, 0
        self.address = "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, address):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate + ".crt", self.certificate + ".key")
        try:
            with context.wrap_socket(request, server_side=True) as connection:
                super().finish_request(connection, address)
        except OSError:
            self.failed_handshakes += 1


class Issuer:
    """Issues a token to every client, with the client id as its subject. `claims` overrides the defaults."""

    def __init__(self, directory):
        self.directory, self.key_id, self.claims = directory, 0, {}
        self.trusted = self_signed(os.path.join(directory, "issuer"))
        self.untrusted = self_signed(os.path.join(directory, "impostor"))
        self.rotate()
        self.keys = HttpsServer("127.0.0.1", self.trusted, self.key_set)
        self.url = "https://" + HttpsServer("127.0.0.1", self.trusted, self.token).address

    def node_settings(self):
        return {"oauth-issuer": self.url, "oauth-audience": AUDIENCE, "oauth-jwks-url": "https://%s/keys" % self.keys.address,
                "oauth-ca-file": self.trusted + ".crt"}

    def key_file(self, key_id):
        return os.path.join(self.directory, "signing-%d.key" % key_id)

    def rotate(self):
        """Replaces the signing key."""
        openssl("genrsa", "-out", self.key_file(self.key_id + 1), "2048")
        self.key_id += 1

    def key_set(self, _):
        key_id = self.key_id
        modulus = bytes.fromhex(openssl("rsa", "-in", self.key_file(key_id), "-noout", "-modulus").decode().split("=")[1])
        return {"keys": [{"kty": "RSA", "use": "sig", "alg": "RS256", "kid": str(key_id), "n": encode(modulus), "e": "AQAB"}]}

    def token(self, headers):
        client_id = base64.b64decode(headers["Authorization"].split()[1]).decode().split(":")[0]
        now = int(time.time())
        header = {"alg": "RS256", "typ": "JWT", "kid": str(self.key_id)}
        claims = {"iss": self.url, "aud": AUDIENCE, "sub": client_id, "iat": now - 600, "exp": now + 3600, **self.claims}
        signed = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
        signature = openssl("dgst", "-sha256", "-sign", self.key_file(self.key_id), data=signed.encode())
        return {"access_token": signed + "." + encode(signature), "token_type": "Bearer", "expires_in": 3600}
