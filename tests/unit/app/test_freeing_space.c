/* A node whose disk is full recovers by itself once the data has been deleted. Each remedy is tried for each
 * activity during which the disk can fill up. The disks never grow. */
#include "node/app/node_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/corruption.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_clients.h"

#include "tests/runner/c_test.h"

enum {
    NODES = 3,
    VICTIM = 2, /* The index of the node whose disk fills up. */
    FREE_BYTES = 2 << 20,
    SMALL_DISK_BYTES = 48 << 20,
    FREED_BY_START_BYTES = 64 << 10,
    MESSAGES = 80,
    MESSAGE_BYTES = 64 << 10,
    SMALL_MESSAGE_BYTES = 8 << 10, /* Such a message is written to the WAL. */
    RECOVERY_MS = 15000,           /* Far less than the interval of the retention checks. */
};

struct remedy {
    const char *operation, *arguments;
    const char *topic_settings; /* NULL for a queue. */
};

static const struct remedy remedies[] = {
    {"alterTopic", "{'topic': 't', 'settings': {'retention.ms': '1000'}}", ""},
    {"alterTopic", "{'topic': 't', 'settings': {'retention.bytes': '500000'}}", "'segment.bytes': '262144'"},
    {"trimTopic", "{'topic': 't', 'offset': 80}", ""},
    {"trimTopic", "{'topic': 't', 'offset': 70}", "'segment.bytes': '262144'"},
    {"deleteTopic", "{'topic': 't'}", ""},
    {"movePartition", "{'topic': 't', 'partition': 0, 'replicas': [1, 2]}", ""},
    {"purgeQueue", "{'queue': 't'}", NULL},
    {"deleteQueue", "{'queue': 't'}", NULL},
};

static struct local_nodes cluster;
static struct client admin;
static struct visitor visitor;
static struct test_publisher publisher;

static void configure(struct node_config *config)
{
    config->entry_memory_bytes = 256 << 10;
    config->retention_check_ms = 60000;
}

