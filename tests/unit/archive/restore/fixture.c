#include "tests/unit/archive/restore/fixture.h"
#include "node/archive/catalog/catalog.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"

struct sim_bucket *store;
struct local_nodes primary, host, other;
uint8_t topic_id[16];
uint64_t seed;
enum start_role start_as;
char message[sizeof((struct client *)0)->message];

void run_ms(struct local_nodes *c, uint64_t duration_ms)
{
    sim_run_for(c->sim, duration_ms * ms);
}

void attach(struct local_nodes *c)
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

void open_cluster(struct local_nodes *c, unsigned count)
{
    local_nodes_start_simulated(c, ++seed, count);
    attach(c);
}

void close_cluster(struct local_nodes *c)
{
    if (c->sim != NULL)
        local_nodes_close(c);
    c->sim = NULL;
}

void start_again(struct local_nodes *c, unsigned index)
{
    if (sim_host_env(c->hosts[index]) == NULL)
        sim_host_restart(c->hosts[index]);
    c->env = local_nodes_env(c, 0);
    local_nodes_start_node(c, index);
}

bool is_serving(const struct node *n)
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

struct restore_status status_of(struct local_nodes *c)
{
    struct restore_status status = {0};
    struct node *n = c->nodes[first_node(c)];
    if (is_serving(n))
        restore_status(n->service.restore, &status);
    return status;
}

int call(struct local_nodes *c, const char *operation, const char *arguments)
{
    struct client client;
    local_nodes_connect(c, first_node(c), &client);
    int error = client_run(&client, NULL, operation, "%s", arguments);
    memcpy(message, client.message, sizeof message);
    client_close(&client);
    return error;
}

void succeed(struct local_nodes *c, const char *operation, const char *arguments)
{
    if (call(c, operation, arguments) != 0)
        fail_msg("%s: %s", operation, message);
}

void accept_rollback(struct local_nodes *c)
{
    char arguments[64];
    const Flotilla__KnownLoss *loss;
    assert_int_equal(append(c, "rejected", 0), ERR_NOT_PRIMARY);
    assert_int_equal(known_losses_open(cluster_metadata(c->nodes[first_node(c)]->cluster), &loss), 1);
    snprintf(arguments, sizeof arguments, "{'id': %u, 'revision': %u}", (unsigned)loss->id, loss->revision);
    succeed(c, "acceptLoss", arguments);
    run_ms(c, SETTLE_MS);
}

int restore_at(int64_t at_ms)
{
    char arguments[64];
    snprintf(arguments, sizeof arguments, "{'at_ms': %lld}", (long long)at_ms);
    return call(&host, "startRestore", arguments);
}

bool has_switched(const struct node *n)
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

void await_switch(struct local_nodes *c)
{
    if (!sim_run_until(c->sim, PATIENCE_MS * ms, have_all_switched, c))
        fail_msg("phase %d: %s", status_of(c).phase, status_of(c).obstacle);
    assert_int_equal(status_of(c).phase, RESTORE_DONE);
    run_ms(c, 3 * SETTLE_MS); /* Leaderships return to the restarted nodes meanwhile. */
}

void await_phase(struct local_nodes *c, enum restore_phase phase)
{
    for (unsigned waited_ms = 0; status_of(c).phase != phase; waited_ms += 10) {
        assert_true(waited_ms < PATIENCE_MS);
        run_ms(c, 10);
    }
}

const struct offset_set *connect_to_leader(struct local_nodes *c, uint32_t partition, struct client *client)
{
    local_nodes_connect(c, first_node(c), client);
    uint32_t leader = find_leader(client, "t", partition, 0);
    client_close(client);
    local_nodes_connect(c, leader - 1, client);
    const struct node *node = c->nodes[leader - 1];
    uint64_t id = metadata_topic(cluster_metadata(node->cluster), "t")->partitions[partition].raft_group_id;
    return partition_skips(broker_partition(node->broker, id));
}

int append(struct local_nodes *c, const char *prefix, int64_t expected_offset)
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

void expect_last_batch(struct local_nodes *c, const char *prefix, int64_t offset)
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

void archive_batch(const char *prefix, int64_t offset)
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

const char *newest_object(const char *folder, char name[BUCKET_NAME_SIZE])
{
    strcpy(name, folder);
    sim_bucket_each(store, keep_newest, name);
    return name;
}

int set_up(void **)
{
    struct client client;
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

int tear_down(void **)
{
    close_cluster(&primary);
    close_cluster(&host);
    close_cluster(&other);
    sim_bucket_destroy(store);
    return 0;
}

void open_copy(const struct local_nodes *c)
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

void disturb_until_switched(struct local_nodes *c)
{
    for (unsigned i = 0; i < 8 && has_unswitched_node(c); i++) {
        struct watch watch = {c, count_syncs(c) + sim_random(c->sim, 40 + 40 * c->count)};
        sim_run_until(c->sim, PATIENCE_MS * ms, has_synced, &watch);
        disturb(c);
    }
    await_switch(c);
}

void keep_largest(void *data, const char *name, const void *bytes, size_t size)
{
    struct sized_object *largest = data;
    (void)bytes;
    if (size > largest->size) {
        largest->size = size;
        snprintf(largest->name, sizeof largest->name, "%s", name);
    }
}

void write_bulk_records(void)
{
    struct client client;
    connect_to_leader(&primary, 0, &client);
    assert_int_equal(produce(&client, topic_id, 0, "bulk", 20000, -1, NULL), 0);
    client_close(&client);
}

void damage_bulk_records(bool loses)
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

void open_standby(struct local_nodes *c, unsigned count)
{
    open_cluster(c, count);
    succeed(c, "startStandby", "{}");
    run_ms(c, SETTLE_MS);
}

void archive_later_state(void)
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
