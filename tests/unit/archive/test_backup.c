/* Tests the backup of three simulated nodes against a model of S3, by what the bucket holds. */
#include "node/app/node_internal.h"
#include "node/archive/backup/backup.h"
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/history.h"
#include "node/cluster/archive_changes.h"
#include "node/consensus/image.h"
#include "proto/util/minmax.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { NODES = 3, INTERVAL_MS = 500, WINDOW_MS = 8000, SETTLE_MS = 6 * INTERVAL_MS, PENDING = 1 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct sim_bucket *store;
static struct catalog catalog;
static struct history_req history;
static struct client client;
static uint8_t topic_id[16];

static void configure(struct node_config *config)
{
    sim_bucket_configure(&config->archive);
    config->archive.interval_ms = INTERVAL_MS;
    config->archive.window_ms = WINDOW_MS;
    config->archive.verify_interval_ms = 1000 * WINDOW_MS; /* Some tests count the requests. */
}

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * 1000000);
}

static void open_cluster(uint64_t seed)
{
    local_nodes_start_simulated(cluster, seed, NODES);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(cluster, i, false);
        sim_bucket_attach(store, cluster->hosts[i]);
        configure(&cluster->configs[i]);
        local_nodes_start_node(cluster, i);
    }
    run_ms(SETTLE_MS);
    local_nodes_connect(cluster, 0, &client);
}

static void close_cluster(void)
{
    history_close(&history);
    catalog_clear(&catalog);
    client_close(&client);
    local_nodes_close(cluster);
}

static int set_up(void **state)
{
    (void)state;
    store = sim_bucket_create();
    catalog_init(&catalog);
    open_cluster(unit_seed());
    create_topic(&client, "t", 1, NODES, topic_id);
    run_ms(SETTLE_MS);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    sim_thaw_all(cluster->sim);
    close_cluster();
    sim_bucket_destroy(store);
    return 0;
}

static struct service *service(unsigned index)
{
    return &cluster->nodes[index]->service;
}

static const Flotilla__Archive__Status *status(void)
{
    return backup_status(service(0)->backup);
}

static void produce_to(const char *topic, const uint8_t id[16], uint32_t partition)
{
    struct client c;
    local_nodes_connect(cluster, find_leader(&client, topic, partition, 0) - 1, &c);
    assert_int_equal(produce(&c, id, partition, "r", 1, -1, NULL), 0);
    client_close(&c);
}

static void on_loaded(struct history_req *req, int result)
{
    *(int *)req->data = result;
}

static bool is_done(void *result)
{
    return *(int *)result != PENDING;
}

static int load_restore_point(int64_t at_ms, bool allows_stale)
{
    static int result;
    result = PENDING;
    history.data = &result;
    history_load(
        &history, service(0)->bucket,
        (struct history_query){.target = HISTORY_RESTORE_POINT, .at_ms = at_ms, .allows_stale = allows_stale},
        &catalog, on_loaded);
    run_until(cluster->env, is_done, &result, 60000);
    return result;
}

static int64_t archived_records(int64_t at_ms, bool allows_stale)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(service(0)->cluster), "t");
    assert_int_equal(load_restore_point(at_ms, allows_stale), 0);
    return catalog_group(&catalog, topic->partitions[0].raft_group_id)->end_offset;
}

static int64_t now_ms(void)
{
    return cluster_time_ms(service(0)->cluster);
}

static void test_each_time_finds_newest_restore_point_before_it(void **state)
{
    int64_t times_ms[5];
    (void)state;
    for (unsigned i = 0; i < 5; i++) {
        produce_to("t", topic_id, 0);
        run_ms(2 * INTERVAL_MS);
        times_ms[i] = now_ms();
    }
    for (unsigned i = 0; i < 5; i++)
        assert_int_equal(archived_records(times_ms[i * 2 % 5], false), i * 2 % 5 + 1);
    assert_int_equal(load_restore_point(1, false), ERR_NOT_FOUND);
}

