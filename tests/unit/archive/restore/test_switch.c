/* Tests restores of a whole cluster, from the download to the switch of each node. */
#include "node/archive/backup/backup.h"
#include "node/archive/catalog/catalog.h"
#include "node/partition/skips.h"
#include "node/rpc/access_order.h"
#include "tests/unit/archive/restore/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_restore_into_any_size_survives_crashes)
{
    for (unsigned count = 1; count <= LOCAL_NODES_CAPACITY; count++) {
        open_cluster(&host, count);
        succeed(&host, "startRestore", "{}");
        disturb_until_switched(&host);
        succeed(&host, "startRestore", "{}");
        assert_true(status_of(&host).is_paused);
        expect_last_batch(&host, "first", 0);
        succeed(&host, "finishRestore", "{}");
        assert_false(status_of(&host).is_paused);
        assert_int_equal(call(&host, "startRestore", "{}"), ERR_IN_USE);
        close_cluster(&host);
    }
}

TEST(test_restore_needs_empty_cluster_with_all_nodes)
{
    open_cluster(&host, 3);
    succeed(&host, "acceptWrites", "{}");
    succeed(&host, "putQueue", "{'queue': 'q'}");
    assert_int_equal(call(&host, "startRestore", "{}"), ERR_IN_USE);
    succeed(&host, "deleteQueue", "{'queue': 'q'}");
    assert_int_equal(restore_at(1), ERR_NOT_FOUND);
    local_nodes_kill_node(&host, 2);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(call(&host, "startRestore", "{}"), ERR_CONFLICT);
    assert_non_null(strstr(message, "node 3 is down"));
}

TEST(test_outage_only_delays_and_cancel_deletes_downloads)
{
    open_cluster(&host, 3);
    sim_bucket_attach(NULL, host.hosts[2]);
    succeed(&host, "startRestore", "{}");
    run_ms(&host, 3 * BUCKET_PATIENCE_MS);
    assert_int_equal(status_of(&host).phase, RESTORE_FILLING);
    assert_non_null(strstr(status_of(&host).obstacle, "node 3"));
    assert_true(local_nodes_metric(&host, 0, "flotilla_restore_stuck") == 1);
    assert_int_equal(call(&host, "createTopic", "{'name': 'u'}"), ERR_NOT_PRIMARY);
    assert_int_equal(env_dir_sync(host.env, "/nodes/1/restore"), 0);

    succeed(&host, "cancelRestore", "{}");
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).role, ROLE_UNASSIGNED);
    assert_int_equal(env_dir_sync(host.env, "/nodes/1/restore"), ERR_NOT_FOUND);

    succeed(&host, "startRestore", "{}");
    run_ms(&host, 2 * BUCKET_PATIENCE_MS);
    sim_bucket_attach(store, host.hosts[2]);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_missing_object_stops_restore_and_earlier_restore_point_reuses_downloads)
{
    char name[BUCKET_NAME_SIZE];
    struct client client;
    connect_to_leader(&primary, 0, &client);
    assert_int_equal(produce(&client, topic_id, 0, "bulk", 20000, -1, NULL), 0);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(produce(&client, topic_id, 0, "lost", 1, -1, NULL), 0);
    run_ms(&primary, SETTLE_MS);
    client_close(&client);
    assert_true(sim_bucket_lose(store, newest_object(ARCHIVE_DATA, name)));
    open_cluster(&host, 1);
    succeed(&host, "startRestore", "{}");
    await_phase(&host, RESTORE_FAILED);
    assert_non_null(strstr(status_of(&host).obstacle, name));
    assert_true(status_of(&host).is_stuck);
    uint64_t downloaded_bytes = sim_bucket_counts(store).get_bytes;
    assert_int_equal(restore_at(status_of(&host).whole_ms), 0);
    await_switch(&host);
    assert_in_range(sim_bucket_counts(store).get_bytes - downloaded_bytes, 0, downloaded_bytes / 4);
    int64_t offset;
    const struct offset_set *skips = connect_to_leader(&host, 0, &client);
    assert_int_equal(produce(&client, topic_id, 0, "next", 1, -1, &offset), 0);
    assert_int_equal(skips_distance(skips, 0, offset), RECORDS + 20000);
    client_close(&client);
    assert_int_equal(call(&host, "cancelRestore", "{}"), ERR_CONFLICT);
}

