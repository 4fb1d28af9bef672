/* The torture test. It injects up to three concurrent random faults into three real nodes under load from
 * libflotilla and real Kafka clients. It then checks that every acknowledged record was consumed, that
 * committed offsets never decreased, that no client paused for too long, and that all files are intact.
 * An AMQP client uses queues meanwhile (queues.h), and transactional producers move money (bank/bank.h). A
 * fourth node joins and leaves repeatedly (guests.c).
 *
 *     torture [--java CLASSPATH] [--open] [--cores N] MINUTES [SEED]
 *
 * Unless --open is given, peers and clients use TLS, and each client logs in as an ordinary user whose
 * sessions expire every few seconds.
 *
 * librdkafka and rabbitmq-c always take part; with_java.sh prepares the class path for the Java client.
 *
 * If permitted, each node gets a network namespace (hosts.h) and one node gets a small disk that can fill up.
 * The seed determines the faults and their durations, but not the kernel's scheduling, so runs are not
 * exactly reproducible. */
#include "tests/torture/torture.h"

#include "proto/node_id.h"
#include "tests/torture/bank/bank.h"
#include "tests/torture/queues/queues.h"
#include <inttypes.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>

/* The faults of a round begin in this order and end in reverse order. Faults that need a healthy cluster or a
 * responsive node come first. Stops and kills come last, so the nodes restart while links and disks are still
 * faulty. */
static const struct fault *const faults[] = {&fault_rolling_restart,
                                             &fault_renewal,
                                             &fault_corrupt_log,
                                             &fault_corrupt_wal,
                                             &fault_corrupt_state,
                                             &fault_membership,
                                             &fault_invalid_connections,
                                             &fault_cut,
                                             &fault_slow_links,
                                             &fault_full_disk,
                                             &fault_failing_disk,
                                             &fault_stop,
                                             &fault_freeze,
                                             &fault_kill,
                                             &fault_kill_all,
                                             &fault_topics};

enum { FAULTS = COUNT_OF(faults), CONCURRENT_MAX = 3, RATE = 2000, BETWEEN_MS = 500, LASTS_MS = 3000 };
enum { SPARE_MINUTES = 15 }; /* The producers must outlast the verification of the other workloads. */

static unsigned minutes = 1, cores = 1;
static const char *java_class_path; /* NULL if the Java client does not take part. */
static bool is_open;
static bool own_mounts, own_hosts;

void log_event(struct torture *t, const char *format, ...)
{
    char text[200];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    print_message("[%7.1f s] %" PRIu64 " acknowledged; %s\n", (double)(cli_now_ns() - t->began_ns) / 1e9,
                  (uint64_t)t->scenario->workload.verifier.acknowledged, text);
    fflush(stdout);
}

/* ---- rounds ---- */

/* Faults are drawn without replacement, like cards from a deck, so even a short run includes all of them. */
struct deck {
    unsigned left; /* Bit mask of the entries of `faults` that have not been drawn. */
    unsigned played[FAULTS];
};

static unsigned deal(struct torture *t, struct deck *deck)
{
    unsigned hand = 0;
    for (unsigned wanted = 1 + random_below(t, CONCURRENT_MAX); wanted > 0;) {
        if (deck->left == 0) {
            deck->left = (1u << FAULTS) - 1;
        }
        unsigned card = deck->left & 1u << random_below(t, FAULTS);
        deck->left &= ~card;
        hand |= card;
        wanted -= card != 0;
    }
    return hand;
}

/* Sleeps for a random time below `max_ms`. The time is often very short, so the next fault hits while the
 * cluster is reacting to the previous one. */
static void sleep_random(struct torture *t, unsigned max_ms)
{
    cli_sleep_ms(random_below(t, random_below(t, 3) == 0 ? max_ms / 10 : max_ms));
}

static void begin_outage(struct torture *t)
{
    t->outages++;
    monitor_expect_outage(&t->monitor);
}

