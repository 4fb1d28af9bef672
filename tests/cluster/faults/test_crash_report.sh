#!/usr/bin/env bash
# A node survives, or its log gives the reason why it ended. `flotilla local` and the tests report a node that they lose.
set -euo pipefail
build=$1
export PATH=$build:$PATH
support=$(realpath "$(dirname "$0")/../support")
base=$(python3 -m support.ports)
directory=$(mktemp -d)
cd "$directory"
ulimit -c 0
trap 'kill -9 $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir c >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
fail() { echo "FAILED: $*" >&2; cat log >&2; exit 1; }

# The arguments precede flotillad on the command line of env. The shell would make the node ignore SIGINT and SIGQUIT.
launch() {
    rm -rf data
    : >log
    env --default-signal "$@" flotillad --data-dir data --client-port "$base" --peer-port 0 --http-port $((base + 2)) --kafka-port 0 \
        --amqp-port 0 --offsets-partitions 1 >>log 2>&1 &
    node=$!
}
await_log() {
    until grep -Eq "$1" log; do
        kill -0 $node 2>/dev/null || grep -Eq "$1" log || fail "the node ended without logging: $1"
        sleep 0.01
    done
}
# The node logs "started" before its event loop takes over the signals, so only a response shows that the startup is over.
start() { launch "$@"; await_log 'msg="started"'; await_client; }
await_client() { flotilla topic list --bootstrap 127.0.0.1:"$base" --timeout 60s >/dev/null 2>&1 || fail "the node does not respond"; }
expect_status() {
    local status=0
    wait $node 2>/dev/null || status=$?
    [ $status = "$1" ] || fail "the node exited with $status instead of $1"
}
expect_end() {
    expect_status "$1"
    grep -q "$2" log || fail "the log lacks: $2"
}
expect_trace() {
    expect_end $((128 + $(kill -l "$1"))) "$2"
    grep -Eq '(flotillad|crash_fault.so)\(.*\+0x' <(grep -A 64 "$2" log) || fail "the log has no stack trace"
}

echo "signals that a node survives, and a normal stop"
start
for signal in USR1 USR2 ALRM VTALRM PROF IO PWR STKFLT XCPU; do
    kill -$signal $node
    await_log "SIG$signal"
done
kill -RTMIN+3 $node
await_log 'real-time signal'
kill -PIPE $node
kill -TERM $node
expect_end 0 'msg="stopped"'
[ "$(tail -n 1 log)" = "flotillad: stopped by SIGTERM" ] || fail "the last line does not give the reason"

echo "two signals, and a signal during startup"
start
kill -STOP $node
kill -INT $node
kill -TERM $node
kill -CONT $node
expect_end 0 'stopped immediately by SIG'
mkfifo settings
launch FLOTILLA_CONFIG=settings
exec 3>settings # This returns when the node has opened the file.
kill -HUP $node
kill -TERM $node
expect_end 143 'stopped by SIGTERM during startup'
exec 3>&-

echo "a write beyond the file size limit"
start
flotilla topic create t --partitions 1 --bootstrap 127.0.0.1:"$base" >/dev/null
prlimit --pid $node --fsize=100000:
head -c 150000 /dev/urandom | base64 -w 0 | flotilla produce t --bootstrap 127.0.0.1:"$base" >/dev/null &
await_log 'ulimit -f'
prlimit --pid $node --fsize=unlimited:
wait $! || fail "the record was not stored after the limit was removed"
kill -TERM $node
expect_end 0 'stopped by SIGTERM'

echo "a log that is never read"
mkfifo stuck
exec 3<>stuck
! dd if=/dev/zero of=stuck bs=4096 oflag=nonblock 2>/dev/null || fail "the pipe is not full"
for end in TERM:0 ABRT:134; do
    launch sh -c 'exec "$@" 2>stuck' -
    await_client
    kill -USR1 $node
    kill -${end%:*} $node
    expect_status ${end#*:}
done
exec 3>&-

echo "closed standard descriptors"
launch sh -c 'exec "$@" <&- >&- 2>&-' -
await_client
status=0
flotilla topic create t --partitions 1 --bootstrap 127.0.0.1:"$base" <&- >&- 2>&- || status=$?
[ $status = 1 ] || fail "a command that cannot write its output exited with $status instead of 1"
kill -TERM $node
expect_status 0

echo "too few descriptors for an event loop"
launch prlimit --nofile=8
expect_end 1 'too few open files are allowed: 8'

echo "fatal signals"
start
kill -ABRT $node
expect_trace ABRT 'has crashed with SIGABRT'
start
kill -QUIT $node
expect_trace QUIT 'was ended by SIGQUIT'
for signal in SYS TRAP; do
    start
    kill -$signal $node
    expect_trace $signal "has crashed with SIG$signal"
done

# A sanitizer reports these faults itself, and its runtime must be the first library.
if ! grep -Eq '__[at]san_init' "$build/flotillad"; then
    echo "stack overflows of the event loop, a worker and the HTTP thread; a library that exits; no memory"
    preload=LD_PRELOAD=$build/crash_fault.so
    for call in listen fdatasync; do
        launch "$preload" CRASH_FAULT="overflow $call"
        expect_trace SEGV 'has crashed with SIGSEGV'
    done
    launch "$preload" CRASH_FAULT="overflow accept4"
    await_log 'msg="started"'
    : <>/dev/tcp/127.0.0.1/$((base + 2))
    expect_trace SEGV 'has crashed with SIGSEGV'
    launch "$preload" CRASH_FAULT="exit listen"
    expect_trace ABRT 'has crashed with a call of exit'
    launch "$preload" CRASH_FAULT="malloc listen"
    expect_end 134 'out of memory'

    echo "a signal that the C library reserves"
    start
    kill -32 $node
    await_log 'real-time signal'
    kill -TERM $node
    expect_end 0 'stopped by SIGTERM'
fi

echo "a local cluster that loses a node"
"$support/../../runner/watch_nodes" bash -ec 'flotilla local start --nodes 1 --dir c; flotilla local kill 1 --dir c; flotilla local status --dir c' \
    >log 2>&1 || fail "a requested kill counts as a lost node"
grep -q 'Node 1 was killed by signal 9 (SIGKILL)\.$' log || fail "the status lacks the signal"
! "$support/../../runner/watch_nodes" bash -ec 'flotilla local start --dir c; kill -9 "$(cut -d" " -f1 c/node-1/pid)"
    until flotilla local status --dir c --json | grep "\"down\""; do sleep 0.01; done
    flotilla local restart 1 --dir c; flotilla local stop --dir c; echo passed' >log 2>&1 || fail "the lost node does not fail the test"
lost='was killed by signal 9 (SIGKILL) unexpectedly'
for line in "\"end\":\"$lost\"" "local restart: node 1 $lost" "local stop: node 1 $lost" ^passed "^FAILED: node 1 of .* $lost" \
    'exited with status 0$'; do
    grep -q "$line" log || fail "the output lacks: $line"
done
grep -q "$lost" c/node-1/log || fail "the node's log lacks the signal"
echo ok
