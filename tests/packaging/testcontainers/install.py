#!/usr/bin/env python3
"""Installs Testcontainers and the clients that its tests use into build/compat. Exits with 77 (skipped) if it cannot."""
import sys

from support.install import NotInstalled, maven, pip

try:
    pip("confluent-kafka", "confluent_kafka")()
    pip("pika", "pika")()
    print("Testcontainers for Python", pip("testcontainers", "testcontainers.core.wait_strategies")())
    print("Testcontainers for Java", maven("../packaging/testcontainers/pom.xml", "testcontainers", "testcontainers")())
except NotInstalled as reason:
    print("skipped:", reason, file=sys.stderr)
    sys.exit(77)