static void expect_first_partition_left_out(void)
{
    await_switch(&host);
    struct restore_status status = status_of(&host);
    assert_int_equal(status.left_out_name_count, 1);
    assert_string_equal(status.left_out_names[0], "t/0");
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        struct client client;
        int64_t offset;
        connect_to_leader(&host, i, &client);
        if (i > 0)
            assert_int_equal(read_back(&client, topic_id, i, 0, "first"), RECORDS);
        assert_int_equal(produce(&client, topic_id, i, "next", 1, -1, &offset), 0);
        assert_true(offset >= RECORDS + (i == 0 ? 20000 : 0));
        client_close(&client);
    }
}

TEST(test_restore_leaves_out_only_partition_with_corrupt_bytes)
{
    succeed(&primary, "createTopic", "{'name': 'neighbours', 'partitions': 6}");
    run_ms(&primary, SETTLE_MS);
    damage_bulk_records(false);
    open_cluster(&host, 3);
    succeed(&host, "startRestore", "{}");
    await_phase(&host, RESTORE_FAILED);
    assert_non_null(strstr(status_of(&host).obstacle, "restore --skip-damaged"));
    succeed(&host, "startRestore", "{'skip_damaged': true}");
    expect_first_partition_left_out();
}

TEST(test_stuck_promotion_leaves_out_damaged_partition_and_continues_backup)
{
    damage_bulk_records(true);
    open_cluster(&host, 3);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    run_ms(&host, SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, "promote --skip-damaged"));
    succeed(&host, "promoteStandby", "{'skip_damaged': true, 'accept_data_loss': true}");
    expect_first_partition_left_out();
    open_cluster(&other, 1);
    succeed(&other, "startRestore", "{}");
    await_switch(&other);
}

TEST(test_corrupt_newest_cut_leaves_earlier_restore_point_restorable)
{
    char name[BUCKET_NAME_SIZE];
    int64_t restore_point_ms = backup_status(primary.nodes[0]->service.backup)->restore_point_ms;
    archive_batch("second", RECORDS);
    assert_true(sim_bucket_corrupt(store, newest_object(ARCHIVE_CUTS, name), 100));
    open_cluster(&host, 1);
    assert_int_equal(call(&host, "startRestore", "{}"), ERR_CORRUPT);
    assert_non_null(strstr(message, name));
    assert_non_null(strstr(message, "--at"));
    assert_int_equal(restore_at(restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

static unsigned frozen_node(const struct local_nodes *c)
{
    unsigned i = 0;
    while (i < c->count &&
           !(is_serving(c->nodes[i]) && metadata_archive(cluster_metadata(c->nodes[i]->cluster))->is_frozen))
        i++;
    return i;
}

static bool is_switch_ordered(void *c)
{
    return frozen_node(c) < ((struct local_nodes *)c)->count;
}

/* Returns the only node that knows of the switch. The others are dead. */
static unsigned switch_one_node(void)
{
    open_cluster(&host, 3);
    succeed(&host, "startRestore", "{}");
    assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, is_switch_ordered, &host));
    unsigned first = frozen_node(&host);
    local_nodes_kill_node(&host, (first + 1) % 3);
    local_nodes_kill_node(&host, (first + 2) % 3);
    run_ms(&host, SETTLE_MS);
    assert_true(has_switched(host.nodes[first]));
    return first;
}

TEST(test_node_without_majority_learns_of_switch_from_peer)
{
    unsigned first = switch_one_node();
    start_again(&host, (first + 1) % 3);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    start_again(&host, (first + 2) % 3);
    await_switch(&host);
    expect_last_batch(&host, "next", RECORDS);
}

TEST(test_node_with_replaced_disk_joins_after_switch)
{
    char path[64];
    unsigned first = switch_one_node(), second = (first + 1) % 3, third = (first + 2) % 3;
    snprintf(path, sizeof path, "/nodes/%u/restore", third + 1);
    assert_int_equal(env_dir_remove(sim_host_restart(host.hosts[third]), path), 0);
    local_nodes_kill_node(&host, first);
    start_again(&host, second);
    start_again(&host, third); /* It has the host's log, and so learns of the switch without having a seal. */
    run_ms(&host, SETTLE_MS);
    assert_true(has_switched(host.nodes[third]));
    start_again(&host, first);
    await_switch(&host);
    run_ms(&host, SETTLE_MS);
    local_nodes_kill_node(&host, first);
    run_ms(&host, SETTLE_MS);
    expect_last_batch(&host, "first", 0);
}

static bool is_stopping(void *node)
{
    return ((struct node *)node)->stopping;
}

TEST(test_stop_during_switch_completes_at_next_start)
{
    open_cluster(&host, 1);
    succeed(&host, "startRestore", "{}");
    assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, is_stopping, host.nodes[0]));
    local_nodes_stop_node(&host, 0, true);
    start_again(&host, 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

static void switch_files(void *order)
{
    struct staging staging;
    (void)staging_open(host.env, "/nodes/1", *(struct rpc_restore *)order, &staging, NULL);
}

TEST(test_power_loss_while_files_move_completes_at_next_start)
{
    for (unsigned i = 0; i < 12; i++) {
        open_cluster(&host, 1);
        succeed(&host, "startRestore", "{}");
        assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, is_stopping, host.nodes[0]));
        struct rpc_restore order = host.nodes[0]->switch_order;
        local_nodes_stop_node(&host, 0, false);
        sim_host_crash_during(host.hosts[0], switch_files, &order);
        start_again(&host, 0);
        await_switch(&host);
        expect_last_batch(&host, "first", 0);
        close_cluster(&host);
    }
}

