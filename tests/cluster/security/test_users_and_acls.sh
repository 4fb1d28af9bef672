#!/usr/bin/env bash
# Runs every user, acl and quota command against a secure cluster, and checks that each change takes effect. No check
# that follows a change is retried, because a change must be in effect on every node when its command returns.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"
export XDG_CONFIG_HOME=$directory/config

fail() { echo "FAILED: $*" >&2; exit 1; }
# expect STATUS PATTERN COMMAND...: checks the exit status, and that the output, which is left in $out, matches PATTERN.
expect() {
    local status=$1 pattern=$2 rc=0
    shift 2
    out=$("$@" 2>&1) || rc=$?
    [ -z "${VERBOSE:-}" ] || printf '$ %.150s\n%.1500s\n' "$*" "$out"
    [ $rc = "$status" ] || fail "$*: exit $rc instead of $status: $out"
    grep -qE -- "$pattern" <<<"$out" || fail "$*: no \"$pattern\" in: $out"
}
denied='not authorized|lacks the right'
lacks() { ! grep -qE -- "$1" <<<"$out" || fail "\"$1\" in: $out"; }
# wait_for COMMAND...: repeats the command for up to 60 seconds, until it succeeds.
wait_for() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || fail "timed out: $*"
        sleep 0.05
    done
}
# as USER ARGUMENT...: runs the tool with the password in USER.password.
as() { FLOTILLA_USER=$1 FLOTILLA_PASSWORD_FILE=$directory/$1.password flotilla "${@:2}"; }
# on_terminal LINE... -- COMMAND...: types one line at each prompt of the command.
on_terminal() {
    python3 - "$@" <<'PYTHON'
import os, pty, sys
split = sys.argv.index("--")
lines, output = sys.argv[1:split], b""
pid, terminal = pty.fork()
if pid == 0:
    os.execvp(sys.argv[split + 1], sys.argv[split + 1:])
try:
    while data := os.read(terminal, 4096):
        output += data
        if lines and output.endswith(b"password: "):
            os.write(terminal, lines.pop(0).encode() + b"\n")
except OSError:
    pass
print(output.decode())
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
PYTHON
}

# ---- without access control ----

flotilla local start --nodes 1 --dir c >/dev/null
eval "$(flotilla local env --dir c)"
expect 1 'access control is off.*access-control' flotilla user create alice --generate --new-password-file alice.password
[ ! -e alice.password ] || fail "a password that was rejected remains on disk"
expect 1 'access control is off' flotilla acl list
expect 0 '^ANONYMOUS +no' flotilla user whoami
expect 0 'backfill +1 MiB/s' flotilla quota set --client-id backfill --produce 1MiB
flotilla local destroy --dir c >/dev/null

# ---- users ----

flotilla local start --secure --nodes 3 --dir c >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
IFS=, read -ra nodes <<<"$FLOTILLA_BOOTSTRAP"
flotilla topic create orders --partitions 3 >/dev/null
flotilla topic create orders.secret --partitions 1 >/dev/null

expect 0 '^admin +yes +yes +127.0.0.1' flotilla user whoami
expect 0 'created user alice' flotilla user create alice --generate --new-password-file alice.password
lacks "$(cat alice.password)|warning"
[ "$(stat -c %a alice.password)" = 600 ] || fail "others can read the generated password"
for node in "${nodes[@]}"; do
    expect 0 '"user":"alice","authenticated":true,"super_user":false' as alice user whoami --json --bootstrap "$node"
done
expect 0 '^alice' as alice user whoami --mechanism SCRAM-SHA-512
expect 1 'never overwrites' flotilla user create other --generate --new-password-file alice.password
expect 1 'already exists' flotilla user create alice --generate
expect 0 '^user alice already exists$' flotilla user create alice --generate --new-password-file unused.password --if-not-exists
[ ! -e unused.password ] || fail "a password that was not stored remains in its file"
expect 0 '^nobody does not exist$' flotilla user delete nobody --if-exists
expect 2 'no terminal' flotilla user create bob </dev/null
expect 2 'iterations' flotilla user create bob --generate --iterations 100
printf 'two\nlines\n' >bob.password
expect 1 'one line' flotilla user create bob --new-password-file bob.password
echo seven77 >bob.password
expect 1 'at least 8 characters' flotilla user create bob --new-password-file bob.password
expect 1 'at least 8 characters' flotilla user verifier bob --new-password-file bob.password
expect 1 'differ' on_terminal 'typed secret' 'mistyped' -- flotilla user create bob
expect 0 'created user bob' on_terminal 'typed secret' 'typed secret' -- flotilla user create bob --iterations 5000
lacks 'typed secret'
echo 'typed secret' >bob.password
expect 0 '^bob' as bob user whoami
expect 0 '^bob +no +5000 iterations +5000 iterations' flotilla user list
expect 1 "$denied" as bob user list
expect 1 "$denied" as bob user password alice --generate

