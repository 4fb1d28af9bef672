/* Tests the restore points of a backup with outages, stale partitions, slow nodes and wrong clocks. */
#include "node/archive/backup/backup.h"
#include "node/archive/backup/damage.h"
#include "node/consensus/image.h"
#include "proto/util/minmax.h"
#include "tests/unit/archive/backup/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_each_time_finds_newest_restore_point_before_it)
{
    int64_t times_ms[5];
    for (unsigned i = 0; i < 5; i++) {
        produce_to("t", topic_id, 0);
        run_ms(2 * INTERVAL_MS);
        times_ms[i] = now_ms();
    }
    for (unsigned i = 0; i < 5; i++)
        assert_int_equal(archived_records(times_ms[i * 2 % 5], false), i * 2 % 5 + 1);
    assert_int_equal(load_restore_point(1, false), ERR_NOT_FOUND);
}

TEST(test_idle_cluster_only_lists_and_is_not_behind)
{
    enum { ROUNDS = 20 };
    run_ms(3 * WINDOW_MS);
    struct sim_bucket_counts before = sim_bucket_counts(store);
    run_ms(ROUNDS * INTERVAL_MS);
    struct sim_bucket_counts after = sim_bucket_counts(store);
    assert_int_equal(after.puts + after.gets + after.deletes, before.puts + before.gets + before.deletes);
    /* It lists cuts/ and standby/ once per interval, and remote/ once per window. */
    assert_in_range(after.lists - before.lists, 2 * ROUNDS - 2, 2 * ROUNDS + 4);
    for (unsigned i = 0; i < NODES; i++)
        assert_in_range(backup_lag_ms(service(i)->backup), 0, 2 * INTERVAL_MS);
}

TEST(test_many_partitions_share_one_object_per_node)
{
    uint8_t id[16];
    create_topic(&client, "many", 60, NODES, id);
    run_ms(SETTLE_MS);
    uint64_t puts = sim_bucket_counts(store).puts, cuts = status()->restore_point;
    for (uint32_t i = 0; i < 60; i++)
        produce_to("many", id, i);
    run_ms(2 * INTERVAL_MS);
    assert_in_range(sim_bucket_counts(store).puts - puts, NODES + 1,
                    (status()->restore_point - cuts) * (NODES + 1));
}

/* Uploads a backlog of 2 MB. Returns the number of milliseconds in which the leader has read a part of it. */
static unsigned count_upload_steps(uint32_t interval_ms)
{
    enum { BATCHES = 64, RECORDS = 1000, STEP_MIN_BYTES = 64 * 1024 };
    for (unsigned i = 0; i < NODES; i++) {
        cluster->configs[i].archive.interval_ms = interval_ms;
        cluster->configs[i].trace_index_percent = 0;
    }
    restart_nodes();
    run_ms(SETTLE_MS);
    unsigned leader = find_leader(&client, "t", 0, 0) - 1, steps = 0;
    client_close(&client);
    local_nodes_connect(cluster, leader, &client);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&client, topic_id, 0, "twenty-bytes-of-text", RECORDS, -1, NULL), 0);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    for (unsigned ms = 0; ms < BUCKET_PATIENCE_MS; ms++) {
        uint64_t before = sim_disk_read_bytes(cluster->hosts[leader]);
        run_ms(1);
        steps += sim_disk_read_bytes(cluster->hosts[leader]) - before >= STEP_MIN_BYTES;
    }
    assert_int_equal(archived_records(now_ms(), false), BATCHES * RECORDS);
    return steps;
}

TEST(test_upload_reads_in_small_steps)
{
    assert_in_range(count_upload_steps(INTERVAL_MS), 13, 22);
}

TEST(test_upload_short_of_time_reads_in_large_steps)
{
    assert_in_range(count_upload_steps(40), 2, 8);
}

