/* Tests what restores and standbys do with remote records. The argument --long selects the slower cases. */
#include "node/archive/backup/backup.h"
#include "node/partition/partition.h"
#include "node/partition/tiering.h"
#include "tests/unit/archive/remote/fixture.h"

#define OWN_ARCHIVE "file:///own"

/* Verifies the cluster's own archive, and returns the number of damaged objects. */
static json_int_t count_damage(struct local_nodes *c)
{
    json_t *report;
    succeed(c, "startVerification", "{}");
    run_ms(c, 3 * SETTLE_MS);
    assert_int_equal(call(c, &report, "getVerification", "{}"), 0);
    json_int_t count = json_integer_value(json_object_get(report, "damaged_objects"));
    assert_string_equal(json_string_value(json_object_get(report, "state")),
                        count > 0 ? "damaged" : "passed");
    json_decref(report);
    return count;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_restore_serves_history_and_adopts_it_after_finish)
{
    struct sim_bucket_counts before = sim_bucket_counts(store);
    open_cluster(&host, 1, OWN_ARCHIVE);
    restore_from(&host, source_url);
    expect_history(&host, "t");
    assert_true(copy_status_has(&host, source_url) && copy_status_has(&host, "restore finish"));
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, is_independent(&host));
    write_records(&host, RECORDS);
    run_ms(&host, 30 * SETTLE_MS); /* The sweep runs. */
    assert_int_equal(sim_bucket_counts(store).puts, before.puts);
    assert_int_equal(sim_bucket_counts(store).deletes, before.deletes);
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
}

LONG_TEST(test_restore_without_archive_depends_on_source_until_it_gets_one)
{
    open_cluster(&host, 1, "");
    restore_from(&host, source_url);
    succeed(&host, "finishRestore", "{}");
    restart_nodes(&host);
    expect_history(&host, "t");
    assert_true(copy_status_has(&host, "no archive of its own"));
    strcpy(host.configs[0].archive.url, OWN_ARCHIVE);
    restart_nodes(&host);
    WAIT(&host, is_independent(&host));
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
}

LONG_TEST(test_rehearsal_with_source_as_its_archive_changes_nothing_there)
{
    struct objects before = remote_objects();
    open_cluster(&host, 3, NULL);
    restore_from(&host, source_url);
    succeed(&host, "finishRestore", "{}");
    run_ms(&host, 30 * SETTLE_MS);
    expect_history(&host, "t");
    assert_true(copy_status_has(&host, "its own prefix"));
    struct objects after = remote_objects();
    assert_memory_equal(&before, &after, sizeof before);
}

/* The second cluster reuses the machine of the first, whose archive is a directory. */
LONG_TEST(test_restore_of_restored_cluster_inherits_both_archives)
{
    open_cluster(&host, 1, OWN_ARCHIVE);
    restore_from(&host, source_url);
    run_ms(&host, SETTLE_MS);
    local_nodes_stop_node(&host, 0, true);
    strcat(host.configs[0].data_dir, "-second");
    strcpy(host.configs[0].archive.url, OWN_ARCHIVE "-second");
    local_nodes_start_node(&host, 0);
    run_ms(&host, SETTLE_MS);
    restore_from(&host, OWN_ARCHIVE);
    expect_history(&host, "t");
    assert_true(copy_status_has(&host, source_url) && copy_status_has(&host, OWN_ARCHIVE));
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, is_independent(&host));
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
}

static void keep_largest_data(void *largest, const char *name, const void *bytes, size_t size)
{
    const struct slice *other_object = sim_bucket_find(store, largest);
    (void)bytes;
    if (strncmp(name, "data/", strlen("data/")) == 0 && (other_object == NULL || size > other_object->size))
        snprintf(largest, BUCKET_NAME_SIZE, "%s", name);
}

LONG_TEST(test_left_out_partition_keeps_its_remote_records)
{
    char name[BUCKET_NAME_SIZE] = "";
    json_t *page;
    write_records(&primary, 40);
    succeed(&primary, "alterTopic", "{'topic': 't', 'settings': {'local.retention.bytes': '1000000'}}");
    succeed(&primary, "produceRecord", "{'topic': 't', 'value': 'lost'}");
    struct sim_bucket *before = sim_bucket_clone(store);
    succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, SETTLE_MS);
    do { /* The last one is the partition's object from the restart. */
        sim_bucket_each(store, keep_largest_data, name);
        assert_true(sim_bucket_lose(store, name));
    } while (sim_bucket_find(before, name) != NULL);
    sim_bucket_destroy(before);
    open_cluster(&host, 3, NULL);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{'skip_damaged': true}");
    await_switch(&host);
    succeed(&host, "produceRecord", "{'topic': 't', 'value': 'next'}");
    WAIT(&host, remote_log_end_offset(partition_remote(replica(&host, "t")).log) > RECORDS + 40);
    expect_history(&host, "t");
    assert_int_equal(call(&host, &page, "getRestore", "{}"), 0);
    assert_int_equal(json_array_size(json_object_get(page, "left_out")), 1);
    json_decref(page);
}

LONG_TEST(test_lost_object_is_named_and_the_others_are_adopted)
{
    struct objects o = remote_objects();
    struct sim_bucket *intact = sim_bucket_clone(store);
    assert_true(sim_bucket_lose(store, o.names[0]));
    open_cluster(&host, 1, OWN_ARCHIVE);
    restore_from(&host, source_url);
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, copy_status_has(&host, o.names[0]));
    run_ms(&host, SETTLE_MS);
    assert_true(copy_status_has(&host, source_url));
    /* The source now has only the object that was lost. */
    struct sim_bucket *damaged = store;
    for (size_t i = 1; i < o.count; i++)
        assert_true(sim_bucket_lose(intact, o.names[i]));
    sim_bucket_attach(store = intact, host.hosts[0]);
    WAIT(&host, is_independent(&host));
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
    close_cluster(&primary);
    close_cluster(&host);
    sim_bucket_destroy(damaged);
}

