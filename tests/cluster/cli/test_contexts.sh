#!/usr/bin/env bash
# Tests `flotilla context`, and the order in which options, variables and contexts apply. The node has no access
# control, so a command fails with "accepts no logins" exactly if it has credentials.
set -euo pipefail
export PATH=$1:$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
# ctest sets this variable for every test. Without it, tests would use the developer's own context.
[ "${FLOTILLA_CONTEXT:-}" = none ] || fail "FLOTILLA_CONTEXT is not none; run this test with ctest"
directory=$(realpath "$(mktemp -d)")
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"
export XDG_CONFIG_HOME=$directory/config

prints() { # TEXT COMMAND...
    "${@:2}" >out 2>&1 </dev/null || fail "${*:2}: $(cat out)"
    grep -qF -- "$1" out || fail "${*:2} did not print \"$1\": $(cat out)"
}
fails_with() { # TEXT COMMAND...
    ! "${@:2}" >out 2>&1 </dev/null || fail "${*:2} succeeded"
    grep -qF -- "$1" out || fail "${*:2} did not print \"$1\": $(cat out)"
}
is_anonymous() { prints orders "$@"; }
has_credentials() { fails_with 'accepts no logins' "$@"; }

flotilla local start --nodes 1 --dir c >/dev/null
address=$(eval "$(flotilla local env --dir c)" && echo "$FLOTILLA_BOOTSTRAP")
alias=${address/127.0.0.1/localhost}
flotilla topic create orders --partitions 1 --bootstrap "$address" >/dev/null
secret=secret-$RANDOM$RANDOM
echo "$secret" >password
unset FLOTILLA_CONTEXT FLOTILLA_BOOTSTRAP

# ---- storing contexts ----

prints '{"contexts":[]}' flotilla context list --json
fails_with 'no current context' flotilla context describe
(umask 000 && flotilla context create prod -b "$address" --user alice --password-file password >/dev/null)
prints 'is the current context' flotilla context create open -b "$address" --use
[ -z "$(find config \( -type d ! -perm 700 \) -o \( -type f ! -perm 600 \))" ] || fail "other users can read a context"
prints "\"password_file\":\"$directory/password\"" flotilla context describe prod --json
prints 'open (current)' flotilla context describe
prints alice flotilla context list
# Lesson: a tool stored passwords in its profiles and printed them.
! grep -qF "$secret" <(flotilla context describe prod; flotilla context list --json; cat config/flotilla/contexts/*) ||
    fail "a context holds the password"

fails_with 'already exists' flotilla context create prod -b other:1
fails_with '--bootstrap is required' flotilla context create x
fails_with 'cannot read the ca_file' flotilla context create x -b other:1 --ca-file missing
fails_with 'there is no context x' flotilla context use x
fails_with 'there is no context x' flotilla topic list --context x
# Lesson: a name that was used as a path reached files outside its directory.
for name in ../x none .x x.json ''; do fails_with 'invalid context name' flotilla context create "$name" -b other:1; done
fails_with 'invalid context name' flotilla context delete ../../../c/cluster

# ---- context files ----

mkdir admin
cp password admin/own
echo "{\"bootstrap\": \"$address\", \"user\": \"admin\", \"password_file\": \"own\"}" >admin/context.json
has_credentials flotilla topic list --context admin/context.json
prints "\"password_file\":\"$directory/admin/own\"" flotilla context import admin admin/context.json --json
echo "{\"bootstrap\": \"$address\", \"ca-file\": \"ca.pem\"}" >typo.json
fails_with '"ca-file" is not a field' flotilla topic list --context typo.json
fails_with 'invalid JSON' flotilla context import x password
! grep -qF "$secret" out || fail "an error quoted the password file"

# ---- choosing the credentials ----

is_anonymous flotilla topic list
has_credentials flotilla topic list --context prod
has_credentials env FLOTILLA_CONTEXT=prod flotilla topic list
has_credentials env FLOTILLA_USER=bob FLOTILLA_PASSWORD_FILE=password flotilla topic list
is_anonymous env FLOTILLA_USER=bob FLOTILLA_BOOTSTRAP=other:1 flotilla topic list --context open

flotilla context use prod >/dev/null
has_credentials flotilla topic list
has_credentials flotilla topic list --bootstrap "$address"
is_anonymous env FLOTILLA_CONTEXT=none flotilla topic list --bootstrap "$address"
# Lesson: a client sent its stored credentials to whichever server it was pointed at.
is_anonymous flotilla topic list --bootstrap "$alias"
is_anonymous env FLOTILLA_BOOTSTRAP="$alias" flotilla topic list
is_anonymous env FLOTILLA_CONTEXT=prod flotilla topic list --bootstrap "$alias"
! FLOTILLA_BOOTSTRAP=$alias FLOTILLA_CONTEXT=prod flotilla topic list >out 2>&1 && grep -q 'unset one of them' out ||
    fail "FLOTILLA_CONTEXT was ignored"
has_credentials flotilla topic list --bootstrap "$alias" --context prod
fails_with 'user bob needs a password' flotilla topic list --user bob
fails_with 'there is no context x' flotilla bench produce --context x

# ---- completion and deletion ----

eval "$(flotilla completion)"
COMP_WORDS=(flotilla context use p) COMP_CWORD=3
_flotilla
[ "${COMPREPLY[*]}" = prod ] || fail "completion offers \"${COMPREPLY[*]}\""
prints 'deleted context prod' flotilla context delete prod
fails_with 'no current context' flotilla context describe
[ -f password ] || fail "delete removed the password file"
echo ok