TEST(test_outage_delays_only_backup_and_leaves_gap)
{
    int64_t began_ms = now_ms();
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    for (unsigned i = 0; i < 20; i++) {
        int64_t sent_ms = now_ms();
        produce_to("t", topic_id, 0);
        assert_in_range(now_ms() - sent_ms, 0, 100);
        run_ms(3000);
    }
    assert_true(backup_is_behind(service(0)->backup));
    assert_string_not_equal(status()->failure, "");
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    for (unsigned i = 0; i < 100 && backup_is_behind(service(0)->backup); i++)
        run_ms(INTERVAL_MS);
    assert_int_equal(status()->n_gaps, 1);
    assert_in_range(status()->gaps[0]->from_ms, began_ms - 2 * INTERVAL_MS, began_ms);
    assert_int_equal(archived_records(INT64_MAX, false), 20);
}

TEST(test_partition_without_leader_makes_cuts_stale)
{
    lose_only_replica();
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_true(backup_is_behind(service(0)->backup));
    assert_non_null(strstr(status()->failure, "single/"));
    assert_int_equal(archived_records(INT64_MAX, false), 0);
    assert_int_equal(archived_records(INT64_MAX, true), 1);
    local_nodes_start_node(cluster, 2);
    run_ms(2 * SETTLE_MS);
    assert_int_equal(archived_records(INT64_MAX, false), 1);
}

TEST(test_healthy_partitions_are_archived_and_swept_beside_stale_one)
{
    enum { ROUNDS = 3 * WINDOW_MS / INTERVAL_MS };
    lose_only_replica();
    int64_t lost_ms = status()->confirmed_ms;
    for (unsigned i = 0; i < ROUNDS; i++) {
        produce_to("t", topic_id, 0);
        run_ms(INTERVAL_MS);
        assert_in_range(backup_healthy_lag_ms(service(0)->backup), 0, INTERVAL_MS + 200);
    }
    run_ms(INTERVAL_MS);
    assert_int_equal(load_restore_point(lost_ms + WINDOW_MS, true), ERR_NOT_FOUND);
    assert_int_equal(archived_records(INT64_MAX, true), ROUNDS);
    const Flotilla__Archive__StalePartition *stale = catalog.header->stale->partitions[0];
    assert_non_null(strstr(stale->name, "single/"));
    assert_int_equal(stale->time_ms, lost_ms);
    assert_non_null(catalog_group(&catalog, stale->group_id));
    local_nodes_start_node(cluster, 2);
    run_ms(2 * SETTLE_MS);
    assert_null(status()->stale);
    assert_int_equal(archived_records(INT64_MAX, false), ROUNDS);
}

TEST(test_stale_window_leaves_no_restore_point_in_status)
{
    lose_only_replica();
    produce_to("t", topic_id, 0);
    run_ms(3 * WINDOW_MS);
    assert_int_equal(backup_lag_ms(service(0)->backup), -1);
    assert_true(backup_is_behind(service(0)->backup));
    assert_int_equal(status()->oldest_ms, 0);
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_NOT_FOUND);
    assert_non_null(strstr(history.error.message, "--allow-stale"));
    int64_t back_ms = sim_wall_ms(cluster->sim);
    local_nodes_start_node(cluster, 2);
    run_ms(SETTLE_MS);
    assert_true(status()->oldest_ms >= back_ms);
}

TEST(test_stale_repair_leaves_restore_point_damaged)
{
    char name[BUCKET_NAME_SIZE];
    archive_damage damage = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    for (unsigned i = 0; i < NODES; i++)
        cluster->nodes[i]->config.archive.window_ms = 100 * WINDOW_MS;
    lose_only_replica();
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    const struct topic_meta *topic = metadata_topic(cluster_metadata(service(0)->cluster), "t");
    archive_object_name(catalog_group(&catalog, topic->partitions[0].raft_group_id)->extents, name);
    assert_true(sim_bucket_lose(store, damage.name = name));
    damage_suspect(service(0)->backup, &damage);
    run_ms(3 * SETTLE_MS);
    assert_int_not_equal(damage_list(service(0)->backup)->damage[0]->replaced_cut, 0);
    assert_int_equal(backup_lag_ms(service(0)->backup), -1);
    assert_in_range(backup_healthy_lag_ms(service(0)->backup), 0, SETTLE_MS);
    assert_int_equal(load_restore_point(INT64_MAX, true), 0);
    assert_true(catalog.header->stale->doubts_restore_point);
}

