/* Tests how remote records are encrypted with a new key. The argument --long selects the slower cases. */
#include "node/env/env_ops.h"
#include "node/partition/tiering.h"
#include "tests/unit/archive/remote/fixture.h"

#define OLD_KEY "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"
#define NEW_KEY "ff0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"

static void set_keys(struct local_nodes *c, unsigned index, const char *keys)
{
    struct env *env = local_nodes_env(c, index);
    struct env_file *file;
    assert_int_equal(env_file_open(env, "/keys", ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){keys, strlen(keys)}, 1, 0), 0);
    env_file_close(env, file);
    local_nodes_stop_node(c, index, true);
    strcpy(c->configs[index].archive.key_file, "/keys");
    local_nodes_start_node(c, index);
    run_ms(c, 2 * SETTLE_MS);
}

static void set_all_keys(const char *keys)
{
    for (unsigned i = 0; i < primary.count; i++)
        set_keys(&primary, i, keys);
}

struct replacement {
    size_t position; /* In the result of remote_objects. */
    uint32_t old_key_id;
};

static bool is_replaced(void *data)
{
    const struct replacement *r = data;
    return remote_objects().key_ids[r->position] != r->old_key_id;
}

static bool has_replaced_first_object(void *old_key_id)
{
    return is_replaced(&(struct replacement){0, *(uint32_t *)old_key_id});
}

static void expect_only_new_key(void)
{
    WAIT(&primary, is_independent(&primary));
    run_ms(&primary, SETTLE_MS);
    set_all_keys(NEW_KEY);
    expect_history(&primary, "t");
}

TEST_FIXTURE(set_up, tear_down);

LONG_TEST(test_restart_encrypts_again_and_repairs_a_bad_write)
{
    struct objects before = remote_objects();
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    assert_true(copy_status_has(&primary, "backup restart"));
    succeed(&primary, "restartBackup", "{}");
    assert_true(sim_run_until(primary.sim, 60000 * ms, has_replaced_first_object, &before.key_ids[0]));
    assert_true(sim_bucket_corrupt(store, before.names[0], 100));
    expect_only_new_key();
    assert_int_equal(count_objects("spare/"), 0);
}

/* Kills the controller just after it has overwritten the first object, and returns its index. */
static unsigned interrupt_encryption(struct objects *before)
{
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    succeed(&primary, "restartBackup", "{}");
    assert_true(sim_run_until(primary.sim, 60000 * ms, has_replaced_first_object, &before->key_ids[0]));
    return kill_controller(&primary);
}

static void await_no_spares(struct local_nodes *c)
{
    for (unsigned minutes = 0; count_objects("spare/") > 0; minutes++, run_ms(c, 60000))
        assert_true(minutes < 12);
}

TEST(test_bad_write_before_crash_is_repaired_while_the_node_is_down)
{
    struct objects before = remote_objects();
    unsigned killed = interrupt_encryption(&before);
    assert_true(sim_bucket_lose(store, before.names[0]));
    WAIT(&primary, count_objects(before.names[0]) == 1);
    revive(&primary, killed);
    expect_only_new_key();
    assert_int_equal(count_objects("spare/"), 1);
}

LONG_TEST(test_bad_write_that_arrives_after_the_next_pass_is_repaired)
{
    struct objects before = remote_objects();
    revive(&primary, interrupt_encryption(&before));
    WAIT(&primary, is_independent(&primary));
    assert_true(sim_bucket_corrupt(store, before.names[0], 100));
    await_no_spares(&primary);
    expect_only_new_key();
}

/* Loses the site just after a bad write of the first object that is encrypted again, which is a page, or of
 * the first chunk. `host` is then an empty cluster with both keys. */
static void lose_site_after_bad_write(bool of_page, const char *url)
{
    struct objects before = remote_objects();
    char name[BUCKET_NAME_SIZE];
    const struct remote_part *page = &partition_remote(replica(&primary, "t")).log->parts[0];
    remote_object_name(metadata_topic(metadata(&primary), "t")->partitions[0].raft_group_id, page->object,
                       name);
    size_t victim = 0;
    while (of_page && strcmp(before.names[victim], name) != 0)
        victim++;
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    succeed(&primary, "restartBackup", "{}");
    struct replacement r = {victim, before.key_ids[victim]};
    assert_true(sim_run_until(primary.sim, 60000 * ms, is_replaced, &r));
    assert_true(sim_bucket_corrupt(store, before.names[victim], 50));
    open_cluster(&host, 1, url);
    set_keys(&host, 0, NEW_KEY OLD_KEY);
}

static void adopt_from_spare(bool of_page)
{
    lose_site_after_bad_write(of_page, OWN_PREFIX);
    restore_from(&host, source_url);
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, is_independent(&host));
    lose_remote_objects();
    run_ms(&host, SETTLE_MS); /* The cache remembers a failed read for a second. */
    expect_history(&host, "t");
}

LONG_TEST(test_restore_adopts_spare_of_chunk)
{
    adopt_from_spare(false);
}

LONG_TEST(test_restore_adopts_spare_of_page)
{
    adopt_from_spare(true);
}

LONG_TEST(test_promoted_standby_repairs_bad_write)
{
    lose_site_after_bad_write(false, NULL);
    succeed(&host, "startStandby", "{}");
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_history(&host, "t");
    await_no_spares(&host);
}

LONG_TEST(test_spare_of_deleted_topic_is_deleted)
{
    struct objects before = remote_objects();
    revive(&primary, interrupt_encryption(&before));
    succeed(&primary, "deleteTopic", "{'topic': 't'}");
    assert_int_equal(count_objects("spare/"), 1);
    await_no_spares(&primary);
    WAIT(&primary, count_objects(REMOTE_FOLDER) == 0);
}

LONG_TEST(test_old_key_stays_while_a_topic_is_copied)
{
    struct objects before = remote_objects();
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    slow_down_bucket(200);
    succeed(&primary, "startClone", "{'topic': 't', 'name': 'back'}");
    succeed(&primary, "restartBackup", "{}");
    WAIT(&primary, copy_status_has(&primary, "running restore"));
    assert_false(has_replaced_first_object(&before.key_ids[0]));
    slow_down_bucket(0);
    expect_only_new_key();
    expect_history(&primary, "back");
}

static bool is_on_first_core(const char *topic)
{
    uint32_t node = metadata_topic(metadata(&primary), topic)->partitions[0].replicas[0];
    return node == host_of_node(node);
}

LONG_TEST_WITH(test_cores_copy_encrypt_and_adopt, set_up_cores, tear_down)
{
    assert_int_equal(copy_topic(&primary, cluster_time_ms(primary.nodes[0]->cluster)), 0);
    assert_true(is_on_first_core("t") != is_on_first_core("back"));
    open_cluster(&host, 3, OWN_PREFIX);
    restore_from(&host, source_url);
    expect_history(&host, "t");
    expect_history(&host, "back");
    succeed(&host, "finishRestore", "{}");
    WAIT(&host, is_independent(&host));
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    succeed(&primary, "restartBackup", "{}");
    expect_only_new_key();
    expect_history(&primary, "back");
    lose_remote_objects();
    restart_nodes(&host);
    expect_history(&host, "t");
    expect_history(&host, "back");
}

LONG_TEST(test_old_key_stays_while_a_node_writes_with_it)
{
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    set_keys(&primary, 2, OLD_KEY NEW_KEY);
    succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, 10 * SETTLE_MS);
    assert_true(copy_status_has(&primary, "same first key"));
    set_keys(&primary, 2, NEW_KEY OLD_KEY);
    WAIT(&primary, is_independent(&primary));
}