static void end_outage(struct torture *t)
{
    uint64_t now_ns = cli_now_ns();
    if (--t->outages == 0) {
        monitor_expect_service(&t->monitor, now_ns > t->retransmitted_ns ? now_ns : t->retransmitted_ns);
    }
}

static void play_round(struct torture *t, struct deck *deck)
{
    unsigned hand = deal(t, deck);
    bool begun[FAULTS] = {false};
    for (unsigned i = 0; i < FAULTS; i++) {
        if ((hand & 1u << i) != 0) {
            sleep_random(t, BETWEEN_MS);
            if (faults[i]->effect == OUTAGE) {
                begin_outage(t);
            }
            begun[i] = faults[i]->begin(t);
            deck->played[i] += begun[i];
        }
    }
    sleep_random(t, LASTS_MS);
    for (unsigned i = FAULTS; i-- > 0;) {
        if (begun[i] && faults[i]->end != NULL) {
            faults[i]->end(t);
        }
        if ((hand & 1u << i) != 0) {
            if (faults[i]->effect == OUTAGE) {
                end_outage(t);
            }
            sleep_random(t, BETWEEN_MS);
        }
    }
}

/* ---- final checks ---- */

/* A client library may retry after a rejection without reporting it, so the nodes' records are checked too.
 */
static void check_no_rejection(struct scenario *s, unsigned node)
{
    char path[CORRUPTION_PATH_MAX], line[8192];
    /* Unlike the audit log, this message omits expired sessions and logins that a starting node postpones. */
    if (scenario_log_has(s, node, 0, "a login failed")) {
        fail_msg("a login failed; see %s/node-%u/log", s->cluster.directory, node);
    }
    scenario_data_path(s, node, "audit.log", path);
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strstr(line, "\"verdict\":\"denied\"") != NULL) {
            fail_msg("a node rejected a legitimate client; %s has: %s", path, line);
        }
    }
    fclose(file);
}

static void check_disks(struct torture *t)
{
    struct scenario *s = t->scenario;
    local_stop(&s->cluster, false, 30000);
    for (unsigned node = 1; node <= s->cluster.count; node++) {
        if (s->cluster.nodes[node - 1].is_retired) {
            continue;
        }
        scenario_verify_files(s, node);
        if (s->cluster.secure) {
            check_no_rejection(s, node);
        }
    }
    print_message("flotilla log verify: the files of all nodes are intact\n");
    if (own_mounts) {
        char data[CORRUPTION_PATH_MAX];
        scenario_data_path(s, SMALL_DISK_NODE, "", data);
        umount2(data, MNT_DETACH);
    }
}

/* ---- setup and main loop ---- */

/* Chooses the WAL's settings for the nodes that start afterwards, so they differ between nodes and between
 * the runs of one node. A small WAL recycles its files and fills up. */
static void choose_wal_settings(struct scenario *s)
{
    static const char *const sizes[] = {"0", "1MiB", "8MiB", "64MiB", "1GiB"};
    static const char *const ages[] = {"100ms", "2s", "30s"};
    setenv("FLOTILLA_WAL_BYTES", sizes[scenario_random(s, COUNT_OF(sizes))], 1);
    setenv("FLOTILLA_WAL_CHECKPOINT", ages[scenario_random(s, COUNT_OF(ages))], 1);
}

static void prepare(struct scenario *s)
{
    char data[CORRUPTION_PATH_MAX], options[32];
    scenario_data_path(s, SMALL_DISK_NODE, "", data);
    snprintf(options, sizeof(options), "size=%um", 384 + minutes * 160);
    own_mounts = own_mounts && mkdir(data, 0755) == 0 && mount("none", data, "tmpfs", 0, options) == 0;
    scenario_make_disks_breakable(s);
    if (own_hosts) {
        hosts_place_nodes(s);
    }
}

