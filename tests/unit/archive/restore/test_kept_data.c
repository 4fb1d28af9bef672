/* Tests what a standby keeps when the archive loses data or goes back. */
#include "node/archive/backup/coordinator.h"
#include "node/archive/catalog/catalog.h"
#include "proto/crc32c.h"
#include "tests/unit/archive/restore/fixture.h"

static void lose_data_object(void *data, const char *name, const void *bytes, size_t size)
{
    (void)data, (void)bytes, (void)size;
    if (strncmp(name, ARCHIVE_DATA, strlen(ARCHIVE_DATA)) == 0)
        assert_true(sim_bucket_lose(store, name));
}

static const char *object_of_records(char name[BUCKET_NAME_SIZE])
{
    const struct node *n = primary.nodes[cluster_controller(primary.nodes[0]->cluster) - 1];
    uint64_t id = metadata_topic(cluster_metadata(n->cluster), "t")->partitions[0].raft_group_id;
    const struct catalog_group *g = catalog_group(&n->service.backup->coordinator->catalog, id);
    return archive_object_name(&g->extents[g->extent_count - 1], name);
}

static void count_entry(void *count, const char *name)
{
    (void)name;
    ++*(unsigned *)count;
}

static unsigned count_downloaded_logs(void)
{
    unsigned count = 0;
    assert_int_equal(env_dir_list(local_nodes_env(&host, 0), "/nodes/1/" STAGING_GROUPS, count_entry, &count),
                     0);
    return count;
}

static void expect_refused_promotion(const char *arguments, const char *reason)
{
    succeed(&host, "promoteStandby", arguments);
    run_ms(&host, SETTLE_MS);
    if (status_of(&host).phase != RESTORE_FOLLOWING)
        fail_msg("phase %d: %s", status_of(&host).phase, status_of(&host).obstacle);
    assert_non_null(strstr(status_of(&host).promotion_failure, reason));
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_standby_keeps_last_copy_while_backup_starts_over)
{
    open_standby(&host, 1);
    struct sim_bucket *before = sim_bucket_clone(store);
    sim_bucket_each(before, lose_data_object, NULL);
    sim_bucket_destroy(before);
    sim_bucket_attach(NULL, primary.hosts[cluster_controller(primary.nodes[0]->cluster) % 3]);
    succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, BUCKET_PATIENCE_MS + 3 * SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

TEST(test_standby_keeps_leaderless_partition_that_archive_drops)
{
    archive_later_state();
    open_standby(&host, 1);
    unsigned count = count_downloaded_logs();
    succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, 2 * SETTLE_MS);
    local_nodes_kill_node(&host, 0);
    start_again(&host, 0);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(count_downloaded_logs(), count);
    assert_non_null(strstr(status_of(&host).obstacle, "scratch/"));
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

TEST(test_standby_keeps_later_state_if_restore_point_is_unreadable)
{
    char name[BUCKET_NAME_SIZE];
    object_of_records(name);
    archive_later_state();
    open_standby(&host, 1);
    assert_true(sim_bucket_lose(store, name));
    succeed(&host, "promoteStandby", "{'discard_later': true}");
    run_ms(&host, SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, name));
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

/* The copy writes first, while production is stopped. The standby applies its records and its deletion. */
static void let_standby_follow_copy(bool deletes_topic)
{
    open_standby(&host, 1);
    unsigned count = count_downloaded_logs();
    open_copy(&primary);
    run_ms(&other, 3 * SETTLE_MS);
    assert_int_equal(append(&other, "copy", RECORDS), 0);
    if (deletes_topic)
        succeed(&other, "deleteTopic", "{'topic': 't'}");
    run_ms(&other, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(count_downloaded_logs(), deletes_topic ? count - PARTITIONS : count);
    run_ms(&primary, 4 * SETTLE_MS);
    assert_true(backup_has_conflict(primary.nodes[0]->service.backup));
    assert_int_equal(append(&primary, "original", RECORDS), 0);
}

static void expect_promotion_with_original_records(void)
{
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "original", RECORDS);
}

TEST(test_standby_regains_topic_that_copy_deleted_after_takeover)
{
    let_standby_follow_copy(true);
    succeed(&primary, "takeOverBackup", "{}");
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "releaseBackup", "{}");
    run_ms(&primary, SETTLE_MS);
    expect_promotion_with_original_records();
}

