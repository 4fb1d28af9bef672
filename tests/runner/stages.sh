# The stages of `./run test`. The script ./run sources this file, and provides `build`, `packages`, `say` and `die`.

# run_ctest KIND CTEST_OPTION...: runs the selected tests, and records their results in the directory $results.
run_ctest() {
    tests/runner/run_ctest.py "$results" "build/$1" "${@:2}"
}

# build_tests KIND CTEST_OPTION...: builds only the programs that the selected tests need.
build_tests() {
    local kind=$1 targets
    shift
    configure_kind "$kind"
    ninja -C "build/$kind" --quiet build.ninja >/dev/null # An existing directory lists a new test only after this.
    mapfile -t targets < <(ctest --test-dir "build/$kind" -N "$@" 2>/dev/null | sed -n 's/^ *Test *#[0-9]*: /needs\//p')
    [ ${#targets[@]} -gt 0 ] || die "no test matches; \`ctest --test-dir build/$kind -N\` lists their names"
    build "$kind" "${targets[@]//\//_}"
}

# run_long PATTERN: runs the tests with the label `long` whose names begin with the pattern.
run_long() {
    build release
    run_ctest release -L long -R "^($1)"
}

stage_cross_section() {
    build_tests dev -L cross_section
    run_ctest dev -L cross_section
}

stage_build() { build release; }

stage_quick() {
    build release
    run_ctest release -LE long -E ^fuzz/ # --ci and --all run the fuzzers with sanitizers
}

stage_simulator() { run_long 'sim/|model/|scale/|hostile/|unit/|golden/'; }
stage_cluster() { run_long 'cluster/|interfaces/'; }
stage_clients() { run_long 'compat/|differential/'; }
stage_packaging() { run_long packaging/; }
stage_benchmarks() { run_long bench/; }

# Proves that nothing outside their folders depends on NATS, SQS, Pulsar, STOMP and AMQP 1.0.
stage_protocols() {
    build reduced
    [[ $(ldd build/reduced/flotillad) != *proton* ]] || die "build/reduced/flotillad links Proton without AMQP 1.0"
    run_ctest reduced -LE long
}

sanitizer_options() { export ASAN_OPTIONS=detect_leaks=1:abort_on_error=1 UBSAN_OPTIONS=print_stacktrace=1; }

# A unit test with a whole node takes 160 MB under the sanitizers, so only a part of these programs exists at a time.
stage_sanitizers() {
    local part parts=10
    sanitizer_options
    for part in $(seq $parts); do
        build_tests asan -R ^unit/ -I "$part,,$parts"
        run_ctest asan -R ^unit/ -I "$part,,$parts" || true # The last call reports all failures.
        rm -f build/asan/tests/unit_*
    done
    build_tests asan -R '^(fuzz|sim)/'
    run_ctest asan -R '^(unit|fuzz|sim)/'
}

# Builds and runs the tests of the code that parses untrusted input or manages connections. The determinism stage adds
# complete nodes and clients under the sanitizers.
stage_sanitizer_sample() {
    local sample='^(fuzz|unit/(proto|base|env|net|rpc))/'
    sanitizer_options
    build_tests asan -LE long -R "$sample"
    run_ctest asan -LE long -R "$sample"
}

# Runs nodes with several cores under ThreadSanitizer, which ends a node at its first report. The clients come from the release
# build, because ThreadSanitizer does not support the threads of librdkafka.
stage_threads() {
    build release change_cores
    build tsan flotillad
    FLOTILLAD=$PWD/build/tsan/flotillad TSAN_OPTIONS=halt_on_error=1 timeout 2400 tests/runner/with_ports build/release/change_cores --slow
}

# list_seeds KIND COUNT [EMULATOR...]: runs the first seeds, and writes the hashes of their events to build/KIND/hashes.
list_seeds() {
    local log=build/$1/seeds.log
    build "$1" sim
    "${@:3}" "build/$1/sim" --seeds "1..$2" --jobs "$(nproc)" --no-reduce --list >"$log" 2>&1 ||
        die "the simulator failed in build/$1: $(tail -n 40 "$log")"
    grep -o '^seed .*' "$log" | sort >"build/$1/hashes"
    [ "$(wc -l <"build/$1/hashes")" -eq "$2" ] || die "the simulator did not list $2 seeds: see $log"
}

# A seed must produce the same events, and so the same hash, with and without optimization and sanitizers.
stage_determinism() {
    export ASAN_OPTIONS=detect_leaks=0:abort_on_error=1 UBSAN_OPTIONS=print_stacktrace=1
    list_seeds release 8
    list_seeds asan 8
    diff build/release/hashes build/asan/hashes >&2 || die "the same seed produced different events in the two builds"
}

# Runs the tests of the formats and some seeds under qemu-user. Each architecture then opens the data that the other has written.
stage_arm64() {
    local formats='^(golden/data|unit/(proto/.*|base/hash|env/linux/files|bucket/envelope|remote/remote_log|cluster/metadata/(.*/)?(commands|metadata.*)))$'
    formats+='|^unit/(queue/(dedup/recent_ids|records/side_index|table/table|move/letter)|storage/(directory/.*|inspect/.*|journal/journal|log/log|trace/.*|wal/wal))$'
    if [ "$(uname -m)" != x86_64 ]; then
        echo "arm64: the stage compares with x86-64, which this machine is not" >"$results/skipped"
        return
    fi
    build_tests arm64 -R "$formats"
    run_ctest arm64 -R "$formats"
    build arm64 flotillad
    build release flotilla flotillad golden_driver
    tests/runner/with_ports tests/golden/data/exchange.sh build/release build/arm64
    list_seeds release 4
    list_seeds arm64 4 packaging/arm64_emulator.sh
    diff build/release/hashes build/arm64/hashes >&2 || die "the same seed produced different events on the two architectures"
}

# Prints the commit, and a checksum of any uncommitted changes.
source_version() {
    local commit changes
    commit=$(git rev-parse --short HEAD 2>/dev/null) || { echo "an unknown commit" && return; }
    changes=$(git diff HEAD && git ls-files -z --others --exclude-standard | xargs -0 -r cksum)
    echo "commit $commit${changes:+ with uncommitted changes $(cksum <<<"$changes" | cut -d' ' -f1)}"
}

# run_stage NAME: runs a stage, and writes its result and its seconds to $results/status.
run_stage() {
    local started=$SECONDS result=passed
    say "== $1"
    mkdir -p "$results"
    # Bash ignores `set -e` inside a condition, so the stage must not run as one.
    set +e
    (
        set -e
        "stage_$1"
    )
    case $? in
    0) ;;
    129 | 130 | 137 | 143) die "the stage $1 was interrupted" ;; # It gets no status, so --resume continues it.
    *) result=FAILED ;;
    esac
    set -e
    echo "$result $((SECONDS - started))" >"$results/status"
}