# A mechanism that does not get the new password must not keep the old one.
expect 0 '^password: [0-9a-f]{32}$' flotilla user password bob --generate --scram sha-512
generated=$(sed -n 's/^password: //p' <<<"$out")
expect 1 'authentication failed' as bob user whoami --mechanism SCRAM-SHA-256
expect 1 'authentication failed' as bob user whoami --mechanism SCRAM-SHA-512
echo "$generated" >bob.password
expect 0 '^bob' as bob user whoami --mechanism SCRAM-SHA-512
expect 0 '^\{"metadata_version":[0-9]+\}$' flotilla user password bob --new-password-file bob.password --json
expect 1 'no user "nobody"' flotilla user password nobody --generate

expect 0 '^carol SCRAM-SHA-256\$4096:' flotilla user verifier carol --new-password-file bob.password
python3 - "$out" "$generated" <<'PYTHON' || fail "the verifiers do not belong to the password"
import base64, hashlib, hmac, re, sys
for line, digest in zip(sys.argv[1].splitlines(), ["sha256", "sha512"], strict=True):
    _, iterations, salt, _, server_key = re.split("[$:]", line)
    salted = hashlib.pbkdf2_hmac(digest, sys.argv[2].encode(), base64.b64decode(salt), int(iterations))
    assert hmac.digest(salted, b"Server Key", digest) == base64.b64decode(server_key)
PYTHON

# ---- access keys ----

expect 0 '^export AWS_SECRET_ACCESS_KEY=[a-z2-7]{40}$' flotilla user key create bob
key=$(sed -n 's/^export AWS_ACCESS_KEY_ID=//p' <<<"$out")
expect 0 "^bob +$key " flotilla user key list
expect 1 'no user "nobody"' flotilla user key list nobody
expect 0 "^deleted $key" flotilla user key delete bob "$key"
expect 0 '"total":0' flotilla user key list bob --json

# ---- ACLs ----

expect 1 "$denied" as alice produce orders <<<first
expect 1 '^  flotilla acl grant alice --topic orders --operation write$' as alice acl explain --producer --topic orders
expect 1 "$denied" as alice acl explain bob --producer --topic orders
expect 0 '^alice +allow +write,create,describe +topic +orders +literal +\*$' flotilla acl grant alice --producer --topic orders
lacks warning
for node in "${nodes[@]}"; do
    expect 0 '"acknowledged":1,' as alice produce orders --json --bootstrap "$node" <<<"record"
done
expect 0 '^allowed for user alice' flotilla acl explain alice --producer --topic orders
expect 0 'needs the right describe-configs' as alice topic describe orders
lacks SETTING
expect 1 "$denied" as alice consume orders --from beginning --exit-at-end

# The commands that `explain` prints grant exactly what is missing.
expect 1 '^denied for user bob' flotilla acl explain bob --consumer --topic orders --group "bob's group"
eval "$(grep '^  flotilla acl grant' <<<"$out")" >/dev/null
expect 0 '"allowed":true,"checks"' flotilla acl explain bob --consumer --topic orders --group "bob's group" --json
expect 0 record as bob consume orders --group "bob's group" --from beginning --exit-at-end
expect 0 'would remove 2 rules' flotilla acl revoke bob --dry-run
expect 0 '^removed 2 rules' flotilla acl revoke bob
expect 1 "$denied" as bob consume orders --from beginning --exit-at-end

expect 0 'group +orders +prefixed' flotilla acl grant User:bob --consumer --topic orders --group orders --prefix
expect 0 '' as bob consume orders.secret --exit-at-end
expect 0 '^bob +deny +read' flotilla acl deny bob --topic orders.secret --operation Read
expect 1 "$denied" as bob consume orders.secret --exit-at-end
expect 1 'deny rule overrides' flotilla acl explain bob --consumer --topic orders.secret
lacks 'acl grant'
expect 1 'only super users' flotilla acl explain bob --topic __audit --operation write
lacks 'acl grant'
expect 1 'grant bob --topic __audit --operation read$' flotilla acl explain bob --topic __audit --operation read
expect 0 'orders +prefixed' flotilla acl list --topic orders.secret
lacks alice
expect 1 'no allow rule matches' flotilla acl revoke bob --topic orders.secret
expect 0 '"total":1,' flotilla acl revoke bob --topic orders.secret --deny --json
expect 0 '' as bob consume orders.secret --exit-at-end

