/* Tests how a cluster finds, reports and repairs damage in its archive. */
#include "node/archive/backup/backup.h"
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/history.h"
#include "node/archive/verify.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/seed.h"
#include <string.h>

enum { HOUR_MS = 3600 * 1000, SETTLE_MS = 4 * ARCHIVE_INTERVAL_MS };

static struct catalog catalog;
static char name[BUCKET_NAME_SIZE];

static void keep_history(struct node_config *config)
{
    config->archive.window_ms = HOUR_MS;
}

static void verify_slowly(struct node_config *config)
{
    keep_history(config);
    config->archive.verify_bytes_per_s = 256 << 10; /* One object per second. */
}

static struct service *service(unsigned node)
{
    return &cluster.nodes[node]->service;
}

static struct damage_summary damage(void)
{
    return damage_summarize(service(0)->backup);
}

static void on_loaded(struct history_req *req, int status)
{
    *(int *)req->data = status;
}

static const struct catalog_group *load_newest(void)
{
    int status = PENDING;
    struct history_req req = {.data = &status};
    catalog_clear(&catalog);
    history_load(&req, service(0)->bucket, (struct history_query){.target = HISTORY_NEWEST_CUT}, &catalog,
                 on_loaded);
    WAIT_UNTIL(status != PENDING);
    history_close(&req);
    assert_int_equal(status, 0);
    return catalog_group(&catalog, group_id);
}

static void start(void (*adjust)(struct node_config *config), const char *settings, unsigned batches)
{
    adjust_config = adjust;
    catalog_init(&catalog);
    open_topic(unit_seed(), settings);
    write_batches(batches);
    run(SETTLE_MS);
}

static int tear_down(void **state)
{
    catalog_clear(&catalog);
    return close_cluster(state);
}

TEST_FIXTURE(NULL, tear_down);

static void restart_all(void)
{
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++)
        start_again(node, false);
    WAIT_UNTIL(backup_status(service(0)->backup)->anchor_cut != 0);
}

static void verify_on_follower(void)
{
    CALL("startVerification", "{'node': %u}", cluster_controller(service(0)->cluster) % NODES + 1);
}

static void on_verified(void *is_done)
{
    *(bool *)is_done = true;
}

/* Returns the number of damaged objects. The cluster does not learn of this verification. */
static uint64_t assert_newest_is_intact(void)
{
    bool is_done = false;
    uint64_t newest = backup_status(service(0)->backup)->restore_point;
    struct archive_verify *v =
        archive_verify_start(service(0)->env, service(0)->bucket, on_verified, &is_done);
    WAIT_UNTIL(is_done);
    assert_true(archive_verify_report(v)->newest_whole_restore_point >= newest);
    uint64_t count = archive_verify_report(v)->damage_count;
    archive_verify_destroy(v);
    return count;
}

static void assert_state(const char *state)
{
    CALL("getBackup", "{}");
    assert_string_equal(json_string_value(json_object_get(result, "state")), state);
}

TEST(test_lost_object_is_found_and_replaced_without_command)
{
    start(NULL, "", 20);
    run(2 * ARCHIVE_WINDOW_MS);
    assert_true(sim_bucket_lose(bucket, archive_object_name(load_newest()->extents, name)));
    WAIT_UNTIL(damage().blocking != NULL);
    assert_string_equal(damage().blocking->name, name);
    assert_int_equal(backup_lag_ms(service(0)->backup), -1);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_backup_damaged") > 0);
    WAIT_UNTIL(damage().replaced != NULL);
    assert_int_equal(assert_newest_is_intact(), 1);
    WAIT_UNTIL(damage().count == 0);
    assert_int_equal(assert_newest_is_intact(), 0);
}

TEST(test_damage_that_follower_finds_outlives_restarts_until_object_is_back)
{
    start(keep_history, "", 20);
    assert_true(sim_bucket_corrupt(bucket, archive_object_name(load_newest()->extents, name), 100));
    verify_on_follower();
    WAIT_UNTIL(damage().replaced != NULL);
    restart_all();
    run(4 * SETTLE_MS);
    assert_state("current");
    assert_int_equal(json_array_size(json_object_get(result, "damage")), 1);
    assert_true(sim_bucket_corrupt(bucket, name, 100)); /* This restores the byte. */
    WAIT_UNTIL(damage().count == 0);
}

TEST(test_chunk_of_a_deleted_remote_log_is_no_damage_to_the_next_one)
{
    start(NULL, TIERED, 150);
    const struct remote_log *log = &load_newest()->remote;
    assert_false(remote_log_is_empty(log));
    archive_damage d = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    Flotilla__Remote__Part part;
    remote_part_to_message(&log->parts[log->count - 1], d.part = &part);
    remote_object_name(group_id, log->parts[log->count - 1].object, d.name = name);
    ALTER("'remote.storage.enable': 'false', 'remote.log.delete.on.disable': 'true'");
    run(SETTLE_MS);
    ALTER("'remote.storage.enable': 'true'");
    WAIT_UNTIL(sim_bucket_find(bucket, name) == NULL);
    assert_true(load_newest()->remote.first_offset < part.end_offset);
    damage_suspect(service(0)->backup, &d);
    for (unsigned ms = 0; ms < SETTLE_MS; ms++) {
        run(1);
        assert_int_equal(damage().count, 0);
    }
}

