#!/usr/bin/env python3
"""test_token_roles.py BUILD_DIR: tests that the roles of a token apply where another node or a coordinator decides."""
import base64
import json
import re
import socket
import ssl
import tempfile

from support.cluster import cluster
from support.http_api import Client
from support.issuer import Issuer

UNVERIFIED = ssl._create_unverified_context()


def token_with(*roles):
    issuer.claims = {"realm_access": {"roles": roles}}
    return issuer.token({"Authorization": "Basic " + base64.b64encode(b"ada:").decode()})["access_token"]


def nats(address, token, commands):
    """Returns the connection after the node has executed the commands."""
    plain = socket.create_connection(address.rsplit(":", 1), 30)
    plain.makefile().readline()
    stream = UNVERIFIED.wrap_socket(plain).makefile("rw", newline="")
    stream.write(f"CONNECT {json.dumps({'auth_token': token, 'verbose': False})}\r\n{commands}\r\nPING\r\n")
    stream.flush()
    while (line := stream.readline()).startswith("INFO"):
        pass
    assert line == "PONG\r\n", line
    return stream


with tempfile.TemporaryDirectory() as directory:
    issuer = Issuer(directory)
    settings = {**issuer.node_settings(), "oauth-roles-claim": "realm_access.roles"}
    with cluster("--nodes", "2", "--secure", *(f"--node-option=--{k}={v}" for k, v in settings.items())) as c:
        c.tool("topic", "create", "t", "--partitions", "1", "--replicas", "1")
        c.tool("acl", "grant", "Role:team", "--producer", "--consumer", "--topic", "t", "--group", "g", "--subject", "s")
        token = token_with("offline_access", "team")
        for address in c.addresses:  # One of them relays the request to the leader.
            for each, status in (token, 201), (token_with("viewer"), 403):
                headers = {"Authorization": "Bearer " + each, "Content-Type": "application/json"}
                response = Client(address, UNVERIFIED).send("POST", "/v1/topics/t/records", '{"value": "v"}', headers)
                assert response[0] == status, response

        addresses = re.findall(r"@([\w.]+:\d+)", c.environment["NATS_URL"])
        subscriber = nats(addresses[0], token, "SUB s 1")
        nats(addresses[1], token, "PUB s 1\r\nv")
        assert subscriber.readline() == "MSG s 1 1\r\n"

        with open(directory + "/token", "w") as file:
            file.write(token)
        assert c.tool("consume", "t", "--group", "g", "--from", "beginning", "--count", "2", "--token-file", file.name).split() == ["v", "v"]
