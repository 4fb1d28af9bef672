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
