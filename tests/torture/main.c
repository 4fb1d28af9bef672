/* Everything that can happen to three real nodes, up to three things at once, at random from a seed and under
 * load from libflotilla and from real Kafka clients. Then the ledgers judge what was acknowledged, committed
 * offsets must not have gone back, no client may have paused for too long, and the files must be sound.
 *
 *     torture [--java CLASSPATH] MINUTES [SEED]
 *
 * librdkafka always takes part; with_java.sh prepares the class path for the Java client.
 *
 * Where it may, it gives each node a network namespace (hosts.h), and one of them a small disk
 * that fills up. What the seed decides is what is done and for how long; when the kernel runs what is not
 * repeated. */
#include "tests/torture/torture.h"

#include <inttypes.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>

/* Those of a round begin in this order and end in the opposite one: what needs a sound cluster or a node's
 * answer comes first, and nodes start again while links and disks are still bad. */
static const struct fault *const faults[] = {
    &fault_rolling_restart, &fault_damaged_log,  &fault_damaged_state,
    &fault_strangers,       &fault_cut,          &fault_slow_links,
    &fault_full_disk,       &fault_failing_disk, &fault_stop,
    &fault_freeze,          &fault_kill,         &fault_kill_all,
    &fault_topics};

enum { FAULTS = COUNT_OF(faults), AT_ONCE = 3, RATE = 2000, BETWEEN_MS = 500, LASTS_MS = 3000 };

static unsigned minutes = 1;
static const char *java_class_path; /* NULL: without the Java client */
static bool own_mounts, own_hosts;

void say(struct torture *t, const char *format, ...)
{
    char text[200];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    print_message("[%7.1f s] %" PRIu64 " acknowledged; %s\n", (double)(cli_now_ns() - t->began_ns) / 1e9,
                  (uint64_t)t->scene->fleet.ledger.acknowledged, text);
    fflush(stdout);
}

/* ---- rounds ---- */

/* Faults are dealt like cards, so that a short run has them all. */
struct deck {
    unsigned left; /* a bit for each of `faults` */
    unsigned played[FAULTS];
};

static unsigned deal(struct torture *t, struct deck *deck)
{
    unsigned hand = 0;
    for (unsigned wanted = 1 + chance(t, AT_ONCE); wanted > 0;) {
        if (deck->left == 0) {
            deck->left = (1u << FAULTS) - 1;
        }
        unsigned card = deck->left & 1u << chance(t, FAULTS);
        deck->left &= ~card;
        hand |= card;
        wanted -= card != 0;
    }
    return hand;
}

/* How long something lasts is the point, not a wait for anything. Often it is next to no time: then one fault
 * meets what the cluster does about another. */
static void last(struct torture *t, unsigned most_ms)
{
    cli_sleep_ms(chance(t, chance(t, 3) == 0 ? most_ms / 10 : most_ms));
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
            last(t, BETWEEN_MS);
            if (faults[i]->effect == OUTAGE) {
                begin_outage(t);
            }
            begun[i] = faults[i]->begin(t);
            deck->played[i] += begun[i];
        }
    }
    last(t, LASTS_MS);
    for (unsigned i = FAULTS; i-- > 0;) {
        if (begun[i] && faults[i]->end != NULL) {
            faults[i]->end(t);
        }
        if ((hand & 1u << i) != 0) {
            if (faults[i]->effect == OUTAGE) {
                end_outage(t);
            }
            last(t, BETWEEN_MS);
        }
    }
}

/* ---- what must hold ---- */

static void check_disks(struct torture *t)
{
    struct scene *s = t->scene;
    local_stop(&s->cluster, false, 30000);
    for (unsigned node = 1; node <= NODES; node++) {
        scene_verify(s, node);
    }
    print_message("flotilla log verify: the files of all nodes are sound\n");
    if (own_mounts) {
        char data[DAMAGE_PATH];
        scene_data_path(s, SMALL_DISK_NODE, "", data);
        umount2(data, MNT_DETACH);
    }
}

/* ---- the whole ---- */

