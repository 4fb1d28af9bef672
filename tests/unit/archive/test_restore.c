/* Tests restores and standbys through the API of simulated clusters that share a model of S3. */
#include "node/app/node_internal.h"
#include "node/app/repair_command.h"
#include "node/archive/backup/backup.h"
#include "node/archive/backup/coordinator.h"
#include "node/archive/catalog/catalog.h"
#include "node/archive/restore/restore.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/recovery/recovery.h"
#include "node/cluster/role.h"
#include "node/consensus/image.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "node/service/name_gate.h"
#include "proto/crc32c.h"
#include "proto/kafka/migration.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { INTERVAL_MS = 500, SETTLE_MS = 6 * INTERVAL_MS, PATIENCE_MS = 120000, PARTITIONS = 3, RECORDS = 20 };
static const uint64_t ms = 1000000;

static struct sim_bucket *store;
static struct local_nodes primary, host, other;
static uint8_t topic_id[16];
static uint64_t seed;
static enum start_role start_as;
static char message[sizeof((struct client *)0)->message];

/* ---- clusters ---- */

static void run_ms(struct local_nodes *c, uint64_t duration_ms)
{
    sim_run_for(c->sim, duration_ms * ms);
}

static void attach(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        local_nodes_stop_node(c, i, false);
        assert_int_equal(env_dir_sync(local_nodes_env(c, i), "/"), 0);
        sim_bucket_attach(store, c->hosts[i]);
        sim_bucket_configure(&c->configs[i].archive);
        c->configs[i].archive.interval_ms = INTERVAL_MS;
        c->configs[i].archive.start_as = start_as;
        local_nodes_start_node(c, i);
    }
    run_ms(c, SETTLE_MS);
}

static void open_cluster(struct local_nodes *c, unsigned count)
{
    local_nodes_start_simulated(c, ++seed, count);
    attach(c);
}

static void close_cluster(struct local_nodes *c)
{
    if (c->sim != NULL)
        local_nodes_close(c);
    c->sim = NULL;
}

static void start_again(struct local_nodes *c, unsigned index)
{
    if (sim_host_env(c->hosts[index]) == NULL)
        sim_host_restart(c->hosts[index]);
    c->env = local_nodes_env(c, 0);
    local_nodes_start_node(c, index);
}

static bool is_serving(const struct node *n)
{
    return n != NULL && !n->stopping && cluster_metadata_loaded(n->cluster);
}

static unsigned first_node(const struct local_nodes *c)
{
    unsigned i = 0;
    while (c->nodes[i] == NULL)
        i++;
    return i;
}

static struct restore_status status_of(struct local_nodes *c)
{
    struct restore_status status = {0};
    struct node *n = c->nodes[first_node(c)];
    if (is_serving(n))
        restore_status(n->service.restore, &status);
    return status;
}

static int call(struct local_nodes *c, const char *operation, const char *arguments)
{
    struct client client;
    local_nodes_connect(c, first_node(c), &client);
    int error = client_run(&client, NULL, operation, "%s", arguments);
    memcpy(message, client.message, sizeof message);
    client_close(&client);
    return error;
}

static void succeed(struct local_nodes *c, const char *operation, const char *arguments)
{
    if (call(c, operation, arguments) != 0)
        fail_msg("%s: %s", operation, message);
}

static int restore_at(int64_t at_ms)
{
    char arguments[64];
    snprintf(arguments, sizeof arguments, "{'at_ms': %lld}", (long long)at_ms);
    return call(&host, "startRestore", arguments);
}

static bool has_switched(const struct node *n)
{
    return n != NULL && n->staging.completed.id != 0;
}

/* Fails if a node that has switched has a link with one that has not, in either direction. */
static bool check_links(void *data)
{
    const struct local_nodes *c = data;
    for (unsigned i = 0; i < c->count; i++)
        for (unsigned j = 0; j < c->count; j++) {
            const struct node *a = c->nodes[i], *b = c->nodes[j];
            if (a != NULL && b != NULL && a->rpc != NULL && b->rpc != NULL && !a->stopping && !b->stopping &&
                has_switched(a) != has_switched(b) && rpc_peer_is_up(a->rpc, j + 1))
                assert_int_not_equal(rpc_peer_session(a->rpc, j + 1), rpc_session(b->rpc));
        }
    return false;
}

static bool have_all_switched(void *data)
{
    const struct local_nodes *c = data;
    check_links(data);
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i] != NULL && (!has_switched(c->nodes[i]) || !is_serving(c->nodes[i])))
            return false;
    return true;
}

static void await_switch(struct local_nodes *c)
{
    if (!sim_run_until(c->sim, PATIENCE_MS * ms, have_all_switched, c))
        fail_msg("phase %d: %s", status_of(c).phase, status_of(c).obstacle);
    assert_int_equal(status_of(c).phase, RESTORE_DONE);
    run_ms(c, 3 * SETTLE_MS); /* Leaderships return to the restarted nodes meanwhile. */
}

static void await_phase(struct local_nodes *c, enum restore_phase phase)
{
    for (unsigned waited_ms = 0; status_of(c).phase != phase; waited_ms += 10) {
        assert_true(waited_ms < PATIENCE_MS);
        run_ms(c, 10);
    }
}

/* ---- records ---- */

/* Returns the partition's skipped offsets. The other helpers take offsets that do not count them. */
static const struct offset_set *connect_to_leader(struct local_nodes *c, uint32_t partition,
                                                  struct client *client)
{
    local_nodes_connect(c, first_node(c), client);
    uint32_t leader = find_leader(client, "t", partition, 0);
    client_close(client);
    local_nodes_connect(c, leader - 1, client);
    const struct node *node = c->nodes[leader - 1];
    uint64_t id = metadata_topic(cluster_metadata(node->cluster), "t")->partitions[partition].raft_group_id;
    return partition_skips(broker_partition(node->broker, id));
}