static bool has_released_claim(void *data)
{
    (void)data;
    return sim_bucket_find(store, ARCHIVE_CLAIM) == NULL;
}

TEST(test_state_of_copy_does_not_count_during_upload_of_takeover)
{
    let_standby_follow_copy(false);
    const struct backup *backup = primary.nodes[0]->service.backup;
    struct sim_host *cut_off = primary.hosts[cluster_controller(primary.nodes[0]->cluster) % 3];
    sim_bucket_attach(NULL, cut_off);
    succeed(&primary, "takeOverBackup", "{}");
    succeed(&primary, "releaseBackup", "{}");
    assert_true(sim_run_until(primary.sim, PATIENCE_MS * ms, has_released_claim, NULL));
    run_ms(&primary, INTERVAL_MS);
    expect_refused_promotion("{}", "--ignore-claim");
    assert_true(backup_status(backup)->confirmed_ms < backup_status(backup)->restore_point_ms);
    sim_bucket_attach(store, cut_off);
    run_ms(&primary, BUCKET_PATIENCE_MS + SETTLE_MS);
    assert_true(backup_is_current(backup));
    expect_promotion_with_original_records();
}

TEST(test_standby_keeps_data_and_primary_if_copy_has_written_first)
{
    open_standby(&host, 1);
    unsigned count = count_downloaded_logs();
    open_copy(&primary);
    run_ms(&other, 3 * SETTLE_MS);
    succeed(&other, "deleteTopic", "{'topic': 't'}");
    succeed(&other, "demotePrimary", "{}");
    run_ms(&other, SETTLE_MS);
    run_ms(&primary, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    expect_refused_promotion("{'planned': true}", "--ignore-claim");
    assert_int_equal(count_downloaded_logs(), count);
    assert_true(status_of(&host).is_contested);
    succeed(&host, "promoteStandby", "{'ignore_claim': true}");
    await_switch(&host);
    assert_false(status_of(&host).is_final);
}

/* One node cannot read an object that the others have downloaded. */
TEST(test_standby_keeps_replicas_that_one_node_cannot_download)
{
    char name[BUCKET_NAME_SIZE];
    struct sim_bucket *replica = sim_bucket_clone(store);
    assert_true(sim_bucket_lose(replica, object_of_records(name)));
    open_cluster(&host, 3);
    sim_bucket_attach(replica, host.hosts[cluster_controller(host.nodes[0]->cluster) % 3]);
    succeed(&host, "startStandby", "{}");
    expect_refused_promotion("{'skip_damaged': true}", "t/");
    for (unsigned i = 0; i < host.count; i++)
        sim_bucket_attach(store, host.hosts[i]);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    close_cluster(&host);
    sim_bucket_destroy(replica);
}

/* The first frame keeps a valid header, which ends with its checksum. */
static void change_key_id(const struct slice *object)
{
    enum { KEY_ID_AT = 4 };
    size_t crc_at = KEY_ID_AT;
    while (load_be32(object->data + crc_at) != crc32c(0, object->data, crc_at))
        assert_true(++crc_at + 4 <= object->size);
    object->data[KEY_ID_AT] ^= 1;
    store_be32(object->data + crc_at, crc32c(0, object->data, crc_at));
}

TEST(test_object_with_unknown_key_is_not_left_out)
{
    struct sized_object largest = {0};
    write_bulk_records();
    run_ms(&primary, SETTLE_MS);
    sim_bucket_each(store, keep_largest, &largest);
    change_key_id(sim_bucket_find(store, largest.name));
    open_cluster(&host, 1);
    succeed(&host, "startRestore", "{'skip_damaged': true}");
    await_phase(&host, RESTORE_FAILED);
    assert_non_null(strstr(status_of(&host).obstacle, largest.name));
    assert_non_null(strstr(status_of(&host).obstacle, "key"));
}

TEST(test_standby_keeps_partition_whose_newest_object_is_missing)
{
    open_standby(&host, 2);
    int64_t restore_point_ms = status_of(&host).restore_point_ms;
    damage_bulk_records(true);
    expect_refused_promotion("{'skip_damaged': true}", "t/0");
    assert_int_equal(status_of(&host).restore_point_ms, restore_point_ms);
    assert_int_equal(restore_at(restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}
