#!/usr/bin/env bash
# Tests the completion scripts for bash, zsh and fish. Shells that are not installed are skipped.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
flotilla local start --nodes 1 --dir "$directory/c" >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
flotilla topic create payments --partitions 1 >/dev/null
flotilla consume payments --group audit:2026 --exit-at-end
eval "$(flotilla completion)"

# expect "EXPECTED WORDS" WORD...: checks the bash completions for the last WORD.
expect() {
    local wanted=$1 word
    shift
    COMP_WORDS=("$@")
    COMP_CWORD=$(($# - 1))
    COMPREPLY=()
    _flotilla || true # fails if there are no completions
    for word in $wanted; do
        [[ " ${COMPREPLY[*]} " == *" $word "* ]] || {
            echo "FAILED: \"$*\" offers \"${COMPREPLY[*]}\", not $word" >&2
            exit 1
        }
    done
    [ -n "$wanted" ] || [ ${#COMPREPLY[@]} -eq 0 ] || {
        echo "FAILED: \"$*\" offers \"${COMPREPLY[*]}\"" >&2
        exit 1
    }
}

expect 'topic produce consume cluster local bench log demo' flotilla ''
expect 'topic' flotilla top
expect 'create list describe alter delete' flotilla topic ''
expect 'describe delete' flotilla topic de
expect '--partitions --replicas --config --bootstrap --json --help --ca-file --mechanism' flotilla topic create --
expect '--partitions' flotilla topic create orders --part
expect '--exit-at-end' flotilla consume orders --ex
expect '--dir --count --follow' flotilla local logs 1 --
expect 'create list' flotilla help topic ''
expect 'topic demo' flotilla help ''
expect 'payments' flotilla consume pay
expect 'audit:2026' flotilla group describe au
expect 'grant deny revoke list explain' flotilla acl ''
flotilla queue create emails >/dev/null
expect 'dead delete describe' flotilla queue de
expect '' flotilla queue redr
expect 'list show redrive edit status wait cancel purge' flotilla queue dead ''
expect 'emails' flotilla queue dead redrive ''
expect 'emails' flotilla queue move ''
expect '--max-attempts --vhost' flotilla queue create --
expect '--wait' flotilla restore status --
expect 'amq.topic' flotilla exchange bind amq.t
# Lesson: a name that another client chose must not run as a command in the operator's shell.
flotilla consume payments --group "\$(touch\${IFS}$directory/ran)" --exit-at-end
expect 'audit:2026' flotilla group describe ''
[ ! -e "$directory/ran" ] || { echo "FAILED: completion ran a group's name" >&2; exit 1; }
expect '' flotilla nonsense ''
expect '' flotilla topic create ord
[ "$(printf '%s\n' "${COMPREPLY[@]}" | sort | uniq -d)" = '' ]
COMP_WORDS=(flotilla '') COMP_CWORD=1
_flotilla
[ -z "$(printf '%s\n' "${COMPREPLY[@]}" | sort | uniq -d)" ] || { echo "FAILED: offered twice" >&2; exit 1; }
flotilla completion csh 2>/dev/null && { echo "FAILED: csh" >&2; exit 1; }
echo "bash completes"

# offers SHELL "EXPECTED WORDS" "FORBIDDEN WORDS" "COMMAND LINE": checks the completions of zsh or fish.
# `ask_SHELL` prints one completion and its description per line.
offers() {
    local shell=$1 wanted=$2 unwanted=$3 line=$4 completions word
    completions=$("ask_$shell" "$line") || true
    for word in $wanted; do
        grep -qE -- "^$word([:[:space:]]|$)" <<<"$completions" || { echo "FAILED: $shell: \"$line\" offers \"$completions\", not $word" >&2; exit 1; }
    done
    for word in $unwanted; do
        grep -qE -- "^$word([:[:space:]]|$)" <<<"$completions" && { echo "FAILED: $shell: \"$line\" offers $word" >&2; exit 1; }
    done
    [ -z "$(cut -d: -f1 <<<"$completions" | cut -f1 | sort | uniq -d)" ] || { echo "FAILED: $shell: \"$line\" offers twice: $completions" >&2; exit 1; }
}

# Calls _flotilla as zsh would, with a stub for _describe that prints the completions.
ask_zsh() {
    zsh -f -c '_describe() { print -l -- ${(P)2} }; _files() { print "FILES:" }; compdef() { : }
        eval "$(flotilla completion zsh)"; words=("${(@s: :)1}"); CURRENT=$#words; _flotilla' zsh "$1"
}
ask_fish() { fish --no-config -c 'flotilla completion fish | source; complete -C "$argv[1]"' "$1"; }

for shell in zsh fish; do
    command -v $shell >/dev/null || { echo "$shell is not installed: skipped"; continue; }
    offers $shell 'topic produce consume cluster local bench log demo completion' 'create' 'flotilla '
    offers $shell 'create list describe alter delete' 'topic produce' 'flotilla topic '
    offers $shell '--partitions --replicas --config --bootstrap --json --help --ca-file --mechanism' 'create --exit-at-end' 'flotilla topic create --'
    offers $shell '--dir --count --follow' '--partitions' 'flotilla local logs 1 --'
    offers $shell 'payments' 'audit' 'flotilla consume '
    offers $shell 'audit.*2026' 'payments' 'flotilla group describe '
    offers $shell 'dead describe' 'redrive' 'flotilla queue '
    offers $shell 'list redrive' 'dead' 'flotilla queue dead '
    offers $shell '' 'create topic payments' 'flotilla nonsense '
    echo "$shell completes"
done