/* Appends a batch to each partition. Returns the first error. */
static int append(struct local_nodes *c, const char *prefix, int64_t expected_offset)
{
    int error = 0;
    for (uint32_t i = 0; error == 0 && i < PARTITIONS; i++) {
        struct client client;
        int64_t offset;
        const struct offset_set *skips = connect_to_leader(c, i, &client);
        if ((error = produce(&client, topic_id, i, prefix, RECORDS, -1, &offset)) == 0)
            assert_int_equal(offset, skips_move(skips, 0, expected_offset));
        client_close(&client);
    }
    return error;
}

/* Checks that each partition ends with the batch at this offset, and accepts the next one. */
static void expect_last_batch(struct local_nodes *c, const char *prefix, int64_t offset)
{
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        struct client client;
        const struct offset_set *skips = connect_to_leader(c, i, &client);
        assert_int_equal(read_back(&client, topic_id, i, skips_move(skips, 0, offset), prefix), RECORDS);
        assert_int_equal(skips->runs == 0, status_of(c).is_final);
        client_close(&client);
    }
    assert_int_equal(append(c, "next", offset + RECORDS), 0);
}

static void archive_batch(const char *prefix, int64_t offset)
{
    assert_int_equal(append(&primary, prefix, offset), 0);
    run_ms(&primary, SETTLE_MS);
}

static void keep_newest(void *data, const char *name, const void *bytes, size_t size)
{
    (void)bytes;
    (void)size;
    if (strncmp(name, data, strlen(ARCHIVE_DATA)) == 0)
        snprintf(data, BUCKET_NAME_SIZE, "%s", name);
}

static const char *newest_object(const char *folder, char name[BUCKET_NAME_SIZE])
{
    strcpy(name, folder);
    sim_bucket_each(store, keep_newest, name);
    return name;
}

static int set_up(void **state)
{
    struct client client;
    (void)state;
    seed = unit_seed();
    start_as = START_AS_PRIMARY;
    store = sim_bucket_create();
    open_cluster(&primary, 3);
    local_nodes_connect(&primary, 0, &client);
    create_topic(&client, "t", PARTITIONS, 3, topic_id);
    client_close(&client);
    archive_batch("first", 0);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    close_cluster(&primary);
    close_cluster(&host);
    close_cluster(&other);
    sim_bucket_destroy(store);
    return 0;
}

/* ---- copies of the disks ---- */

/* Starts `other` from a snapshot of `c`. */
static void open_copy(const struct local_nodes *c)
{
    local_nodes_start_simulated(&other, ++seed, c->count);
    for (unsigned i = 0; i < c->count; i++)
        local_nodes_kill_node(&other, i);
    sim_run_for(other.sim, sim_now_ns(c->sim));
    for (unsigned i = 0; i < c->count; i++) {
        sim_disk_copy(other.hosts[i], c->hosts[i]);
        sim_bucket_attach(store, other.hosts[i]);
        other.configs[i] = c->configs[i];
        start_again(&other, i);
    }
}

static void test_standby_follows_copy_that_takes_over_and_supersedes_loser(void **state)
{
    (void)state;
    open_cluster(&host, 1);
    succeed(&host, "startStandby", "{}");
    open_copy(&primary);
    archive_batch("original", RECORDS);
    run_ms(&host, SETTLE_MS);
    run_ms(&other, 3 * SETTLE_MS);
    assert_int_equal(append(&other, "copy", RECORDS), 0);
    succeed(&other, "takeOverBackup", "{}");
    run_ms(&other, SETTLE_MS);
    run_ms(&primary, SETTLE_MS);
    assert_true(backup_has_conflict(primary.nodes[0]->service.backup));
    succeed(&host, "promoteStandby", "{'ignore_claim': true}");
    await_switch(&host);
    struct client client;
    const struct offset_set *skips = connect_to_leader(&host, 0, &client);
    assert_int_equal(read_back(&client, topic_id, 0, skips_move(skips, 0, RECORDS), "copy"), RECORDS);
    client_close(&client);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(append(&primary, "late", 0), ERR_NOT_PRIMARY);
}

static void test_copy_of_standby_does_not_repeat_its_promotion(void **state)
{
    (void)state;
    open_cluster(&host, 1);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    open_copy(&host);
    await_switch(&host);
    run_ms(&other, 3 * SETTLE_MS);
    assert_int_equal(status_of(&other).phase, RESTORE_FOLLOWING);
}

/* ---- what clients keep across a loss ---- */

enum { COUNTERS = 11, LOST_VALUES = 100, BETWEEN_LOSSES_MS = 600000 };
struct counters {
    struct {
        const char *name;
        int64_t value;
    } of[COUNTERS];
};

static struct partition *leader_of(const struct local_nodes *c, const struct topic_meta *topic)
{
    for (unsigned i = 0; i < c->count; i++) {
        const uint64_t id = topic->partitions[0].raft_group_id;
        const struct node *n = c->nodes[i];
        const struct raft_group *g = n != NULL ? consensus_running_group(n->consensus, id) : NULL;
        if (g != NULL && raft_group_is_ready_leader(g))
            return broker_partition(n->broker, id);
    }
    fail_msg("%s has no leader", topic->name);
    return NULL;
}

static struct counters read_counters(struct local_nodes *c)
{
    (void)call(c, "createTopic", "{'name': 'new', 'partitions': 1}"); /* A standby may have received them. */
    (void)call(c, "putQueue", "{'queue': 'new'}");
    succeed(c, "alterTopic", "{'topic': 'migrated', 'settings': {'" MIGRATION_SETTING "': 'false'}}");
    run_ms(c, 2 * SETTLE_MS);
    const struct metadata *m = cluster_metadata(c->nodes[0]->cluster);
    const struct queue_meta *queue = metadata_queue(m, VHOST_DEFAULT, "new");
    const struct topic_meta *t = metadata_topic(m, "t");
    return (struct counters){{
        {"offset", partition_high_watermark(leader_of(c, t))},
        {"floor for an unflagged leader", t->offset_floor},
        {"offset of a new topic", partition_high_watermark(leader_of(c, metadata_topic(m, "new")))},
        {"offset after a cutover", partition_high_watermark(leader_of(c, metadata_topic(m, "migrated")))},
        {"sequence number", partition_high_watermark(leader_of(c, metadata_topic_by_id(m, queue->topic_id)))},
        {"leader epoch", (int64_t)raft_group_term(consensus_running_group(c->nodes[0]->consensus,
                                                                          t->partitions[0].raft_group_id))},
        {"producer id", metadata_next_producer_id(m)},
        {"schema id", m->schemas.last_id},
        {"queue id", (int64_t)metadata_last_queue_id(m)},
        {"metadata version", (int64_t)metadata_version(m)},
        {"history of receipts and group members", metadata_restored_producer_id(m)},
    }};
}

