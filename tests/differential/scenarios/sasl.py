"""Scenarios for SaslHandshake and SaslAuthenticate, with a SCRAM client (RFC 5802)."""
import base64
import hashlib
import hmac

from differential.scenarios.common import scenario
from differential.scenarios.users import PASSWORD, SHA_256, SHA_512, create_user

NONCE = "clientnonce0123456789"


class Client:
    """A new connection to the SASL listener. Each step returns the response, or None if the connection closed."""

    def __init__(self, s):
        self.s, self.connection = s, s.connect(sasl=True)

    def call(self, api, request):
        return self.s.call(api, request, connection=self.connection)

    def handshake(self, name=SHA_256.name):
        response = self.call("SaslHandshake", {"mechanism": name})
        return response and response | {"mechanisms": sorted(response["mechanisms"])}

    def authenticate(self, token):
        if self.s.version_of("SaslHandshake") > 0:
            response = self.call("SaslAuthenticate", {"auth_bytes": token})
            if response and "session_lifetime_ms" in response:  # The remaining time depends on the clock.
                response["session_lifetime_ms"] = round(response["session_lifetime_ms"], -5)
            return response
        self.connection.send_frame(token)  # After version 0, tokens have no Kafka header.
        token = self.connection.receive_frame()
        return None if token is None else {"auth_bytes": token}

    def request(self):
        """Shows whether the connection serves ordinary requests."""
        return self.call("ListGroups", {"states_filter": ["Dead"]})

    def login(self, user, mechanism=SHA_256, password=PASSWORD, header="n,,", extensions="", nonce_format="{}"):
        """Returns the last response, with the number of tokens sent. A correct server signature becomes "valid"."""
        if (response := self.handshake(mechanism.name)) is None or response["error_code"]:
            return response
        first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={NONCE}{extensions}"
        if (response := self.authenticate((header + first).encode())) is None or response.get("error_code"):
            return response and response | {"tokens": 1}
        challenge = response["auth_bytes"].decode()
        nonce = challenge.split(",")[0].removeprefix("r=")
        final = f"c={base64.b64encode(header.encode()).decode()},r={nonce_format.format(nonce)}"
        proof, signature = sign(mechanism, password, f"{first},{challenge},{final}".encode())
        response = self.authenticate(final.encode() + b",p=" + proof)
        if response and response["auth_bytes"] == b"v=" + signature:
            response["auth_bytes"] = "valid"
        return response and response | {"tokens": 2}


def sign(mechanism, password, transcript):
    """Returns the client's proof and the server's signature, in base64."""
    def mac(key, message):
        return hmac.digest(key, message, mechanism.hash)

    salted = mechanism.salted(password)
    client_key = mac(salted, b"Client Key")
    mask = mac(hashlib.new(mechanism.hash, client_key).digest(), transcript)
    proof = bytes(a ^ b for a, b in zip(client_key, mask))
    return base64.b64encode(proof), base64.b64encode(mac(mac(salted, b"Server Key"), transcript))


@scenario("SaslHandshake")
def handshake(s):
    for name in SHA_256.name, SHA_512.name, "scram-sha-256", "GSSAPI", "":
        s.observe(f"mechanism '{name}'", Client(s).handshake(name))
    s.observe("request without a handshake", Client(s).request())
    if s.version >= 1:
        for label, step in {"second handshake": Client.handshake, "request during the login": Client.request}.items():
            client = Client(s)
            client.handshake()
            s.observe(label, step(client))


@scenario("SaslHandshake", "SaslAuthenticate")
def login(s):
    alice, bob = create_user(s, "alice", SHA_256, SHA_512), create_user(s, "b=o,b", SHA_256)
    s.wait_for_metadata()
    for mechanism in SHA_256, SHA_512:
        client = Client(s)
        s.observe(f"login with {mechanism.name}", client.login(alice, mechanism))
        s.observe(f"request after a login with {mechanism.name}", client.request())
    s.observe("escaped user name", Client(s).login(bob))
    s.observe("wrong password", Client(s).login(alice, password=b"wrong"))
    s.observe("unknown user", Client(s).login(s.name("unknown")))
    s.observe("mechanism without a credential", Client(s).login(bob, SHA_512))


@scenario("SaslAuthenticate")
def unusual_tokens(s):
    alice = create_user(s, "alice", SHA_256)
    s.wait_for_metadata()
    s.observe("own authorization id", Client(s).login(alice, header=f"n,a={alice},"))
    s.observe("other authorization id", Client(s).login(alice, header="n,a=other,"))
    s.observe("channel binding", Client(s).login(alice, header="p=tls-unique,,"))
    s.observe("unknown extension", Client(s).login(alice, extensions=",x=1"))
    s.observe("wrong nonce", Client(s).login(alice, nonce_format="{}x"))
    s.observe("client nonce repeated", Client(s).login(alice, nonce_format=NONCE + "{}"))
    tokens = {"empty token": b"", "garbage token": b"\xff\0", "final token first": b"c=biws,r=a,p=AAAA"}
    for label, token in tokens.items():
        client = Client(s)
        client.handshake()
        s.observe(label, client.authenticate(token))


@scenario("SaslAuthenticate")
def order_of_requests(s):
    def logged_in():
        client = Client(s)
        client.login(alice)
        return client

    alice, bob = create_user(s, "alice", SHA_256, SHA_512), create_user(s, "bob", SHA_256)
    s.wait_for_metadata()
    token = f"n,,n={alice},r={NONCE}".encode()
    s.observe("token without a handshake", Client(s).authenticate(token))
    s.observe("token after the login", logged_in().authenticate(token))
    # Kafka accepts one re-authentication per second, so each has its own connection.
    s.observe("re-authentication", logged_in().login(alice))
    s.observe("re-authentication as another user", logged_in().login(bob))
    s.observe("re-authentication with another mechanism", logged_in().login(alice, SHA_512))
