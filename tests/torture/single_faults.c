/* Measures the longest pause of every kind of client under each single fault, and fails above 10 s. Each
 * fault lasts longer than that, so a cluster that waits for its end fails. The torture test's checks of the
 * data apply too.
 *
 *     torture_pauses [--java CLASSPATH] [--open]
 *
 * No request to a frozen node can succeed. The Kafka clients therefore get timeouts of seconds in place of
 * their libraries' minutes, and the AMQP clients have heartbeats. A probe that cannot leave the frozen node
 * is not judged. */
#include "client/cli/util/operation.h"
#include "tests/torture/pause_table.h"

#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>

enum { RATE = 1000, MINUTES = 10, LIMIT_MS = 10000, REST_MS = 3000 };
enum phase { HEALTHY, LINK, ONE_WAY_LINK, FROZEN_NODE, SLOW_DISK, PHASES };

/* Static, because threads still use them after a failed assertion. */
static struct torture t;
static struct queues queues;
static struct bank bank;
static struct probes probes;
static struct pause_table pauses;
static const char *java_class_path;
static bool is_open;

/* ---- clients ---- */

static void prepare(struct scenario *s)
{
    scenario_make_disks_breakable(s);
    if (t.has_hosts) {
        hosts_place_nodes(s);
    }
}

static void start(void)
{
    static struct scenario_options options = {.topic = "orders",
                                              .partitions = PARTITIONS,
                                              .count = MINUTES * 60 * RATE,
                                              .rate = RATE,
                                              .prepare = prepare};
    options.secure = !is_open;
    setenv("TORTURE_KAFKA_TIMEOUT_MS", "2000", 1);
    t.has_hosts = unshare(CLONE_NEWNS) == 0 && mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 &&
                  hosts_create();
    t.scenario = scenario_start_with(&options);
    t.began_ns = cli_now_ns();
    clients_choose_kafka(&t, java_class_path);
    clients_start(&t, &options);
    monitor_expect_outage(&t.monitor); /* The limit here is stricter than the monitor's. */
    queues_start(&queues, t.scenario, MINUTES, NULL);
    bank_start(&bank, t.scenario, MINUTES, false);
    probes_start(&probes, t.scenario);
    pause_table_init(&pauses, &t.monitor, &queues, &bank, &probes);
}

/* ---- faults ---- */

static void set_one_way_link(unsigned node, bool is_faulty)
{
    (is_faulty ? hosts_lose : hosts_deliver)(node, node % NODES + 1);
}

static void set_link(unsigned node, bool is_faulty)
{
    set_one_way_link(node, is_faulty);
    (is_faulty ? hosts_lose : hosts_deliver)(node % NODES + 1, node);
}

static void set_frozen(unsigned node, bool is_faulty)
{
    assert_true(local_signal(&t.scenario->cluster, node, is_faulty ? SIGSTOP : SIGCONT));
    pauses.absent_nodes = is_faulty ? node_bit(node) : 0;
}

static void set_slow_disk(unsigned node, bool is_faulty)
{
    char where[32];
    snprintf(where, sizeof(where), "node-%u/data/", node);
    if (is_faulty) {
        scenario_break_disk(t.scenario, "congested", where);
    } else {
        scenario_restore_disk(t.scenario);
    }
}

static void set_nothing(unsigned node, bool is_faulty)
{
    (void)node, (void)is_faulty;
}

/* The slow disk is last, because its node gets its leaderships back only after a delay. */
static const struct {
    const char *name;
    void (*set)(unsigned node, bool is_faulty);
    unsigned duration_ms;
    bool needs_hosts;
} phases[PHASES] = {{"NO FAULT", set_nothing, 5000, false},
                    {"LINK", set_link, 15000, true},
                    {"ONE-WAY LINK", set_one_way_link, 15000, true},
                    {"FROZEN NODE", set_frozen, 15000, false},
                    {"SLOW DISK", set_slow_disk, 25000, false}};

/* ---- measuring ---- */

/* The controller's disk is the worst one to be slow, because its node must also follow a successor. */
static unsigned choose_victim(enum phase phase)
{
    json_t *cluster = NULL;
    if (phase == SLOW_DISK) {
        cli_cluster_status(t.scenario->client, LIMIT_MS, &cluster, NULL);
    }
    unsigned controller = cluster != NULL ? (unsigned)cli_member_integer(cluster, "controller") : 0;
    json_decref(cluster);
    return controller != 0 ? controller : 1 + random_below(&t, NODES);
}

static void run_phase(enum phase phase)
{
    scenario_wait_settled(t.scenario);
    monitor_wait_progress(&t.monitor);
    queues_wait_progress(&queues);
    bank_wait_progress(&bank);
    cli_sleep_ms(REST_MS);
    unsigned node = choose_victim(phase);
    print_message("[%5.1f s] %s, node %u\n", (double)(cli_now_ns() - t.began_ns) / 1e9, phases[phase].name,
                  node);
    fflush(stdout);
    phases[phase].set(node, true);
    pause_table_begin(&pauses, phases[phase].name);
    cli_sleep_ms(phases[phase].duration_ms);
    pause_table_end(&pauses);
    phases[phase].set(node, false);
}

TEST(test_no_single_fault_pauses_a_client_for_long)
{
    start();
    for (enum phase phase = 0; phase < PHASES; phase++) {
        if (t.has_hosts || !phases[phase].needs_hosts) {
            run_phase(phase);
        } else {
            print_message("skipped: the fault %s needs the permission to create network namespaces\n",
                          phases[phase].name);
        }
    }
    probes_stop(&probes);
    unsigned too_long = pause_table_print(&pauses, LIMIT_MS, true);
    if (too_long > 0) {
        fail_msg("%u pauses exceed %d s; the logs are in %s", too_long, LIMIT_MS / 1000,
                 t.scenario->cluster.directory);
    }
    scenario_wait_settled(t.scenario);
    bank_verify(&bank);
    queues_verify(&queues);
    clients_verify(&t);
    scenario_end(t.scenario);
}

int main(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--java") == 0 && i + 1 < argc) {
            java_class_path = argv[++i];
        } else if (strcmp(argv[i], "--open") == 0) {
            is_open = true;
        } else {
            fprintf(stderr, "usage: torture_pauses [--java CLASSPATH] [--open]\n");
            return 2;
        }
    }
    return test_main(1, argv);
}