static void prepare(struct scene *s)
{
    char data[DAMAGE_PATH], options[32];
    scene_data_path(s, SMALL_DISK_NODE, "", data);
    snprintf(options, sizeof(options), "size=%um", 384 + minutes * 160);
    own_mounts = own_mounts && mkdir(data, 0755) == 0 && mount("none", data, "tmpfs", 0, options) == 0;
    scene_make_disks_breakable(s);
    if (own_hosts) {
        hosts_place_nodes(s);
    }
}

static void choose_kafka_clients(struct torture *t)
{
    static char librdkafka_driver[4200];
    local_program("torture_librdkafka", librdkafka_driver, sizeof(librdkafka_driver));
    t->kafka[t->kafka_count++] = (struct kafka_client){.name = "librdkafka", .command = {librdkafka_driver}};
    if (java_class_path != NULL) {
        /* The optimizing compiler would take CPU time from the nodes. */
        t->kafka[t->kafka_count++] = (struct kafka_client){
            .name = "java",
            .command = {"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", java_class_path, "Driver"}};
    }
}

static void begin(struct torture *t)
{
    static const char *const options[] = {"--entry-memory-bytes=1MiB", "--allow-fault-injection=true"};
    char segment_bytes[24]; /* as many segments in a short run as in a long one */
    snprintf(segment_bytes, sizeof(segment_bytes), "%u", minutes * 65536);
    const char *const config[] = {"segment.bytes", segment_bytes};
    struct scene_options o = {.topic = "torture",
                              .partitions = PARTITIONS,
                              .count = (uint64_t)minutes * 60 * RATE + SCENE_ENDLESS,
                              .rate = RATE,
                              .config = config,
                              .config_count = 1,
                              .node_options = options,
                              .node_option_count = COUNT_OF(options),
                              .prepare = prepare};
    own_mounts = unshare(CLONE_NEWNS) == 0 && mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
    t->has_hosts = own_hosts = own_mounts && hosts_create();
    t->scene = scene_start_with(&o);
    t->began_ns = cli_now_ns();
    t->has_small_disk = own_mounts;
    t->rotting_node = 1 + chance(t, NODES);
    print_message(
        "%u minutes; logs and files: %s; a network namespace for each node: %s; a disk that fills up: %s\n",
        minutes, t->scene->cluster.directory, own_hosts ? "yes" : "not permitted here",
        own_mounts ? "yes" : "not permitted here");
    choose_kafka_clients(t);
    clients_start(t, &o);
}

static void everything_at_once(void **state)
{
    (void)state;
    static struct torture t; /* threads use it after a failure has left this function */
    struct deck deck = {.left = 0};
    begin(&t);
    while (cli_now_ns() - t.began_ns < (uint64_t)minutes * 60 * 1000000000u) {
        play_round(&t, &deck);
        if (chance(&t, 3) == 0) {
            scene_wait_settled(t.scene);
            monitor_wait_progress(&t.monitor); /* or the next outage would hide a stalled client */
        }
    }
    say(&t, "everything is mended");
    for (unsigned i = 0; i < FAULTS; i++) {
        print_message("%6u x %s\n", deck.played[i], faults[i]->name);
    }
    scene_wait_settled(t.scene);
    clients_judge(&t);
    disks_scrub(&t);
    check_disks(&t);
    scene_end(t.scene);
}

int main(int argc, char **argv)
{
    if (argc > 2 && strcmp(argv[1], "--java") == 0) {
        java_class_path = argv[2];
        argc -= 2;
        argv += 2;
    }
    if (argc > 1) {
        minutes = (unsigned)strtoul(argv[1], NULL, 10);
    }
    if (argc > 2) {
        setenv("SCENE_SEED", argv[2], 1);
    }
    if (minutes == 0 || minutes > 10000) {
        fprintf(stderr, "usage: torture [--java CLASSPATH] MINUTES [SEED]\n");
        return 2;
    }
    const struct CMUnitTest tests[] = {cmocka_unit_test(everything_at_once)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