TEST(test_damaged_cuts_are_replaced_by_full_one)
{
    start(keep_history, "", 20);
    for (unsigned count = 1; count <= 2; count++) {
        load_newest();
        archive_cut_name(count == 1 ? catalog.header->number : catalog.header->full_cut, name);
        assert_true(count == 1 ? sim_bucket_corrupt(bucket, name, 100) : sim_bucket_lose(bucket, name));
        verify_on_follower();
        WAIT_UNTIL(damage().count == count && damage().blocking == NULL);
        run(SETTLE_MS);
        assert_int_equal(assert_newest_is_intact(), count);
    }
}

TEST(test_corrupt_newest_cut_is_replaced_without_pass)
{
    start(keep_history, "", 20);
    load_newest();
    assert_true(sim_bucket_corrupt(bucket, archive_cut_name(catalog.header->number, name), 100));
    write_batches(1);
    run(4 * SETTLE_MS);
    assert_state("current");
    assert_int_equal(assert_newest_is_intact(), 1);
}

static void lose_if_in(void *folder, const char *object, const void *bytes, size_t size)
{
    (void)bytes, (void)size;
    if (strncmp(object, folder, strlen(folder)) == 0)
        sim_bucket_lose(bucket, object);
}

static void lose_each(void (*lose)(void *folder, const char *object, const void *bytes, size_t size),
                      const char *folder)
{
    struct sim_bucket *copy = sim_bucket_clone(bucket);
    sim_bucket_each(copy, lose, (void *)(uintptr_t)folder);
    sim_bucket_destroy(copy);
}

static bool is_in_catalog(const char *object)
{
    char other[BUCKET_NAME_SIZE];
    LIST_FOR_EACH (node, &catalog.groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        for (size_t i = 0; i <= g->extent_count; i++)
            if (strcmp(object, archive_object_name(i > 0 ? &g->extents[i - 1] : &g->snapshot, other)) == 0)
                return true;
    }
    return false;
}

static void lose_if_old(void *folder, const char *object, const void *bytes, size_t size)
{
    if (!is_in_catalog(object))
        lose_if_in(folder, object, bytes, size);
}

TEST(test_many_lost_old_objects_neither_block_nor_hide_needed_one)
{
    start(keep_history, "", 1);
    for (unsigned i = 0; i < 2 * DAMAGE_LISTED_MAX; i++) {
        write_batches(1);
        run(ARCHIVE_INTERVAL_MS);
    }
    run(SETTLE_MS);
    archive_object_name(load_newest()->extents, name);
    lose_each(lose_if_old, ARCHIVE_DATA);
    verify_on_follower();
    for (unsigned ms = 0; ms < 30 * SETTLE_MS; ms += 10) {
        assert_null(damage().blocking);
        run(10);
    }
    assert_true(assert_newest_is_intact() > DAMAGE_LISTED_MAX);
    assert_in_range(damage().count, 1, DAMAGE_LISTED_MAX);
    int64_t verified_ms = backup_status(service(0)->backup)->verified_ms;
    run(15 * SETTLE_MS);
    assert_int_equal(backup_status(service(0)->backup)->verified_ms, verified_ms);

    assert_true(sim_bucket_lose(bucket, name));
    verify_on_follower();
    WAIT_UNTIL(damage().blocking != NULL);
    assert_string_equal(damage().blocking->name, name);
    WAIT_UNTIL(damage().blocking == NULL);
    assert_newest_is_intact();
}

TEST(test_loss_of_all_data_objects_becomes_one_entry_and_is_repaired)
{
    start(keep_history, "", 1);
    for (unsigned i = 0; i < DAMAGE_LISTED_MAX + 8; i++) {
        CALL("createTopic", "{'name': 'idle%u', 'partitions': 1, 'replicas': 1}", i);
        run(ARCHIVE_INTERVAL_MS);
    }
    /* Frequent cuts would repair the objects as fast as the verification finds them. */
    for (unsigned node = 0; node < NODES; node++)
        cluster.configs[node].archive.interval_ms = 10 * SETTLE_MS;
    restart_all();
    run(SETTLE_MS);
    lose_each(lose_if_in, ARCHIVE_DATA);
    verify_on_follower();
    WAIT_UNTIL(damage().blocking != NULL && damage().blocking->name[0] == '\0');
    WAIT_UNTIL(damage().blocking == NULL);
    assert_true(assert_newest_is_intact() > DAMAGE_LISTED_MAX);
    run(20 * SETTLE_MS);
    assert_int_equal(damage().count, 1);
    assert_state("current");
}

