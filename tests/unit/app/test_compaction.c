/* Tests compaction on three simulated nodes. Each replica's files are compared with a model of the keys. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/partition/extension.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/log/log_internal.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, KEYS = 200, BATCH_RECORDS = 10, VALUE_SIZE = 300, DELETED = 0, WAIT_MS = 120000 };
#define MS UINT64_C(1000000)

static struct local_nodes cluster;
static uint64_t group_id;
static uint32_t model[KEYS]; /* The latest value of each key. */
static uint32_t last_value;
static int64_t ahead_ms;       /* Added to the timestamps of new records. */
static bool ends_in_tombstone; /* The last record of the log always stays. */

#define WAIT_UNTIL(condition)                                                                                \
    for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                                \
        assert_true(waited_ms < WAIT_MS);                                                                    \
        run(1);                                                                                              \
    }

static void run(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * MS);
}

/* ---- nodes ---- */

static struct partition *replica(unsigned node)
{
    return cluster.nodes[node] != NULL ? broker_partition(cluster.nodes[node]->broker, group_id) : NULL;
}

static unsigned leader(void)
{
    for (unsigned ms = 0; ms < WAIT_MS; ms++, run(1))
        for (unsigned node = 0; node < NODES; node++)
            if (replica(node) != NULL && partition_leader_term(replica(node)) != 0)
                return node;
    fail_msg("no leader");
    return 0;
}

static struct cleaner_view view(unsigned node)
{
    struct cleaner_view v = {0};
    if (replica(node) != NULL)
        cleaner_describe(replica(node), &v);
    return v;
}

static void crash(unsigned node)
{
    assert_int_equal(env_dir_sync(local_nodes_env(&cluster, node), "/"), 0);
    sim_host_crash(cluster.hosts[node]);
    cluster.nodes[node] = NULL;
}

static void restart(unsigned node)
{
    (void)sim_host_restart(cluster.hosts[node]);
    local_nodes_start_node(&cluster, node);
}

static void wipe_and_restart(unsigned node)
{
    sim_disk_wipe(cluster.hosts[node]);
    assert_int_equal(env_dir_create(sim_host_restart(cluster.hosts[node]), cluster.directory), 0);
    local_nodes_start_node(&cluster, node);
}

static bool is_caught_up(unsigned node)
{
    const struct partition *leading = replica(leader());
    const struct partition *p = replica(node);
    return p != NULL && !raft_group_catching_up(partition_group(p)) &&
           partition_high_watermark(p) == partition_end_offset(leading);
}

/* ---- the topic ---- */

static void adjust(struct node_config *config)
{
    config->cleaner_check_ms = 100;
    config->scrub_interval_ms = 2000;
    config->entry_memory_bytes = config->cache_bytes = 64 * 1024; /* Followers soon need the files. */
}

static int alter(const char *name, const char *value)
{
    struct client c;
    local_nodes_connect(&cluster, leader(), &c);
    int status = client_run(&c, NULL, "alterTopic", "{'topic': 't', 'settings': {'%s': '%s'}}", name, value);
    client_close(&c);
    return status;
}

static void open_cluster(uint64_t seed, void (*adjust_node)(struct node_config *config))
{
    struct client c;
    uint8_t id[16];
    local_nodes_open_simulated(&cluster, seed, NODES, adjust_node);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "t", 1, NODES, id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t")->partitions[0].raft_group_id;
    memset(model, 0, sizeof model);
}

static void open_compacted(uint64_t seed, const char *delete_retention_ms)
{
    open_cluster(seed, adjust);
    assert_int_equal(alter("segment.bytes", "65536"), 0);
    assert_int_equal(alter("max.compaction.lag.ms", "300"), 0);
    assert_int_equal(alter("delete.retention.ms", delete_retention_ms), 0);
    assert_int_equal(alter("cleanup.policy", "compact"), 0);
}

static void on_produced(struct produce_req *req, int status)
{
    *(int *)req->data = status;
}

/* Retries until the batch is acknowledged. A duplicate does not change the model. */
static void produce_batch(const struct bytes *encoded)
{
    int status = ERR_NOT_LEADER;
    for (unsigned attempts = 0; status != 0; attempts++) {
        assert_true(attempts < 1000);
        struct produce_req req = {.data = &status};
        struct slice batch = slice_copy(encoded->data, encoded->size);
        run(attempts > 0 ? 10 : 0);
        status = 1;
        partition_produce(replica(leader()), &req, &batch, -1, on_produced);
        WAIT_UNTIL(status != 1);
        slice_unref(&batch);
    }
}

