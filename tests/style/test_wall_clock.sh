#!/usr/bin/env bash
# Checks that a node reads its own wall clock, which may be wrong, only where that cannot affect a message or a
# deadline. All other code uses the cluster time (docs/decisions/0166-cluster-time.md).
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
    'cluster/metadata/metadata_log' # No rule reads the timestamps of its batches.
)
reads='\b(env_wall_ms|CLOCK_REALTIME\w*|(uv_)?gettimeofday|timespec_get)\b|\btime\((NULL|0|&)'
found=$(grep -RnE "$reads" --include='*.[ch]' node | grep -vE '^[^:]*:[0-9]+: */?\* ' |
    grep -vE "^node/($(IFS='|' && echo "${allowed[*]}"))\.[ch]:" || true)
[ -z "$found" ] || { printf 'use cluster_time_ms or service_time_ms instead of the wall clock:\n%s\n' "$found" >&2; exit 1; }
