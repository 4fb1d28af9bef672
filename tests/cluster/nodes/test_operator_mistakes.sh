#!/usr/bin/env bash
# Makes the mistakes that a new operator makes on a cluster from `flotilla init`, and checks that none goes unnoticed.
# It ends with the recovery from a lost password, as docs/how-to/secure-a-cluster.md describes it.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
base=$(python3 -m support.ports)
directory=$(realpath "$(mktemp -d)")
cd "$directory"
export XDG_CONFIG_HOME=$directory/config
pids=()
trap 'status=$?; kill_nodes "${pids[@]}" || status=1; rm -rf "$directory"; exit $status' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
prints() { # TEXT COMMAND...
    "${@:2}" >out 2>&1 </dev/null || fail "${*:2}: $(cat out)"
    grep -qF -- "$1" out || fail "${*:2} did not print \"$1\": $(cat out)"
}
fails_with() { # TEXT COMMAND...
    ! timeout 20 "${@:2}" >out 2>&1 </dev/null || fail "${*:2} succeeded"
    grep -qF -- "$1" out || fail "${*:2} did not print \"$1\": $(cat out)"
}
lacks() { ! grep -qF -- "$1" out || fail "\"$1\" in: $(cat out)"; }
wait_for() { # COMMAND...
    local until=$((SECONDS + 60))
    until "$@" >out 2>&1; do
        [ $SECONDS -lt $until ] || fail "timed out: $*: $(cat out)"
        sleep 0.05
    done
}
start() { # NODE OPTION...
    flotillad --config "flotilla-cluster/node-$1/flotilla.yaml" "${@:2}" >"$1.log" 2>&1 &
    pids[$1]=$!
}
restart() { kill "${pids[$1]}" && wait "${pids[$1]}" && start "$@"; }

flotilla init --peers "1@127.0.0.1:$base,2@127.0.0.1:$((base + 1)),3@127.0.0.1:$((base + 2))" \
    --client-port $((base + 11)) --kafka-port $((base + 21)) --http-port $((base + 31)) --amqp-port $((base + 41)) >/dev/null
files=flotilla-cluster/node-1
node=(flotillad --config $files/flotilla.yaml)
secret=$(openssl rand -hex 32)

# ---- settings and files ----

fails_with 'semicolons, not commas' "${node[@]}" --super-users admin,bob
# Lesson: any local user could add an administrator, because only some of the files were checked.
for file in flotilla.yaml initial-users; do
    chmod o+w $files/$file
    fails_with "$file: every user of this host can write" "${node[@]}"
    chmod o-w $files/$file
done
install -m 666 $files/ca.crt writable
oauth=("${node[@]}" --oauth-issuer i --oauth-audience a)
fails_with 'every user of this host can write' "${oauth[@]}" --oauth-jwks-url "file://$directory/writable"
fails_with 'every user of this host can write' "${oauth[@]}" --oauth-jwks-url https://127.0.0.1:1 --oauth-ca-file writable
fails_with 'looks like a secret' "${node[@]}" --peer-secret-file "$secret"
lacks "$secret"

# Kubernetes mounts each file as a symbolic link, whose own mode is 0777.
for file in flotilla.yaml initial-users; do
    mv $files/$file $files/$file.target
    ln -s $file.target $files/$file
done
start 1 --super-users 'bob;admin;CN=ops,O=example'
start 2
start 3
export FLOTILLA_CONTEXT=$directory/flotilla-cluster/admin/context.json
wait_for flotilla cluster status
ca=(--ca-file flotilla-cluster/admin/ca.crt)
admin=("${ca[@]}" --user admin --password-file flotilla-cluster/admin/password)
prints '"super_user":true' flotilla user whoami --json -b 127.0.0.1:$((base + 11)) "${admin[@]}"
! grep 'no super user' ./*.log || fail "a node warned although admin can log in"

# ---- credentials ----

prints 'subject  CN=Böq' flotilla cert issue Böq
prints 'billing.crt billing.key' flotilla cert issue billing
# Lesson: a stored administrator's login took precedence over the credential on the command line.
prints '"user":"CN=billing"' flotilla user whoami --json --cert-file billing.crt --key-file billing.key
prints '"user":"CN=billing"' env FLOTILLA_CERT_FILE=billing.crt FLOTILLA_KEY_FILE=billing.key flotilla user whoami --json
fails_with 'both --cert-file and --key-file' flotilla user whoami --cert-file billing.crt
echo wrong >wrong
fails_with 'authentication failed' flotilla user whoami -b 127.0.0.1:$((base + 11)) "${ca[@]}" --user admin --password-file wrong
lacks 'was not used'
fails_with 'was not used' flotilla user whoami -b 127.0.0.1:$((base + 11)) "${ca[@]}"
fails_with 'peer port' flotilla user whoami -b 127.0.0.1:$base "${admin[@]}"
fails_with 'nope' flotilla context create bad -b other:1 --ca-file nope
fails_with 'looks like a secret' flotilla context create bad -b other:1 --token-file "eyJ.$secret"
fails_with 'looks like a secret' flotilla user whoami --user admin --password-file "$secret"
lacks "$secret"

# ---- names that select nothing ----

fails_with 'repeat --topic' flotilla acl deny bob --topic a,b --operation read
fails_with 'no topic can have this name' flotilla acl deny bob --topic 'a b' --operation read
fails_with 'no topic can have this name' flotilla acl deny bob --topic a/ --prefix --operation read
prints 'added 1 rule' flotilla acl deny bob --topic . --prefix --operation read
fails_with 'no wildcard' flotilla quota set --client-id '*' --produce 1MiB
fails_with 'without the prefix' flotilla quota set User:bob --produce 1MiB
fails_with 'begin with User:' flotilla user create User:bob --generate
fails_with 'begin with User:' flotilla user verifier User:bob --generate

# ---- recovery, with a rescue user on node 2 only ----

flotilla user verifier rescue-1 --generate --new-password-file rescue.password >>flotilla-cluster/node-2/initial-users
restart 2 --super-users 'admin;rescue-1'
wait_for flotilla cluster status
rescue=("${ca[@]}" --user rescue-1 --password-file rescue.password -b 127.0.0.1:$((base + 12)))
wait_for flotilla user whoami "${rescue[@]}"
fails_with 'according to node 1' flotilla user password admin --generate "${rescue[@]}" -b 127.0.0.1:$((base + 11))
prints 'changed the password' flotilla user password admin --generate "${rescue[@]}"

prints 'deleted user admin' flotilla user delete admin "${rescue[@]}"
wait_for grep -q 'no super user can log in' 3.log
fails_with 'flotilla user create' flotilla user password admin --generate "${rescue[@]}"
prints 'created user admin' flotilla user create admin --new-password-file flotilla-cluster/admin/password "${rescue[@]}"
prints 'deleted user rescue-1' flotilla user delete rescue-1

# ---- a certificate from another CA ----

flotilla cert ca other-ca >/dev/null
flotilla cert renew flotilla-cluster/node-3/node.crt --ca other-ca >/dev/null
names_certificate() { [[ $(flotilla cluster status 2>&1) == *'TLS fails'*certificate* ]]; }
wait_for names_certificate
fails_with 'was not issued by the CA' flotilla cert renew flotilla-cluster/node-3/node.crt
prints 'subject  CN=billing' flotilla cert renew billing.crt
prints 'do not copy flotilla.yaml' flotilla init --dir again --peers 1@a:1 --cluster-id running
echo ok
