#!/usr/bin/env bash
# Tests `flotilla init`, `flotilla cert` and `flotilla local start --secure`: the files that they write, and that the
# commands which `init` prints start a cluster that admits only its administrator.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
base=$(python3 -m support.ports)
directory=$(mktemp -d)
cd "$directory"
export HOME=$directory XDG_CONFIG_HOME=$directory
pids=()
lost=0
stop_nodes() {
    kill_nodes "${pids[@]}" || lost=1
    pids=()
}
trap 'stop_nodes; for d in "secure one" open; do flotilla local destroy --dir "$d" >/dev/null 2>&1 || true; done
      rm -rf "$directory"; [ $lost = 0 ] || exit 1' EXIT

fail() { echo "FAILED: $*" >&2; tail -n 5 ./*.log >&2 || true; exit 1; }
# fails_with TEXT COMMAND...
fails_with() {
    ! "${@:2}" >out 2>&1 </dev/null || fail "${*:2} succeeded"
    grep -qF -- "$1" out || fail "${*:2} did not print \"$1\": $(cat out)"
}
wait_for() { # DESCRIPTION COMMAND...
    local until=$((SECONDS + 60))
    until "${@:2}" >out 2>&1; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $1: $(cat out)"
        sleep 0.05
    done
}
verify() { openssl verify -x509_strict -CAfile "$@" >out 2>&1; } # CA OPTION... CERTIFICATE

cluster=(--peers "1@127.0.0.1:$base,2@127.0.0.1:$((base + 1)),3@127.0.0.2:$((base + 2))"
    --client-port $((base + 2)) --kafka-port $((base + 10)) --http-port $((base + 20)) --amqp-port $((base + 30)))

# run_printed_commands FILE: starts the nodes and connects exactly as the output of `flotilla init` instructs.
run_printed_commands() {
    local command
    while read -r command; do
        eval "exec ${command%%#*}" >>nodes.log 2>&1 &
        pids+=($!)
    done < <(grep '^  flotillad ' "$1")
    [ ${#pids[@]} -eq 3 ] || fail "init printed ${#pids[@]} start commands"
    (
        eval "$(grep '^  export ' "$1")"
        wait_for "the cluster is healthy" flotilla cluster status
        flotilla topic create orders --partitions 1 --replicas 3 >/dev/null
        echo hello | flotilla produce orders
        [ "$(flotilla consume orders --from beginning --exit-at-end --format %s)" = hello ] || fail "the record was not read back"
    )
}

# ---- the files ----

(umask 000 && flotilla init "${cluster[@]}" --dir c --san '*.example.org' --san 2=192.0.2.2 >printed)
[ -z "$(find c -type d ! -perm 700)" ] || fail "other users can enter a directory"
[ -z "$(find c -type f ! -name '*.crt' ! -name ca.crl ! -name crl-url ! -name flotilla.yaml ! -perm 600)" ] || fail "other users can read a secret"
# Lesson: a broker wrote credentials to its output, its log and files that were meant to be shared.
! grep -rqF -f c/admin/password printed c/node-* || fail "the password is outside the administrator's directory"
! grep -rqF "$(sed -n 2p c/ca/ca.key)" c/admin c/node-* || fail "the CA's key is outside its directory"
verify c/ca/ca.crt c/ca/ca.crt || fail "the CA: $(cat out)"
verify c/ca/ca.crt -purpose sslserver -verify_hostname a.example.org c/node-1/node.crt || fail "$(cat out)"
verify c/ca/ca.crt -purpose sslclient -verify_ip 192.0.2.2 c/node-2/node.crt || fail "$(cat out)"
! verify c/ca/ca.crt -verify_ip 192.0.2.2 c/node-1/node.crt || fail "node 1 has a name of node 2"

before=$(find c -type f -exec cksum {} + | sort)
fails_with 'never overwritten' flotilla init "${cluster[@]}" --dir c
[ "$(find c -type f -exec cksum {} + | sort)" = "$before" ] || fail "a second init changed the files"
fails_with '--peers is required' flotilla init --dir bad
fails_with 'is not a peer' flotilla init --dir bad --peers 1@ten:9292,eleven
fails_with 'is not a peer' flotilla init --dir bad --peers ten,
flotilla init --dir short --peers 'ten,eleven:9400,[fd00::1]' >/dev/null
[ "$(grep -cE '1@ten:9292|2@eleven:9400|3@.fd00::1.:9292' short/node-3/flotilla.yaml)" = 3 ] || fail "the hosts were not numbered"
fails_with 'no node can connect' flotilla init --dir bad --peers 1@0.0.0.0:1
fails_with 'not a host name' flotilla init --dir bad --peers 1@a:1 --san 'a,URI:flotilla://x/node/2'
fails_with 'the id of a node' flotilla init --dir bad --peers 1@a:1 --san 11=b
fails_with 'use --peer-secret' flotilla init --dir bad --peers 1@a:1 --cluster-id 'a/node/2'
fails_with 'cannot share --data-dir' flotilla init --dir bad --peers 1@a:1,2@a:2 --data-dir /data
fails_with 'not a URL for a CRL' flotilla init --dir bad --peers 1@a:1 --crl-url 'http://a/,URI:http://b/'
[ ! -e bad ] || fail "a rejected init left files"

# ---- certificates for peers ----

run_printed_commands printed
[ "$(stat -c %a c/node-1/data)" = 700 ] || fail "other users can enter the data directory"
node_1=(env "FLOTILLA_BOOTSTRAP=127.0.0.1:$((base + 3))" FLOTILLA_CA_FILE=c/admin/ca.crt)
"${node_1[@]}" FLOTILLA_USER=admin FLOTILLA_PASSWORD_FILE=c/admin/password FLOTILLA_MECHANISM=SCRAM-SHA-512 flotilla topic list >/dev/null
fails_with 'requires a login' "${node_1[@]}" flotilla topic delete orders

flotilla cert issue billing --ca c/ca >out
grep -qx 'subject  CN=billing' out || fail "$(cat out)"
verify c/ca/ca.crt -purpose sslclient billing.crt || fail "$(cat out)"
! verify c/ca/ca.crt -purpose sslserver billing.crt || fail "a client's certificate is valid for a server"
fails_with 'never overwrites' flotilla cert issue billing --ca c/ca
billing=("${node_1[@]}" FLOTILLA_CERT_FILE=billing.crt FLOTILLA_KEY_FILE=billing.key)
"${billing[@]}" flotilla topic list >out || fail "the client certificate is not a login"
! grep -q orders out || fail "a user without ACLs sees a topic"

flotilla cert renew c/node-1/node.crt --ca c/ca --san renewed.test >/dev/null
wait_for "the node presents the renewed certificate" openssl s_client -connect "127.0.0.1:$((base + 3))" -CAfile c/ca/ca.crt \
    -verify_hostname renewed.test -verify_return_error </dev/null
! grep -rqF -f c/admin/password nodes.log c/node-*/data || fail "a node logged or stored the password"
stop_nodes

flotilla cert ca new-ca --valid 30d >ca.txt
flotilla cert renew c/node-1/node.crt --ca new-ca >/dev/null
flotilla cert renew billing.crt --ca new-ca >/dev/null
verify new-ca/ca.crt -purpose sslserver -verify_hostname renewed.test c/node-1/node.crt || fail "$(cat out)"
! verify new-ca/ca.crt -purpose sslserver billing.crt || fail "a renewal made a client's certificate valid for a server"
flotilla cert show c/node-1/node.crt >out
grep -q 'URI:flotilla://.*/node/1$' out || fail "a renewal lost the peer URI"
grep -qxF "$(grep expires ca.txt)" out || fail "a certificate outlasts its CA"
fails_with 'belongs to a CA' flotilla cert renew c/node-1/ca.crt --ca new-ca
cp c/ca/ca.key new-ca/
fails_with 'private key of ca.crt' flotilla cert issue other --ca new-ca

# ---- a shared secret for peers ----

flotilla init "${cluster[@]}" --dir "it's shared" --peer-secret --cluster-id "it's mine" >printed
! cmp -s c/admin/password "it's shared/admin/password" || fail "two clusters have the same password"
run_printed_commands printed
stop_nodes

# ---- every protocol of `flotilla dev` ----

ports=()
for option in $(flotilla dev --help-all | grep -oE -- '--[a-z0-9]+-port\b'); do
    ports+=("$option=$((base + 1 + ${#ports[@]}))")
done
[ ${#ports[@]} -gt 4 ] || fail "dev has only the ports ${ports[*]}"
flotilla init --peers "1@127.0.0.1:$base" --dir all "${ports[@]}" >/dev/null
flotilla cert node "2@127.0.0.2:$base" --dir all >/dev/null
for node in 1 2; do
    flotillad --config all/node-$node/flotilla.yaml >>nodes.log 2>&1 &
    pids+=($!)
    for port in "${ports[@]}"; do
        wait_for "TLS on $port of node $node" python3 -c '
import socket, ssl, sys
connection = socket.create_connection((sys.argv[1], int(sys.argv[2].split("=")[1])), timeout=5)
if sys.argv[2].startswith("--nats-"):  # The server greets before the handshake.
    assert b"\"tls_required\":true" in connection.makefile("rb").readline()
ssl.create_default_context(cafile="all/admin/ca.crt").wrap_socket(connection, server_hostname=sys.argv[1])' 127.0.0.$node "$port"
    done
done
stop_nodes

# ---- flotilla local ----

flotilla local start --secure --dir "secure one" >/dev/null
eval "$(flotilla local env --dir "secure one")"
[ "$FLOTILLA_USER" = admin ] && [ -s "$FLOTILLA_PASSWORD_FILE" ] || fail "local env has no credentials"
[[ $AMQP_URL == "amqps://admin:$(cat "$FLOTILLA_PASSWORD_FILE")@127.0.0.1:"* ]] || fail "AMQP_URL has no credentials"
flotilla topic create orders --partitions 1 >/dev/null
fails_with 'requires a login' env -u FLOTILLA_USER -u FLOTILLA_PASSWORD_FILE flotilla topic delete orders
flotilla local restart 2 --now --dir "secure one"
curl --silent --fail --noproxy '*' --cacert "$FLOTILLA_CA_FILE" "$FLOTILLA_HTTP/livez" >/dev/null || fail "HTTPS"
flotilla bench e2e --rate 100 --duration 100ms --partitions 1 >out 2>&1 || fail "bench on a secure cluster: $(cat out)"

# Temporary clusters are open, so their clients must ignore the variables and contexts.
FLOTILLA_CONTEXT="$PWD/secure one/security/admin/context.json" flotilla demo --count 2000 >out 2>&1 ||
    fail "demo with credentials in the environment: $(cat out)"

flotilla local start --nodes 1 --dir open >/dev/null
flotilla local destroy --dir "secure one"
[ ! -e "secure one" ] || fail "local destroy left files"
fails_with 'without security' flotilla local start --secure --dir open
eval "$(flotilla local env --dir open)"
flotilla topic list >/dev/null || fail "local env of an open cluster kept the credentials"
echo "passed"