/* Sets or deletes the keys [from, to). */
static void write_keys(uint32_t from, uint32_t to, bool deletes)
{
    for (uint32_t key = from; key < to;) {
        struct batch_builder builder;
        struct bytes batch = {0};
        batch_builder_init(&builder);
        for (; key < to && builder.count < BATCH_RECORDS; key++) {
            uint32_t value[VALUE_SIZE / 4] = {model[key] = deletes ? DELETED : ++last_value};
            batch_builder_add(&builder, partition_time_ms(replica(leader())) + ahead_ms, &key, sizeof key,
                              deletes ? NULL : value, deletes ? 0 : sizeof value, NULL, 0);
        }
        const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
        assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
        produce_batch(&batch);
        ends_in_tombstone = deletes;
        bytes_close(&batch);
        batch_builder_close(&builder);
    }
}

/* ---- reading a replica ---- */

struct contents {
    uint32_t table[KEYS];
    unsigned values;
    unsigned tombstones;
};

static void add_batches(struct contents *contents, const struct slice *batches)
{
    struct batch_header header;
    for (size_t at = 0; at < batches->size; at += header.size) {
        struct batch_reader reader;
        struct record r;
        assert_int_equal(batch_header_decode(batches->data + at, batches->size - at, BATCH_MAX_SIZE, &header),
                         0);
        assert_int_equal(batch_reader_init(&reader, batches->data + at, header.size, BATCH_MAX_SIZE), 0);
        while (batch_reader_next(&reader, &r) == 1) {
            uint32_t key, value = DELETED;
            memcpy(&key, r.key, sizeof key);
            if (r.value != NULL)
                memcpy(&value, r.value, sizeof value);
            contents->table[key] = value;
            *(r.value != NULL ? &contents->values : &contents->tombstones) += 1;
        }
        batch_reader_close(&reader);
    }
}

static void on_read(struct log_read_req *req, int status)
{
    *(int *)req->data = status == 0 ? 1 : status;
}

/* Reads as a consumer does, whose position must reach the end. */
static struct contents read_replica(unsigned node)
{
    struct contents contents = {0};
    WAIT_UNTIL(is_caught_up(node));
    int64_t end = partition_high_watermark(replica(node));
    for (int64_t offset = 0; offset < end;) {
        int status;
        struct log_read_req req = {.data = &status};
        status = log_read(partition_storage(replica(node)), &req, offset, end, 1 << 20, on_read);
        WAIT_UNTIL(status != 0);
        assert_true(status == 1 && req.n > 0);
        for (unsigned i = 0; i < req.n; i++) {
            add_batches(&contents, &req.slices[i]);
            slice_unref(&req.slices[i]);
        }
        offset = req.next_offset;
    }
    return contents;
}

static bool is_purged(unsigned node)
{
    return is_caught_up(node) && view(node).horizon_offset == partition_high_watermark(replica(node));
}

static bool is_cleaned(unsigned node)
{
    return is_caught_up(node) && view(node).cleaned_offset == partition_high_watermark(replica(node));
}

/* Waits until every replica holds exactly one record for each key of the model. */
static void assert_converges(void)
{
    unsigned live_keys = 0;
    for (unsigned key = 0; key < KEYS; key++)
        live_keys += model[key] != DELETED;
    for (unsigned node = 0; node < NODES; node++) {
        WAIT_UNTIL(is_purged(node));
        struct contents contents = read_replica(node);
        assert_memory_equal(contents.table, model, sizeof model);
        assert_int_equal(contents.values, live_keys);
        assert_int_equal(contents.tombstones, ends_in_tombstone);
    }
}

/* ---- tests ---- */

TEST(test_tombstones_stay_for_delete_retention_across_restarts)
{
    open_compacted(1, "20000");
    write_keys(0, KEYS, false);
    write_keys(0, KEYS, false);
    write_keys(50, KEYS, true);
    WAIT_UNTIL(is_cleaned(0) && is_cleaned(1) && is_cleaned(2));
    uint64_t cleaned_ns = sim_now_ns(cluster.sim);
    run(12000);
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++)
        restart(node);
    struct contents contents = read_replica(leader());
    assert_int_equal(contents.values, 50);
    assert_int_equal(contents.tombstones, KEYS - 50);
    assert_int_equal(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_passes_total"), 0);
    WAIT_UNTIL(view(leader()).horizon_offset == 3 * KEYS - 50);
    assert_in_range((sim_now_ns(cluster.sim) - cleaned_ns) / MS, 20000, 26000);
    assert_converges();
    local_nodes_close(&cluster);
}