static void note_fatal(void *data, int status, const char *text)
{
    (void)text;
    *(int *)data = status;
}

TEST(test_failed_restart_is_fatal_and_next_start_completes)
{
    int fatal = 0;
    open_cluster(&host, 1);
    node_on_fatal(host.nodes[0], note_fatal, &fatal);
    succeed(&host, "startRestore", "{}");
    assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, is_stopping, host.nodes[0]));
    strcpy(host.nodes[0]->config.archive.key_file, "/missing");
    run_ms(&host, SETTLE_MS);
    assert_int_equal(fatal, ERR_INVALID_CONFIG);
    node_reload(host.nodes[0]);
    local_nodes_stop_node(&host, 0, false);
    start_again(&host, 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_users_of_host_that_change_meanwhile_survive)
{
    static const char *const users[] = {"ann", "bob", NULL};
    local_nodes_open_with_users(&host, ++seed, 3, users, NULL);
    attach(&host);
    sim_bucket_attach(NULL, host.hosts[2]);
    succeed(&host, "startRestore", "{}");
    run_ms(&host, SETTLE_MS); /* Two nodes seal. */
    succeed(&host, "deleteUser", "{'user': 'bob'}");
    sim_bucket_attach(store, host.hosts[2]);
    await_switch(&host);
    for (unsigned i = 0; i < host.count; i++) {
        assert_non_null(metadata_user(cluster_metadata(host.nodes[i]->cluster), "ann"));
        assert_null(metadata_user(cluster_metadata(host.nodes[i]->cluster), "bob"));
    }
    expect_last_batch(&host, "first", 0);
}

TEST(test_switch_to_older_metadata_withholds_no_delivery)
{
    static const char *const users[] = {NULL};
    for (int promotes = 0; promotes < 2; promotes++) {
        local_nodes_open_with_users(&host, ++seed, 3, users, NULL);
        attach(&host);
        succeed(&host, promotes ? "startStandby" : "startRestore", "{}");
        /* The nodes learn of an access change that no metadata will ever reach. */
        (void)rpc_access_applied(host.nodes[0]->service.rpc, INT64_MAX, true);
        if (promotes) {
            run_ms(&host, SETTLE_MS);
            assert_true(rpc_access_is_behind(host.nodes[1]->service.rpc));
            succeed(&host, "promoteStandby", "{'allow_stale': true}");
        }
        await_switch(&host);
        expect_last_batch(&host, "first", 0);
        close_cluster(&host);
    }
}