TEST(test_node_with_incomplete_bucket_causes_no_alarm)
{
    start(keep_history, "", 20);
    unsigned node = cluster_controller(service(0)->cluster) % NODES;
    struct sim_bucket *other = sim_bucket_clone(bucket);
    assert_true(sim_bucket_lose(other, archive_object_name(load_newest()->extents, name)));
    sim_bucket_attach(other, cluster.hosts[node]);
    verify_on_follower();
    WAIT_UNTIL(damage().has_suspects);
    WAIT_UNTIL(!damage().has_suspects);
    assert_int_equal(damage().count, 0);
    sim_bucket_attach(bucket, cluster.hosts[node]);
    run(SETTLE_MS);
    sim_bucket_destroy(other);
}

TEST(test_slow_pass_ends_although_no_controller_lasts)
{
    enum { LIFETIME_MS = 15000 };
    start(verify_slowly, TIERED, 150);
    settle();
    int64_t began_ms = cluster_time_ms(service(0)->cluster);
    CALL("restartBackup", "{}"); /* This begins a pass. */
    run(LIFETIME_MS);
    for (unsigned i = 0; backup_status(service(0)->backup)->verified_ms < began_ms + SETTLE_MS; i++) {
        assert_true(i < 10);
        restart_all();
        run(LIFETIME_MS);
    }
    assert_true(backup_status(service(0)->backup)->verified_ms - began_ms > 1000 * remote_objects());
}

TEST(test_remote_chunk_is_rebuilt_while_its_records_are_local)
{
    start(keep_history, TIERED, 50);
    for (unsigned repairs = 0, i = 0; repairs < 3; i++) {
        assert_true(i < 30);
        write_batches(8);
        run(SETTLE_MS);
        const struct remote_log *log = &load_newest()->remote;
        const struct remote_part *last = &log->parts[log->count - 1];
        if (last->level != REMOTE_CHUNK || last->first_offset < partition_local_start_offset(leading()))
            continue;
        unsigned uploader = leader();
        assert_true(sim_bucket_lose(bucket, remote_object_name(group_id, last->object, name)));
        if (repairs++ == 2) {
            crash(uploader);
            restart(uploader, false);
        }
        verify_on_follower();
        WAIT_UNTIL(sim_bucket_find(bucket, name) != NULL && damage().count == 0);
        assert_int_equal(assert_newest_is_intact(), 0);
    }
    assert_history(0);
}

TEST(test_pages_of_all_levels_are_rebuilt_from_their_children)
{
    unsigned levels = 0;
    start(keep_history, TIERED, 100);
    for (unsigned attempts = 0; !(levels & 1u << (REMOTE_CHUNK + 1)) || levels < 1u << (REMOTE_CHUNK + 2);
         attempts++) {
        assert_true(attempts < 5);
        write_batches(25);
        settle();
        run(SETTLE_MS);
        const struct remote_log *log = &load_newest()->remote;
        for (size_t i = 0; i < log->count && log->parts[i].level > REMOTE_CHUNK; i++) {
            remote_object_name(group_id, log->parts[i].object, name);
            assert_true(i % 2 == 0 ? sim_bucket_lose(bucket, name) : sim_bucket_corrupt(bucket, name, 100));
            levels |= 1u << log->parts[i].level;
        }
        verify_on_follower();
        WAIT_UNTIL(damage().remote != NULL);
        run(2 * SETTLE_MS);
        WAIT_UNTIL(damage().count == 0);
        assert_int_equal(assert_newest_is_intact(), 0);
    }
    assert_history(0);
}

TEST(test_page_with_damaged_child_stays_listed_until_that_is_back)
{
    char child[BUCKET_NAME_SIZE];
    start(keep_history, TIERED, 1);
    while (partition_remote(leading()).log->count == 0) {
        write_batches(1);
        run(100);
    }
    remote_object_name(group_id, partition_remote(leading()).log->parts->object, child);
    while (partition_remote(leading()).log->parts->level == REMOTE_CHUNK) {
        write_batches(1);
        run(100);
    }
    remote_object_name(group_id, partition_remote(leading()).log->parts->object, name);
    write_batches(60);
    settle();
    run(SETTLE_MS);
    assert_true(sim_bucket_corrupt(bucket, child, 100) && sim_bucket_lose(bucket, name));
    verify_on_follower();
    WAIT_UNTIL(damage().remote != NULL);
    run(SETTLE_MS);
    restart_all();
    run(10 * SETTLE_MS);
    assert_state("damaged");
    assert_null(sim_bucket_find(bucket, name));
    assert_true(sim_bucket_corrupt(bucket, child, 100)); /* This restores the byte. */
    WAIT_UNTIL(damage().count == 0);
    assert_non_null(sim_bucket_find(bucket, name));
    assert_int_equal(assert_newest_is_intact(), 0);
    run(SETTLE_MS); /* The cache keeps the failure of a read for a second. */
    assert_history(0);
}

TEST(test_lost_remote_records_are_reported_until_they_are_trimmed)
{
    start(NULL, TIERED, 150);
    settle();
    lose_each(lose_if_in, REMOTE_FOLDER);
    WAIT_UNTIL(damage().remote != NULL);
    run(2 * ARCHIVE_WINDOW_MS);
    assert_state("damaged");
    ALTER("'retention.ms': '1000'");
    WAIT_UNTIL(damage().count == 0);
}
