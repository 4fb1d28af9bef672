#!/usr/bin/env bash
# Checks that a node reads its own wall clock, which may be wrong, only where that cannot affect a message or a
# deadline. All other code uses the cluster time for durations, and the majority's wall time for timestamps
# (docs/decisions/0013-cluster-time.md).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

allowed=(
    'env/.*' 'cluster/clock/clock'                    # These provide the clock and the cluster time.
    'app/(join|node|repair_command)' 'security/audit' # Log lines must match the host's other logs.
    # Credentials are issued outside the cluster, and some are needed to reach it.
    'rpc/security' 'security/(keyring|oauth)' 'session/login/login' 'bucket/(credentials|s3_store|file_store)'
    'service/admin/clients'         # The time of a connection is only shown, and may precede the cluster time.
    'storage/log/log_(append|open)' # Rolling a segment deletes nothing.
    'partition/cleaner/leader'      # It only finds segments that are due to roll. The minimum lag is in cluster time.
    'partition/cleaner/eras(er|ure)' # A wrong clock only moves a round of erasure, which deletes no live record.
    'cluster/metadata/log/metadata_log' # No rule reads the timestamps of its batches.
)
reads='\b(env_wall_ms|CLOCK_REALTIME\w*|(uv_)?gettimeofday|timespec_get)\b|\btime\((NULL|0|&)'
status=0

# Usage: forbid ADVICE PATTERN DIRECTORIES ALLOWED_FILE...
forbid() {
    local advice=$1 pattern=$2 directories=$3 found
    shift 3
    # shellcheck disable=SC2086 # The directories are a list.
    found=$(grep -RnE "$pattern" --include='*.[ch]' $directories | grep -vE '^[^:]*:[0-9]+: */?\* ' |
        grep -vE "^node/($(IFS='|' && echo "$*"))\.[ch]:" || true)
    [ -z "$found" ] || { printf '%s:\n%s\n' "$advice" "$found" >&2; status=1; }
}

forbid 'use cluster_time_ms or cluster_wall_ms instead of the clock of the host' "$reads" node "${allowed[@]}"

time='\b(cluster|service|partition)_time_ms\('
forbid 'convert with node/cluster/clock/timestamps.h' '\b(cluster_time_lead_ms|cluster_wall_steps)\b' node \
    'cluster/clock/.*' 'cluster/cluster'
# The coordinators' internal topics are stamped with the cluster time.
forbid 'stamp records with cluster_wall_ms or partition_timestamp_ms' \
    "(timestamp_ms|append_time_ms) = .*$time|batch_(builder_add|set_[a-z_]*time)\(.*$time" node 'coordinator/outbox'
forbid 'measure the age of a record with timestamp_to_time or partition_time_of' \
    "$time.* [-<>]=? .*timestamp_ms|timestamp_ms [-<>]=? .*$time" node 'cluster/clock/.*'
# These files only compute durations from it.
forbid 'show clients service_wall_ms or service_timestamp_of' "$time" 'node/frontend node/api' \
    'api/operations/(browse/consumers|previews|transactions)' 'frontend/kafka/transactions/list_transactions' \
    'frontend/management/queues' 'frontend/pulsar/subscriptions/(pending_seeks|saved_cursor)'
exit $status
