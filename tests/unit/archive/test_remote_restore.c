/* Tests what restores, standbys, copies of a topic and new keys do with remote records. The argument
 * --long selects the slower cases. */
#include "node/app/node_internal.h"
#include "node/archive/backup/backup.h"
#include "node/archive/remote/location.h"
#include "node/archive/restore/restore.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/env_ops.h"
#include "node/env/limits.h"
#include "node/partition/partition.h"
#include "node/partition/tiering/tiering.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define OLD_KEY     "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"
#define NEW_KEY     "ff0102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n"
#define OWN_ARCHIVE "file:///own"
#define OWN_PREFIX                                                                                           \
    "s3://backups/shop/own?endpoint=http://bucket.test" /* Unlike a directory, it is shared.                 \
                                                         */

enum { INTERVAL_MS = 500, SETTLE_MS = 6 * INTERVAL_MS, RECORDS = 120, OBJECTS_MAX = 256, KEY_ID_AT = 4 };
static const uint64_t ms = 1000000;

static struct sim_bucket *store;
static struct local_nodes primary, host, other;
static char source_url[CONFIG_PATH_SIZE], message[sizeof((struct client *)0)->message];
static json_t *records;
static uint64_t seed;
static unsigned cores = 1;

#define WAIT(c, condition)                                                                                   \
    for (unsigned waited_ms = 0; !(condition); waited_ms += 100, run_ms(c, 100))                             \
    assert_true(waited_ms < 200000)

/* ---- clusters ---- */

static void run_ms(struct local_nodes *c, uint64_t duration_ms)
{
    sim_run_for(c->sim, duration_ms * ms);
}

/* `url` replaces that of the shared bucket, unless it is NULL. */
static void open_cluster(struct local_nodes *c, unsigned count, const char *url)
{
    local_nodes_start_simulated(c, ++seed, count);
    for (unsigned i = 0; i < count; i++) {
        struct node_config *config = &c->configs[i];
        local_nodes_stop_node(c, i, false);
        sim_bucket_attach(store, c->hosts[i]);
        sim_bucket_configure(&config->archive);
        strcpy(source_url, config->archive.url);
        if (url != NULL)
            strcpy(config->archive.url, url);
        config->archive.interval_ms = INTERVAL_MS;
        config->archive.window_ms = 10 * SETTLE_MS;
        config->retention_check_ms = 200;
        config->cores = cores;
        local_nodes_env(c, i)->small_limits = 1u << SCALED_LIMIT_REMOTE;
        local_nodes_start_node(c, i);
    }
    if (cores > 1)
        local_nodes_await_cores(c);
    run_ms(c, SETTLE_MS);
}

/* Returns the node's index. */
static unsigned kill_controller(struct local_nodes *c)
{
    unsigned index = host_of_node(cluster_controller(c->nodes[0]->cluster)) - 1;
    local_nodes_kill_node(c, index);
    return index;
}

static void revive(struct local_nodes *c, unsigned index)
{
    sim_host_restart(c->hosts[index])->small_limits = 1u << SCALED_LIMIT_REMOTE;
    c->env = local_nodes_env(c, 0);
    local_nodes_start_node(c, index);
    run_ms(c, 2 * SETTLE_MS);
}

static void slow_down_bucket(uint64_t latency_ms)
{
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = latency_ms * ms});
}

static void close_cluster(struct local_nodes *c)
{
    if (c->sim != NULL)
        local_nodes_close(c);
    c->sim = NULL;
}

static int call(struct local_nodes *c, json_t **result, const char *operation, const char *arguments)
{
    struct client client;
    local_nodes_connect(c, 0, &client);
    int error = client_run(&client, result, operation, "%s", arguments);
    memcpy(message, client.message, sizeof message);
    client_close(&client);
    return error;
}

static void succeed(struct local_nodes *c, const char *operation, const char *arguments)
{
    if (call(c, NULL, operation, arguments) != 0)
        fail_msg("%s: %s", operation, message);
}

static const struct metadata *metadata(const struct local_nodes *c)
{
    return cluster_metadata(c->nodes[0]->cluster);
}

