# shellcheck shell=bash
# The command `./run bench`. ./run sources this file, and provides `build`, `die` and PACKAGES.

NODES="flotilla flotillad"
JAVA="default-jdk-headless maven"

# Each row is a heading, or: name | description | command | targets to build | Debian packages to install.
# BUILD stands for the build directory.
BENCHMARKS=(
    "Against other brokers, which are downloaded (NATS and Pulsar need Go, and RabbitMQ needs micromamba):"
    "compare | Kafka, RabbitMQ, NATS, Pulsar, Artemis and this machine's limit, for README.md and docs/performance.md (40 minutes) | tests/bench/compare/run --build BUILD | $NODES bench_kafka_load bench_limit_load sync_meter | $JAVA python3-venv"
    "tables | only write the tables of those two pages from the stored results | tests/bench/compare/tables.py"
    "features | transactions, KIP-848 groups and share groups against Kafka, and compaction | tests/bench/features/run --build BUILD | $NODES | $JAVA python3-venv"
    "basic-get | polling a queue with pika, against RabbitMQ | tests/bench/basic_get.py BUILD | $NODES | python3-venv"
    "Throughput and latency:"
    "all | most benchmarks of throughput, failover, groups and start-up | BUILD/bench_cluster all | $NODES bench_cluster | valgrind"
    "steady | latency and CPU time in the steady state, optionally against another build | BUILD/bench_cluster steady | $NODES bench_cluster"
    "warm-up | bring an existing cluster into the steady state, for another tool | BUILD/bench_cluster warm-up | $NODES bench_cluster"
    "produce | throughput or latency of a producer, against the same I/O without a broker | BUILD/bench_cluster produce | $NODES bench_cluster"
    "consume | reading a topic from the beginning | BUILD/bench_cluster consume | $NODES bench_cluster"
    "e2e | latency from producer to consumer at a fixed rate | BUILD/bench_cluster e2e | $NODES bench_cluster"
    "librdkafka | reads and failover with librdkafka, and Kafka's protocol against the native one | tests/bench/librdkafka.py BUILD | $NODES bench_kafka bench_protocols"
    "queues | queues with PerfTest and libflotilla | tests/bench/queues/with_perftest.sh BUILD | $NODES bench_queues | $JAVA"
    "groups | rebalances and commits of consumer groups | BUILD/bench_cluster groups | $NODES bench_cluster"
    "sale | a burst that is ten times faster than its consumer | BUILD/bench_cluster sale | $NODES bench_cluster"
    "scaling | one node with 1, 2, 4, ... cores | BUILD/bench_cluster scaling | $NODES bench_cluster"
    "instructions | instructions per record, to compare builds | BUILD/bench_cluster instructions | $NODES bench_cluster | valgrind"
    "Faults and size:"
    "failover | the pause after a leader is killed, frozen, stopped or drained | BUILD/bench_cluster failover | $NODES bench_cluster"
    "pauses | the pauses under a failed link, a slow disk, a frozen node and a hostile user | tests/bench/pauses.py BUILD | $NODES torture_pauses | iproute2"
    "clients | the pauses of eight libraries with default settings; --compare adds Kafka and RabbitMQ | tests/torture/client_pauses/run --build BUILD | flotillad torture_libflotilla | $JAVA python3-venv npm iproute2"
    "background | replay, catch-up and topic creation beside a producer | BUILD/bench_cluster background | $NODES bench_cluster"
    "growth | growing from three nodes to five | BUILD/bench_cluster growth | $NODES bench_cluster"
    "start | the start of a node with a large log | BUILD/bench_cluster start | $NODES bench_cluster"
    "scale | creation and idle cost of many partitions | BUILD/bench_cluster scale | $NODES bench_cluster"
    "size | failover and restart with 20,000 queues, 10 million keys and more (up to 36 GB of disk) | tests/bench/size/run BUILD | $NODES"
    "large | 100 simulated nodes (15 GiB of memory and an hour), or NODES [PARTITIONS [CORES]] | BUILD/bench_large_cluster | bench_large_cluster"
    "Costs of features:"
    "security | TLS, SCRAM and ACLs | BUILD/bench_cluster security | $NODES bench_cluster"
    "trace | a trace and its index | BUILD/bench_cluster trace | $NODES bench_cluster"
    "contracts | checking schema ids and payloads | tests/bench/contracts.py BUILD | $NODES"
    "pipes | the throughput of a pipe | tests/bench/pipes.py BUILD | $NODES"
    "backup | backup, restore, promotion and remote storage (needs micromamba) | tests/bench/backup.py BUILD | $NODES"
    "console | the pages of the console | tests/bench/console.py BUILD | $NODES | chromium python3-venv"
    "Single layers:"
    "proto | record batches and frames | BUILD/tests/bench_proto | bench_proto"
    "storage | the log on disk | BUILD/tests/bench_storage | bench_storage"
    "consensus | Raft | BUILD/tests/bench_consensus | bench_consensus"
    "coordinator | the group coordinator | BUILD/tests/bench_groups | bench_groups"
)

bench_help() {
    local row name description
    echo "Usage: ./run bench NAME [--build DIR] [OPTION...]"
    echo "--build uses the programs in DIR instead of building build/production. Most benchmarks have --help and --json."
    for row in "${BENCHMARKS[@]}"; do
        IFS='|' read -r name description _ <<<"${row// | /|}"
        if [ -n "$description" ]; then printf '  %-13s %s\n' "$name" "$description"; else printf '\n%s\n' "$name"; fi
    done
}

bench() {
    local wanted=${1:-help} directory="" options=() row name command targets packages words
    case $wanted in help | -h | --help) bench_help && return ;; esac
    while shift && [ $# -gt 0 ]; do
        if [ "$1" = --build ]; then
            [ -d "${2:-}" ] || die "--build takes a build directory"
            directory=$2 && shift
        else
            options+=("$1")
        fi
    done
    for row in "${BENCHMARKS[@]}"; do
        IFS='|' read -r name _ command targets packages <<<"${row// | /|}"
        [ "$name" = "$wanted" ] || continue
        # shellcheck disable=SC2086,SC2206
        if [ -z "$directory" ] && [ -n "$targets" ]; then
            PACKAGES+=(python3 $packages)
            build production $targets
        fi
        read -ra words <<<"$command"
        exec "${words[@]/#BUILD/${directory:-build/production}}" "${options[@]}"
    done
    die "there is no benchmark \"$wanted\"; ./run bench help lists them"
}
