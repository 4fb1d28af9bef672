/* Tests that a small append waits only for the running sync of the WAL and for its own.
 *
 * The test needs no list of what else it could wait for. Every sync takes the same simulated time, so a
 * latency is a number of syncs. Every job of env_work, which is all file I/O except for frames, starts many
 * syncs late. The cluster has two nodes, so no replica can hide behind a majority of others. */
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/consensus/image.h"
#include "node/env/thresholds.h"
#include "node/frontend/native/dispatch.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/queue/message.h"
#include "proto/schema/client_queues.pb-c.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/app/small_appends/fixture.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/message_text.h"

enum { NODES = 2, SYNC_MS = 5, JOB_DELAY_MS = 250, SYNCS_MAX = 2, RECORD_BYTES = 2000, ROUNDS = 100 };
enum { WAL_BYTES = 32 << 20 }; /* For each core. */

static struct sim_bucket *bucket;
static struct arena arena;
static unsigned cores;
static uint64_t loop_syncs[NODES];
static uint64_t most_syncs; /* The longest wait of any request. */

/* ---- the cluster ---- */

static void adjust(struct node_config *config)
{
    config->cores = cores;
    config->heartbeat_ms = 100;
    config->election_timeout_ms = 2000;
    config->wal_bytes = (uint64_t)cores * WAL_BYTES;
    config->offsets_partitions = 1;
    config->wal_checkpoint_ms = config->retention_check_ms = config->cleaner_check_ms = 1000;
    sim_bucket_attach(bucket, cluster.hosts[config->node_id - 1]);
    sim_bucket_configure(&config->archive);
    config->archive.interval_ms = 2000;
    local_nodes_env(&cluster, config->node_id - 1)->small_thresholds =
        1u << THRESHOLD_PRIVATE_LOG | 1u << THRESHOLD_INTERNAL_LOG | 1u << THRESHOLD_JOURNAL |
        1u << THRESHOLD_SEGMENT_INDEX | 1u << THRESHOLD_TRACE_BLOCK;
}

static void open_cluster(unsigned core_count, enum sabotage sabotage)
{
    cores = core_count;
    most_syncs = 0;
    bucket = sim_bucket_create();
    arena_init(&arena, 1 << 20);
    local_nodes_open_simulated(&cluster, unit_seed(), NODES, adjust);
    run_ms(1000);
    fixture_connect();
    add_topic("other", NODES * cores, "");
    local_nodes_env(&cluster, 1)->sabotage = sabotage;
}

static void slow_down(void)
{
    run_ms(3000);
    for (unsigned i = 0; i < NODES; i++) {
        sim_disk_latency(cluster.hosts[i], SYNC_MS * NS_PER_MS, SYNC_MS * NS_PER_MS);
        sim_host_delay_jobs(cluster.hosts[i], JOB_DELAY_MS * NS_PER_MS);
        loop_syncs[i] = sim_host_calls(cluster.hosts[i]).loop_syncs;
    }
}

/* Returns `most_syncs`. */
static uint64_t close_cluster(void)
{
    /* A sync on the event loop would delay every append, but takes no simulated time. */
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(sim_host_calls(cluster.hosts[i]).loop_syncs, loop_syncs[i]);
    fixture_disconnect();
    local_nodes_close(&cluster);
    sim_bucket_destroy(bucket);
    arena_close(&arena);
    return most_syncs;
}

static const struct log *log_at(unsigned host, uint64_t raft_group_id)
{
    struct raft_group *g = NULL;
    for (unsigned core = 0; core < cores && g == NULL; core++)
        g = consensus_running_group(core_at(host, core)->consensus, raft_group_id);
    assert_non_null(g);
    return raft_group_log(g);
}

/* ---- requests ---- */

/* Returns the sum of the numbers of the files to which the WALs write. */
static uint64_t wal_file_numbers(void)
{
    uint64_t sum = 0;
    for (unsigned host = 0; host < NODES; host++)
        for (unsigned core = 0; core < cores; core++)
            sum += core_at(host, core)->wal->writer.frame.file;
    return sum;
}