/* The new leader counts the age from its own append, and a restarted one from its start. */
TEST(test_future_timestamps_delay_compaction_only_by_min_lag)
{
    open_compacted(1, "100");
    assert_int_equal(alter("max.compaction.lag.ms", "9000"), 0);
    assert_int_equal(alter("min.compaction.lag.ms", "8000"), 0);
    for (unsigned crashes = 0; crashes < 3; crashes++) {
        run(20000);
        ahead_ms = 50 * 60 * 1000;
        write_keys(0, KEYS, false);
        write_keys(0, 50, true);
        ahead_ms = 0;
        uint64_t written_ns = sim_now_ns(cluster.sim);
        for (unsigned node = 0, old = leader(); node < NODES; node++)
            if (crashes == 2 || (crashes == 1 && node == old)) {
                crash(node);
                restart(node);
            }
        WAIT_UNTIL(is_cleaned(leader()));
        assert_in_range((sim_now_ns(cluster.sim) - written_ns) / MS, 7900, 12000);
        assert_converges();
    }
    local_nodes_close(&cluster);
}

/* Deletes keys while a follower that holds their values is down. Returns that follower. */
static unsigned delete_during_absence(enum sabotage sabotage)
{
    open_compacted(2, "100");
    write_keys(0, KEYS, false);
    unsigned away = (leader() + 1) % NODES;
    WAIT_UNTIL(is_caught_up(away));
    run(100);
    crash(away);
    for (unsigned node = 0; node < NODES; node++)
        if (node != away)
            local_nodes_env(&cluster, node)->sabotage = sabotage;
    write_keys(0, 50, true);
    for (unsigned i = 0; i < 3; i++)
        write_keys(50, KEYS, false);
    run(20000);
    return away;
}

TEST(test_absent_replica_holds_horizon_and_never_revives_keys)
{
    unsigned away = delete_during_absence(0);
    struct contents contents = read_replica(leader());
    assert_int_equal(contents.values, KEYS - 50);
    assert_int_equal(contents.tombstones, 50);
    assert_int_equal(view(leader()).held_by, away + 1);
    assert_int_equal(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_held_partitions"), 1);
    restart(away);
    assert_memory_equal(read_replica(away).table, model, sizeof model);
    assert_converges();
    run(500);
    assert_int_equal(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_held_partitions"), 0);
    local_nodes_close(&cluster);
}

/* The sabotage stands in for a report that a wipe has made obsolete. */
TEST(test_replica_that_missed_removed_tombstones_starts_over)
{
    unsigned away = delete_during_absence(SABOTAGE_HORIZON_BY_TIME);
    assert_int_equal(read_replica(leader()).tombstones, 0);
    restart(away);
    assert_converges();
    local_nodes_close(&cluster);
}

TEST(test_horizon_by_time_alone_revives_keys)
{
    const enum sabotage sabotage = SABOTAGE_HORIZON_BY_TIME;
    unsigned away = delete_during_absence(sabotage);
    restart(away);
    local_nodes_env(&cluster, away)->sabotage = sabotage;
    assert_int_not_equal(read_replica(away).table[0], DELETED);
    local_nodes_close(&cluster);
}

TEST(test_wiped_replica_inherits_progress_of_its_source)
{
    open_compacted(3, "100");
    write_keys(0, KEYS, false);
    write_keys(0, 50, true);
    assert_converges();
    unsigned wiped = (leader() + 1) % NODES;
    crash(wiped);
    wipe_and_restart(wiped);
    local_nodes_env(&cluster, wiped)->small_thresholds = 1u << THRESHOLD_CATCHUP_CHUNK;
    WAIT_UNTIL(is_caught_up(wiped));
    assert_true(view(wiped).cleaned_offset > 0);
    assert_converges();
    local_nodes_close(&cluster);
}

static void find_oldest_segment(void *oldest, const char *name)
{
    const char *suffix = strrchr(name, '.');
    if (suffix != NULL && strcmp(suffix, ".log") == 0 && strcmp(name, oldest) < 0)
        strcpy(oldest, name);
}

/* Returns once the node has patched the corruption, and reopened its replica if that is necessary. */
static void corrupt_oldest_segment(unsigned node, uint64_t position)
{
    char directory[256], oldest[256] = "~", path[520];
    partition_directory(replica(node), directory, sizeof directory);
    assert_int_equal(env_dir_list(local_nodes_env(&cluster, node), directory, find_oldest_segment, oldest),
                     0);
    snprintf(path, sizeof path, "%s/%s", directory, oldest);
    assert_int_equal(sim_disk_flip(cluster.hosts[node], path, position), 0);
    WAIT_UNTIL(local_nodes_has_logged(&cluster, node, "corrupt segment: patched"));
}

/* The patch lies below the cleaned offset, and comes from a replica without tombstones. */
TEST(test_repaired_replica_converges_without_reviving_keys)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        open_compacted(seed, "100");
        write_keys(0, KEYS, false);
        write_keys(50, 100, true);
        assert_converges();
        unsigned node = (leader() + (unsigned)seed) % NODES;
        corrupt_oldest_segment(node, 3000 * seed);
        write_keys(0, 20, true);
        assert_memory_equal(read_replica(node).table, model, sizeof model);
        assert_converges();
        local_nodes_close(&cluster);
    }
}