TEST(test_verification_reads_inherited_archive_only_while_it_is_listed)
{
    char name[2 * BUCKET_NAME_SIZE];
    struct objects o = remote_objects();
    open_cluster(&host, 1, OWN_PREFIX);
    restore_from(&host, source_url);
    assert_int_equal(count_damage(&host), 0);
    assert_true(sim_bucket_corrupt(store, o.names[0], 100));
    assert_int_equal(count_damage(&host), 1);
    assert_true(sim_bucket_corrupt(store, o.names[0], 100)); /* This flips the bit back. */
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, is_independent(&host));
    run_ms(&host, SETTLE_MS);
    snprintf(name, sizeof name, "own/%s", o.names[0]);
    assert_true(sim_bucket_lose(store, name));
    assert_int_equal(count_damage(&host), 1);
}

static bool has_adopted_object(void *data)
{
    (void)data;
    return count_objects("own/" REMOTE_FOLDER) > 0;
}

LONG_TEST(test_next_controller_completes_adoption_and_replaces_a_bad_write)
{
    char name[2 * BUCKET_NAME_SIZE];
    struct objects o = remote_objects();
    open_cluster(&host, 3, OWN_PREFIX);
    restore_from(&host, source_url);
    succeed(&host, "finishRestore", "{}");
    assert_true(sim_run_until(host.sim, 60000 * ms, has_adopted_object, NULL));
    unsigned killed = kill_controller(&host), corrupted = 0;
    for (size_t i = 0; i < o.count; i++) {
        snprintf(name, sizeof name, "own/%s", o.names[i]);
        corrupted += sim_bucket_corrupt(store, name, 100);
    }
    assert_int_equal(corrupted, 1);
    WAIT(&host, count_objects("own/" REMOTE_FOLDER) > 1);
    revive(&host, killed);
    WAIT(&host, is_independent(&host));
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
    assert_int_equal(count_damage(&host), 0);
}

static void promote(struct local_nodes *standby)
{
    open_cluster(standby, 3, NULL);
    succeed(standby, "startStandby", "{}");
    run_ms(standby, SETTLE_MS);
    succeed(standby, "promoteStandby", "{}");
    await_switch(standby);
    assert_true(is_independent(standby));
    expect_history(standby, "t");
    write_records(standby, RECORDS / 2);
}

LONG_TEST(test_superseded_primary_keeps_its_records_until_release)
{
    open_cluster(&host, 1, NULL);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    run_ms(&primary, SETTLE_MS);
    succeed(&host, "deleteTopic", "{'topic': 't'}");
    run_ms(&host, 30 * SETTLE_MS);
    assert_true(backup_is_claimed(host.nodes[0]->service.backup));
    expect_history(&primary, "t");
    succeed(&host, "releaseBackup", "{}");
    run_ms(&host, SETTLE_MS);
    assert_false(backup_is_claimed(host.nodes[0]->service.backup));
}

LONG_TEST(test_promoted_standby_does_not_claim_for_uploads_of_old_primary)
{
    for (unsigned i = 0; i < primary.count; i++)
        primary.nodes[i]->config.archive.interval_ms = 100 * SETTLE_MS;
    run_ms(&primary, SETTLE_MS);
    size_t cuts = count_objects("cuts/");
    write_records(&primary, RECORDS);
    assert_int_equal(count_objects("cuts/"), cuts);
    promote(&host);
    assert_int_equal(count_objects("cuts/claim"), 0);
}

LONG_TEST(test_promotion_and_failback_keep_the_objects)
{
    promote(&host);
    promote(&other);
    run_ms(&other, 30 * SETTLE_MS); /* The sweep runs. */
    restart_nodes(&other);
    expect_history(&other, "t");
}

static void on_put(struct bucket_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

LONG_TEST(test_sweep_after_promotion_deletes_only_what_the_old_primary_added)
{
    char name[BUCKET_NAME_SIZE];
    bool is_stored = false;
    struct bucket_req req = {.data = &is_stored};
    const struct partition *p = replica(&primary, "t");
    struct remote_object late = {raft_group_term(partition_group(p)),
                                 partition_remote(p).log->sequence + 1000, 1};
    remote_object_name(partition_group_id(p), late, name);
    promote(&host);
    bucket_put(host.nodes[0]->service.bucket, &req, name, slice_copy("x", 1), on_put);
    WAIT(&host, is_stored);
    run_ms(&host, 30 * SETTLE_MS);
    assert_false(sim_bucket_lose(store, name));
    restart_nodes(&host);
    expect_history(&host, "t");
}

LONG_TEST(test_standby_drops_what_the_primary_evicts)
{
    open_cluster(&host, 1, NULL);
    succeed(&host, "startStandby", "{}");
    for (unsigned i = 0; i < RECORDS / 5; i++) {
        write_records(&primary, 5);
        run_ms(&host, (uint64_t)(cluster_time_ms(primary.nodes[0]->cluster) -
                                 cluster_time_ms(host.nodes[0]->cluster)));
    }
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_history(&host, "t");
    assert_true(partition_local_start_offset(replica(&host, "t")) > RECORDS + RECORDS / 2);
}