static bool has_switched(const struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        const struct node *n = c->nodes[i];
        if (n == NULL || n->staging.completed.id == 0 || n->stopping || !cluster_metadata_loaded(n->cluster))
            return false;
    }
    return true;
}

static void await_switch(struct local_nodes *c)
{
    WAIT(c, has_switched(c));
    run_ms(c, 3 * SETTLE_MS);
}

static void restore_from(struct local_nodes *c, const char *url)
{
    char arguments[2 * CONFIG_PATH_SIZE];
    snprintf(arguments, sizeof arguments, "{'url': '%s'}", url);
    succeed(c, "startRestore", arguments);
    await_switch(c);
}

/* Returns true if the member `remote_copy` of the restore's status contains the text. */
static bool copy_status_has(struct local_nodes *c, const char *text)
{
    json_t *status;
    assert_int_equal(call(c, &status, "getRestore", "{}"), 0);
    char *dump = json_dumps(json_object_get(status, "remote_copy"), 0);
    bool has = dump != NULL && strstr(dump, text) != NULL;
    free(dump);
    json_decref(status);
    return has;
}

static bool is_independent(struct local_nodes *c)
{
    return !copy_status_has(c, "");
}

/* ---- records and objects ---- */

static const struct partition *replica(const struct local_nodes *c, const char *topic)
{
    uint64_t id = metadata_topic(metadata(c), topic)->partitions[0].raft_group_id;
    const struct partition *p = broker_partition(c->nodes[0]->broker, id);
    return p != NULL || cores == 1 ? p : broker_partition(c->cores[0][1]->broker, id);
}

static void write_records(struct local_nodes *c, unsigned count)
{
    struct client client;
    int64_t end_offset = partition_end_offset(replica(c, "t")) + count;
    local_nodes_connect(c, 0, &client);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(client_run(&client, NULL, "produceRecord", "{'topic': 't', 'value': '%0600u'}", i),
                         0);
    client_close(&client);
    WAIT(c, partition_local_start_offset(replica(c, "t")) > end_offset - 30);
    run_ms(c, SETTLE_MS);
}

static json_t *read_records(struct local_nodes *c, const char *topic)
{
    json_t *all = json_array(), *page;
    char arguments[200];
    while (json_array_size(all) < RECORDS) {
        snprintf(arguments, sizeof arguments, "{'topic': '%s', 'partition': 0, 'offset': %zu, 'limit': %zu}",
                 topic, json_array_size(all), RECORDS - json_array_size(all));
        if (call(c, &page, "readRecords", arguments) != 0)
            fail_msg("%s", message);
        assert_true(json_array_size(json_object_get(page, "records")) > 0);
        json_array_extend(all, json_object_get(page, "records"));
        json_decref(page);
    }
    return all;
}

/* Checks that the topic has all records, and that most of them are not on the disk. */
static void expect_history(struct local_nodes *c, const char *topic)
{
    json_t *found = read_records(c, topic);
    assert_true(json_equal(found, records));
    json_decref(found);
    assert_int_equal(partition_start_offset(replica(c, topic)), 0);
    assert_true(partition_local_start_offset(replica(c, topic)) > RECORDS / 2);
}

struct objects {
    char names[OBJECTS_MAX][BUCKET_NAME_SIZE];
    uint32_t key_ids[OBJECTS_MAX];
    size_t count;
};

static void note_object(void *data, const char *name, const void *bytes, size_t size)
{
    struct objects *o = data;
    if (strncmp(name, REMOTE_FOLDER, strlen(REMOTE_FOLDER)) != 0)
        return;
    assert_true(o->count < OBJECTS_MAX && size > KEY_ID_AT + 4);
    o->key_ids[o->count] = load_be32((const unsigned char *)bytes + KEY_ID_AT);
    strcpy(o->names[o->count++], name);
}

/* The first one is the first chunk of the oldest topic. */
static struct objects remote_objects(void)
{
    struct objects o = {0};
    sim_bucket_each(store, note_object, &o);
    return o;
}

static void lose_remote_objects(void)
{
    struct objects o = remote_objects();
    for (size_t i = 0; i < o.count; i++)
        assert_true(sim_bucket_lose(store, o.names[i]));
}

struct inventory {
    const char *prefix;
    size_t count;
};