/* Each event starts the stopped nodes of `host`, which then continue from the state of `primary`. */
static void start_host(void)
{
    for (unsigned i = 0; i < host.count; i++)
        start_again(&host, i);
}

static void copy_disks(unsigned count, bool has_archive, enum repair_command command)
{
    for (unsigned i = 0; i < host.count; i++) {
        const struct node_config own = host.configs[i];
        host.configs[i] = primary.configs[i];
        if (!has_archive)
            host.configs[i].archive = own.archive;
        sim_bucket_attach(store, host.hosts[i]);
        if (i < count)
            sim_disk_copy(host.hosts[i], primary.hosts[i]);
        else
            sim_disk_wipe(host.hosts[i]);
        struct env *env = sim_host_restart(host.hosts[i]);
        if (i >= count)
            assert_int_equal(env_dir_create(env, primary.directory), 0);
        else if (command != REPAIR_NONE)
            assert_int_equal(repair_command_run(env, &host.configs[i], command, message, sizeof message), 0);
    }
}

static void lose_by_restore(void)
{
    start_host();
    attach(&host);
    assert_int_equal(restore_at(cluster_time_ms(primary.nodes[0]->cluster)), 0);
    await_switch(&host);
}

static void lose_by_promotion(void)
{
    start_host();
    attach(&host);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{'ignore_claim': true}"); /* The rollback has left one. */
    await_switch(&host);
}

static void lose_by_rollback(void)
{
    copy_disks(host.count, true, REPAIR_NONE);
    start_host();
}

static void lose_by_accepted_copy(void)
{
    copy_disks(host.count, false, REPAIR_ACCEPT_COPY);
    start_host();
}

static void lose_by_forced_recovery(void)
{
    copy_disks(1, false, REPAIR_FORCE_RECOVER);
    start_host();
}

static void on_recovered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

static void lose_by_takeover(void)
{
    struct cluster_op op = {.timeout_ms = PATIENCE_MS / 4};
    struct recovery_report report = {0};
    copy_disks(1, false, REPAIR_NONE);
    start_again(&host, 0);
    run_ms(&host, 3 * SETTLE_MS);
    cluster_recover(host.nodes[0]->cluster, &op, (uint32_t[]){2, 3}, 2, &report, on_recovered);
    run_ms(&host, PATIENCE_MS / 3);
    recovery_report_clear(&report);
}

/* Each event loses what the one before it has issued, including the record of that loss. */
static void test_no_loss_repeats_a_value_that_clients_keep(void **state)
{
    static const struct {
        const char *name;
        void (*lose)(void);
    } events[] = {{"rollback", lose_by_rollback},
                  {"restore", lose_by_restore},
                  {"second restore", lose_by_restore},
                  {"accepted copy", lose_by_accepted_copy},
                  {"forced recovery", lose_by_forced_recovery},
                  {"takeover", lose_by_takeover},
                  {"promotion", lose_by_promotion}};
    unsigned repeated = 0;
    (void)state;
    succeed(&primary, "createTopic",
            "{'name': 'migrated', 'partitions': 1, 'settings': {'" MIGRATION_SETTING "': 'true'}}");
    run_ms(&primary, SETTLE_MS);
    open_copy(&primary);
    run_ms(&other, 3 * SETTLE_MS);
    struct counters lost = read_counters(&other);
    for (size_t e = 0; e < sizeof events / sizeof *events; e++) {
        local_nodes_start_simulated(&host, ++seed, primary.count);
        for (unsigned i = 0; i < host.count; i++)
            local_nodes_kill_node(&host, i);
        run_ms(&host, (e + 1) * BETWEEN_LOSSES_MS);
        events[e].lose();
        run_ms(&host, 5 * SETTLE_MS);
        const struct counters next = read_counters(&host);
        for (size_t i = 0; i < COUNTERS; i++)
            if (next.of[i].value < lost.of[i].value + LOST_VALUES) {
                print_error("%s: %s is %lld after %lld\n", events[e].name, next.of[i].name,
                            (long long)next.of[i].value, (long long)lost.of[i].value);
                repeated++;
            }
        lost = next;
        close_cluster(&host);
    }
    assert_int_equal(repeated, 0);
}

static void accept_copy(unsigned node)
{
    local_nodes_kill_node(&primary, node);
    run_ms(&primary, SETTLE_MS);
    struct env *env = sim_host_restart(primary.hosts[node]);
    assert_int_equal(
        repair_command_run(env, &primary.configs[node], REPAIR_ACCEPT_COPY, message, sizeof message), 0);
    start_again(&primary, node);
    run_ms(&primary, 5 * SETTLE_MS);
    assert_false(cluster_is_checking_role(primary.nodes[node]->cluster));
}

static void test_accepted_copy_is_a_loss_only_if_a_log_depends_on_it(void **state)
{
    (void)state;
    for (unsigned node = 0; node < primary.count; node++)
        accept_copy(node);
    succeed(&primary, "createTopic", "{'name': 'lone', 'partitions': 1, 'replicas': 1}");
    run_ms(&primary, SETTLE_MS);
    const struct metadata *m = cluster_metadata(primary.nodes[0]->cluster);
    assert_int_equal(metadata_restored_producer_id(m), 0);
    assert_int_equal(partition_skips(leader_of(&primary, metadata_topic(m, "t")))->offsets, 0);

    accept_copy(metadata_topic(m, "lone")->partitions[0].replicas[0] - 1);
    assert_true(cluster_restored_producer_id(primary.nodes[0]->cluster) > 0);
}

