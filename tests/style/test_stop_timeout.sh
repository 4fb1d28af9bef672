#!/usr/bin/env bash
# Checks that no packaged supervisor kills a node with default settings before its own shutdown deadline.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

number() { grep -oP -- "$2\K[0-9]+(?=s?\b)" "$1" || { echo "$1 has no number after '$2'" >&2; exit 1; }; }

transfer_s=$(number node/config/settings.c '"shutdown-timeout",.*"')
close_ms=$(number node/app/main.c 'CLOSE_TIMEOUT_MS = ')
extensions=$(number node/app/main.c 'CLOSE_EXTENSIONS_MAX = ')
needed_s=$((transfer_s + (1 + extensions) * close_ms / 1000))

check() {
    allowed_s=$(number "$@")
    [ "$allowed_s" -gt "$needed_s" ] || { echo "$1 allows $allowed_s s, but a stop may take $needed_s s" >&2; exit 1; }
}
check docker/flotilla.service 'TimeoutStopSec='
check docker/compose.yaml 'stop_grace_period: '
check docker/chart/templates/statefulset.yaml 'terminationGracePeriodSeconds: '
check docker/README.md '--stop-timeout '