expect 0 '10.0.0.7$' flotilla acl grant bob --cluster --operation describe --host 10.0.0.7
expect 1 "$denied" as bob user list
expect 0 '^allowed' flotilla acl explain bob --cluster --operation describe --host 10.0.0.7
expect 0 '127.0.0.1$' flotilla acl grant bob --cluster --operation describe --host 127.0.0.1
expect 0 'quotas are not shown' as bob user describe alice
expect 0 'warning: there is no user "CN=app"' flotilla acl grant CN=app --producer --topic orders --transactional-id app
expect 0 '^removed 5 rules' flotilla acl revoke CN=app --producer --topic orders --transactional-id app

expect 0 '^mailer +allow +read,write,create,describe +queue +@eu%2Fshop/mail +literal' \
    flotilla acl grant mailer --consumer --queue mail --exchange email --vhost eu/shop
expect 0 '^allowed' flotilla acl explain mailer --consumer --queue mail --exchange email --vhost eu/shop
expect 0 '^allowed' flotilla acl explain mailer --operation read,describe --queue mail.dead --vhost eu/shop
expect 1 'grant mailer --queue mail --operation read$' flotilla acl explain mailer --consumer --queue mail
expect 0 'exchange +@shop/ +prefixed' flotilla acl grant mailer --producer --exchange '*' --vhost shop
expect 0 '^allowed' flotilla acl explain mailer --producer --exchange @shop/email
expect 1 '^denied' flotilla acl explain mailer --producer --exchange email --vhost shop2
expect 0 '^removed 11 rules' flotilla acl revoke mailer
expect 2 'omit --vhost' flotilla acl grant mailer --consumer --queue '*' --vhost /
expect 2 'needs --queue or --exchange' flotilla acl grant mailer --consumer --topic t --vhost shop
expect 2 'does not apply to an exchange' flotilla acl grant mailer --exchange e --operation alter

expect 0 'subject +quotes. +prefixed' flotilla acl grant pricing --consumer --subject quotes. --prefix
expect 0 '^allowed' flotilla acl explain pricing --consumer --subject quotes.eu
expect 1 'grant pricing --subject quotes.eu --operation write$' flotilla acl explain pricing --producer --subject quotes.eu
expect 0 'publish to an inbox' flotilla acl explain pricing --producer --subject _INBOX.a.1
expect 0 'schema +quotes-value +literal' flotilla acl grant pricing --consumer --schema quotes-value
expect 1 'grant pricing --schema quotes-value --operation write$' flotilla acl explain pricing --producer --schema quotes-value
expect 1 'use a prefix' flotilla acl grant pricing --consumer --subject 'quotes.>'
expect 0 '^removed 2 rules' flotilla acl revoke pricing

expect 2 'name a user or a resource' flotilla acl revoke
expect 2 '1 to 255 bytes' flotilla acl revoke --topic ''
expect 2 '1 to 255 bytes' flotilla acl revoke ''
expect 2 'add --prefix' flotilla acl grant bob --consumer --topic 'orders*'
expect 2 'does not apply to a group' flotilla acl grant bob --group g --operation write
expect 0 alter-configs flotilla acl grant bob --group g --operation alter-configs
flotilla acl revoke bob --group g --operation alter-configs >/dev/null
expect 2 'unknown operation "raed"' flotilla acl grant bob --topic t --operation write,raed
expect 1 'IPv4 address' flotilla acl grant bob --topic t --operation read --host example.com

# Lesson: a name that somebody else chose must not be interpreted by the operator's display.
flotilla consume orders --group $'a\e[2Jb\n\xc2\x9b' --from beginning --exit-at-end >/dev/null
expect 0 '^a\\x1b\[2Jb\\x0a\\xc2\\x9b ' flotilla group list
expect 0 '^bob +allow +read +group +a\\xe2\\x80\\xaebüro ' flotilla acl grant bob --group $'a\xe2\x80\xaebüro' --operation read
expect 0 '^removed 1 rule' flotilla acl revoke --group $'a\xe2\x80\xaebüro'

# The list needs two responses.
flotilla acl grant '*' --producer $(seq -f '--topic a%g' 300) >/dev/null
flotilla acl grant '*' --producer $(seq -f '--topic b%g' 300) >/dev/null
[ "$(flotilla acl list '*' | grep -c ' write,create,describe ')" = 600 ] || fail "the long list is incomplete"
expect 0 '^and 800 more' flotilla acl revoke '*'

# ---- quotas ----

expect 0 '^\(default\) +- +1 GiB/s +-' flotilla quota set --default-user --produce 1GiB
expect 0 '^bob +\(default\) +- +2 MiB/s' flotilla quota set bob --default-client-id --fetch 2MiB
expect 0 '^bob +\(default\) +10 MiB/s +2 MiB/s' flotilla quota set bob --default-client-id --produce 10MiB
expect 0 'deleted quota' flotilla quota delete bob --default-client-id --fetch
expect 0 '"produce_bytes_per_s":10485760,"fetch_bytes_per_s":0' flotilla quota list bob --json
expect 0 '10 MiB/s' flotilla user describe bob
expect 1 'no such quota' flotilla quota delete bob
expect 2 'use --default-user' flotilla quota set '*' --produce 1MiB
expect 2 'name the clients' flotilla quota set --produce 1MiB
expect 1 "$denied" as alice quota set alice --produce 1GiB