static void run(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static void shrink_disk(unsigned index, int64_t left_bytes)
{
    struct env_disk_usage disk;
    assert_int_equal(env_disk_usage(local_nodes_env(&cluster, index), "/", &disk), 0);
    sim_disk_capacity(cluster.hosts[index], disk.size_bytes - disk.free_bytes + (uint64_t)left_bytes);
}

static void place_replicas(const char *replicas)
{
    assert_int_equal(
        client_run(&admin, NULL, "movePartition", "{'topic': 't', 'partition': 0, 'replicas': %s}", replicas),
        0);
    run(5000);
}

static void begin(const struct remedy *remedy, uint64_t seed)
{
    uint8_t id[16];
    local_nodes_open_simulated(&cluster, seed, NODES, configure);
    local_nodes_connect(&cluster, 0, &admin);
    visitor_init(&visitor, &cluster, 0, NULL);

    if (remedy->topic_settings == NULL) {
        visitor_declare(&visitor, "t", "");
    } else {
        create_configured_topic(&admin, "t", 1, NODES, remedy->topic_settings, id);
        place_replicas("[2, 1, 3]");
    }

    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    publisher.padding = MESSAGE_BYTES;
}

static void end(void)
{
    publisher_destroy(publisher.publisher);
    client_close(&admin);
    local_nodes_close(&cluster);
}

static void write_messages(const struct remedy *remedy, unsigned count)
{
    for (unsigned stored = 0; stored < count;) {
        if (remedy->topic_settings == NULL)
            test_publish(&publisher, "t", 1);
        else
            test_publish_to_topic(&publisher, "t", 1);

        if (test_publisher_await(&publisher) == 0)
            stored++;
        else
            run(500); /* A leader with a full disk rejects writes until it has resigned. */
    }
}

static void restart(unsigned index)
{
    local_nodes_stop_node(&cluster, index, false);
    run(3000);
    local_nodes_start_node(&cluster, index);
}

/* Uses up the last bytes, so that the node cannot store the remedy itself. */
static void block_metadata_log(void)
{
    const struct raft_group *metadata = consensus_group(cluster.nodes[VICTIM]->consensus, METADATA_GROUP_ID);

    for (unsigned i = 0; !raft_group_disk_is_full(metadata); i++) {
        assert_true(i < 10000);
        shrink_disk(VICTIM, 0);
        assert_int_equal(
            client_run(&admin, NULL, "alterDefaults", "{'settings': {'log.roll.ms': '%u'}}", 1000000 + i), 0);
        run(10);
    }
}

static bool is_full(unsigned index)
{
    return local_nodes_metric(&cluster, index, "flotilla_replicas_disk_full") > 0 ||
           local_nodes_metric(&cluster, index, "flotilla_disk_reserve_in_use") > 0;
}

/* ---- activities ---- */

static void follow(const struct remedy *remedy)
{
    shrink_disk(VICTIM, FREE_BYTES);
    write_messages(remedy, MESSAGES);
    run(5000);
}

static void catch_up(const struct remedy *remedy)
{
    local_nodes_stop_node(&cluster, VICTIM, true);
    shrink_disk(VICTIM, FREE_BYTES);
    write_messages(remedy, MESSAGES);
    local_nodes_start_node(&cluster, VICTIM);
    run(5000);
}

static void restart_in_catch_up(const struct remedy *remedy)
{
    catch_up(remedy);
    restart(VICTIM);
}

static void change_leader(const struct remedy *remedy)
{
    follow(remedy);
    restart(1);
}

static void store_metadata(const struct remedy *remedy)
{
    follow(remedy);
    block_metadata_log();
}

static void receive_moved_replica(const struct remedy *remedy)
{
    place_replicas("[2, 1]");
    follow(remedy);
    place_replicas("[2, 1, 3]");
}

static const struct raft_group *victim_group(void)
{
    const struct metadata *m = cluster_metadata(cluster.nodes[0]->cluster);
    const struct queue_meta *q = metadata_queue(m, VHOST_DEFAULT, "t");
    const struct topic_meta *t = q != NULL ? metadata_topic_by_id(m, q->topic_id) : metadata_topic(m, "t");
    return consensus_group(cluster.nodes[VICTIM]->consensus, t->partitions[0].raft_group_id);
}

static void truncate_file(const char *path, uint64_t size)
{
    struct env *env = local_nodes_env(&cluster, VICTIM);
    struct env_file *file;
    assert_int_equal(env_file_open(env, path, ENV_WRITE, &file), 0);
    assert_int_equal(env_file_truncate(file, size), 0);
    assert_int_equal(env_file_sync(file), 0);
    env_file_close(env, file);
}

/* The oldest segment loses its end, and the space that this has freed is gone. */
static void patch_hole(const struct remedy *remedy)
{
    char path[FORMAT_PATH_MAX];
    write_messages(remedy, MESSAGES);
    run(5000);
    format_segment_path(path, victim_group()->life.directory, 1, ".log");

    local_nodes_stop_node(&cluster, VICTIM, false);
    truncate_file(path, 2 * MESSAGE_BYTES);
    shrink_disk(VICTIM, 0);
    local_nodes_start_node(&cluster, VICTIM);
}

/* The other replicas shrink, so a size limit deletes nothing. With small segments, the victim must compact
 * too. */
static void compact(const struct remedy *remedy)
{
    write_messages(remedy, MESSAGES);
    shrink_disk(VICTIM, 0);
    run(2000);
    assert_true(is_full(VICTIM));

    assert_int_equal(client_run(&admin, NULL, "alterTopic",
                                "{'topic': 't', 'settings': {'cleanup.policy': 'compact,delete'}}"),
                     0);
    run(20000);
}

/* Returns the path of the victim's newest segment. */
static void find_active_segment(char path[FORMAT_PATH_MAX])
{
    const struct raft_group *g = victim_group();
    format_segment_path(path, g->life.directory, log_active(g->log)->header.base_index, ".log");
}

/* The newest records are only in the WAL, and no longer fit into their segment, so the replica cannot open.
 */
static void replay_wal(const struct remedy *remedy)
{
    char path[FORMAT_PATH_MAX], reserve[FORMAT_PATH_MAX];
    write_messages(remedy, MESSAGES - 2);
    run(2000); /* The snapshot is stored lazily. */
    publisher.padding = SMALL_MESSAGE_BYTES;
    write_messages(remedy, 1);
    run(100);
    const uint64_t size = log_active(victim_group()->log)->end.position;
    write_messages(remedy, 1);
    run(100);
    find_active_segment(path);

    local_nodes_kill_node(&cluster, VICTIM);
    format_path(reserve, cluster.configs[VICTIM].data_dir, "reserve");
    assert_int_equal(env_remove(sim_host_restart(cluster.hosts[VICTIM]), reserve), 0);
    truncate_file(path, size);
    shrink_disk(VICTIM, -FREED_BY_START_BYTES);
    local_nodes_start_node(&cluster, VICTIM);
    run(1000);
    assert_null(victim_group());
}

struct activity {
    const char *name;
    void (*fill_disk)(const struct remedy *remedy);
    bool needs_topic;
};

static const struct activity activities[] = {
    {"following", follow, false},
    {"catching up", catch_up, false},
    {"restarted", restart_in_catch_up, false},
    {"changing the leader", change_leader, false},
    {"storing metadata", store_metadata, false},
    {"receiving a moved replica", receive_moved_replica, true},
    {"patching a hole", patch_hole, true},
    {"compacting", compact, true},
    {"replaying the WAL", replay_wal, false},
};

/* ---- tests ---- */

static bool has_found_corruption(void)
{
    struct corruption_summary summary;
    corruption_summarize(local_nodes_env(&cluster, VICTIM), &summary);
    return summary.is_recent;
}

static bool recovers(const struct activity *activity, const struct remedy *remedy, uint64_t seed)
{
    char reason[128] = "";
    begin(remedy, seed);
    activity->fill_disk(remedy);
    run(5000);
    assert_true(is_full(VICTIM) || activity->fill_disk == compact);

    assert_int_equal(client_run(&admin, NULL, remedy->operation, "%s", remedy->arguments), 0);
    run(RECOVERY_MS);

    const bool is_ready = cluster_ready(cluster.nodes[VICTIM]->cluster, reason, sizeof(reason));
    const bool has_recovered = is_ready && !is_full(VICTIM);
    if (!has_recovered)
        print_message("no recovery: %s, %s %s: %s\n", activity->name, remedy->operation, remedy->arguments,
                      reason);
    if (activity->fill_disk != patch_hole)
        assert_false(has_found_corruption());
    end();
    return has_recovered;
}

TEST(test_full_node_recovers_after_each_remedy_in_each_activity)
{
    unsigned failures = 0, seed = 0;
    for (size_t i = 0; i < sizeof(remedies) / sizeof(remedies[0]); i++)
        for (size_t k = 0; k < sizeof(activities) / sizeof(activities[0]); k++)
            if (!activities[k].needs_topic || remedies[i].topic_settings != NULL)
                failures += !recovers(&activities[k], &remedies[i], ++seed);
    assert_int_equal(failures, 0);
}

static bool victim_runs(void *)
{
    const struct raft_group *g = victim_group();
    return g != NULL && !raft_group_is_opening(g);
}

/* Discarding the log costs the replica its vote until it has caught up. */
TEST(test_replica_keeps_deleted_entries_if_space_returns_before_it_opens_again)
{
    const struct remedy *remedy = &remedies[2];
    begin(remedy, 1);
    replay_wal(remedy);
    write_messages(remedy, 1);
    assert_int_equal(client_run(&admin, NULL, "trimTopic", "{'topic': 't', 'offset': %d}", MESSAGES + 1), 0);
    run(2000);
    assert_null(victim_group());

    shrink_disk(VICTIM, SMALL_DISK_BYTES);
    assert_true(sim_run_until(cluster.sim, RECOVERY_MS * NS_PER_MS, victim_runs, NULL));
    assert_false(raft_group_is_damaged(victim_group()));
    assert_int_equal(log_end_offset(victim_group()->log), MESSAGES);
    end();
}

TEST(test_writes_resume_within_seconds_after_all_disks_were_full)
{
    enum { RESUME_MS = 6000 };
    const struct remedy *remedy = &remedies[0];
    uint8_t id[16];
    int status;
    begin(remedy, 1);
    client_close(&admin);
    run(5000);
    local_nodes_connect(&cluster, 1, &admin);
    memcpy(id, metadata_topic(cluster_metadata(cluster.nodes[1]->cluster), "t")->id, sizeof(id));

    for (unsigned i = 0; i < NODES; i++)
        shrink_disk(i, FREE_BYTES);
    run(1000);
    do {
        status = produce(&admin, id, 0, "x", 1000, -1, NULL);
        run(50);
    } while (status == 0);
    assert_int_equal(status, ERR_READ_ONLY);
    run(2000);

    assert_int_equal(client_run(&admin, NULL, remedy->operation, "%s", remedy->arguments), 0);
    run(RESUME_MS);
    assert_int_equal(produce(&admin, id, 0, "x", 1000, -1, NULL), 0);
    end();
}

static void configure_reserve(struct node_config *config)
{
    configure(config);
    config->disk_reserve_bytes = SMALL_DISK_BYTES / 32;
}

/* Fills all disks through the queue "t", whose messages then expire, and wait for space in "dead". The
 * reserve of such a disk is smaller than the allowance for dead letters. Returns the id of "t". */
static uint64_t fill_disks_with_dead_letters(void)
{
    local_nodes_open_simulated(&cluster, 1, NODES, configure_reserve);
    local_nodes_connect(&cluster, 0, &admin);
    visitor_init(&visitor, &cluster, 0, NULL);
    visitor_declare(&visitor, "dead", "");
    const uint64_t id = visitor_declare(&visitor, "t", "ttl=60s dead-letter-queue=dead");
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_capacity(cluster.hosts[i], SMALL_DISK_BYTES);
    run(1000);

    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    publisher.padding = MESSAGE_BYTES;
    do
        test_publish(&publisher, "t", 1);
    while (test_publisher_await(&publisher) == 0);
    run(80000);
    assert_true(is_full(0) && is_full(1) && is_full(2));
    return id;
}

TEST(test_disks_that_waiting_dead_letters_fill_are_freed_by_a_purge)
{
    const uint64_t id = fill_disks_with_dead_letters();
    struct queue_stats stats = visitor_describe(&visitor, id);
    assert_true(stats.waiting > 0);
    assert_int_equal(stats.obstacles.move, OBSTACLE_TARGET_DISK_FULL);
    assert_int_equal(client_run(&admin, NULL, "purgeQueue", "{'queue': 'dead'}"), 0);
    run(RECOVERY_MS);

    assert_int_equal(client_run(&admin, NULL, "purgeQueue", "{'queue': 't', 'all': true}"), 0);
    run(RECOVERY_MS);
    assert_false(is_full(0) || is_full(1) || is_full(2));
    stats = visitor_describe(&visitor, id);
    assert_true(stats.purged > 0);
    assert_int_equal(stats.dead_lettered + stats.purged, publisher.sent - 1);
    end();
}