static void test_idle_cluster_only_lists_and_is_not_behind(void **state)
{
    enum { ROUNDS = 20 };
    (void)state;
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

static void test_many_partitions_share_one_object_per_node(void **state)
{
    uint8_t id[16];
    (void)state;
    create_topic(&client, "many", 60, NODES, id);
    run_ms(SETTLE_MS);
    uint64_t puts = sim_bucket_counts(store).puts, cuts = status()->restore_point;
    for (uint32_t i = 0; i < 60; i++)
        produce_to("many", id, i);
    run_ms(2 * INTERVAL_MS);
    assert_in_range(sim_bucket_counts(store).puts - puts, NODES + 1,
                    (status()->restore_point - cuts) * (NODES + 1));
}

static void test_outage_delays_only_backup_and_leaves_gap(void **state)
{
    (void)state;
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

static void lose_only_replica(void)
{
    uint8_t id[16];
    create_topic(&client, "single", NODES, 1, id);
    run_ms(SETTLE_MS);
    local_nodes_stop_node(cluster, 2, true);
    run_ms(SETTLE_MS);
}

static void test_partition_without_leader_makes_cuts_stale(void **state)
{
    (void)state;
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

static void test_healthy_partitions_are_archived_and_swept_beside_stale_one(void **state)
{
    enum { ROUNDS = 3 * WINDOW_MS / INTERVAL_MS };
    (void)state;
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

static void test_stale_window_leaves_no_restore_point_in_status(void **state)
{
    (void)state;
    lose_only_replica();
    produce_to("t", topic_id, 0);
    run_ms(3 * WINDOW_MS);
    assert_int_equal(backup_lag_ms(service(0)->backup), -1);
    assert_true(backup_is_behind(service(0)->backup));
    assert_int_equal(status()->oldest_ms, 0);
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_NOT_FOUND);
    assert_non_null(strstr(history.message, "--allow-stale"));
    int64_t back_ms = sim_wall_ms(cluster->sim);
    local_nodes_start_node(cluster, 2);
    run_ms(SETTLE_MS);
    assert_true(status()->oldest_ms >= back_ms);
}

static void test_stale_repair_leaves_restore_point_damaged(void **state)
{
    char name[BUCKET_NAME_SIZE];
    archive_damage damage = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    (void)state;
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

static void test_last_copy_of_stale_partition_outlives_window(void **state)
{
    (void)state;
    lose_only_replica();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    for (unsigned i = 0; i < 6; i++) {
        produce_to("t", topic_id, 0);
        run_ms(WINDOW_MS / 2);
    }
    assert_int_equal(status()->stale->partitions[0]->time_ms, 0);
    assert_int_equal(archived_records(INT64_MAX, false), 0);
}

static void test_leaderless_partition_is_stale_unless_survivor_ends_with_archive(void **state)
{
    uint8_t id[16];
    (void)state;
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

static void restart_nodes(void)
{
    client_close(&client);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(cluster, i);
    run_ms(2 * SETTLE_MS);
    local_nodes_connect(cluster, 0, &client);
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

static void test_slow_nodes_neither_stop_restore_points_nor_hold_others(void **state)
{
    static const struct slowness cases[] = {
        {"a slow node", 2, 600, 0, 1, 6000},           {"a slow controller", 1, 150, 0, 1, 6000},
        {"a node that stalls", 2, 0, 1500, 20, 10000}, {"all nodes are slow", 7, 200, 0, 1, 10000},
        {"all nodes stall", 7, 0, 400, 50, 15000},
    };
    uint8_t id[16];
    (void)state;
    create_topic(&client, "single", NODES, 1, id);
    for (unsigned i = 0; i < NODES; i++)
        cluster->configs[i].election_timeout_ms = 1000; /* A shorter one elects no controller here. */
    restart_nodes();
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        check_slowness(&cases[i]);
}

static void test_frozen_node_that_leads_nothing_lengthens_no_hold(void **state)
{
    (void)state;
    check_slowness(&(struct slowness){"a frozen node", 2, 0, 60000, 1, 5000});
}

static void on_changed(struct cluster_op *op)
{
    *(int *)op->data = op->status;
}

static void test_deleted_topic_leaves_bucket_after_window(void **state)
{
    enum { RECORDS = 20000 };
    struct client c;
    int result = PENDING;
    struct cluster_op op = {.data = &result};
    (void)state;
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

static void test_second_cluster_on_prefix_writes_nothing(void **state)
{
    (void)state;
    close_cluster();
    uint64_t objects = sim_bucket_counts(store).objects;
    open_cluster(unit_seed() + 1);
    run_ms(3 * SETTLE_MS);
    assert_true(backup_has_conflict(service(0)->backup));
    assert_true(backup_is_behind(service(0)->backup));
    assert_int_equal(sim_bucket_counts(store).objects, objects);
}

static void test_store_that_ignores_conditions_is_not_used(void **state)
{
    (void)state;
    close_cluster();
    sim_bucket_destroy(store);
    store = sim_bucket_create();
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.ignores_conditions = true});
    open_cluster(unit_seed());
    run_ms(SETTLE_MS);
    assert_string_not_equal(status()->failure, "");
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_NOT_FOUND);
}

static void on_put(struct bucket_req *req, int result)
{
    *(int *)req->data = result;
}

static void assert_is_in(void *bucket, const char *name, const void *bytes, size_t size)
{
    const struct slice *object = sim_bucket_find(bucket, name);
    if (object == NULL || object->size != size || memcmp(object->data, bytes, size) != 0)
        fail_msg("%s was added, changed or deleted", name);
}

static void test_archive_of_other_format_is_rejected_and_left_untouched(void **state)
{
    char name[BUCKET_NAME_SIZE];
    int result = PENDING;
    struct bucket_req req = {.data = &result};
    (void)state;
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    Flotilla__Archive__Header header = *catalog.header;
    header.format = ARCHIVE_FORMAT - 1;
    header.number += 9; /* The running backup must not overtake it. */
    bucket_put(service(0)->bucket, &req, archive_cut_name(header.number, name),
               catalog_pack(&catalog, &header), on_put);
    run_until(cluster->env, is_done, &result, 60000);
    assert_int_equal(result, 0);
    close_cluster();

    struct sim_bucket *before = sim_bucket_clone(store);
    open_cluster(unit_seed() + 1);
    run_ms(2 * WINDOW_MS);
    assert_non_null(strstr(status()->failure, "format of another version"));
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_UNSUPPORTED_VERSION);
    sim_bucket_each(before, assert_is_in, store);
    sim_bucket_each(store, assert_is_in, before);
    sim_bucket_destroy(before);
}

static void test_damaged_earlier_cut_makes_next_controller_start_over(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    do {
        produce_to("t", topic_id, 0);
        run_ms(INTERVAL_MS);
        assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    } while (history.newest->full_cut == history.newest->number);
    uint64_t damaged = history.newest->full_cut;
    assert_true(sim_bucket_corrupt(store, archive_cut_name(damaged, name), 100));
    catalog_clear(&catalog);
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_CORRUPT);
    assert_int_equal(history.bad_cut, damaged);
    assert_non_null(strstr(history.message, name));
    restart_nodes();
    assert_true(archived_records(INT64_MAX, false) > 0);
}

static void test_disputed_clock_dates_no_restore_point_ahead(void **state)
{
    enum { MINUTE_MS = 60000, DAY_MS = 24 * 60 * MINUTE_MS };
    (void)state;
    uint64_t restore_point = status()->restore_point;
    sim_host_step_wall_clock(cluster->hosts[1], -MINUTE_MS);
    sim_host_step_wall_clock(cluster->hosts[2], DAY_MS);
    run_ms(SETTLE_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_true(status()->restore_point > restore_point);
    assert_true(status()->restore_point_ms <= sim_wall_ms(cluster->sim));
}

/* Checks that the backup writes no cut and raises its alert, until the operator restarts it. */
static void assert_awaits_restart(const char *failure)
{
    run_ms(4 * SETTLE_MS);
    assert_true(backup_is_behind(service(0)->backup));
    assert_non_null(strstr(status()->failure, failure));
    assert_int_not_equal(load_restore_point(INT64_MAX, false), 0);
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    run_ms(2 * SETTLE_MS);
    assert_true(backup_is_current(service(0)->backup));
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
}

static void lose_all_cuts(void)
{
    char name[BUCKET_NAME_SIZE];
    for (uint64_t number = 1; number <= status()->restore_point + 1; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
}

static void test_emptied_bucket_stops_backup_until_restart(void **state)
{
    (void)state;
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    lose_all_cuts();
    restart_nodes();
    assert_awaits_restart("has disappeared");
    assert_int_equal(archived_records(INT64_MAX, false), 1);
}

static void expect_verification(const char *state)
{
    json_t *report;
    assert_int_equal(client_run(&client, NULL, "startVerification", "{}"), 0);
    run_ms(SETTLE_MS);
    assert_int_equal(client_run(&client, &report, "getVerification", "{}"), 0);
    assert_string_equal(json_string_value(json_object_get(report, "state")), state);
    json_decref(report);
}

enum { LONG_WINDOW_MS = 8 * WINDOW_MS };

static void lengthen_window(void)
{
    for (unsigned i = 0; i < NODES; i++) {
        cluster->configs[i].archive.window_ms = LONG_WINDOW_MS;
        cluster->configs[i].archive.verify_interval_ms = SETTLE_MS;
        cluster->configs[i].archive.verify_bytes_per_s = 1 << 30; /* A long pass stores its position. */
    }
    restart_nodes();
}

static void expect_passes_without_cuts(void)
{
    uint64_t restore_point = status()->restore_point;
    int64_t began_ms = now_ms();
    run_ms(4 * SETTLE_MS);
    assert_true(status()->verified_ms > began_ms);
    assert_int_equal(status()->restore_point, restore_point);
}

/* A lifecycle rule deletes in the same order as the sweep. */
static void check_loss_of_oldest_cuts(bool is_whole_chain)
{
    char name[BUCKET_NAME_SIZE];
    lengthen_window();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    /* A restart resets the sweeper, which notices only what vanishes after its first listing. */
    run_ms(is_whole_chain ? LONG_WINDOW_MS / 4 : SETTLE_MS);
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    for (uint64_t number = 1; number < catalog.header->full_cut + !is_whole_chain; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
    run_ms(LONG_WINDOW_MS / 2);
    assert_non_null(damage_summarize(service(0)->backup).replaced);
    restart_nodes();
    assert_non_null(damage_summarize(service(0)->backup).replaced);
    expect_verification("damaged");
    run_ms(2 * LONG_WINDOW_MS);
    assert_int_equal(damage_summarize(service(0)->backup).count, 0);
    expect_verification("passed");
}

/* Deletes the cuts from `first` to `last` after a full cut. With 0, it also deletes all earlier ones. */
static void check_loss_in_earlier_chain(uint64_t first, uint64_t last)
{
    char name[BUCKET_NAME_SIZE];
    lengthen_window();
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    for (unsigned i = 0; i < 4; i++) {
        run_ms(2 * INTERVAL_MS);
        produce_to("t", topic_id, 0);
    }
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    uint64_t full_cut = catalog.header->full_cut;
    assert_int_equal(client_run(&client, NULL, "restartBackup", "{}"), 0);
    run_ms(SETTLE_MS);
    for (uint64_t number = first > 0 ? full_cut + first : 1; number <= full_cut + last; number++)
        sim_bucket_lose(store, archive_cut_name(number, name));
    expect_verification("damaged");
    assert_int_not_equal(damage_summarize(service(0)->backup).count, 0);
    run_ms(LONG_WINDOW_MS / 4);
    expect_passes_without_cuts();
}

static void test_lost_oldest_cuts_fail_verification_and_cause_no_cuts(void **state)
{
    (void)state;
    check_loss_in_earlier_chain(0, 1);
}

static void test_lost_adjacent_cuts_fail_verification_and_cause_no_cuts(void **state)
{
    (void)state;
    check_loss_in_earlier_chain(1, 2);
}

static void test_cuts_swept_under_shorter_window_pass_verification(void **state)
{
    (void)state;
    produce_to("t", topic_id, 0);
    run_ms(2 * WINDOW_MS);
    lengthen_window();
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    assert_true(history.oldest_cut > 1);
    expect_verification("passed");
}

static void test_lost_start_of_newest_chain_is_damage_for_a_window(void **state)
{
    (void)state;
    check_loss_of_oldest_cuts(false);
}

static void test_lost_oldest_chains_are_damage_for_a_window(void **state)
{
    (void)state;
    check_loss_of_oldest_cuts(true);
}

static void test_new_url_begins_new_archive(void **state)
{
    (void)state;
    lose_all_cuts();
    for (unsigned i = 0; i < NODES; i++)
        strcat(cluster->configs[i].archive.url, "&region=other");
    restart_nodes();
    assert_true(backup_is_current(service(0)->backup));
}

static void test_node_with_another_archive_uploads_nothing(void **state)
{
    uint8_t id[16];
    (void)state;
    struct sim_bucket *other = sim_bucket_create();
    unsigned odd = cluster_controller(service(0)->cluster) == 3 ? 1 : 2;
    local_nodes_stop_node(cluster, odd, true);
    sim_bucket_attach(other, cluster->hosts[odd]);
    local_nodes_start_node(cluster, odd);
    run_ms(SETTLE_MS);
    create_topic(&client, "spread", NODES, NODES, id);
    run_ms(3 * SETTLE_MS);
    assert_non_null(strstr(status()->failure, "same archive"));
    assert_int_equal(sim_bucket_counts(other).puts, 0);
    local_nodes_stop_node(cluster, odd, false);
    sim_bucket_attach(store, cluster->hosts[odd]);
    sim_bucket_destroy(other);
}

static void test_node_that_loses_archive_uploads_nothing(void **state)
{
    uint8_t id[16];
    (void)state;
    struct sim_bucket *unmounted = sim_bucket_create();
    unsigned odd = cluster_controller(service(0)->cluster) == 3 ? 1 : 2;
    create_topic(&client, "spread", NODES, 1, id);
    run_ms(SETTLE_MS);
    sim_bucket_attach(unmounted, cluster->hosts[odd]);
    for (uint32_t i = 0; i < NODES; i++)
        produce_to("spread", id, i);
    run_ms(3 * SETTLE_MS);
    assert_int_equal(sim_bucket_counts(unmounted).puts, 0);
    assert_true(backup_is_behind(service(0)->backup));
    assert_non_null(strstr(status()->failure, "same archive"));
    sim_bucket_attach(store, cluster->hosts[odd]);
    run_ms(SETTLE_MS);
    assert_true(backup_is_current(service(0)->backup));
    sim_bucket_destroy(unmounted);
}

static void test_controller_that_loses_archive_has_no_restore_point(void **state)
{
    uint8_t id[16];
    (void)state;
    struct sim_bucket *unmounted = sim_bucket_create();
    unsigned controller = cluster_controller(service(0)->cluster) - 1;
    create_topic(&client, "spread", NODES, 1, id);
    run_ms(SETTLE_MS);
    sim_bucket_attach(unmounted, cluster->hosts[controller]);
    run_ms(SETTLE_MS);
    assert_int_equal(status()->restore_point, 0);
    assert_int_equal(sim_bucket_counts(unmounted).puts, 0);
    assert_int_equal(backup_lag_ms(service(0)->backup), -1);
    sim_bucket_attach(store, cluster->hosts[controller]);
    run_ms(SETTLE_MS);
    assert_true(backup_is_current(service(0)->backup));
    sim_bucket_destroy(unmounted);
}

static void reset_time(int64_t by_ms)
{
    for (unsigned i = 0; i < NODES; i++) {
        sim_host_step_wall_clock(cluster->hosts[i], by_ms);
        cluster->configs[i].reset_cluster_time = true;
    }
    restart_nodes();
}

static void test_clocks_far_ahead_expire_no_restore_point(void **state)
{
    (void)state;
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

static void test_cut_from_future_hides_no_outage(void **state)
{
    enum { DAY_MS = 24 * 3600 * 1000 };
    (void)state;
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

static void on_created(struct bucket_req *req, int result)
{
    *(int *)req->data = result;
}

/* Writes the cut of a promoted standby, and returns its name. */
static const char *promote_standby(char name[BUCKET_NAME_SIZE])
{
    int result = PENDING;
    struct bucket_req req = {.data = &result};
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    bucket_create(service(0)->bucket, &req, archive_cut_name(history.newest->number + 1, name),
                  catalog_pack_promotion(&catalog, history.newest, 1, 1, 0), on_created);
    run_until(cluster->env, is_done, &result, 60000);
    assert_int_equal(result, 0);
    return name;
}

static enum cluster_role role(void)
{
    return metadata_archive(cluster_metadata(service(0)->cluster))->role;
}

static void test_primary_that_cannot_write_sees_promotion(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.ignores_conditions = true});
    restart_nodes();
    assert_non_null(strstr(status()->failure, "conditional"));
    promote_standby(name);
    run_ms(SETTLE_MS);
    assert_int_equal(role(), ROLE_SUPERSEDED);
}

static void test_one_bad_read_does_not_override_promotion(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    run_ms(SETTLE_MS);
    assert_true(sim_bucket_corrupt(store, promote_standby(name), 100));
    run_ms(INTERVAL_MS + 100);
    assert_true(sim_bucket_corrupt(store, name, 100)); /* This restores the byte. */
    run_ms(SETTLE_MS);
    assert_int_equal(role(), ROLE_SUPERSEDED);
}

static void test_damaged_promotion_is_not_overridden(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    run_ms(SETTLE_MS);
    assert_true(sim_bucket_corrupt(store, promote_standby(name), 100));
    assert_awaits_restart("may be the promotion");
}

static void test_node_stops_during_listing(void **state)
{
    (void)state;
    client_close(&client);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    for (unsigned i = 0; i < 2; i++) {
        struct client c;
        local_nodes_connect(cluster, i, &c);
        client_send_operation(&c, "listRestorePoints", "{%s}", "");
        run_ms(100);
        local_nodes_stop_node(cluster, i, i == 0);
        client_close(&c);
        local_nodes_start_node(cluster, i);
    }
    local_nodes_connect(cluster, 0, &client);
}

static void test_promotion_does_not_hide_stale_cut(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    lose_only_replica();
    produce_to("t", topic_id, 0);
    run_ms(SETTLE_MS);
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    int64_t stale_ms = archive_stale_time_ms(history.newest);
    promote_standby(name);
    assert_int_equal(archived_records(INT64_MAX, true), 0);
    assert_int_equal(archived_records(stale_ms, true), 1);
}

static void set_role(enum cluster_role role)
{
    int result = PENDING;
    struct cluster_op op = {.data = &result};
    struct archive_meta wanted = *metadata_archive(cluster_metadata(service(0)->cluster));
    wanted.role = role;
    cluster_set_archive(service(0)->cluster, &op, &wanted, on_changed);
    run_ms(SETTLE_MS);
    assert_int_equal(result, 0);
}

static void test_demotion_is_canceled_although_partition_has_no_leader(void **state)
{
    (void)state;
    lose_only_replica();
    set_role(ROLE_RESUMING);
    produce_to("t", topic_id, 0);
}

static void test_final_restore_point_waits_for_node_that_missed_demotion(void **state)
{
    (void)state;
    local_nodes_stop_node(cluster, 2, true);
    set_role(ROLE_DEMOTED);
    assert_false(status()->is_final);
    local_nodes_start_node(cluster, 2);
    run_ms(SETTLE_MS);
    assert_true(status()->is_final);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_each_time_finds_newest_restore_point_before_it),
        TEST(test_idle_cluster_only_lists_and_is_not_behind),
        TEST(test_many_partitions_share_one_object_per_node),
        TEST(test_outage_delays_only_backup_and_leaves_gap),
        TEST(test_partition_without_leader_makes_cuts_stale),
        TEST(test_healthy_partitions_are_archived_and_swept_beside_stale_one),
        TEST(test_stale_window_leaves_no_restore_point_in_status),
        TEST(test_stale_repair_leaves_restore_point_damaged),
        TEST(test_last_copy_of_stale_partition_outlives_window),
        TEST(test_leaderless_partition_is_stale_unless_survivor_ends_with_archive),
        TEST(test_slow_nodes_neither_stop_restore_points_nor_hold_others),
        TEST(test_frozen_node_that_leads_nothing_lengthens_no_hold),
        TEST(test_deleted_topic_leaves_bucket_after_window),
        TEST(test_second_cluster_on_prefix_writes_nothing),
        TEST(test_archive_of_other_format_is_rejected_and_left_untouched),
        TEST(test_store_that_ignores_conditions_is_not_used),
        TEST(test_damaged_earlier_cut_makes_next_controller_start_over),
        TEST(test_disputed_clock_dates_no_restore_point_ahead),
        TEST(test_promotion_does_not_hide_stale_cut),
        TEST(test_demotion_is_canceled_although_partition_has_no_leader),
        TEST(test_final_restore_point_waits_for_node_that_missed_demotion),
        TEST(test_emptied_bucket_stops_backup_until_restart),
        TEST(test_lost_start_of_newest_chain_is_damage_for_a_window),
        TEST(test_lost_oldest_chains_are_damage_for_a_window),
        TEST(test_lost_oldest_cuts_fail_verification_and_cause_no_cuts),
        TEST(test_lost_adjacent_cuts_fail_verification_and_cause_no_cuts),
        TEST(test_cuts_swept_under_shorter_window_pass_verification),
        TEST(test_new_url_begins_new_archive),
        TEST(test_damaged_promotion_is_not_overridden),
        TEST(test_node_with_another_archive_uploads_nothing),
        TEST(test_node_that_loses_archive_uploads_nothing),
        TEST(test_controller_that_loses_archive_has_no_restore_point),
        TEST(test_clocks_far_ahead_expire_no_restore_point),
        TEST(test_cut_from_future_hides_no_outage),
        TEST(test_primary_that_cannot_write_sees_promotion),
        TEST(test_one_bad_read_does_not_override_promotion),
        TEST(test_node_stops_during_listing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