/* The entire log fits into libraft's memory, where a pass does not change it. A restart before the pass loads
 * it again. */
TEST(test_refilled_replica_of_small_log_gets_no_deleted_values)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        bool restarts = variant & 1, wipes = variant & 2;
        open_compacted(1, "100");
        write_keys(0, 20, false);
        write_keys(10, 20, true);
        write_keys(20, 21, false);
        WAIT_UNTIL(view(leader()).target_offset > 0);
        for (unsigned node = 0; node < NODES && restarts; node++) {
            assert_int_equal(view(node).cleaned_offset, 0);
            crash(node);
            restart(node);
        }
        assert_converges();
        unsigned node = (leader() + 1) % NODES;
        if (wipes) {
            crash(node);
            wipe_and_restart(node);
        } else {
            corrupt_oldest_segment(node, 1000);
        }
        assert_int_equal(read_replica(node).values, 11);
        assert_converges();
        local_nodes_close(&cluster);
    }
}

/* The restart loads cleaned entries. No value is left to advance, so only the follower's report can cause a
 * command. */
TEST(test_follower_of_purged_partition_gets_the_snapshot_that_it_lacks)
{
    open_compacted(1, "100");
    write_keys(0, 20, false);
    assert_converges();
    unsigned node = (leader() + 1) % NODES;
    crash(node);
    run(3000);
    assert_int_equal(view(leader()).held_by, 0);
    uint64_t index = raft_group_commit_index(partition_group(replica(leader())));
    restart(node);
    run(3000);
    assert_int_equal(raft_group_snapshot_index(partition_group(replica(node))), index + 1);
    local_nodes_close(&cluster);
}

TEST(test_full_disk_fails_pass_and_retry_succeeds)
{
    uint64_t free_bytes;
    open_compacted(4, "100");
    write_keys(0, KEYS, false);
    write_keys(0, 50, true);
    unsigned full = (leader() + 1) % NODES;
    WAIT_UNTIL(view(full).target_offset > 0);
    run(20);
    assert_int_equal(env_free_space(local_nodes_env(&cluster, full), "/", &free_bytes), 0);
    sim_disk_capacity(cluster.hosts[full], (UINT64_C(1) << 40) - free_bytes);
    run(10000);
    assert_int_equal(view(full).status, ERR_NO_SPACE);
    assert_in_range(local_nodes_metric(&cluster, full, "flotilla_cleaner_failures_total"), 2, 8);
    assert_int_equal(read_replica(leader()).tombstones, 50);
    sim_disk_capacity(cluster.hosts[full], UINT64_C(1) << 40);
    assert_converges();
    assert_int_equal(view(full).status, 0);
    local_nodes_close(&cluster);
}

/* Returns a node whose pass has run for `steps` ms. Slow reads make each pass last. */
static unsigned enter_pass(uint64_t seed, unsigned steps)
{
    open_compacted(seed, "100");
    assert_int_equal(alter("cleanup.policy", "delete"), 0);
    for (unsigned i = 0; i < 4; i++)
        write_keys(0, KEYS, false);
    run(500);
    unsigned node = (leader() + 1) % NODES;
    sim_disk_read_latency(cluster.hosts[node], 20 * MS);
    assert_int_equal(alter("cleanup.policy", "compact"), 0);
    WAIT_UNTIL(view(node).is_cleaning);
    run(steps);
    assert_true(view(node).is_cleaning);
    return node;
}

