/* Tests that a node's syncs and system calls follow its load, and not its number of partitions. The settings
 * and thresholds of the storage are those of production. With --long, the test compares 100 and 10,000 logs.
 */
#include "tests/unit/app/small_appends/fixture.h"

enum { NODES = 3, RECORD_BYTES = 100, CREATIONS_PER_S_MAX = 100 };

static struct size {
    unsigned nodes, few_logs, many_logs, records_per_s, seconds;
} size = {1, 10, 400, 25, 35};

static void adjust(struct node_config *config)
{
    config->heartbeat_ms = 100;
    config->election_timeout_ms = 5000; /* No election interferes while the disks are busy. */
}

static void open_cluster(unsigned nodes)
{
    local_nodes_open_simulated(&cluster, 1, nodes, adjust);
    fixture_connect();
}

static void sabotage_all(enum sabotage sabotage)
{
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_env(&cluster, i)->sabotage = sabotage;
}

static void close_cluster(void)
{
    fixture_disconnect();
    /* A graceful stop would create the files of all logs, which takes longer than the test. */
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_kill_node(&cluster, i);
    local_nodes_close(&cluster);
}

/* ---- a steady load ---- */

struct load {
    const char *name;
    void (*create)(unsigned logs);
    void (*write)(unsigned log);
};

static void create_partitions(unsigned logs)
{
    add_topic("t", logs, "");
}

static void write_partition(unsigned log)
{
    await_record(send_record(target_of("t", log), RECORD_BYTES));
}

static const char *queue_name(unsigned log)
{
    static char name[16];
    snprintf(name, sizeof(name), "q%u", log);
    return name;
}

static void create_queues(unsigned logs)
{
    for (unsigned i = 0; i < logs; i++)
        amqp_client_declare(&amqp, queue_name(i), "");
    amqp_client_call(&amqp, METHOD(CONFIRM_SELECT, .no_wait = false));
}

static void write_queue(unsigned log)
{
    amqp_client_publish(&amqp, "", queue_name(log), "body");
    amqp_client_expect(&amqp, AMQP_BASIC_ACK);
    uint64_t tag = amqp_client_get(&amqp, queue_name(log), "body");
    amqp_client_send(&amqp, METHOD(BASIC_ACK, .delivery_tag = tag));
}

static const struct load partitions = {"partitions", create_partitions, write_partition};
static const struct load queues = {"queues", create_queues, write_queue};

/* The counts of node 1. All nodes store the same logs. */
struct counts {
    uint64_t syncs, frames, creations_per_s;
};

static struct counts run_load(const struct load *load, unsigned logs)
{
    const struct sim_host *host = cluster.hosts[0];
    const struct histogram *frames = &wal_stats(cluster.nodes[0]->wal)->sync_ns;
    const struct counts before = {sim_disk_sync_count(host), frames->count, 0};
    uint64_t due_ns = sim_now_ns(cluster.sim), peak = 0;

    assert_true(size.seconds * size.records_per_s >= 2 * logs);
    for (unsigned second = 0, sent = 0; second < size.seconds; second++) {
        uint64_t creations = sim_host_calls(host).creations;
        for (unsigned i = 0; i < size.records_per_s; i++) {
            load->write(sent++ % logs);
            due_ns += NS_PER_S / size.records_per_s;
            sim_run_for(cluster.sim, due_ns - min_u64(due_ns, sim_now_ns(cluster.sim)));
        }
        peak = max_u64(peak, sim_host_calls(host).creations - creations);
    }
    return (struct counts){sim_disk_sync_count(host) - before.syncs, frames->count - before.frames, peak};
}

static struct counts measure(const struct load *load, unsigned logs, enum sabotage sabotage)
{
    open_cluster(size.nodes);
    sabotage_all(sabotage);
    load->create(logs);
    run_ms(100);
    struct counts c = run_load(load, logs);
    print_message("%5u %s: %" PRIu64 " syncs of frames, %" PRIu64 " others, at most %" PRIu64
                  " new files/s\n",
                  logs, load->name, c.frames, c.syncs - c.frames, c.creations_per_s);
    close_cluster();
    return c;
}

