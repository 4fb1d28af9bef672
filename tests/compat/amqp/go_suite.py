"""Runs the tests of integration_test.go from the Go module amqp091-go, unmodified.

    go_suite.py DIRECTORY

The directory holds the module's compiled tests and a copy of that file. Some tests pass without checking anything
unless the server's product is RabbitMQ. They connect through a relay that replaces this name in connection.start."""
import contextlib
import os
import re
import socket
import subprocess
import sys
import threading
import urllib.parse

from compat.amqp.common import URLS

DIRECTORY = sys.argv[1]
SERVER = urllib.parse.urlsplit(URLS[0])


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def forward(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def relay(listener):
    while True:
        client, server = listener.accept()[0], socket.create_connection((SERVER.hostname, SERVER.port or 5672))
        in_background(forward, client, server)
        header = server.recv(7, socket.MSG_WAITALL)
        start = server.recv(int.from_bytes(header[3:], "big"), socket.MSG_WAITALL)
        client.sendall(header + start.replace(b"Flotilla", b"RabbitMQ"))  # Both names have the same length.
        in_background(forward, server, client)


def start_relay():
    """Returns the relay's URL."""
    listener = socket.create_server(("127.0.0.1", 0))
    in_background(relay, listener)
    return SERVER._replace(netloc="%s:%s@%s:%d" % (SERVER.username, SERVER.password, *listener.getsockname())).geturl()


def run(tests, url):
    """Returns the failures. The suite also fails if a connection remains open at its end."""
    done = subprocess.run([os.path.join(DIRECTORY, "tests"), "-test.v", "-test.run=^(%s)$" % "|".join(tests)],
                          env=dict(os.environ, AMQP_URL=url), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    sys.stderr.write(re.sub(r"(?m)^(=== RUN|--- PASS).*\n", "", done.stdout))
    failures = [name for name in tests if "--- PASS: %s " % name not in done.stdout]
    return failures or (["exit status %d" % done.returncode] if done.returncode != 0 else [])


def main():
    with open(os.path.join(DIRECTORY, "integration_test.txt")) as file:
        tests = dict(re.findall(r"^func (Test\w+)\(t \*testing\.T\)(.*?)^}", file.read(), re.M | re.S))
    relayed = [name for name, body in tests.items() if re.search(r'integrationRabbitMQ\(|== "RabbitMQ"', body)]
    failures = run([name for name in tests if name not in relayed], URLS[0]) + run(relayed, start_relay())
    if failures:
        print("fail all", *failures)
        sys.exit(1)
    print("pass all %d tests pass" % len(tests))


main()
