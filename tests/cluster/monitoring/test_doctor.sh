#!/usr/bin/env bash
# Tests that `flotilla doctor` reports each problem with advice, and accepts a correct setup.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'flotilla local stop --now --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
fail() { echo "FAILED: $*" >&2; exit 1; }
# finds STATE CHECK TEXT -- NODE_OPTIONS...: checks that CHECK reports a finding in STATE that contains TEXT.
finds() {
    local state=$1 check=$2 text=$3 out
    shift 4
    out=$(flotilla doctor --json -- "$@") || true
    grep -F "\"check\":\"$check\",\"state\":\"$state\"" <<<"$out" | grep -F -- "$text" >/dev/null || fail "$* should be \"$state\" for \"$text\": $out"
    # Every finding that is not "ok" must include advice.
    ! grep -v '"state":"ok"' <<<"$out" | grep -F '"advice":""' || fail "no advice"
}

export FLOTILLA_DATA_DIR=$directory/data FLOTILLA_CLIENT_PORT=0 FLOTILLA_PEER_PORT=0 FLOTILLA_HTTP_PORT=0 FLOTILLA_KAFKA_PORT=0
export FLOTILLA_AMQP_PORT=0

# Other tests share the disk, so the verdict is compared with the times that the finding reports.
sync=$(flotilla doctor --json | grep -F '"check":"sync"') || fail "doctor has not measured the disk"
[[ $sync =~ \"state\":\"([a-z]+)\".*fdatasync:\ ([0-9.]+)\ ms\ p50,\ ([0-9.]+)\ ms\ p99 ]] || fail "$sync"
awk -v state="${BASH_REMATCH[1]}" -v p50="${BASH_REMATCH[2]}" -v p99="${BASH_REMATCH[3]}" 'BEGIN {
    exit !(state == "ok" && p50 >= 0.015 && p50 <= 10 && p99 <= 100 || state == "consider" && (p50 <= 0.015 || p50 >= 10 || p99 >= 100))
}' || fail "the verdict does not follow from the times: $sync"
finds ok space 'are free' --
finds ok addresses '127.0.0.1' --
env -u FLOTILLA_DATA_DIR flotilla local start --nodes 1 --dir "$directory/c" >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
port=${FLOTILLA_BOOTSTRAP##*:}
finds consider ports "client-port $port is in use" -- --client-port "$port"
finds ok addresses "node 2 is reachable" -- --node-id 1 --peers "1@127.0.0.1:1,2@127.0.0.1:$port"
# A node that runs needs its peers.
finds change addresses "node 2 is not reachable" -- --node-id 1 --peer-port "$port" --peers "1@127.0.0.1:$port,2@127.0.0.1:1"
data=$directory/c/node-1/data
finds change disk 'belongs to node 1, not 2' -- --data-dir "$data" --node-id 2 --cluster-id "$(sed -n 's/^cluster=//p' "$data/identity")"
finds change disk 'belongs to cluster' -- --data-dir "$data" --cluster-id another
finds change disk 'identity or one of its parents is a file' -- --data-dir "$data/identity"
flotilla local stop --dir "$directory/c" >/dev/null
later=$directory/later
mkdir -p "$later/cores/1"
printf 'flotilla identity 1\nlevel=1000\ncrc=23b1844f\n' >"$later/cores/1/identity"
touch -d @0 "$later"
finds change disk 'cores/1 needs feature level 1000' -- --data-dir "$later"
[ "$(stat -c %Y "$later")" = 0 ] || fail "doctor has written into the directory of a later version"
finds consider addresses "node 2 is not reachable" -- --node-id 1 --peers "1@127.0.0.1:1,2@127.0.0.1:$port"
finds change addresses 'advertise-host no-such-host.invalid' -- --advertise-host no-such-host.invalid
finds change addresses 'advertises 127.0.0.1' -- --node-id 1 --peers 1@127.0.0.1:1,2@127.0.0.2:2 --advertise-host 127.0.0.1
# Debian maps the host's name to 127.0.1.1.
finds ok addresses 'advertises 127.0.1.1' -- --node-id 1 --peers 1@127.0.0.1:1,2@127.0.0.2:2 --advertise-host 127.0.1.1
finds change addresses 'lists this node as 192.0.2.7' -- --node-id 2 --peers 1@127.0.0.1:1,2@192.0.2.7:2 --insecure true
finds change ports 'client-port 9192 on 192.0.2.7' -- --listen-host 192.0.2.7 --client-port 9192 --insecure true
(
    unset FLOTILLA_CLIENT_PORT FLOTILLA_HTTP_PORT FLOTILLA_KAFKA_PORT FLOTILLA_AMQP_PORT
    finds change ports '19092 on 192.0.2.7' -- --listeners "native://:$port,outside=kafka://192.0.2.7:19092" --insecure true
    finds ok addresses 'advertises 192.0.2.7:31192' -- --listeners "native://:$port?advertise=192.0.2.7:31192"
    finds consider addresses 'advertises no-such-host.invalid' -- --listeners "native://:$port?advertise=no-such-host.invalid"
)
(umask 077 && od -An -tx1 -N32 /dev/urandom | tr -d ' \n' >"$directory/secret" && echo short >"$directory/bad")
finds ok security 'credentials are valid' -- --peer-secret-file "$directory/secret"
finds consider security 'still accepts plain text' -- --peer-secret-file "$directory/secret" --peer-security prefer
finds change security "$directory/bad" -- --peer-secret-file "$directory/bad"
finds change security "$directory/bad" -- --peer-cert-file "$directory/bad" --peer-key-file "$directory/bad" --peer-ca-file "$directory/bad"
finds consider backup 'no backup' --
finds change backup 'needs a key' -- --archive "file://$directory/archive"
finds change backup 'URL is invalid' -- --archive bucket --archive-key-file "$directory/secret"
finds consider backup 'file system of the data' -- --archive "file://$directory/archive" --archive-key-file "$directory/secret"
[ ! -e "$directory/archive" ] || fail "doctor created the archive"
finds change memory 'the node may use' -- --memory-bytes 1024GiB
(ulimit -n 200 && finds consider files '200 open files' -- --max-connections 50)
(ulimit -n 200 && finds change files 'max-connections is 5000' -- --max-connections 5000)
[ ! -w /dev/shm ] || finds change disk tmpfs -- --data-dir /dev/shm/flotilla-doctor

flotilla doctor >"$directory/out" || fail "$(cat "$directory/out")"
[ ! -e "$directory/data" ] || fail "doctor created the data directory"
status=0
flotilla doctor -- --node-idd 1 2>"$directory/err" || status=$?
[ $status -eq 2 ] && grep -q 'did you mean' "$directory/err" || fail "a wrong setting: $status, $(cat "$directory/err")"
echo "passed"
