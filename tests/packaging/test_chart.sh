#!/usr/bin/env bash
# test_chart.sh BUILD_DIR: lints the Helm chart, and checks what it renders and rejects. test_pods.sh runs the rendered pods.
set -euo pipefail
. "$(dirname "$0")/common.sh"
chart=$source/docker/chart
python3 -c 'import yaml' 2>/dev/null || skip "python3-yaml is not installed"
helm=$(conda_tool helm kubernetes-helm)

quietly "$helm" lint --strict "$chart"
rejects() { fails_with "$2" "$helm" template flotilla "$chart" --set "$1"; }
rejects replicas=0 replicas
rejects replica=5 replica
rejects founders=2 founders
rejects settings.nats-port=1 'settings.nats-port: the chart determines'
rejects settings.node-id=7 'settings.node-id: the chart determines'
rejects outside.type=LoadBalancer 'needs outside.domain'
rejects outside.type=NodePort,replicas=11 'ports for 10 pods'
rejects 'outside.type=NodePort,outside.sourceRanges={192.0.2.0/24}' 'needs outside.type LoadBalancer'
rejects outside.nodePorts.kafka=30095 kafka
rejects settings.cores=2 'set the value cores instead'
rejects cores=65 cores
rejects cores=2,outside.type=NodePort 'raise outside.portsPerPod to 2'
rejects outside.type=NodePort,outside.portsPerPod=16,replicas=7 'nodePorts.kafka needs the ports 30090 to 30201'
rejects settings.rack=a 'takes its rack from'
python3 "$source/tests/packaging/check_chart.py" "$source" "$helm" "$1/flotillad"