quota_delays() {
    local port total=0
    for port in $(flotilla local status --dir c --json | grep -oE '"http_port": ?[0-9]+' | grep -oE '[0-9]+'); do
        total=$((total + $(curl -fsS --cacert "$FLOTILLA_CA_FILE" -K - "https://127.0.0.1:$port/metrics" \
            <<<"user = \"$FLOTILLA_USER:$(cat "$FLOTILLA_PASSWORD_FILE")\"" | awk '/^flotilla_quota_delay_seconds_count/ { n += $2 } END { print n }')))
    done
    echo $total
}
is_delayed() { [ "$(quota_delays)" -gt 0 ]; }
has_record() { [[ $(flotilla consume orders --from beginning --exit-at-end) == *"$1"* ]]; }

# At 1 KiB/s, the producer would need hours for its input, so it finishes only if the removal reaches its connections.
mkfifo input
as alice produce orders --json <input >produced &
producer=$!
exec 3>input
echo running >&3
wait_for has_record running
is_delayed && fail "the producer was delayed without a quota"
expect 0 '^alice +- +1 KiB/s' flotilla quota set alice --produce 1KiB
seq -f '%01000g' 10000 >&3 &
exec 3>&-
wait_for is_delayed
[ ! -s produced ] || fail "the producer has finished in spite of its quota"
expect 0 'deleted quota' flotilla quota delete alice
wait_for test -s produced
wait $producer
expect 0 '"acknowledged":10001,' cat produced

# ---- delegation ----

flotilla user create lead --generate --new-password-file lead.password >/dev/null 2>&1
expect 2 'either --prefix or --vhost' flotilla acl delegate lead
expect 0 'added 8 rules' flotilla acl delegate lead --prefix shop.
expect 0 'added 3 rules' flotilla acl delegate lead --vhost mail
expect 0 'administers the scope @mail/' as lead user whoami
expect 0 'on scope "shop."' flotilla acl explain lead --scope shop. --operation alter
expect 1 'a quota that the scope lacks' as lead user create shop.app --generate
expect 0 '^Scope:shop' flotilla quota set Scope:shop. --produce 2GiB
lacks warning
expect 0 'created user' as lead user create shop.app --generate --new-password-file shop.app.password
expect 0 'added 3 rules' as lead acl grant shop.app --producer --topic shop.orders
expect 0 '^allowed' as lead acl explain shop.app --producer --topic shop.orders
expect 1 '^denied' as lead acl explain Role:shop.readers --consumer --topic shop.orders
expect 0 'shop.orders' as shop.app topic create shop.orders
expect 0 '1 MiB/s' as lead quota set shop.app --produce 1MiB
expect 1 'outside the scope' as lead acl grant shop.app --producer --topic orders
expect 1 'begin with its prefix' as lead user password alice --generate
expect 0 'shop.app' as lead user list
lacks alice
expect 0 'shop.x' flotilla acl deny shop.app --operation read --topic shop.x
expect 1 'only an administrator' as lead user delete shop.app --with-acls
expect 0 'shop.x' flotilla acl revoke shop.app --deny --operation read --topic shop.x
expect 0 'removed 3 ACL rules' as lead user delete shop.app --with-acls
expect 0 'scope: shop' flotilla export
expect 0 'removed 8 rules' flotilla acl delegate lead --prefix shop. --undo
expect 1 'a delegate cannot' as lead user create shop.late --generate

# ---- deleting users ----

expect 1 'logged in as admin' flotilla user delete admin
expect 0 '3 ACL rules remain' flotilla user delete alice
for node in "${nodes[@]}"; do
    expect 1 'authentication failed' as alice user whoami --bootstrap "$node"
done
expect 1 'no user "alice"' flotilla user describe alice
expect 0 'removed 5 ACL rules' flotilla user delete bob --with-acls
expect 0 '^\{"items":\[\],"total":0\}$' flotilla acl list bob --json

# An administrator's own password changes while the command still uses the old one.
expect 0 'changed the password' flotilla user password admin --generate --new-password-file admin.password
lacks warning
expect 0 '^admin' as admin user whoami
export FLOTILLA_PASSWORD_FILE=$directory/admin.password

# A change succeeds while a node is down.
flotilla local kill 3 --dir c >/dev/null
expect 0 'added 1 rule' flotilla acl grant alice --topic orders --operation read
echo "users, ACLs and quotas work"
