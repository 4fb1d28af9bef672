#!/usr/bin/env bash
# Checks archive.pml exhaustively within small limits, and requires a counterexample for each wrong rule.
set -euo pipefail
command -v spin >/dev/null || { echo "skipped: spin is not installed"; exit 77; }
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cp "$(dirname "$0")/archive.pml" "$directory"
cd "$directory"
status=0

# check RULE VIOLATED_PROPERTY LIMIT=VALUE...: the other limits are 0. A failure prints the shortest counterexample.
check() {
    local options=("-DRULE=$1") limit found=nothing
    local CUTS=0 FAULTS=0 COPIES=0 STANDBYS=0 WIPES=0 TAKEOVERS=0 SWEEPS=0 MOVED=0 "${@:3}"
    for limit in CUTS FAULTS COPIES STANDBYS WIPES TAKEOVERS SWEEPS MOVED; do options+=("-D$limit=${!limit}"); done
    rm -f archive.pml.trail
    spin "${options[@]}" -a archive.pml
    cc -w -DBFS -DNOREDUCE -DMEMLIM=1024 -o pan pan.c
    ./pan -n -w20 >report
    if [ -e archive.pml.trail ]; then
        found=$(spin "${options[@]}" -t archive.pml | grep -oE '[A-Z]+(_[A-Z]+)+' || echo "an assertion")
    elif ! grep -q 'errors: 0' report || grep -qE 'not completed|too small' report; then
        found="the limits of the search"
    fi
    echo "$1 (${*:3}) violates $found; $(awk '/states, stored/ { print $1 }' report) states"
    [ "$found" != "$2" ] || return 0
    echo "FAILED: expected $2"
    [ ! -e archive.pml.trail ] || spin "${options[@]}" -t -p archive.pml | awk '/^ *[0-9]+:/ && !seen[$1]++ { print $1, "site", $3 - 1, $5 }'
    status=1
}

ownership=(CUTS=4 FAULTS=2 COPIES=1 TAKEOVERS=2)
deletion=(CUTS=2 FAULTS=1 COPIES=1 TAKEOVERS=1 SWEEPS=1)
promotion=(CUTS=2 FAULTS=1 COPIES=1 STANDBYS=1 WIPES=1)
failover=(CUTS=2 FAULTS=1 STANDBYS=1 SWEEPS=1)
move=(CUTS=2 FAULTS=1 COPIES=1 SWEEPS=1 MOVED=1)

check Current nothing "${ownership[@]}"
check Current nothing "${deletion[@]}"
check Current nothing "${promotion[@]}"
check Current nothing "${promotion[@]}" CUTS=1 FAULTS=2
check Current nothing "${failover[@]}"
check Current nothing "${move[@]}"

check TermProvesOwnership NEVER_TAKES_ARCHIVE "${ownership[@]}"
check AnnouncedAfterWrite NO_FALSE_CONFLICT "${ownership[@]}"
check PermitReused NEVER_TAKES_ARCHIVE "${ownership[@]}" FAULTS=0
check ClaimIgnored KEEPS_NEEDED_OBJECT "${deletion[@]}" FAULTS=0
check TakeoverUnclaimed KEEPS_NEEDED_OBJECT "${deletion[@]}" FAULTS=0
check WindowAfterListing KEEPS_NEEDED_OBJECT "${deletion[@]}" FAULTS=0
check MoveIgnored KEEPS_NEEDED_OBJECT "${move[@]}" FAULTS=0
check SupersededUnclaimed KEEPS_NEEDED_OBJECT "${failover[@]}" FAULTS=0
check ServesBeforeSkip STOPS_WHEN_OUTDATED "${promotion[@]}"
check SkipForgotten STOPS_WHEN_OUTDATED "${promotion[@]}" CUTS=1 FAULTS=2
check LossForgotten STOPS_WHEN_OUTDATED "${promotion[@]}"
check UnknownIsPrimary REPLACED_SITE_REJECTS "${promotion[@]}"
check StandbyForgotten REPLACED_SITE_REJECTS "${promotion[@]}"
check WipedSiteServes REPLACED_SITE_REJECTS "${promotion[@]}"
exit $status