/* Runs a request while a sync for another partition has just begun. */
static void measure(void (*request)(const char *name), const char *name)
{
    struct pending other =
        send_record(target_of("other", (uint32_t)sim_random(cluster.sim, NODES * cores)), 1);
    sim_run_for(cluster.sim, NS_PER_MS / 2);
    const uint64_t start_ns = sim_now_ns(cluster.sim), files = wal_file_numbers();
    request(name);
    await_record(other);
    /* Rounding removes the time in the network. */
    uint64_t syncs = ((sim_now_ns(cluster.sim) - start_ns) / (SYNC_MS * NS_PER_MS / 2) + 1) / 2;
    /* The last frame of a file can lack the space for a second log, which then gets the next frame. */
    if (syncs > SYNCS_MAX && wal_file_numbers() != files)
        syncs--;
    if (syncs > max_u64(most_syncs, SYNCS_MAX))
        print_message("a request for %s has waited for %" PRIu64 " syncs\n", name, syncs);
    most_syncs = max_u64(most_syncs, syncs);
}

static void call(struct client *c, uint16_t type, const char *text)
{
    const struct target topic = target_of("other", 0);
    const struct text_variable variables[] = {{"$ID", topic.topic_id, sizeof(topic.topic_id)}, {0}};
    arena_reset(&arena);
    if (client_call_status(
            c, type, native_message_from_text(&arena, dispatch_request_descriptor(type), text, variables)) !=
        0)
        fail_msg("%s: %s", text, c->message);
}

static void produce_one(const char *topic)
{
    await_record(send_record(target_of(topic, 0), RECORD_BYTES));
}

static void produce_many(const char *topic)
{
    enum { RECORDS = 60 };
    struct pending pending[RECORDS];
    for (unsigned i = 0; i < RECORDS; i++)
        pending[i] = send_record(target_of(topic, 0), RECORD_BYTES);
    for (unsigned i = 0; i < RECORDS; i++)
        await_record(pending[i]);
}

static void commit_offset(const char *group)
{
    char text[128];
    snprintf(text, sizeof(text), "group=%s offsets.topic_id=$ID offsets.offset=%" PRIu64, group,
             sim_now_ns(cluster.sim));
    call(leader_of(target_of("__consumer_offsets", 0).raft_group_id), FRAME_COMMIT_OFFSETS, text);
}

static void publish(const char *queue)
{
    static const char body[RECORD_BYTES];
    char headers[64];
    struct amqp_content content = {0};
    snprintf(headers, sizeof(headers), "flotilla-dedup-id=i%" PRIu64, sim_now_ns(cluster.sim));
    content.properties[AMQP_HEADERS] = amqp_client_table(&amqp, headers);
    amqp_client_send_message(&amqp, METHOD(BASIC_PUBLISH, .routing_key = amqp_text_of(queue)), &content,
                             (struct amqp_text){body, sizeof(body)});
    amqp_client_expect(&amqp, AMQP_BASIC_ACK);
}

static void open_receiver(void)
{
    call(client_of(1), FRAME_QUEUE_RECEIVE, "vhost=/ queue=q prefetch=10");
}

static void close_receiver(void)
{
    char text[16];
    snprintf(text, sizeof(text), "mode=%d", FLOTILLA__QUEUES__SETTLE_MODE__CLOSE);
    call(client_of(1), FRAME_QUEUE_SETTLE, text);
}

static void acknowledge(const char *queue)
{
    (void)queue;
    char text[256];
    struct received *r = client_wait_type(client_of(1), FRAME_QUEUE_DELIVER);
    Flotilla__Queues__Deliver *d = received_unpack(r, &flotilla__queues__deliver__descriptor);
    assert_non_null(d->messages);
    snprintf(text, sizeof(text),
             "mode=%d settlements.outcome=%d settlements.refs.partitions=0 settlements.refs.offsets=%" PRId64
             " settlements.refs.deliveries=%u",
             FLOTILLA__QUEUES__SETTLE_MODE__FLUSH, OUTCOME_DONE, d->messages->refs->offsets[0],
             d->messages->refs->deliveries[0]);
    call(client_of(1), FRAME_QUEUE_SETTLE, text);
    protobuf_c_message_free_unpacked(&d->base, NULL);
    received_free(r);
}

