# Helpers for the packaging tests.

source=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
export PACKAGE_FOR_TESTS=1 # See packaging/no_sabotage.sh.

fail() { echo "FAILED: $*" >&2; exit 1; }
skip() { echo "skipped: $*" >&2; exit 77; }

# quietly COMMAND...: runs a command that must succeed, and shows its output only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1) || fail "$*"$'\n'"$output"
}

# fails_with TEXT COMMAND...: runs a command that must fail and print TEXT. Line breaks count as spaces.
fails_with() {
    local text=$1 output
    shift
    ! output=$("$@" 2>&1) || fail "$* succeeded"
    [[ $(tr -s ' \n' ' ' <<<"$output") == *"$text"* ]] || fail "$* did not print \"$text\":"$'\n'"$output"
}

# wait_until DESCRIPTION COMMAND...: repeats a command until it succeeds, for at most a minute.
wait_until() {
    local description=$1 deadline=$((SECONDS + 60))
    shift
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "timed out waiting until $description"
        sleep 0.1
    done
}

# conda_tool PROGRAM PACKAGE: prints the path of a program. If it is not installed, micromamba installs it into build/PROGRAM.
# Skips the test if that fails.
conda_tool() {
    local prefix=$source/build/$1
    command -v "$1" && return
    if [ ! -x "$prefix/bin/$1" ]; then
        command -v micromamba >/dev/null || skip "neither $1 nor micromamba is installed"
        timeout 300 micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$2" >&2 || skip "micromamba cannot install $1"
    fi
    echo "$prefix/bin/$1"
}

# under_traffic HOSTS COMMAND...: runs a command while the clients of rollout_traffic.py use the cluster and account for each message.
under_traffic() {
    local clients
    coproc TRAFFIC { "$source/tests/packaging/rollout_traffic.py" "$1"; }
    clients=$!
    read -r -u "${TRAFFIC[0]}" || fail "the clients did not start"
    "${@:2}"
    echo >&"${TRAFFIC[1]}"
    wait $clients || fail "a client failed, or messages were lost or repeated"
}

# cluster_runs LEVEL old|new...: succeeds if the test's `tool` shows a healthy cluster with this feature level and these programs.
cluster_runs() {
    local status
    status=$(tool cluster status) && [[ $status == *", feature level $1,"* ]] &&
        [ "$(awk '$2 == "up" { print $NF ~ /[+]next$/ ? "new" : "old" }' <<<"$status" | xargs)" = "${*:2}" ]
}

feature_level() { tool cluster status | grep -oP ', feature level \K[0-9]+'; }
