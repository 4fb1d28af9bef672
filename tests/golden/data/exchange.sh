#!/usr/bin/env bash
# exchange.sh BUILD ARM64_BUILD: checks that each architecture opens the data that the other has written.
set -euo pipefail
here=$(dirname "$(realpath "$0")") native=$(realpath "$1") arm64=$(realpath "$2")
emulator=$here/../../../packaging/arm64_emulator.sh
PATH=$native:$PATH
directory=$(mktemp -d)
export FLOTILLA_CONTEXT=none FLOTILLA_LOCAL_DIR=$directory/cluster
trap 'flotilla local destroy >/dev/null 2>&1; rm -rf "$directory"' EXIT

# The test golden/data of the arm64 build covers the other direction.
"$here/run" write "$directory/arm64.tar.xz" -- "$emulator" "$arm64/tests/golden_driver"
"$here/run" check "$directory/arm64.tar.xz" -- "$native/tests/golden_driver"

# Real processes take turns on one data directory. Each finds it once after SIGKILL, and once after a clean stop.
printf '#!/usr/bin/env bash\nexec %q %q "$@"\n' "$emulator" "$arm64/flotillad" >"$directory/flotillad"
chmod +x "$directory/flotillad"
programs=("$directory/flotillad" "$native/flotillad")
for turn in 0 1 2 3 4; do
    FLOTILLAD=${programs[turn % 2]} flotilla local start --nodes 1 --cores 2 >/dev/null
    eval "$(flotilla local env)"
    [ $turn -gt 0 ] || flotilla topic create numbers --partitions 4 >/dev/null
    seq $((1000 * turn + 1)) $((1000 * turn + 1000)) | flotilla produce numbers
    diff <(seq $((1000 * turn + 1000))) <(flotilla consume numbers --exit-at-end | sort -n)
    if [ $turn -lt 2 ]; then flotilla local kill 1; else flotilla local stop; fi
done
