/* Tests which archive a cluster may write to, also across promotions and demotions. */
#include "node/archive/backup/backup.h"
#include "node/cluster/archive_changes.h"
#include "tests/unit/archive/backup/fixture.h"
#include "tests/unit/seed.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_second_cluster_on_prefix_writes_nothing)
{
    close_cluster();
    uint64_t objects = sim_bucket_counts(store).objects;
    open_cluster(unit_seed() + 1);
    run_ms(3 * SETTLE_MS);
    assert_true(backup_has_conflict(service(0)->backup));
    assert_true(backup_is_behind(service(0)->backup));
    assert_int_equal(sim_bucket_counts(store).objects, objects);
}

TEST(test_store_that_ignores_conditions_is_not_used)
{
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

static void check_rejected_and_untouched(uint32_t format, uint32_t feature_level, const char *reason)
{
    char name[BUCKET_NAME_SIZE];
    int result = PENDING;
    struct bucket_req req = {.data = &result};
    assert_int_equal(load_restore_point(INT64_MAX, false), 0);
    Flotilla__Archive__Header header = *catalog.header;
    header.format = format;
    header.feature_level = feature_level;
    header.number += 9; /* The running backup must not overtake it. */
    bucket_put(service(0)->bucket, &req, archive_cut_name(header.number, name),
               catalog_pack(&catalog, &header), on_put);
    run_until(cluster->env, is_done, &result, 60000);
    assert_int_equal(result, 0);
    close_cluster();

    struct sim_bucket *before = sim_bucket_clone(store);
    open_cluster(unit_seed() + 1);
    run_ms(2 * WINDOW_MS);
    assert_non_null(strstr(status()->failure, reason));
    assert_int_equal(load_restore_point(INT64_MAX, false), ERR_UNSUPPORTED_VERSION);
    sim_bucket_each(before, assert_is_in, store);
    sim_bucket_each(store, assert_is_in, before);
    sim_bucket_destroy(before);
}

TEST(test_new_url_begins_new_archive)
{
    lose_all_cuts();
    for (unsigned i = 0; i < NODES; i++)
        strcat(cluster->configs[i].archive.url, "&region=other");
    restart_nodes();
    assert_true(backup_is_current(service(0)->backup));
}

TEST(test_node_with_another_archive_uploads_nothing)
{
    uint8_t id[16];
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

TEST(test_node_that_loses_archive_uploads_nothing)
{
    uint8_t id[16];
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

TEST(test_controller_that_loses_archive_has_no_restore_point)
{
    uint8_t id[16];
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
    Flotilla__Archive__Header *promotion = catalog_promotion(&catalog, history.newest, 1, 1, 0);
    bucket_create(service(0)->bucket, &req, archive_cut_name(history.newest->number + 1, name),
                  catalog_pack(&catalog, promotion), on_created);
    archive_header_free(promotion);
    run_until(cluster->env, is_done, &result, 60000);
    assert_int_equal(result, 0);
    return name;
}

static enum cluster_role role(void)
{
    return metadata_archive(cluster_metadata(service(0)->cluster))->role;
}

TEST(test_primary_that_cannot_write_sees_promotion)
{
    char name[BUCKET_NAME_SIZE];
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.ignores_conditions = true});
    restart_nodes();
    assert_non_null(strstr(status()->failure, "conditional"));
    promote_standby(name);
    run_ms(SETTLE_MS);
    assert_int_equal(role(), ROLE_SUPERSEDED);
}

TEST(test_one_bad_read_does_not_override_promotion)
{
    char name[BUCKET_NAME_SIZE];
    run_ms(SETTLE_MS);
    assert_true(sim_bucket_corrupt(store, promote_standby(name), 100));
    run_ms(INTERVAL_MS + 100);
    assert_true(sim_bucket_corrupt(store, name, 100)); /* This restores the byte. */
    run_ms(SETTLE_MS);
    assert_int_equal(role(), ROLE_SUPERSEDED);
}

TEST(test_damaged_promotion_is_not_overridden)
{
    char name[BUCKET_NAME_SIZE];
    run_ms(SETTLE_MS);
    assert_true(sim_bucket_corrupt(store, promote_standby(name), 100));
    assert_awaits_restart("may be the promotion");
}

TEST(test_node_stops_during_listing)
{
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

TEST(test_promotion_does_not_hide_stale_cut)
{
    char name[BUCKET_NAME_SIZE];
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

TEST(test_demotion_is_canceled_although_partition_has_no_leader)
{
    lose_only_replica();
    set_role(ROLE_RESUMING);
    produce_to("t", topic_id, 0);
}

TEST(test_final_restore_point_waits_for_node_that_missed_demotion)
{
    local_nodes_stop_node(cluster, 2, true);
    set_role(ROLE_DEMOTED);
    assert_false(status()->is_final);
    local_nodes_start_node(cluster, 2);
    run_ms(SETTLE_MS);
    assert_true(status()->is_final);
}

TEST(test_archive_of_other_format_is_rejected_and_left_untouched)
{
    check_rejected_and_untouched(ARCHIVE_FORMAT + 1, FEATURE_LEVEL_MIN, "format of another version");
}

TEST(test_archive_of_higher_level_is_rejected_and_left_untouched)
{
    check_rejected_and_untouched(ARCHIVE_FORMAT, UINT32_MAX, "upgrade this cluster");
}