/* ---- background work ---- */

static void create_logs(void)
{
    add_topic("by-size", 1, "'segment.bytes': '65536', 'retention.bytes': '65536'");
    add_topic("by-time", 1, "'segment.ms': '1000', 'retention.ms': '1000'");
    add_topic("indexed", 1, "'segment.bytes': '65536', 'retention.messages': '10'");
    add_topic("tiered", 1,
              "'segment.bytes': '65536', 'remote.storage.enable': 'true', 'local.retention.bytes': '65536'");
    add_topic("compacted", 1, "'segment.bytes': '65536', 'cleanup.policy': 'compact'");
    assert_int_equal(
        client_run(client_of(1), NULL, "putQueue", "{'queue': 'q', 'settings': {'dedup-window': '1d'}}"), 0);
    amqp_client_call(&amqp, METHOD(CONFIRM_SELECT, .no_wait = false));
    open_receiver();
    /* A node's first publish obtains a producer id from the metadata log. */
    publish("q");
    acknowledge("q");
}

static void run_round(void)
{
    measure(produce_one, "by-size");
    measure(produce_one, "by-time");
    measure(produce_one, "indexed");
    measure(produce_one, "tiered");
    measure(produce_one, "compacted");
    measure(publish, "q");
    measure(acknowledge, "q");
    measure(commit_offset, "group");
}

/* A log loses its first entry only after a roll, a durable snapshot and a trim. */
static bool has_done_all_work(unsigned host)
{
    const struct metadata *m = cluster_metadata(cluster.nodes[0]->cluster);
    static const char *const trimmed[] = {"by-size", "by-time", "indexed", "tiered", NULL};
    for (const char *const *topic = trimmed; *topic != NULL; topic++)
        if (log_first_index(log_at(host, target_of(*topic, 0).raft_group_id)) == 1)
            return false;
    return wal_stats(cluster.nodes[host]->wal)->bytes > WAL_BYTES / 16 && /* It has needed a second file. */
           log_first_index(log_at(host, queue_log_id(m, metadata_queue(m, "/", "q"), 0))) > 1 &&
           log_cleaning(log_at(host, target_of("compacted", 0).raft_group_id)).cleaned_offset > 0;
}

static uint64_t wait_during_background_work(unsigned core_count, enum sabotage sabotage)
{
    open_cluster(core_count, sabotage);
    create_logs();
    slow_down();
    const uint64_t checkpoints = wal_stats(cluster.nodes[0]->wal)->checkpoints;
    const uint64_t puts = sim_bucket_counts(bucket).puts;
    for (unsigned i = 0; i < ROUNDS || !has_done_all_work(0) || !has_done_all_work(1); i++) {
        assert_true(i < 10 * ROUNDS);
        run_round();
        if (most_syncs > SYNCS_MAX)
            return close_cluster();
    }
    assert_true(wal_stats(cluster.nodes[0]->wal)->checkpoints > checkpoints);
    assert_true(sim_bucket_counts(bucket).puts > puts);
    /* Idle logs are checkpointed, lose their last segments, and become quiescent. */
    for (uint64_t idle_ms = 250; idle_ms <= 128000; idle_ms *= 2) {
        close_receiver();
        run_ms(idle_ms);
        open_receiver();
        run_ms(100);
        run_round();
    }
    return close_cluster();
}

TEST(test_appends_pass_all_background_work)
{
    assert_int_equal(wait_during_background_work(1, SABOTAGE_NONE), SYNCS_MAX);
}

TEST(test_appends_pass_all_background_work_of_two_cores)
{
    assert_int_equal(wait_during_background_work(2, SABOTAGE_NONE), SYNCS_MAX);
}

