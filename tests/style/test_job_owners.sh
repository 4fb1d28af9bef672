#!/usr/bin/env bash
# Checks that a computation runs on a worker without an owner only where no client can multiply it
# (docs/decisions/0027-work-is-limited-by-its-cost.md).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

allowed=(
    'env/.*'
    'cluster/balancer/planning' 'storage/(disk_probe|wal/wal_writer)' # One job at a time.
    'session/login/login_mechanisms'                 # Likewise. There is no user yet, so addresses take turns.
    'bucket/(bucket|credentials)' 'remote/(cache|copier|put)' # The transfers in flight limit these.
    # Background work under the throttle.
    'partition/(cleaner/pass|tiering_upload)' 'storage/log/log_(rewrite|trace)'
)
unowned='\benv_compute\b|\bTURN_OWNER_NODE[,;}]|turn_owner_of\(NULL|(_job_start\w*\([^,]+,|conversion_run\()[^,]+, [0-9]+,'
found=$({ grep -RnE "$unowned" --include='*.c' node; grep -RnE '\benv_work\(' node/{api,frontend,service,session}; } |
    grep -vE "^node/($(IFS='|' && echo "${allowed[*]}"))\.c:" || true)
[ -z "$found" ] || { printf "start a costly_job or a decode_job for the client's user instead:\n%s\n" "$found" >&2; exit 1; }

# A delegate can create users, so they must not have a turn each (docs/decisions/0055-roles-and-delegation.md).
! grep -RnE 'turn_owner_of\([^;,]*session(->|\.)user' node >&2 || { echo "use the session's account instead" >&2; exit 1; }
