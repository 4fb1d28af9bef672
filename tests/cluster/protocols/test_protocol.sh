#!/usr/bin/env bash
# Runs protocol_client.py, a client written only from the documentation, against a cluster.
set -euo pipefail
export PATH=$1:$PATH
command -v python3 >/dev/null || { echo "skipped: no python3" >&2; exit 77; }
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.
flotilla local start --nodes 3 --dir "$directory/c" >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
python3 -B "$root/tests/support/protocol_client.py" "$root/proto/schema/client.proto" "${FLOTILLA_BOOTSTRAP%%,*}"