TEST(test_sabotaged_roll_delays_an_append)
{
    assert_true(wait_during_background_work(1, SABOTAGE_WAL_ROLL_BLOCKS) > SYNCS_MAX);
}

/* ---- other causes ---- */

TEST(test_appends_that_queue_up_behind_a_sync_share_the_next)
{
    open_cluster(1, SABOTAGE_NONE);
    slow_down();
    measure(produce_many, "other");
    assert_int_equal(close_cluster(), SYNCS_MAX);
}

/* The search for a duplicate reads files, so it needs a worker. It must not wait for the syncs of the index.
 */
TEST(test_publishes_pass_the_indexing_of_ids)
{
    open_cluster(1, SABOTAGE_NONE);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(&cluster, i)->small_thresholds = 1u << THRESHOLD_ID_CHUNK;
    create_logs();
    slow_down();
    for (unsigned i = 0; i < NODES; i++)
        sim_host_delay_jobs(cluster.hosts[i], 0);
    for (unsigned i = 0; i < ROUNDS; i++) {
        run_ms(sim_random(cluster.sim, 2 * SYNC_MS));
        measure(publish, "q");
    }
    assert_int_equal(close_cluster(), SYNCS_MAX);
}

static void expect_commit(struct proposal *proposal, int status)
{
    (void)proposal;
    assert_int_equal(status, 0);
}

/* The entry is a copy of a chunk that has expired, so it has the real size and no effect. */
static void propose_chunk_and_publish(const char *queue)
{
    const struct metadata *m = cluster_metadata(cluster.nodes[0]->cluster);
    const uint64_t id = queue_log_id(m, metadata_queue(m, "/", queue), 0);
    struct id_ring ids = {0};
    struct bytes entry = {0};
    uint64_t term;
    for (int64_t i = 0; i < ID_CHUNK_IDS; i++)
        id_ring_push(&ids, (struct recent_id){.offset = i, .time_ms = 1 + i});
    chunk_entry_begin(&(struct chunk_entry){.kind = ID_OF_MESSAGE, .is_copy = true}, &entry);
    id_ring_encode(&ids, ID_CHUNK_IDS, &entry);
    struct node *leader = cluster.nodes[consensus_leader_of(cluster.nodes[0]->consensus, id, &term) - 1];
    static struct proposal proposal;
    assert_int_equal(raft_group_propose_state(consensus_running_group(leader->consensus, id), &proposal,
                                              entry.data, entry.size, expect_commit),
                     0);
    publish(queue);
    bytes_close(&entry);
    id_ring_clear(&ids);
}

TEST(test_publish_shares_a_frame_with_a_chunk_of_ids)
{
    open_cluster(1, SABOTAGE_NONE);
    create_logs();
    slow_down();
    measure(propose_chunk_and_publish, "q");
    measure(publish, "q");
    assert_int_equal(close_cluster(), SYNCS_MAX);
}

/* Node 1 remains a leader, so no election appends an entry before the client does. */
static uint64_t wait_after_restart(enum sabotage sabotage)
{
    open_cluster(1, sabotage);
    add_topic("a", 1, "");
    add_topic("b", 1, "");
    fixture_disconnect();
    local_nodes_stop_node(&cluster, 1, false);
    local_nodes_start_node(&cluster, 1);
    run_ms(10000);
    fixture_connect();
    slow_down();
    measure(produce_one, "a");
    measure(produce_one, "b");
    return close_cluster();
}

TEST(test_first_append_after_a_restart_needs_no_journal)
{
    assert_int_equal(wait_after_restart(SABOTAGE_NONE), SYNCS_MAX);
}

TEST(test_sabotaged_incarnation_delays_an_append)
{
    assert_true(wait_after_restart(SABOTAGE_WAL_INCARNATION_LATE) > SYNCS_MAX);
}

int main(int argc, char **argv)
{
    if (!SABOTAGE_IS_BUILT)
        cmocka_set_skip_filter("test_sabotaged_*");
    return test_main(argc, argv);
}
