#include "tests/unit/archive/remote/fixture.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/partition/partition.h"
#include "node/partition/tiering.h"
#include "tests/unit/seed.h"

struct sim_bucket *store;
struct local_nodes primary, host, other;
char source_url[CONFIG_PATH_SIZE], message[sizeof((struct client *)0)->message];
static json_t *records;
static uint64_t seed;
static unsigned cores = 1;

void run_ms(struct local_nodes *c, uint64_t duration_ms)
{
    sim_run_for(c->sim, duration_ms * ms);
}

void open_cluster(struct local_nodes *c, unsigned count, const char *url)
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
        local_nodes_env(c, i)->small_thresholds = 1u << THRESHOLD_REMOTE;
        local_nodes_start_node(c, i);
    }
    if (cores > 1)
        local_nodes_await_cores(c);
    run_ms(c, SETTLE_MS);
}

unsigned kill_controller(struct local_nodes *c)
{
    unsigned index = host_of_node(cluster_controller(c->nodes[0]->cluster)) - 1;
    local_nodes_kill_node(c, index);
    return index;
}

void revive(struct local_nodes *c, unsigned index)
{
    sim_host_restart(c->hosts[index])->small_thresholds = 1u << THRESHOLD_REMOTE;
    c->env = local_nodes_env(c, 0);
    local_nodes_start_node(c, index);
    run_ms(c, 2 * SETTLE_MS);
}

void slow_down_bucket(uint64_t latency_ms)
{
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.latency_min_ns = latency_ms * ms});
}

void close_cluster(struct local_nodes *c)
{
    if (c->sim != NULL)
        local_nodes_close(c);
    c->sim = NULL;
}

int call(struct local_nodes *c, json_t **result, const char *operation, const char *arguments)
{
    struct client client;
    local_nodes_connect(c, 0, &client);
    int error = client_run(&client, result, operation, "%s", arguments);
    memcpy(message, client.message, sizeof message);
    client_close(&client);
    return error;
}

void succeed(struct local_nodes *c, const char *operation, const char *arguments)
{
    if (call(c, NULL, operation, arguments) != 0)
        fail_msg("%s: %s", operation, message);
}

const struct metadata *metadata(const struct local_nodes *c)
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

void await_switch(struct local_nodes *c)
{
    WAIT(c, has_switched(c));
    run_ms(c, 3 * SETTLE_MS);
}

void restore_from(struct local_nodes *c, const char *url)
{
    char arguments[2 * CONFIG_PATH_SIZE];
    snprintf(arguments, sizeof arguments, "{'url': '%s'}", url);
    succeed(c, "startRestore", arguments);
    await_switch(c);
}

bool copy_status_has(struct local_nodes *c, const char *text)
{
    json_t *status;
    assert_int_equal(call(c, &status, "getRestore", "{}"), 0);
    char *dump = json_dumps(json_object_get(status, "remote_copy"), 0);
    bool has = dump != NULL && strstr(dump, text) != NULL;
    free(dump);
    json_decref(status);
    return has;
}

bool is_independent(struct local_nodes *c)
{
    return !copy_status_has(c, "");
}

const struct partition *replica(const struct local_nodes *c, const char *topic)
{
    uint64_t id = metadata_topic(metadata(c), topic)->partitions[0].raft_group_id;
    const struct partition *p = broker_partition(c->nodes[0]->broker, id);
    return p != NULL || cores == 1 ? p : broker_partition(c->cores[0][1]->broker, id);
}

void write_records(struct local_nodes *c, unsigned count)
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

void expect_history(struct local_nodes *c, const char *topic)
{
    json_t *found = read_records(c, topic);
    assert_true(json_equal(found, records));
    json_decref(found);
    assert_int_equal(partition_start_offset(replica(c, topic)), 0);
    assert_true(partition_local_start_offset(replica(c, topic)) > RECORDS / 2);
}

static void note_object(void *data, const char *name, const void *bytes, size_t size)
{
    struct objects *o = data;
    if (strncmp(name, REMOTE_FOLDER, strlen(REMOTE_FOLDER)) != 0)
        return;
    assert_true(o->count < OBJECTS_MAX && size > KEY_ID_AT + 4);
    o->key_ids[o->count] = load_be32((const unsigned char *)bytes + KEY_ID_AT);
    strcpy(o->names[o->count++], name);
}

struct objects remote_objects(void)
{
    struct objects o = {0};
    sim_bucket_each(store, note_object, &o);
    return o;
}

void lose_remote_objects(void)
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

size_t count_objects(const char *prefix)
{
    struct inventory c = {prefix, 0};
    sim_bucket_each(store, count_object, &c);
    return c.count;
}

void restart_nodes(struct local_nodes *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        local_nodes_stop_node(c, i, true);
        local_nodes_start_node(c, i);
        run_ms(c, 2 * SETTLE_MS);
    }
}

int set_up(void **)
{
    struct client client;
    uint8_t id[16];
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

int set_up_cores(void **state)
{
    cores = 2;
    return set_up(state);
}

int tear_down(void **)
{
    cores = 1;
    json_decref(records);
    close_cluster(&primary);
    close_cluster(&host);
    close_cluster(&other);
    sim_bucket_destroy(store);
    return 0;
}

int copy_topic(struct local_nodes *c, int64_t at_ms)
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
