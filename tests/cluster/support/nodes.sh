# For tests that start flotillad themselves. Source it.

# Kills the nodes with these pids. Prints the status of those that have already failed, and returns 1 if a signal ended one.
kill_nodes() {
    local pid status result=0
    for pid in "$@"; do
        status=0
        if kill -9 "$pid" 2>/dev/null; then
            wait "$pid" 2>/dev/null || true
            continue
        fi
        wait "$pid" 2>/dev/null || status=$?
        if [ $status -gt 128 ]; then
            echo "FAILED: process $pid was killed by SIG$(kill -l $status)" >&2
            result=1
        elif [ $status != 0 ] && [ $status != 127 ]; then
            echo "process $pid exited with status $status" >&2
        fi
    done
    return $result
}