static void count_object(void *data, const char *name, const void *bytes, size_t size)
{
    struct inventory *c = data;
    (void)bytes, (void)size;
    c->count += strncmp(name, c->prefix, strlen(c->prefix)) == 0;
}

static size_t count_objects(const char *prefix)
{
    struct inventory c = {prefix, 0};
    sim_bucket_each(store, count_object, &c);
    return c.count;
}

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

/* Also empties the caches. */
static void restart_nodes(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        local_nodes_stop_node(c, i, true);
        local_nodes_start_node(c, i);
        run_ms(c, 2 * SETTLE_MS);
    }
}

static int set_up(void **state)
{
    struct client client;
    uint8_t id[16];
    (void)state;
    seed = unit_seed();
    store = sim_bucket_create();
    open_cluster(&primary, 3, NULL);
    local_nodes_connect(&primary, 0, &client);
    create_configured_topic(&client, "t", 1, 3,
                            "'remote.storage.enable': 'true', 'local.retention.bytes': '8000'", id);
    client_close(&client);
    run_ms(&primary, SETTLE_MS);
    write_records(&primary, RECORDS);
    records = read_records(&primary, "t");
    assert_true(partition_remote(replica(&primary, "t")).log->parts[0].level > REMOTE_CHUNK);
    return 0;
}

static int set_up_cores(void **state)
{
    cores = 2;
    return set_up(state);
}

static int tear_down(void **state)
{
    (void)state;
    cores = 1;
    json_decref(records);
    close_cluster(&primary);
    close_cluster(&host);
    close_cluster(&other);
    sim_bucket_destroy(store);
    return 0;
}

/* ---- whole clusters ---- */

