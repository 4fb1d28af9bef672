apiVersion: v2
name: flotilla
description: A replicated log and message broker for the Kafka protocol, AMQP and its own protocol
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.28.0-0"