static void check_load(const struct load *load)
{
    struct counts few = measure(load, size.few_logs, SABOTAGE_NONE);
    struct counts many = measure(load, size.many_logs, SABOTAGE_NONE);
    assert_in_range(many.syncs, 1, few.syncs * 3 / 2);
    /* A queue's three frames for each message would hide a checkpoint for each. */
    assert_in_range(many.syncs - many.frames, 0, size.seconds * size.records_per_s / 2);
    assert_in_range(many.creations_per_s, 0, CREATIONS_PER_S_MAX);
}

TEST(test_syncs_do_not_follow_partitions)
{
    check_load(&partitions);
}

TEST(test_syncs_do_not_follow_queues)
{
    check_load(&queues);
}

TEST(test_sabotaged_checkpoints_exceed_both_limits)
{
    struct counts few = measure(&partitions, size.few_logs, SABOTAGE_WAL_CHECKPOINTS_BY_AGE);
    struct counts many = measure(&partitions, size.many_logs, SABOTAGE_WAL_CHECKPOINTS_BY_AGE);
    assert_true(many.syncs > few.syncs * 3 / 2);
    assert_true(many.creations_per_s > CREATIONS_PER_S_MAX);
}

/* ---- one record for every partition at once, as from a producer with keys ---- */

/* One frame has the batches that a node leads, and the next one has those that it follows. The journal's two
 * copies may come in between. */
enum { BURST_SYNCS_MAX = 4, BURST_SENDS_MAX = 40, SYNC_MS = 5 };

struct burst {
    uint64_t syncs, writes, sends; /* The most that any node begins until the last acknowledgement. */
};

static struct burst measure_burst(unsigned logs, enum sabotage sabotage)
{
    struct pending *pending = calloc(logs, sizeof(*pending));
    struct burst before[NODES], most = {0};

    open_cluster(NODES);
    create_partitions(logs);
    run_ms(3000);
    sabotage_all(sabotage);
    /* The clients' writes count for their hosts, so they precede the counting. */
    for (unsigned i = 0; i < logs; i++)
        pending[i] = send_record(target_of("t", i), RECORD_BYTES);
    for (unsigned i = 0; i < NODES; i++) {
        struct sim_calls calls = sim_host_calls(cluster.hosts[i]);
        sim_disk_latency(cluster.hosts[i], SYNC_MS * NS_PER_MS, SYNC_MS * NS_PER_MS);
        sim_disk_serialize_syncs(cluster.hosts[i]);
        before[i] =
            (struct burst){sim_disk_sync_count(cluster.hosts[i]), calls.file_writes, calls.stream_writes};
    }
    for (unsigned i = 0; i < logs; i++)
        await_record(pending[i]);
    for (unsigned i = 0; i < NODES; i++) {
        struct sim_calls calls = sim_host_calls(cluster.hosts[i]);
        most.syncs = max_u64(most.syncs, sim_disk_sync_count(cluster.hosts[i]) - before[i].syncs);
        most.writes = max_u64(most.writes, calls.file_writes - before[i].writes);
        most.sends = max_u64(most.sends, calls.stream_writes - before[i].sends);
    }
    print_message("%5u appends: %" PRIu64 " syncs, %" PRIu64 " file writes, %" PRIu64 " network writes\n",
                  logs, most.syncs, most.writes, most.sends);
    close_cluster();
    free(pending);
    return most;
}

TEST(test_appends_of_a_frame_share_their_system_calls)
{
    for (unsigned logs = 10; logs <= 1000; logs *= 10) {
        struct burst b = measure_burst(logs, SABOTAGE_NONE);
        assert_in_range(b.syncs, 1, BURST_SYNCS_MAX);
        assert_in_range(b.writes, 1, BURST_SYNCS_MAX);
        assert_in_range(b.sends, 1, BURST_SENDS_MAX);
    }
}

TEST(test_sabotaged_frames_exceed_all_limits)
{
    struct burst b = measure_burst(100, SABOTAGE_WAL_FRAME_UNSHARED);
    assert_true(b.syncs > BURST_SYNCS_MAX && b.writes > BURST_SYNCS_MAX && b.sends > BURST_SENDS_MAX);
}

int main(int argc, char **argv)
{
    if (argc > 1 && strcmp(argv[1], "--long") == 0)
        size = (struct size){NODES, 100, 10000, 100, 300};
    if (!SABOTAGE_IS_BUILT)
        cmocka_set_skip_filter("test_sabotaged_*");
    return test_main(argc, argv);
}
