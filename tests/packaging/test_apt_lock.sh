#!/usr/bin/env bash
# test_apt_lock.sh [BUILD_DIR]: the installation waits while a process holds a lock of the kind that apt uses, and names it.
set -euo pipefail
. "$(dirname "$0")/common.sh"
work=$(realpath "$(mktemp -d)")
trap 'rm -rf "$work"' EXIT
cd "$work"
touch report

# The holder releases the lock only after the report.
python3 -c 'import fcntl, os, time
lock = open("lock", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
open("locked", "w").close()
while not os.path.getsize("report"):
    time.sleep(0.05)
open("releasing", "w").close()' &
wait_until "the lock is held" test -e locked

"$source/packaging/wait_for_apt.sh" "^$work/lock" 2>report
[ -e releasing ] || fail "the script did not wait"
grep -q '^waiting for python' report || fail "the holder was not named: $(cat report)"