TEST(test_pass_ends_when_policy_changes_or_topic_is_deleted_or_node_stops)
{
    for (unsigned steps = 0; steps <= 150; steps += 30) {
        unsigned node = enter_pass(steps + 1, steps);
        assert_int_equal(alter("cleanup.policy", "delete"), 0);
        run(5000);
        assert_int_equal(log_cleaning(partition_storage(replica(node))).cleaned_offset, 0);
        assert_int_equal(alter("cleanup.policy", "compact"), 0);
        assert_converges();
        local_nodes_close(&cluster);

        node = enter_pass(steps + 1, steps);
        struct client c;
        local_nodes_connect(&cluster, leader(), &c);
        assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 't'}"), 0);
        client_close(&c);
        run(5000);
        assert_int_equal(local_nodes_metric(&cluster, node, "flotilla_cleaner_key_map_bytes"), 0);
        assert_int_equal(local_nodes_metric(&cluster, node, "flotilla_cleaner_failures_total"), 0);
        local_nodes_close(&cluster);

        enter_pass(steps + 1, steps);
        local_nodes_close(&cluster);
    }
}

static void write_random_keys(void)
{
    for (uint64_t i = sim_random(cluster.sim, 8); i > 0; i--) {
        uint32_t from = (uint32_t)sim_random(cluster.sim, KEYS - 60);
        write_keys(from, from + 1 + (uint32_t)sim_random(cluster.sim, 60), sim_random(cluster.sim, 3) == 0);
    }
}

/* Crashes a node, if possible during a pass, and brings it back after a while with or without its disk. */
static void inject_fault(void)
{
    unsigned node = (unsigned)sim_random(cluster.sim, NODES);
    for (unsigned ms = 0; ms < 1500 && !view(node).is_cleaning; ms++)
        run(1);
    sim_run_for(cluster.sim, sim_random(cluster.sim, 8 * MS));
    crash(node);
    write_random_keys();
    run(sim_random(cluster.sim, 3000));
    if (sim_random(cluster.sim, 3) == 0)
        wipe_and_restart(node);
    else
        restart(node);
    local_nodes_env(&cluster, node)->small_thresholds =
        1u << THRESHOLD_KEY_MAP | 1u << THRESHOLD_CATCHUP_CHUNK;
    write_random_keys();
    assert_memory_equal(read_replica(node).table, model, sizeof model);
    char reason[256];
    WAIT_UNTIL(cluster_ready(cluster.nodes[node]->cluster, reason, sizeof reason));
}

TEST(test_replicas_match_model_after_crashes_and_wipes)
{
    uint64_t seeds = getenv("SEEDS") != NULL ? strtoull(getenv("SEEDS"), NULL, 10) : 5;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("seed %llu\n", (unsigned long long)seed);
        open_compacted(seed, "200");
        write_keys(0, KEYS, false);
        for (unsigned i = 0; i < 10; i++)
            inject_fault();
        assert_converges();
        local_nodes_close(&cluster);
    }
}

static void on_operation_done(struct cluster_op *op)
{
    assert_string_equal(op->error->message, "");
    ++*(unsigned *)op->data;
}

/* Kafka Streams and Connect do not retry an error of these requests. */
TEST(test_new_cluster_accepts_compaction_and_defaults_immediately)
{
    static const struct topic_config_entry compact = {"cleanup.policy", "compact", TOPIC_CONFIG_SET};
    static const struct topic_config_entry retention = {"log.retention.ms", "60000", TOPIC_CONFIG_SET};
    unsigned done = 0;
    struct cluster_op create = {.data = &done}, defaults = {.data = &done};
    local_nodes_start_simulated(&cluster, 1, 3);
    struct cluster *c = cluster.nodes[0]->cluster;
    cluster_create_topic(c, &create, "early", 1, 3, &compact, 1, on_operation_done);
    cluster_alter_defaults(c, &defaults, &retention, 1, false, on_operation_done);
    while (done < 2)
        sim_run_for(cluster.sim, 1000 * 1000);
    assert_int_equal(create.status | defaults.status, 0);
    local_nodes_close(&cluster);
}