/* ---- restores ---- */

static void disturb(struct local_nodes *c)
{
    unsigned index = (unsigned)sim_random(c->sim, c->count);
    uint64_t kind = sim_random(c->sim, 4);
    if (kind == 0) {
        local_nodes_stop_node(c, index, true);
    } else if (kind == 1) {
        local_nodes_kill_node(c, index);
    } else if (kind == 2) {
        sim_host_crash(c->hosts[index]);
        c->nodes[index] = NULL;
    } else {
        sim_crash_all(c->sim);
        memset(c->nodes, 0, sizeof c->nodes);
    }
    sim_run_until(c->sim, sim_random(c->sim, 500) * ms, check_links, c);
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i] == NULL)
            start_again(c, i);
}

struct watch {
    struct local_nodes *cluster;
    uint64_t syncs; /* The total at which the wait ends. */
};

static uint64_t count_syncs(const struct local_nodes *c)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < c->count; i++)
        count += sim_disk_sync_count(c->hosts[i]);
    return count;
}

static bool has_synced(void *data)
{
    struct watch *w = data;
    return have_all_switched(w->cluster) || count_syncs(w->cluster) >= w->syncs;
}

static bool has_unswitched_node(const struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++)
        if (!has_switched(c->nodes[i]))
            return true;
    return false;
}

/* Each step that matters ends with a sync. */
static void disturb_until_switched(struct local_nodes *c)
{
    for (unsigned i = 0; i < 8 && has_unswitched_node(c); i++) {
        struct watch watch = {c, count_syncs(c) + sim_random(c->sim, 40 + 40 * c->count)};
        sim_run_until(c->sim, PATIENCE_MS * ms, has_synced, &watch);
        disturb(c);
    }
    await_switch(c);
}