static void begin(struct torture *t)
{
    char memory[40];
    snprintf(memory, sizeof(memory), "--memory-bytes=%uMiB", 128 + 128 * cores);
    /* The Java client renews a session only if it sends a request in the last 5 to 15 % of its lifetime, and
     * otherwise loses the connection. With a shorter lifetime, it spends its time logging in again. */
    const char *const options[] = {memory, "--allow-fault-injection=true", "--cleaner-check=500ms",
                                   is_open ? "--access-control=off" : "--session-lifetime=30s"};
    char segment_bytes[24]; /* Scaled so that short and long runs create equally many segments. */
    snprintf(segment_bytes, sizeof(segment_bytes), "%u", minutes * 65536);
    const char *const config[] = {"segment.bytes", segment_bytes};
    struct scenario_options o = {.topic = "torture",
                                 .partitions = PARTITIONS,
                                 .count = (uint64_t)(minutes + SPARE_MINUTES) * 60 * RATE,
                                 .rate = RATE,
                                 .config = config,
                                 .config_count = 1,
                                 .node_options = options,
                                 .node_option_count = COUNT_OF(options),
                                 .cores = cores > 1 ? cores : 0,
                                 .secure = !is_open,
                                 .prepare = prepare};
    own_mounts = unshare(CLONE_NEWNS) == 0 && mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
    t->has_hosts = own_hosts = own_mounts && hosts_create();
    t->scenario = scenario_start_with(&o);
    t->began_ns = cli_now_ns();
    t->has_small_disk = own_mounts;
    t->corrupted_node = 1 + random_below(t, NODES);
    print_message("%u minutes on %s cluster; logs and files: %s; a network namespace for each node: %s; a "
                  "disk that fills up: %s\n",
                  minutes, is_open ? "an open" : "a secure", t->scenario->cluster.directory,
                  own_hosts ? "yes" : "not permitted here", own_mounts ? "yes" : "not permitted here");
    clients_choose_kafka(t, java_class_path);
    clients_start(t, &o);
}

TEST(test_cluster_loses_no_record_under_random_faults)
{
    /* Static, because threads still use them after a failed assertion. */
    static struct torture t;
    static struct queues queues;
    static struct bank bank;
    struct deck deck = {.left = 0};
    begin(&t);
    queues_start(&queues, t.scenario, minutes, java_class_path);
    bank_start(&bank, t.scenario, minutes, true);
    while (cli_now_ns() - t.began_ns < (uint64_t)minutes * 60 * 1000000000u) {
        choose_wal_settings(t.scenario);
        play_round(&t, &deck);
        if (random_below(&t, 3) == 0) {
            scenario_wait_settled(t.scenario);
            /* Check for progress now, because the next outage would hide a stalled client. */
            monitor_wait_progress(&t.monitor);
            queues_wait_progress(&queues);
            bank_wait_progress(&bank);
        }
    }
    log_event(&t, "all faults have ended");
    for (unsigned i = 0; i < FAULTS; i++) {
        print_message("%6u x %s\n", deck.played[i], faults[i]->name);
    }
    scenario_wait_settled(t.scenario);
    bank_verify(&bank);
    queues_verify(&queues);
    clients_verify(&t);
    disks_scrub(&t);
    check_disks(&t);
    scenario_end(t.scenario);
}

int main(int argc, char **argv)
{
    if (argc > 2 && strcmp(argv[1], "--java") == 0) {
        java_class_path = argv[2];
        argc -= 2;
        argv += 2;
    }
    if (argc > 1 && strcmp(argv[1], "--open") == 0) {
        is_open = true;
        argc--;
        argv++;
    }
    if (argc > 2 && strcmp(argv[1], "--cores") == 0) {
        cores = (unsigned)strtoul(argv[2], NULL, 10);
        argc -= 2;
        argv += 2;
    }
    if (argc > 1) {
        minutes = (unsigned)strtoul(argv[1], NULL, 10);
    }
    if (argc > 2) {
        setenv("SCENARIO_SEED", argv[2], 1);
    }
    if (minutes == 0 || minutes > 10000 || cores == 0 || cores > HOST_CORES_MAX) {
        fprintf(stderr, "usage: torture [--java CLASSPATH] [--open] [--cores N] MINUTES [SEED]\n");
        return 2;
    }
    return test_main(1, argv);
}