TEST(test_last_copy_of_stale_partition_outlives_window)
{
    lose_only_replica();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    for (unsigned i = 0; i < 6; i++) {
        produce_to("t", topic_id, 0);
        run_ms(WINDOW_MS / 2);
    }
    assert_int_equal(status()->stale->partitions[0]->time_ms, 0);
    assert_int_equal(archived_records(INT64_MAX, false), 0);
}

TEST(test_leaderless_partition_is_stale_unless_survivor_ends_with_archive)
{
    uint8_t id[16];
    create_topic(&client, "pairs", NODES, 2, id);
    run_ms(SETTLE_MS);
    local_nodes_kill_node(cluster, 2);
    run_ms(4 * SETTLE_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_int_equal(archived_records(INT64_MAX, false), 1);

    sim_host_restart(cluster->hosts[2]);
    local_nodes_start_node(cluster, 2);
    run_ms(4 * SETTLE_MS);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    for (uint32_t i = 0; i < NODES; i++)
        produce_to("pairs", id, i);
    local_nodes_kill_node(cluster, 2);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    run_ms(BUCKET_PATIENCE_MS + SETTLE_MS);
    assert_int_equal(status()->stale_groups, 2);
}

/* A node is slow if its bit is set, counted from the controller on. */
struct slowness {
    const char *name;
    unsigned nodes;
    uint64_t delay_ms;          /* Of all that they send. */
    uint64_t frozen_ms, run_ms; /* They alternate between these. */
    uint64_t lag_max_ms;
};

/* Checks that restore points continue, and that the other nodes hold their proposals only briefly. */
static void check_slowness(const struct slowness *s)
{
    enum { ADAPT_MS = 10000, END_MS = 40000, HELD_MAX_MS = 45 };
    unsigned controller = cluster_controller(service(0)->cluster) - 1;
    uint64_t held_ms[NODES] = {0};
    int64_t confirmed_ms = 0;
    for (uint64_t ms = 0; ms <= END_MS; ms++) {
        for (unsigned k = 0; k < NODES; k++) {
            unsigned i = (controller + k) % NODES;
            bool is_slow = (s->nodes >> k & 1) != 0 && ms < END_MS;
            sim_host_send_delay(cluster->hosts[i], is_slow ? s->delay_ms * 1000000 : 0);
            if (is_slow && ms % (s->frozen_ms + s->run_ms + 37 * k) < s->frozen_ms)
                sim_host_freeze(cluster->hosts[i]);
            else
                sim_host_thaw(cluster->hosts[i]);
            held_ms[i] = !is_slow && consensus_is_holding(cluster->nodes[i]->consensus) ? held_ms[i] + 1 : 0;
            if (held_ms[i] > HELD_MAX_MS && (ms > ADAPT_MS || (s->nodes & 1) == 0))
                fail_msg("%s: node %u holds for too long at %d ms", s->name, i + 1, (int)ms);
            confirmed_ms = max_i64(confirmed_ms, backup_status(service(i)->backup)->confirmed_ms);
        }
        if (sim_wall_ms(cluster->sim) - confirmed_ms > (int64_t)s->lag_max_ms)
            fail_msg("%s: restore points have stopped at %d ms: %s", s->name, (int)ms, status()->failure);
        run_ms(1);
    }
    run_ms(4 * SETTLE_MS);
}

TEST(test_slow_nodes_neither_stop_restore_points_nor_hold_others)
{
    static const struct slowness cases[] = {
        {"a slow node", 2, 600, 0, 1, 6000},           {"a slow controller", 1, 150, 0, 1, 6000},
        {"a node that stalls", 2, 0, 1500, 20, 10000}, {"all nodes are slow", 7, 200, 0, 1, 10000},
        {"all nodes stall", 7, 0, 400, 50, 15000},
    };
    uint8_t id[16];
    create_topic(&client, "single", NODES, 1, id);
    for (unsigned i = 0; i < NODES; i++)
        cluster->configs[i].election_timeout_ms = 1000; /* A shorter one elects no controller here. */
    restart_nodes();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        check_slowness(&cases[i]);
}

TEST(test_frozen_node_that_leads_nothing_lengthens_no_hold)
{
    check_slowness(&(struct slowness){"a frozen node", 2, 0, 60000, 1, 5000});
}

TEST(test_deleted_topic_leaves_bucket_after_window)
{
    enum { RECORDS = 20000 };
    struct client c;
    int result = PENDING;
    struct cluster_op op = {.data = &result};
    uint64_t empty_bytes = sim_bucket_counts(store).stored_bytes;
    local_nodes_connect(cluster, find_leader(&client, "t", 0, 0) - 1, &c);
    assert_int_equal(produce(&c, topic_id, 0, "r", RECORDS, -1, NULL), 0);
    client_close(&c);
    run_ms(SETTLE_MS);
    cluster_delete_topic(service(0)->cluster, &op, "t", on_changed);
    run_ms(WINDOW_MS - 2 * INTERVAL_MS);
    assert_int_equal(result, 0);
    assert_true(sim_bucket_counts(store).stored_bytes > 10 * RECORDS);
    run_ms(WINDOW_MS);
    assert_in_range(sim_bucket_counts(store).stored_bytes, 1, 2 * empty_bytes);
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
}

TEST(test_disputed_clock_dates_no_restore_point_ahead)
{
    enum { MINUTE_MS = 60000, DAY_MS = 24 * 60 * MINUTE_MS };
    uint64_t restore_point = status()->restore_point;
    sim_host_step_wall_clock(cluster->hosts[1], -MINUTE_MS);
    sim_host_step_wall_clock(cluster->hosts[2], DAY_MS);
    run_ms(SETTLE_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_true(status()->restore_point > restore_point);
    assert_true(status()->restore_point_ms <= sim_wall_ms(cluster->sim));
}

static void reset_time(int64_t by_ms)
{
    for (unsigned i = 0; i < NODES; i++) {
        sim_host_step_wall_clock(cluster->hosts[i], by_ms);
        cluster->configs[i].reset_cluster_time = true;
    }
    restart_nodes();
}

TEST(test_clocks_far_ahead_expire_no_restore_point)
{
    int64_t empty_ms = now_ms();
    for (unsigned i = 0; i < 2; i++) {
        run_ms(WINDOW_MS / 8);
        produce_to("t", topic_id, 0);
    }
    run_ms(2 * INTERVAL_MS);
    reset_time(1000 * WINDOW_MS);
    assert_int_equal(archived_records(empty_ms, false), 0);
    run_ms(2 * WINDOW_MS);
    assert_int_equal(load_restore_point(empty_ms, false), ERR_NOT_FOUND);
}

TEST(test_cut_from_future_hides_no_outage)
{
    enum { DAY_MS = 24 * 3600 * 1000 };
    reset_time(DAY_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    reset_time(-DAY_MS);
    run_ms(SETTLE_MS);
    assert_true(backup_is_behind(service(0)->backup));
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    run_ms(BUCKET_PATIENCE_MS);
    assert_true(backup_is_current(service(0)->backup));
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    run_ms(2 * SETTLE_MS);
    assert_in_range(backup_lag_ms(service(0)->backup), 2 * SETTLE_MS - INTERVAL_MS, 3 * SETTLE_MS);
}
