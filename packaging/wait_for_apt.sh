#!/usr/bin/env bash
# wait_for_apt.sh [PATTERN]: waits until no process has locked the package manager, as automatic updates do after a boot.
# apt-get itself can wait only for dpkg's lock, and fails at those of its lists and its cache. PATTERN matches the paths of the locks.
set -euo pipefail
locks=${1:-'^/var/(lib/dpkg|lib/apt|cache/apt)/'}
deadline=$((SECONDS + 1800))
reported=""

holder() { lslocks --noheadings --raw --output PATH,COMMAND,PID | awk -v locks="$locks" '$1 ~ locks && !seen++ { print $2, "(process " $3 ")" }'; }

while process=$(holder) && [ -n "$process" ]; do
    if [ $SECONDS -ge $deadline ]; then
        echo "$process has locked the package manager for 30 minutes; let it finish or stop it, and try again" >&2
        exit 1
    fi
    [ "$process" = "$reported" ] || echo "waiting for $process, which has locked the package manager" >&2
    reported=$process
    sleep 1
done