static void test_restore_into_any_size_survives_crashes(void **state)
{
    (void)state;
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

static void test_restore_needs_empty_cluster_with_all_nodes(void **state)
{
    (void)state;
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

static void test_outage_only_delays_and_cancel_deletes_downloads(void **state)
{
    (void)state;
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

static void test_missing_object_stops_restore_and_earlier_restore_point_reuses_downloads(void **state)
{
    char name[BUCKET_NAME_SIZE];
    struct client client;
    (void)state;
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

struct sized_object {
    char name[BUCKET_NAME_SIZE];
    size_t size;
};

static void keep_largest(void *data, const char *name, const void *bytes, size_t size)
{
    struct sized_object *largest = data;
    (void)bytes;
    if (size > largest->size) {
        largest->size = size;
        snprintf(largest->name, sizeof largest->name, "%s", name);
    }
}

static void write_bulk_records(void)
{
    struct client client;
    connect_to_leader(&primary, 0, &client);
    assert_int_equal(produce(&client, topic_id, 0, "bulk", 20000, -1, NULL), 0);
    client_close(&client);
}

/* Only t/0 needs the damaged bytes. */
static void damage_bulk_records(bool loses)
{
    struct sized_object largest = {0};
    write_bulk_records();
    if (!loses) /* After the restart, all partitions of one leader share an object. */
        succeed(&primary, "restartBackup", "{}");
    run_ms(&primary, SETTLE_MS);
    sim_bucket_each(store, keep_largest, &largest);
    assert_true(loses ? sim_bucket_lose(store, largest.name)
                      : sim_bucket_corrupt(store, largest.name, largest.size / 2));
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

static void test_restore_leaves_out_only_partition_with_corrupt_bytes(void **state)
{
    (void)state;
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

static void test_stuck_promotion_leaves_out_damaged_partition_and_continues_backup(void **state)
{
    (void)state;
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

static void test_corrupt_newest_cut_leaves_earlier_restore_point_restorable(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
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

static void test_node_without_majority_learns_of_switch_from_peer(void **state)
{
    (void)state;
    unsigned first = switch_one_node();
    start_again(&host, (first + 1) % 3);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    start_again(&host, (first + 2) % 3);
    await_switch(&host);
    expect_last_batch(&host, "next", RECORDS);
}

static void test_node_with_replaced_disk_joins_after_switch(void **state)
{
    char path[64];
    (void)state;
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

static void test_stop_during_switch_completes_at_next_start(void **state)
{
    (void)state;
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
    char text[256];
    (void)staging_open(host.env, "/nodes/1", *(struct rpc_restore *)order, &staging, text, sizeof text);
}

static void test_power_loss_while_files_move_completes_at_next_start(void **state)
{
    (void)state;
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

static void test_failed_restart_is_fatal_and_next_start_completes(void **state)
{
    int fatal = 0;
    (void)state;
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

static void test_users_of_host_that_change_meanwhile_survive(void **state)
{
    static const char *const users[] = {"ann", "bob", NULL};
    (void)state;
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

/* ---- standbys ---- */

static void open_standby(struct local_nodes *c, unsigned count)
{
    open_cluster(c, count);
    succeed(c, "startStandby", "{}");
    run_ms(c, SETTLE_MS);
}

static void test_standby_lag_is_low_while_idle_and_grows_with_missing_object(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
    open_standby(&host, 3);
    run_ms(&host, 20000);
    assert_in_range(status_of(&host).lag_ms, 0, 2 * INTERVAL_MS);
    int64_t restore_point_ms = status_of(&host).restore_point_ms;

    archive_batch("second", RECORDS);
    struct sim_bucket *replica = sim_bucket_clone(store);
    assert_true(sim_bucket_lose(replica, newest_object(ARCHIVE_DATA, name)));
    sim_bucket_attach(replica, host.hosts[1]);
    run_ms(&host, 40000);
    assert_int_equal(status_of(&host).restore_point_ms, restore_point_ms);
    assert_true(local_nodes_metric(&host, 0, "flotilla_standby_lag_seconds") >= 40);
    assert_true(status_of(&host).is_stuck);
    assert_non_null(strstr(status_of(&host).obstacle, name));

    sim_bucket_attach(store, host.hosts[1]);
    run_ms(&host, 10000);
    assert_true(status_of(&host).restore_point_ms > restore_point_ms);
    assert_string_equal(status_of(&host).obstacle, "");

    assert_int_equal(restore_at(restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    close_cluster(&host);
    sim_bucket_destroy(replica);
}

static bool has_newer_cut(void *known)
{
    char name[BUCKET_NAME_SIZE];
    return strcmp(newest_object(ARCHIVE_CUTS, name), known) != 0;
}

static void test_planned_switchover_loses_nothing_and_continues_archive(void **state)
{
    (void)state;
    open_standby(&host, 3);
    succeed(&host, "promoteStandby", "{'planned': true}");
    await_phase(&host, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&host).promotion_failure, "not demoted"));

    succeed(&primary, "demotePrimary", "{}");
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "cancelDemotion", "{}");
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(append(&primary, "second", RECORDS), 0);
    succeed(&primary, "demotePrimary", "{}");
    assert_false(status_of(&primary).is_final);
    run_ms(&primary, SETTLE_MS);
    assert_true(status_of(&primary).is_final);

    /* The controller dies after it has taken over the archive, and before it can record that. */
    char name[BUCKET_NAME_SIZE];
    newest_object(ARCHIVE_CUTS, name);
    succeed(&host, "promoteStandby", "{'planned': true}");
    assert_true(sim_run_until(host.sim, PATIENCE_MS * ms, has_newer_cut, name));
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    unsigned controller = cluster_controller(host.nodes[0]->cluster) - 1;
    local_nodes_kill_node(&host, controller);
    run_ms(&host, SETTLE_MS);
    start_again(&host, controller);
    disturb_until_switched(&host);
    assert_true(status_of(&host).is_final);
    assert_false(status_of(&host).is_paused);
    expect_last_batch(&host, "second", RECORDS);
    (void)call(&primary, "cancelDemotion", "{}");
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);

    run_ms(&host, SETTLE_MS);
    open_standby(&other, 1);
    succeed(&other, "promoteStandby", "{}");
    await_switch(&other);
    assert_false(status_of(&other).is_final);
    expect_last_batch(&other, "next", 2 * RECORDS);
}

static void test_promotion_wins_against_living_primary(void **state)
{
    int64_t offset = RECORDS;
    (void)state;
    open_standby(&host, 2);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = 10 * ms,
                                                            .latency_max_ns = 100 * ms,
                                                            .errors = 50000,
                                                            .lost_responses = 20000});
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    for (unsigned waited_ms = 0; status_of(&primary).role == ROLE_PRIMARY; waited_ms += 250) {
        assert_true(waited_ms < 3 * PATIENCE_MS);
        offset += append(&primary, "more", offset) == 0 ? RECORDS : 0;
        run_ms(&primary, 250);
        run_ms(&host, 250);
    }
    assert_int_equal(status_of(&primary).role, ROLE_SUPERSEDED);
    await_switch(&host);
    assert_false(status_of(&host).is_final);
}

/* Only stale cuts have the batch "second". */
static void archive_later_state(void)
{
    struct client client;
    uint8_t id[16];
    local_nodes_connect(&primary, 0, &client);
    create_topic(&client, "scratch", 3, 1, id);
    client_close(&client);
    run_ms(&primary, SETTLE_MS);
    local_nodes_kill_node(&primary, 2);
    run_ms(&primary, 2 * SETTLE_MS);
    archive_batch("second", RECORDS);
}

static void test_promotion_stops_for_later_state_that_appears_meanwhile(void **state)
{
    (void)state;
    open_standby(&host, 3);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true});
    succeed(&host, "promoteStandby", "{}");
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    archive_later_state();
    await_phase(&host, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&host).promotion_failure, "scratch/"));
    succeed(&host, "promoteStandby", "{'allow_stale': true}");
    await_switch(&host);
    assert_int_equal(status_of(&host).stale_groups, 1);
    expect_last_batch(&host, "second", RECORDS);
    assert_true(backup_is_current(host.nodes[0]->service.backup));
}

static void test_standby_follows_later_state_and_discards_it_only_on_request(void **state)
{
    (void)state;
    archive_later_state();
    open_standby(&host, 2);
    assert_int_equal(status_of(&host).stale_groups, 1);
    assert_int_equal(call(&host, "promoteStandby", "{}"), ERR_CONFLICT);
    succeed(&host, "promoteStandby", "{'allow_stale': true, 'dry_run': true}");
    assert_int_equal(status_of(&host).phase, RESTORE_FOLLOWING);
    succeed(&host, "promoteStandby", "{'discard_later': true}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

static void test_restore_needs_choice_if_archive_has_later_state(void **state)
{
    (void)state;
    archive_later_state();
    open_cluster(&host, 1);
    assert_int_equal(call(&host, "startRestore", "{}"), ERR_CONFLICT);
    assert_int_equal(call(&host, "startRestore", "{'allow_stale': true, 'discard_later': true}"),
                     ERR_INVALID_ARGUMENT);
    succeed(&host, "startRestore", "{'allow_stale': true}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
    open_cluster(&other, 1);
    succeed(&other, "startRestore", "{'discard_later': true}");
    await_switch(&other);
    expect_last_batch(&other, "first", 0);
}

static void test_standby_that_loses_race_follows_winner(void **state)
{
    (void)state;
    open_standby(&host, 1);
    open_standby(&other, 1);
    sim_bucket_attach(NULL, other.hosts[0]);
    succeed(&other, "promoteStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
    run_ms(&host, SETTLE_MS);

    sim_bucket_attach(store, other.hosts[0]);
    await_phase(&other, RESTORE_FOLLOWING);
    assert_non_null(strstr(status_of(&other).promotion_failure, "another standby"));
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).role, ROLE_PRIMARY);
    succeed(&other, "promoteStandby", "{}");
    await_switch(&other);
    expect_last_batch(&other, "next", RECORDS);
}

static void test_promotion_with_dead_node_waits_for_its_removal(void **state)
{
    (void)state;
    open_standby(&host, 3);
    local_nodes_kill_node(&host, 2);
    run_ms(&host, 20000);
    succeed(&host, "promoteStandby", "{}");
    run_ms(&host, SETTLE_MS);
    assert_non_null(strstr(status_of(&host).obstacle, "cluster remove 3 --dead"));
    archive_batch("second", RECORDS);
    succeed(&host, "removeDeadNode", "{'node': 3}");
    await_switch(&host);
    expect_last_batch(&host, "second", RECORDS);
}

/* The pass that follows a refusal begins before the refusal is stored. */
static void test_refused_promotion_does_not_supersede_primary_later(void **state)
{
    (void)state;
    open_standby(&host, 1);
    sim_bucket_set_faults(store,
                          (struct sim_bucket_faults){.latency_min_ns = 400 * ms, .latency_max_ns = 400 * ms});
    succeed(&host, "promoteStandby", "{'planned': true}");
    await_phase(&host, RESTORE_FOLLOWING);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    succeed(&primary, "demotePrimary", "{}");
    run_ms(&primary, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(status_of(&primary).role, ROLE_DEMOTED);
}

/* Lets a new cluster write to the same URL. Its logs have the ids, indexes and terms of the old ones. */
static void replace_archive(const char *prefix)
{
    struct client client;
    struct sim_bucket *old = store;
    close_cluster(&primary);
    store = sim_bucket_create();
    sim_bucket_attach(store, host.hosts[0]);
    sim_bucket_destroy(old);
    open_cluster(&primary, 3);
    local_nodes_connect(&primary, 0, &client);
    create_topic(&client, "t", PARTITIONS, 3, topic_id);
    client_close(&client);
    archive_batch(prefix, 0);
    for (unsigned i = 0; i < 2; i++) { /* These add cuts. */
        succeed(&primary, i == 0 ? "putQueue" : "deleteQueue", "{'queue': 'q'}");
        run_ms(&primary, SETTLE_MS);
    }
}

static void test_standby_does_not_mix_archives_of_two_clusters(void **state)
{
    (void)state;
    open_standby(&host, 1);
    replace_archive("other");
    run_ms(&host, SETTLE_MS);
    succeed(&host, "promoteStandby", "{}");
    run_ms(&host, 3 * SETTLE_MS);
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    assert_non_null(strstr(status_of(&host).obstacle, "another cluster"));
    assert_int_equal(restore_at(backup_status(primary.nodes[0]->service.backup)->restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "other", 0);
}

/* ---- what a standby keeps ---- */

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

static void test_standby_keeps_last_copy_while_backup_starts_over(void **state)
{
    (void)state;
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

static void test_standby_keeps_leaderless_partition_that_archive_drops(void **state)
{
    (void)state;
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

static void test_standby_keeps_later_state_if_restore_point_is_unreadable(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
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

static void test_standby_keeps_data_and_primary_if_copy_has_written_first(void **state)
{
    (void)state;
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
static void test_standby_keeps_replicas_that_one_node_cannot_download(void **state)
{
    char name[BUCKET_NAME_SIZE];
    (void)state;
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

static void test_object_with_unknown_key_is_not_left_out(void **state)
{
    struct sized_object largest = {0};
    (void)state;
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

static void test_standby_keeps_partition_whose_newest_object_is_missing(void **state)
{
    (void)state;
    open_standby(&host, 2);
    int64_t restore_point_ms = status_of(&host).restore_point_ms;
    damage_bulk_records(true);
    expect_refused_promotion("{'skip_damaged': true}", "t/0");
    assert_int_equal(status_of(&host).restore_point_ms, restore_point_ms);
    assert_int_equal(restore_at(restore_point_ms), 0);
    await_switch(&host);
    expect_last_batch(&host, "first", 0);
}

/* ---- starts ---- */

enum { CHECK_MS = 5000 };

static void set_bucket(bool is_down, uint64_t latency_ms)
{
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = latency_ms * ms,
                                                            .latency_max_ns = latency_ms * ms,
                                                            .is_down = is_down});
}

static void kill_nodes(struct local_nodes *c, unsigned first)
{
    for (unsigned i = first; i < c->count; i++)
        local_nodes_kill_node(c, i);
}

static void start_nodes(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i] == NULL)
            start_again(c, i);
}

static void restart(struct local_nodes *c)
{
    kill_nodes(c, 0);
    start_nodes(c);
}

static bool has_active_node(void *data)
{
    const struct local_nodes *c = data;
    for (unsigned i = 0; i < c->count; i++)
        if (cluster_is_active(c->nodes[i]->cluster))
            return true;
    return false;
}

/* Checks after each event that no node would accept a write. */
static void expect_closed(struct local_nodes *c, enum cluster_role role)
{
    assert_false(sim_run_until(c->sim, 4 * CHECK_MS * ms, has_active_node, c));
    assert_int_equal(status_of(c).role, role);
    assert_int_equal(call(c, "createTopic", "{'name': 'stray'}"), ERR_NOT_PRIMARY);
    assert_int_equal(call(c, "putQueue", "{'queue': 'stray'}"), ERR_NOT_PRIMARY);
}

static void open_known_standby(void)
{
    open_standby(&host, 1);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).registration, REGISTRATION_UNCONFIRMED);
    run_ms(&primary, SETTLE_MS);
    run_ms(&host, SETTLE_MS);
    assert_int_equal(status_of(&host).registration, REGISTRATION_CONFIRMED);
}

static void promote_host(void)
{
    succeed(&host, "promoteStandby", "{}");
    await_switch(&host);
}

/* The primary dies before it sees the registration, and its cuts fill several pages of a listing. */
static void test_restart_after_promotion_with_slow_bucket_accepts_nothing(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 110; i++) {
        succeed(&primary, i % 2 == 0 ? "putExchange" : "deleteExchange",
                i % 2 == 0 ? "{'exchange': 'e', 'type': 'fanout'}" : "{'exchange': 'e'}");
        run_ms(&primary, INTERVAL_MS);
    }
    open_standby(&host, 1);
    promote_host();
    set_bucket(false, 2000);
    restart(&primary);
    expect_closed(&primary, ROLE_SUPERSEDED);
    assert_int_equal(call(&primary, "acceptWrites", "{}"), ERR_CONFLICT);
}

static void test_restart_in_outage_without_standby_only_delays_requests(void **state)
{
    (void)state;
    succeed(&primary, "putQueue", "{'queue': 'q'}");
    set_bucket(true, 0);
    static const char *const requests[][2] = {{"publishToQueue", "{'queue': 'q', 'value': 'v'}"},
                                              {"receiveMessages", "{'queue': 'q'}"},
                                              {"createTopic", "{'name': 'u'}"}};
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        restart(&primary);
        assert_false(sim_run_until(primary.sim, (CHECK_MS - 1000) * ms, has_active_node, &primary));
        succeed(&primary, requests[i][0], requests[i][1]);
        assert_true(has_active_node(&primary));
    }
}

static void expect_current_names(struct name_wait *wait, int status)
{
    (void)wait;
    assert_int_equal(status, 0);
}

/* NATS would report to its publishers that the node has no majority. */
static void test_node_that_reads_archive_does_not_count_as_cut_off(void **state)
{
    static struct name_wait wait;
    (void)state;
    set_bucket(true, 0);
    restart(&primary);
    while (!is_serving(primary.nodes[0]))
        run_ms(&primary, 10);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(
            names_await(&primary.nodes[0]->service, &wait, NAMES_PREFERRED, expect_current_names),
            NAMES_PENDING);
        run_ms(&primary, 1000);
    }
}

static void test_restart_in_outage_with_standby_waits_for_bucket_or_command(void **state)
{
    (void)state;
    open_known_standby();
    for (int64_t i = 1; i <= 2; i++) {
        set_bucket(true, 0);
        restart(&primary);
        expect_closed(&primary, ROLE_WAITING);
        assert_int_equal(append(&primary, "early", 0), ERR_NOT_PRIMARY);
        assert_true(local_nodes_metric(&primary, 0, "flotilla_backup_awaited") == 1);
        if (i == 1)
            succeed(&primary, "acceptWrites", "{}");
        else
            set_bucket(false, 0);
        run_ms(&primary, i == 1 ? INTERVAL_MS : BUCKET_PATIENCE_MS);
        assert_int_equal(append(&primary, "late", i * RECORDS), 0);
    }
}

static void test_rolling_restart_in_outage_with_standby_continues(void **state)
{
    (void)state;
    open_known_standby();
    set_bucket(true, 0);
    for (unsigned i = 0; i < primary.count; i++) {
        local_nodes_stop_node(&primary, i, true);
        start_again(&primary, i);
        run_ms(&primary, SETTLE_MS);
        assert_true(cluster_is_active(primary.nodes[i]->cluster));
    }
}

static bool is_first_node_closed(void *data)
{
    return !cluster_is_active(((struct local_nodes *)data)->nodes[0]->cluster);
}

static void test_node_without_controller_serves_until_bucket_shows_promotion(void **state)
{
    (void)state;
    open_known_standby();
    kill_nodes(&primary, 1);
    run_ms(&primary, CHECK_MS);
    assert_false(sim_run_until(primary.sim, 4 * CHECK_MS * ms, is_first_node_closed, &primary));
    promote_host();
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(cluster_role(primary.nodes[0]->cluster), ROLE_SUPERSEDED);
}

static void stall_primary(void)
{
    sim_freeze_all(primary.sim);
    run_ms(&primary, CHECK_MS);
    sim_thaw_all(primary.sim);
}

static void test_accepted_writes_outlast_stall_until_bucket_has_responded(void **state)
{
    (void)state;
    open_known_standby();
    set_bucket(true, 0);
    restart(&primary);
    expect_closed(&primary, ROLE_WAITING);
    succeed(&primary, "acceptWrites", "{}");
    run_ms(&primary, INTERVAL_MS);
    stall_primary();
    run_ms(&primary, 2 * CHECK_MS);
    assert_int_equal(append(&primary, "late", RECORDS), 0);
    set_bucket(false, 0);
    run_ms(&primary, BUCKET_PATIENCE_MS);
    set_bucket(true, 0);
    stall_primary();
    expect_closed(&primary, ROLE_WAITING);
}

static void test_node_that_has_seen_promotion_ignores_its_peers(void **state)
{
    (void)state;
    unsigned node = cluster_controller(primary.nodes[0]->cluster) % primary.count;
    open_known_standby();
    for (unsigned i = 0; i < primary.count; i++)
        sim_bucket_attach(i == node ? store : NULL, primary.hosts[i]);
    run_ms(&primary, INTERVAL_MS);
    promote_host();
    for (unsigned i = 0; i < 2; i++) {
        sim_host_freeze(primary.hosts[node]);
        run_ms(&primary, CHECK_MS);
        sim_host_thaw(primary.hosts[node]);
        run_ms(&primary, SETTLE_MS);
        assert_int_equal(cluster_role(primary.nodes[node]->cluster), ROLE_SUPERSEDED);
        set_bucket(true, 0);
    }
}

static void test_slow_download_of_cut_is_no_outage(void **state)
{
    (void)state;
    open_known_standby();
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.download_ns = (CHECK_MS + 2000) * ms});
    restart(&primary);
    for (unsigned waited_ms = 0; !has_active_node(&primary); waited_ms += 10) {
        assert_true(waited_ms < 3 * CHECK_MS);
        assert_int_equal(status_of(&primary).role, ROLE_PRIMARY);
        run_ms(&primary, 10);
    }
}

static void test_node_that_outlives_promotion_clears_no_peer(void **state)
{
    (void)state;
    kill_nodes(&primary, 1);
    open_standby(&host, 1);
    run_ms(&primary, SETTLE_MS);
    promote_host();
    set_bucket(true, 0);
    run_ms(&primary, SETTLE_MS);
    set_bucket(false, 500);
    start_nodes(&primary);
    expect_closed(&primary, ROLE_SUPERSEDED);
}

static void test_site_that_thaws_after_promotion_accepts_nothing(void **state)
{
    (void)state;
    open_known_standby();
    sim_freeze_all(primary.sim);
    run_ms(&primary, CHECK_MS);
    promote_host();
    sim_thaw_all(primary.sim);
    expect_closed(&primary, ROLE_SUPERSEDED);
}

static void test_new_cluster_with_foreign_archive_stays_empty_until_command(void **state)
{
    (void)state;
    open_cluster(&host, 3);
    expect_closed(&host, ROLE_UNASSIGNED);
    succeed(&host, "acceptWrites", "{}");
    restart(&host);
    run_ms(&host, SETTLE_MS);
    succeed(&host, "createTopic", "{'name': 'u'}");
}

static void test_start_as_standby_follows_after_outage_and_ends_with_promotion(void **state)
{
    (void)state;
    start_as = START_AS_STANDBY;
    set_bucket(true, 0);
    open_cluster(&host, 3);
    expect_closed(&host, ROLE_UNASSIGNED);
    set_bucket(false, 0);
    await_phase(&host, RESTORE_FOLLOWING);
    promote_host();
    succeed(&host, "deleteTopic", "{'topic': 't'}");
    restart(&host);
    run_ms(&host, SETTLE_MS);
    succeed(&host, "createTopic", "{'name': 'u'}");
    set_bucket(true, 0);
    restart(&host);
    expect_closed(&host, ROLE_WAITING);
}

static void test_start_as_claims_no_empty_archive(void **state)
{
    (void)state;
    close_cluster(&primary);
    sim_bucket_destroy(store);
    store = sim_bucket_create();
    for (start_as = START_AS_STANDBY; start_as <= START_AS_RESTORE; start_as++) {
        open_cluster(&host, 1);
        expect_closed(&host, ROLE_UNASSIGNED);
        assert_int_equal(sim_bucket_counts(store).puts, 0);
        close_cluster(&host);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(test_standby_follows_copy_that_takes_over_and_supersedes_loser),
        TEST(test_copy_of_standby_does_not_repeat_its_promotion),
        TEST(test_restore_into_any_size_survives_crashes),
        TEST(test_no_loss_repeats_a_value_that_clients_keep),
        TEST(test_accepted_copy_is_a_loss_only_if_a_log_depends_on_it),
        TEST(test_restore_needs_empty_cluster_with_all_nodes),
        TEST(test_outage_only_delays_and_cancel_deletes_downloads),
        TEST(test_missing_object_stops_restore_and_earlier_restore_point_reuses_downloads),
        TEST(test_restore_leaves_out_only_partition_with_corrupt_bytes),
        TEST(test_stuck_promotion_leaves_out_damaged_partition_and_continues_backup),
        TEST(test_corrupt_newest_cut_leaves_earlier_restore_point_restorable),
        TEST(test_node_without_majority_learns_of_switch_from_peer),
        TEST(test_node_with_replaced_disk_joins_after_switch),
        TEST(test_power_loss_while_files_move_completes_at_next_start),
        TEST(test_stop_during_switch_completes_at_next_start),
        TEST(test_failed_restart_is_fatal_and_next_start_completes),
        TEST(test_users_of_host_that_change_meanwhile_survive),
        TEST(test_restart_after_promotion_with_slow_bucket_accepts_nothing),
        TEST(test_restart_in_outage_without_standby_only_delays_requests),
        TEST(test_node_that_reads_archive_does_not_count_as_cut_off),
        TEST(test_restart_in_outage_with_standby_waits_for_bucket_or_command),
        TEST(test_rolling_restart_in_outage_with_standby_continues),
        TEST(test_node_without_controller_serves_until_bucket_shows_promotion),
        TEST(test_accepted_writes_outlast_stall_until_bucket_has_responded),
        TEST(test_node_that_has_seen_promotion_ignores_its_peers),
        TEST(test_slow_download_of_cut_is_no_outage),
        TEST(test_node_that_outlives_promotion_clears_no_peer),
        TEST(test_site_that_thaws_after_promotion_accepts_nothing),
        TEST(test_new_cluster_with_foreign_archive_stays_empty_until_command),
        TEST(test_start_as_standby_follows_after_outage_and_ends_with_promotion),
        TEST(test_start_as_claims_no_empty_archive),
        TEST(test_standby_lag_is_low_while_idle_and_grows_with_missing_object),
        TEST(test_planned_switchover_loses_nothing_and_continues_archive),
        TEST(test_promotion_wins_against_living_primary),
        TEST(test_promotion_stops_for_later_state_that_appears_meanwhile),
        TEST(test_standby_follows_later_state_and_discards_it_only_on_request),
        TEST(test_restore_needs_choice_if_archive_has_later_state),
        TEST(test_standby_that_loses_race_follows_winner),
        TEST(test_promotion_with_dead_node_waits_for_its_removal),
        TEST(test_refused_promotion_does_not_supersede_primary_later),
        TEST(test_standby_does_not_mix_archives_of_two_clusters),
        TEST(test_standby_keeps_last_copy_while_backup_starts_over),
        TEST(test_standby_keeps_leaderless_partition_that_archive_drops),
        TEST(test_standby_keeps_later_state_if_restore_point_is_unreadable),
        TEST(test_standby_keeps_data_and_primary_if_copy_has_written_first),
        TEST(test_standby_keeps_replicas_that_one_node_cannot_download),
        TEST(test_object_with_unknown_key_is_not_left_out),
        TEST(test_standby_keeps_partition_whose_newest_object_is_missing),
    };
    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
