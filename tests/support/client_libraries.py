"""Installs the Python client of each protocol, and makes it importable."""
import sys

from support.install import VENV, NotInstalled, pip, use_venv

CLIENTS = {"boto3": "boto3", "confluent-kafka": "confluent_kafka", "nats-py": "nats.js", "pika": "pika", "pulsar-client": "pulsar",
           "python-qpid-proton": "proton", "stomp.py": "stomp"}


def load_clients():
    try:
        for package, module in CLIENTS.items():
            pip(package, module)()
    except NotInstalled as e:
        print("skipped:", e)
        sys.exit(77)
    use_venv(VENV)