# run_stages DIRECTORY STAGE...: runs each stage that has no result in the directory, even if another has failed. Then prints
# what was skipped and a table of results. Fails if any stage failed.
run_stages() {
    local directory=$1 version stage results result seconds rows=() failures=0 total=0
    shift
    version=$(source_version)
    mkdir -p "$directory"
    [ -f "$directory/version" ] || echo "$version" >"$directory/version"
    [ "$(cat "$directory/version")" = "$version" ] ||
        die "cannot resume: the run began at $(cat "$directory/version"), and this is $version. Start again without --resume"
    packages
    trap 'exit 130' INT
    for stage in "$@"; do
        results=$directory/$stage
        [ -f "$results/status" ] || run_stage "$stage"
        read -r result seconds <"$results/status"
        [ "$result" = passed ] || failures=$((failures + 1))
        rows+=("$stage" "$result" "$seconds")
        total=$((total + seconds))
    done
    printf '\nSkipped:\n'
    cat "$directory"/*/skipped 2>/dev/null | sed 's/^/  /' | grep . || echo "  nothing"
    printf '\n%-18s %-8s %7s\n' stage result seconds
    printf '%-18s %-8s %7s\n' "${rows[@]}" total "" $total
    echo "Tested $version. The output of each test is in $directory."
    [ "$(source_version)" = "$version" ] || say "The sources changed during the run, so the stages may have tested different code."
    [ $failures -eq 0 ] || die "$failures of $# stages failed"
}

# Makes the random choices of the tests depend on the committed files alone, so that a failure repeats until it is fixed.
seed_from_sources() {
    local tree
    if tree=$(git rev-parse 'HEAD^{tree}' 2>/dev/null); then export SEED=${SEED:-$((16#${tree:0:7}))}; fi
}

run_tests() {
    local all=(build quick simulator cluster clients packaging benchmarks protocols sanitizers threads determinism arm64)
    local results=build/results/last stage # Only --all can be resumed, so it has its own directory.
    [ "$*" != --list-stages ] || { printf '%s\n' "${all[@]}" && return; }
    WERROR=ON
    PACKAGES+=("${TEST_PACKAGES[@]}")
    rm -rf $results
    case "${1:-}" in
    "")
        seed_from_sources
        run_stages $results cross_section
        ;;
    --ci)
        seed_from_sources
        run_stages $results build quick sanitizer_sample determinism
        ;;
    --all)
        case "${*:2}" in
        "") rm -rf build/results/all ;;
        --resume) [ -d build/results/all ] || die "there is no run to resume; start one with ./run test --all" ;;
        *) die "--all takes only --resume; to run one stage, use --stage NAME" ;;
        esac
        PACKAGES+=("${LONG_TEST_PACKAGES[@]}")
        run_stages build/results/all "${all[@]}"
        ;;
    --stage)
        shift
        for stage in "${@:-}"; do
            declare -F "stage_$stage" >/dev/null || die "--stage takes some of: ${all[*]} sanitizer_sample"
            [[ ! $stage =~ ^(cluster|clients|packaging|benchmarks)$ ]] || PACKAGES+=("${LONG_TEST_PACKAGES[@]}")
            [ "$stage" != simulator ] || PACKAGES+=(spin valgrind)
        done
        run_stages $results "$@"
        ;;
    --resume) die "--resume needs --all before it: ./run test --all --resume" ;;
    -*) die "unknown option: $1 (--ci, --all, --stage NAME, --list-stages)" ;;
    *)
        local pattern
        pattern=$(IFS='|'; printf '%s' "$*")
        build_tests release -R "$pattern"
        run_ctest release -R "$pattern"
        sed 's/^/skipped: /' $results/skipped
        ;;
    esac
}