static void test_restore_serves_history_and_adopts_it_after_finish(void **state)
{
    (void)state;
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

static void test_restore_without_archive_depends_on_source_until_it_gets_one(void **state)
{
    (void)state;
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

static void test_rehearsal_with_source_as_its_archive_changes_nothing_there(void **state)
{
    (void)state;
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
static void test_restore_of_restored_cluster_inherits_both_archives(void **state)
{
    (void)state;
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

static void test_left_out_partition_keeps_its_remote_records(void **state)
{
    char name[BUCKET_NAME_SIZE] = "";
    json_t *page;
    (void)state;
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

static void test_lost_object_is_named_and_the_others_are_adopted(void **state)
{
    (void)state;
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

static void test_verification_reads_inherited_archive_only_while_it_is_listed(void **state)
{
    char name[2 * BUCKET_NAME_SIZE];
    (void)state;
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

static void test_next_controller_completes_adoption_and_replaces_a_bad_write(void **state)
{
    char name[2 * BUCKET_NAME_SIZE];
    (void)state;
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

static void test_superseded_primary_keeps_its_records_until_release(void **state)
{
    (void)state;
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

static void test_promoted_standby_does_not_claim_for_uploads_of_old_primary(void **state)
{
    (void)state;
    for (unsigned i = 0; i < primary.count; i++)
        primary.nodes[i]->config.archive.interval_ms = 100 * SETTLE_MS;
    run_ms(&primary, SETTLE_MS);
    size_t cuts = count_objects("cuts/");
    write_records(&primary, RECORDS);
    assert_int_equal(count_objects("cuts/"), cuts);
    promote(&host);
    assert_int_equal(count_objects("cuts/claim"), 0);
}

static void test_promotion_and_failback_keep_the_objects(void **state)
{
    (void)state;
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

static void test_sweep_after_promotion_deletes_only_what_the_old_primary_added(void **state)
{
    char name[BUCKET_NAME_SIZE];
    bool is_stored = false;
    struct bucket_req req = {.data = &is_stored};
    (void)state;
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

static void test_standby_drops_what_the_primary_evicts(void **state)
{
    (void)state;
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

/* ---- one topic ---- */

static int copy_topic(struct local_nodes *c, int64_t at_ms)
{
    char arguments[2 * CONFIG_PATH_SIZE];
    snprintf(arguments, sizeof arguments, "{'url': '%s', 'topic': 't', 'name': 'back', 'at_ms': %lld}",
             source_url, (long long)at_ms);
    int error = call(c, NULL, "startClone", arguments);
    if (error == 0) {
        run_ms(c, SETTLE_MS);
        WAIT(c, metadata_running_clone_job(metadata(c)) == NULL);
        run_ms(c, SETTLE_MS);
    }
    return error;
}

static void test_copy_of_deleted_topic_outlives_its_objects(void **state)
{
    (void)state;
    struct objects original = remote_objects();
    int64_t at_ms = cluster_time_ms(primary.nodes[0]->cluster);
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "deleteTopic", "{'topic': 't'}");
    WAIT(&primary, metadata_archive(metadata(&primary))->remote.len == 0);
    assert_int_equal(copy_topic(&primary, at_ms), 0);
    assert_string_equal(metadata_clone_job(metadata(&primary))->failure, "");
    WAIT(&primary, strcmp(remote_objects().names[0], original.names[original.count - 1]) > 0);
    restart_nodes(&primary);
    expect_history(&primary, "back");
    assert_true(metadata_topic(metadata(&primary), "back")->config.wants_remote_storage);
}

static void test_copy_of_queue_delivers_its_remote_backlog(void **state)
{
    json_t *result;
    (void)state;
    succeed(&primary, "putQueue",
            "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h'}}");
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "startClone", "{'queue': 'q', 'name': 'back'}");
    WAIT(&primary, metadata_topic(metadata(&primary), "back") != NULL);
    run_ms(&primary, SETTLE_MS);
    for (json_int_t offset = 0; offset < RECORDS; json_decref(result)) {
        assert_int_equal(
            call(&primary, &result, "receiveMessages", "{'queue': 'back', 'wait_ms': 5000, 'limit': 10}"), 0);
        const json_t *messages = json_object_get(result, "messages");
        assert_true(json_array_size(messages) > 0);
        for (size_t i = 0; i < json_array_size(messages); i++)
            assert_int_equal(json_integer_value(json_object_get(json_array_get(messages, i), "offset")),
                             offset++);
    }
    expect_history(&primary, "back");
}

static void test_copy_without_archive_or_with_lost_object_fails_clearly(void **state)
{
    (void)state;
    int64_t at_ms = cluster_time_ms(primary.nodes[0]->cluster);
    open_cluster(&host, 1, "");
    assert_int_equal(copy_topic(&host, at_ms), ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(message, "needs the setting archive"));
    struct objects o = remote_objects();
    assert_true(sim_bucket_corrupt(store, o.names[0], 100));
    assert_int_equal(copy_topic(&primary, at_ms), 0);
    assert_non_null(strstr(metadata_clone_job(metadata(&primary))->failure, o.names[0]));
    assert_null(metadata_topic(metadata(&primary), "back"));
}

static void test_copy_survives_crashes_of_all_nodes(void **state)
{
    (void)state;
    size_t before = count_objects(REMOTE_FOLDER);
    slow_down_bucket(100);
    succeed(&primary, "startClone", "{'topic': 't', 'name': 'back'}");
    WAIT(&primary, count_objects(REMOTE_FOLDER) > before + 1);
    for (unsigned i = 0; i < primary.count; i++)
        local_nodes_kill_node(&primary, i);
    struct objects o = remote_objects();
    assert_true(o.count < 2 * before);
    assert_true(sim_bucket_corrupt(store, o.names[before], 100));
    slow_down_bucket(0);
    for (unsigned i = 0; i < primary.count; i++)
        revive(&primary, i);
    WAIT(&primary, metadata_topic(metadata(&primary), "back") != NULL);
    for (size_t i = 0; i < before; i++)
        assert_true(sim_bucket_lose(store, o.names[i]));
    run_ms(&primary, SETTLE_MS);
    expect_history(&primary, "back");
}

/* ---- keys ---- */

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

static void test_restart_encrypts_again_and_repairs_a_bad_write(void **state)
{
    (void)state;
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

static void test_bad_write_before_crash_is_repaired_while_the_node_is_down(void **state)
{
    (void)state;
    struct objects before = remote_objects();
    unsigned killed = interrupt_encryption(&before);
    assert_true(sim_bucket_lose(store, before.names[0]));
    WAIT(&primary, count_objects(before.names[0]) == 1);
    revive(&primary, killed);
    expect_only_new_key();
    assert_int_equal(count_objects("spare/"), 1);
}

static void test_bad_write_that_arrives_after_the_next_pass_is_repaired(void **state)
{
    (void)state;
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

static void test_restore_adopts_spare_of_chunk(void **state)
{
    (void)state;
    adopt_from_spare(false);
}

static void test_restore_adopts_spare_of_page(void **state)
{
    (void)state;
    adopt_from_spare(true);
}

static void test_promoted_standby_repairs_bad_write(void **state)
{
    (void)state;
    lose_site_after_bad_write(false, NULL);
    succeed(&host, "startStandby", "{}");
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_history(&host, "t");
    await_no_spares(&host);
}

static void test_spare_of_deleted_topic_is_deleted(void **state)
{
    (void)state;
    struct objects before = remote_objects();
    revive(&primary, interrupt_encryption(&before));
    succeed(&primary, "deleteTopic", "{'topic': 't'}");
    assert_int_equal(count_objects("spare/"), 1);
    await_no_spares(&primary);
    WAIT(&primary, count_objects(REMOTE_FOLDER) == 0);
}

static void test_old_key_stays_while_a_topic_is_copied(void **state)
{
    (void)state;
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

static void test_cores_copy_encrypt_and_adopt(void **state)
{
    (void)state;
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

static void test_old_key_stays_while_a_node_writes_with_it(void **state)
{
    (void)state;
    set_all_keys(OLD_KEY NEW_KEY);
    set_all_keys(NEW_KEY OLD_KEY);
    set_keys(&primary, 2, OLD_KEY NEW_KEY);
    succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, 10 * SETTLE_MS);
    assert_true(copy_status_has(&primary, "same first key"));
    set_keys(&primary, 2, NEW_KEY OLD_KEY);
    WAIT(&primary, is_independent(&primary));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(test_restore_serves_history_and_adopts_it_after_finish),
        TEST(test_verification_reads_inherited_archive_only_while_it_is_listed),
        TEST(test_copy_of_deleted_topic_outlives_its_objects),
        TEST(test_copy_without_archive_or_with_lost_object_fails_clearly),
        TEST(test_bad_write_before_crash_is_repaired_while_the_node_is_down),
    };
    const struct CMUnitTest long_tests[] = {
        TEST(test_restore_without_archive_depends_on_source_until_it_gets_one),
        TEST(test_rehearsal_with_source_as_its_archive_changes_nothing_there),
        TEST(test_restore_of_restored_cluster_inherits_both_archives),
        TEST(test_left_out_partition_keeps_its_remote_records),
        TEST(test_lost_object_is_named_and_the_others_are_adopted),
        TEST(test_next_controller_completes_adoption_and_replaces_a_bad_write),
        TEST(test_superseded_primary_keeps_its_records_until_release),
        TEST(test_promoted_standby_does_not_claim_for_uploads_of_old_primary),
        TEST(test_promotion_and_failback_keep_the_objects),
        TEST(test_sweep_after_promotion_deletes_only_what_the_old_primary_added),
        TEST(test_standby_drops_what_the_primary_evicts),
        TEST(test_copy_of_queue_delivers_its_remote_backlog),
        TEST(test_copy_survives_crashes_of_all_nodes),
        TEST(test_restart_encrypts_again_and_repairs_a_bad_write),
        TEST(test_bad_write_that_arrives_after_the_next_pass_is_repaired),
        TEST(test_restore_adopts_spare_of_chunk),
        TEST(test_restore_adopts_spare_of_page),
        TEST(test_promoted_standby_repairs_bad_write),
        TEST(test_spare_of_deleted_topic_is_deleted),
        TEST(test_old_key_stays_while_a_topic_is_copied),
        cmocka_unit_test_setup_teardown(test_cores_copy_encrypt_and_adopt, set_up_cores, tear_down),
        TEST(test_old_key_stays_while_a_node_writes_with_it),
    };
    bool is_long = argc > 1 && strcmp(argv[1], "--long") == 0;
    if (argc > 1 + is_long)
        cmocka_set_test_filter(argv[1 + is_long]);
    return is_long ? cmocka_run_group_tests(long_tests, NULL, NULL)
                   : cmocka_run_group_tests(tests, NULL, NULL);
}
