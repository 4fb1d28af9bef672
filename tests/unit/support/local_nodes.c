/* Starts and stops in-process test nodes, and implements the native requests that most tests need. */
#include "tests/unit/support/local_nodes.h"
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/env/env_ops.h"
#include "node/env/linux/production.h"
#include "node/session/access.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "tests/unit/free_port.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <arpa/inet.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { READY_MS = 20000 };

/* ---- nodes ---- */

static void configure(struct local_nodes *cluster, unsigned index, const uint16_t *ports)
{
    struct node_config *c = &cluster->configs[index];
    config_defaults(c, &built_protocols);
    c->leader_return_delay_ms = 0;
    c->node_id = index + 1;
    memset(c->ports, 0, sizeof c->ports);
    c->http_off = cluster->sim != NULL;          /* The HTTP library cannot use the simulated network. */
    c->security.insecure = cluster->sim != NULL; /* Simulated hosts are not on loopback. */
    c->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_DEBUG : LOG_ERROR;
    c->memory_bytes = UINT64_C(4) << 30; /* The limits must not depend on the machine. */
    c->queue_publish_bytes = c->queue_delivery_bytes = 64 << 20; /* Tests fill these shares. */
    c->offsets_partitions = 2;
    c->disk_reserve_bytes = 256 * 1024; /* The reserve file of a simulated disk takes real memory. */
    c->heartbeat_ms = 30;
    /* A busy machine must cause no election among real nodes. */
    c->election_timeout_ms = cluster->sim == NULL && cluster->count > 1 ? 3000 : 200;
    c->shutdown_timeout_ms = 1000;
    snprintf(c->data_dir, sizeof(c->data_dir), "%s/%u", cluster->directory, index + 1);
    if (cluster->count == 1)
        return;
    c->peer_count = cluster->count;
    for (unsigned i = 0; i < cluster->count; i++) {
        c->peers[i].id = i + 1;
        c->peers[i].port = ports[i];
        snprintf(c->peers[i].host, sizeof(c->peers[i].host), "%s",
                 cluster->sim != NULL ? sim_host_name(cluster->hosts[i]) : "127.0.0.1");
    }
    c->peer_port = ports[index];
}

static void append_user(struct bytes *text, const char *user)
{
    for (enum scram_mechanism mechanism = SCRAM_SHA_256; mechanism <= SCRAM_SHA_512; mechanism++) {
        struct scram_verifier verifier;
        char verifier_text[SCRAM_VERIFIER_TEXT_SIZE], line[SASL_NAME_SIZE + SCRAM_VERIFIER_TEXT_SIZE + 1];
        test_verifier(mechanism, test_password(user), &verifier);
        scram_verifier_format(&verifier, verifier_text);
        bytes_append(text, line, (size_t)snprintf(line, sizeof(line), "%s %s\n", user, verifier_text));
    }
}

/* Turns on access control for one node, and writes its initial-users-file. */
static void configure_users(struct local_nodes *cluster, unsigned index, const struct bytes *text)
{
    struct security_config *security = &cluster->configs[index].security;
    struct env *env = local_nodes_env(cluster, index);
    struct env_file *file;
    security->access_control = ACCESS_ENFORCE;
    strcpy(security->super_users, LOCAL_NODES_ADMIN);
    snprintf(security->initial_users_file, CONFIG_PATH_SIZE, "%s/users-%u", cluster->directory, index + 1);
    assert_int_equal(env_file_open(env, security->initial_users_file, ENV_WRITE | ENV_CREATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){text->data, text->size}, 1, 0), 0);
    assert_int_equal(env_file_sync(file), 0);
    env_file_close(env, file);
    assert_int_equal(env_dir_sync(env, cluster->directory), 0);
}

static struct env *open_loop(void *data, uint32_t core)
{
    struct local_host *h = data;
    assert_true(core < LOCAL_NODES_CORES_MAX);
    return sim_host_add_loop(h->cluster->hosts[h - h->cluster->processes]);
}

static void on_core_started(void *data, uint32_t core, struct node *n)
{
    struct local_host *h = data;
    h->cluster->cores[h - h->cluster->processes][core] = n;
}

static void on_core_stopping(void *data, uint32_t core, struct node *n)
{
    (void)n;
    on_core_started(data, core, NULL);
}

static void on_host_failed(void *data, int status, const char *message)
{
    (void)data;
    if (status != ERR_NODE_RETIRED)
        fail_msg("a host has failed: %s", message);
}

static void start_host(struct local_nodes *cluster, unsigned index)
{
    static const struct host_callbacks callbacks = {.open_loop = open_loop,
                                                    .node_started = on_core_started,
                                                    .node_stopping = on_core_stopping,
                                                    .fatal = on_host_failed};
    struct local_host *h = &cluster->processes[index];
    struct error error = {0};
    assert_non_null(cluster->sim);
    h->cluster = cluster;
    if (host_start(local_nodes_env(cluster, index), &cluster->configs[index], &callbacks, h, &h->host,
                   &error) != 0)
        fail_msg("node %u: %s", index + 1, error.message);
    cluster->nodes[index] = host_first_node(h->host);
}

/* Returns true if `n` knows exactly the wanted cores of the host at `index`, and each of them as active. */
static bool knows_cores(const struct local_nodes *cluster, const struct node *n, unsigned index)
{
    for (uint32_t core = 1; core < LOCAL_NODES_CORES_MAX; core++) {
        const Flotilla__NodeRecord *meta =
            metadata_node(cluster_metadata(n->cluster), node_id_of(index + 1, core));
        bool runs = cluster->cores[index][core] != NULL;
        if (core < cluster->configs[index].cores ? !runs || meta == NULL || meta->state != NODE_ACTIVE
                                                 : runs || meta != NULL)
            return false;
    }
    return true;
}

static bool have_wanted_cores(void *data)
{
    const struct local_nodes *cluster = data;
    for (unsigned i = 0; i < cluster->count; i++) {
        for (unsigned core = 0; core < LOCAL_NODES_CORES_MAX; core++) {
            const struct node *n = core == 0 ? cluster->nodes[i] : cluster->cores[i][core];
            for (unsigned k = 0; n != NULL && k < cluster->count; k++)
                if (cluster->processes[k].host != NULL && !knows_cores(cluster, n, k))
                    return false;
        }
    }
    return true;
}

void local_nodes_await_cores(struct local_nodes *cluster)
{
    enum { MOVES_MS = 120000 };
    assert_true(sim_run_until(cluster->sim, MOVES_MS * UINT64_C(1000000), have_wanted_cores, cluster));
}

void local_nodes_connect_core(const struct local_nodes *cluster, unsigned index, unsigned core,
                              struct client *c)
{
    const struct node *n = core == 0 ? cluster->nodes[index] : cluster->cores[index][core];
    client_start(c, local_nodes_env(cluster, index), node_client_port(n));
}

void local_nodes_start_node(struct local_nodes *cluster, unsigned index)
{
    struct error error = {0};
    if (cluster->level != 0)
        local_nodes_env(cluster, index)->max_feature_level = cluster->level;
    if (cluster->configs[index].cores > 1 || cluster->processes[index].cluster != NULL)
        start_host(cluster, index);
    else if (node_start(local_nodes_env(cluster, index), &cluster->configs[index], &cluster->nodes[index],
                        &error) != 0)
        fail_msg("node %u: %s", index + 1, error.message);
}

void local_nodes_disable_relays(struct local_nodes *cluster)
{
    for (unsigned i = 0; i < cluster->count; i++)
        if (cluster->nodes[i] != NULL)
            sim_host_env(cluster->hosts[i])->sabotage = SABOTAGE_LINK_NOT_BYPASSED;
}

struct env *local_nodes_env(const struct local_nodes *cluster, unsigned index)
{
    return cluster->sim != NULL ? sim_host_env(cluster->hosts[index]) : cluster->env;
}

bool local_nodes_has_logged(const struct local_nodes *cluster, unsigned index, const char *text)
{
    char line[2048];
    bool found = false;
    FILE *file = tmpfile();
    assert_non_null(file);
    logger_dump_recent(node_logger(cluster->nodes[index]), fileno(file));
    rewind(file);
    while (!found && fgets(line, sizeof line, file) != NULL)
        found = strstr(line, text) != NULL;
    fclose(file);
    return found;
}

double local_nodes_metric(const struct local_nodes *cluster, unsigned index, const char *name)
{
    struct metrics_printer printer;
    struct bytes page;
    char prefix[128];
    bytes_init(&page);
    metrics_print_start(&cluster->nodes[index]->metrics, &printer);
    while (metrics_print_some(&printer, &page))
        ;
    bytes_append(&page, "", 1);
    snprintf(prefix, sizeof(prefix), "\n%s ", name);
    const char *line = strstr((const char *)page.data, prefix);
    assert_non_null(line);
    double value = strtod(line + strlen(prefix), NULL);
    bytes_close(&page);
    return value;
}

static bool checks_credentials(void *data)
{
    const struct node *node = data;
    return access_is_ready(&node->service.sessions);
}

void local_nodes_connect_as(const struct local_nodes *cluster, unsigned index, struct client *c,
                            const char *user)
{
    struct env *env = local_nodes_env(cluster, index);
    run_until(env, checks_credentials, cluster->nodes[index], READY_MS);
    client_start(c, env, node_client_port(cluster->nodes[index]));
    assert_int_equal(client_login(c, user, NULL), 0);
}

void local_nodes_connect(const struct local_nodes *cluster, unsigned index, struct client *c)
{
    if (cluster->users != NULL && cluster->configs[index].security.access_control != ACCESS_OFF)
        local_nodes_connect_as(cluster, index, c, LOCAL_NODES_ADMIN);
    else
        client_start(c, local_nodes_env(cluster, index), node_client_port(cluster->nodes[index]));
}

static void wait_for_controller(struct local_nodes *cluster)
{
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    find_leader(&c, "__consumer_offsets", 0, 0);
    client_close(&c);
}

static void start_all(struct local_nodes *cluster, const uint16_t *ports,
                      void (*adjust)(struct node_config *config))
{
    struct bytes users;
    bytes_init(&users);
    if (cluster->users != NULL)
        append_user(&users, LOCAL_NODES_ADMIN);
    for (const char *const *user = cluster->users; user != NULL && *user != NULL; user++)
        append_user(&users, *user);
    for (unsigned i = 0; i < cluster->count; i++) {
        configure(cluster, i, ports);
        if (cluster->users != NULL)
            configure_users(cluster, i, &users);
        if (adjust != NULL)
            adjust(&cluster->configs[i]);
        local_nodes_start_node(cluster, i);
    }
    bytes_close(&users);
}

static void open_real(struct local_nodes *cluster, unsigned count, const char *const *users,
                      void (*adjust)(struct node_config *config))
{
    uint16_t ports[LOCAL_NODES_CAPACITY];
    *cluster = (struct local_nodes){.count = count, .env = env_uv_create(0), .users = users};
    snprintf(cluster->directory, sizeof(cluster->directory), "/tmp/flotilla-nodes-XXXXXX");
    assert_non_null(mkdtemp(cluster->directory));
    for (unsigned i = 0; i < count; i++)
        ports[i] = unit_free_port();
    start_all(cluster, ports, adjust);
    wait_for_controller(cluster);
}

static void start_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count, uint32_t level,
                            const char *const *users, void (*adjust)(struct node_config *config))
{
    static const uint16_t ports[LOCAL_NODES_CAPACITY] = {9292, 9292, 9292, 9292, 9292};
    static const char *const names[LOCAL_NODES_CAPACITY] = {"n1", "n2", "n3", "n4", "n5"};
    *cluster = (struct local_nodes){
        .sim = sim_create(seed), .count = count, .level = level, .directory = "/nodes", .users = users};
    for (unsigned i = 0; i < count; i++) {
        cluster->hosts[i] = sim_host_create(cluster->sim, names[i]);
        assert_int_equal(env_dir_create(local_nodes_env(cluster, i), cluster->directory), 0);
    }
    cluster->env = local_nodes_env(cluster, 0);
    start_all(cluster, ports, adjust);
}

static void open_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count, uint32_t level,
                           const char *const *users, void (*adjust)(struct node_config *config))
{
    start_simulated(cluster, seed, count, level, users, adjust);
    wait_for_controller(cluster);
    local_nodes_await_cores(cluster);
}

void local_nodes_start_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count)
{
    start_simulated(cluster, seed, count, 0, NULL, NULL);
}

void local_nodes_open(struct local_nodes *cluster, unsigned count, void (*adjust)(struct node_config *config))
{
    open_real(cluster, count, NULL, adjust);
}

void local_nodes_open_simulated(struct local_nodes *cluster, uint64_t seed, unsigned count,
                                void (*adjust)(struct node_config *config))
{
    open_simulated(cluster, seed, count, 0, NULL, adjust);
}

void local_nodes_open_at_level(struct local_nodes *cluster, uint64_t seed, unsigned count, uint32_t level,
                               void (*adjust)(struct node_config *config))
{
    open_simulated(cluster, seed, count, level, NULL, adjust);
}

static bool all_support_level(void *data)
{
    const struct local_nodes *cluster = data;
    char reason[256];
    for (unsigned i = 0; i < cluster->count; i++)
        if (!cluster_ready(cluster->nodes[i]->cluster, reason, sizeof reason))
            return false;
    return cluster_available_feature_level(cluster->nodes[0]->cluster) == cluster->level;
}

static bool all_have_level(void *data)
{
    const struct local_nodes *cluster = data;
    for (unsigned i = 0; i < cluster->count; i++) {
        for (unsigned core = 0; core < LOCAL_NODES_CORES_MAX; core++) {
            const struct node *n = core == 0 ? cluster->nodes[i] : cluster->cores[i][core];
            if (n != NULL && metadata_feature_level(cluster_metadata(n->cluster)) < cluster->level)
                return false;
        }
    }
    return true;
}

void local_nodes_upgrade(struct local_nodes *cluster)
{
    struct client c;
    json_t *result;
    cluster->level = FEATURE_LEVEL_MAX;
    for (unsigned i = 0; i < cluster->count; i++) {
        local_nodes_stop_node(cluster, i, true);
        local_nodes_start_node(cluster, i);
    }
    run_until(cluster->env, all_support_level, cluster, READY_MS);
    local_nodes_connect(cluster, 0, &c);
    if (client_run(&c, &result, "upgradeCluster", "{}") != 0)
        fail_msg("upgrade: %s", c.message);
    json_decref(result);
    client_close(&c);
    run_until(cluster->env, all_have_level, cluster, READY_MS);
}

void local_nodes_open_with_users(struct local_nodes *cluster, uint64_t seed, unsigned count,
                                 const char *const *users, void (*adjust)(struct node_config *config))
{
    if (seed == 0)
        open_real(cluster, count, users, adjust);
    else
        open_simulated(cluster, seed, count, 0, users, adjust);
}

void local_nodes_kill_node(struct local_nodes *cluster, unsigned index)
{
    sim_host_kill(cluster->hosts[index]);
    cluster->processes[index].host = NULL;
    memset(cluster->cores[index], 0, sizeof(cluster->cores[index]));
    cluster->nodes[index] = NULL;
}

static void on_stopped(void *data)
{
    *(bool *)data = true;
}

static bool is_true(void *data)
{
    return *(bool *)data;
}

void local_nodes_stop_node(struct local_nodes *cluster, unsigned index, bool planned)
{
    struct env *env = local_nodes_env(cluster, index);
    bool stopped = false;
    if (cluster->processes[index].host != NULL)
        host_stop(cluster->processes[index].host, planned, on_stopped, &stopped);
    else
        node_stop(cluster->nodes[index], planned, on_stopped, &stopped);
    cluster->processes[index].host = NULL;
    cluster->nodes[index] = NULL;
    run_until(env, is_true, &stopped, READY_MS);
}

void local_nodes_close(struct local_nodes *cluster)
{
    for (unsigned i = 0; i < cluster->count; i++)
        if (cluster->nodes[i] != NULL)
            local_nodes_stop_node(cluster, i, false);
    if (cluster->sim != NULL) {
        sim_destroy(cluster->sim);
        return;
    }
    assert_int_equal(env_dir_remove(cluster->env, cluster->directory), 0);
    env_destroy(cluster->env);
}

int local_nodes_set_up_one(void **state)
{
    static struct local_nodes cluster;
    *state = &cluster;
    local_nodes_open(&cluster, 1, NULL);
    return 0;
}

int local_nodes_tear_down(void **state)
{
    local_nodes_close(*state);
    return 0;
}

/* ---- requests ---- */

void create_topic(struct client *c, const char *name, uint32_t partitions, uint32_t replicas, uint8_t id[16])
{
    create_configured_topic(c, name, partitions, replicas, "", id);
}

/* Writes the arguments that place a topic. Only an assignment gives two replicas if more nodes are up. */
static void write_placement(struct client *c, uint32_t partitions, uint32_t replicas, char *text, size_t size)
{
    json_t *cluster = NULL;
    if (replicas == 2)
        assert_int_equal(client_run(c, &cluster, "getCluster", "{}"), 0);
    const json_t *node;
    unsigned nodes = 0;
    for (size_t i = 0; (node = json_array_get(json_object_get(cluster, "nodes"), i)) != NULL; i++)
        nodes += json_is_true(json_object_get(node, "alive"));
    json_decref(cluster);
    if (nodes <= 2) {
        snprintf(text, size, "'partitions': %u, 'replicas': %u", partitions, replicas);
        return;
    }
    size_t used = (size_t)snprintf(text, size, "'assignment': [");
    for (unsigned i = 0; i < partitions; i++) {
        used += (size_t)snprintf(text + used, size - used, "{'replicas': [%u, %u]}%c", 1 + i % nodes,
                                 1 + (i + 1) % nodes, i + 1 < partitions ? ',' : ']');
        assert_true(used < size);
    }
}

void create_configured_topic(struct client *c, const char *name, uint32_t partitions, uint32_t replicas,
                             const char *settings, uint8_t id[16])
{
    json_t *topic;
    char placement[512];
    write_placement(c, partitions, replicas, placement, sizeof placement);
    int error = client_run(c, &topic, "createTopic", "{'name': '%s', %s, 'settings': {%s}}", name, placement,
                           settings);
    if (error != 0)
        fail_msg("create topic: %s: %s", error_name(error), c->message);
    assert_int_equal(
        sodium_hex2bin(id, 16, json_string_value(json_object_get(topic, "id")), 32, NULL, NULL, NULL), 0);
    json_decref(topic);
}

struct leader_wait {
    struct client *client;
    const char *topic;
    uint32_t partition;
    uint32_t not_node;
    uint32_t leader;
};

static bool has_leader(void *data)
{
    struct leader_wait *w = data;
    Flotilla__MetadataResponse *response = client_metadata(w->client, w->topic, 0);
    assert_int_equal(response->n_topics, 1);
    const Flotilla__TopicInfo *topic = response->topics[0];
    w->leader = w->partition < topic->n_partitions ? topic->partitions[w->partition]->leader_id : 0;
    flotilla__metadata_response__free_unpacked(response, NULL);
    return w->leader != 0 && w->leader != w->not_node;
}

uint32_t find_leader(struct client *c, const char *topic, uint32_t partition, uint32_t not_node)
{
    struct leader_wait w = {c, topic, partition, not_node, 0};
    run_until(c->wire.env, has_leader, &w, READY_MS);
    return w.leader;
}

int produce(struct client *c, const uint8_t id[16], uint32_t partition, const char *prefix, unsigned count,
            int acks, int64_t *base_offset)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, prefix, count, env_wall_ms(c->wire.env));
    request.topic_id = topic_id_field(id);
    request.partition = partition;
    request.acks = acks;
    request.timeout_ms = 10000;
    Flotilla__ProduceResponse *response = client_call(c, FRAME_PRODUCE, &request.base, batch.data, batch.size,
                                                      &flotilla__produce_response__descriptor);
    int error = response->status->error;
    if (error == 0)
        assert_int_equal(response->durability, acks);
    if (base_offset != NULL)
        *base_offset = response->base_offset;
    flotilla__produce_response__free_unpacked(response, NULL);
    bytes_close(&batch);
    return error;
}

/* ---- records ---- */

static unsigned check_batch(const unsigned char *data, size_t size, const char *prefix, unsigned next)
{
    struct batch_reader reader;
    struct record record;
    int rv;
    assert_int_equal(batch_reader_init(&reader, data, size, 1 << 20), 0);
    while ((rv = batch_reader_next(&reader, &record)) == 1) {
        char expected[64];
        int expected_size = snprintf(expected, sizeof(expected), "%s-%u", prefix, next++);
        assert_int_equal(record.value_size, expected_size);
        assert_memory_equal(record.value, expected, record.value_size);
    }
    assert_int_equal(rv, 0);
    batch_reader_close(&reader);
    return next;
}

unsigned check_batches(const struct slice *payload, const char *prefix, unsigned next)
{
    for (size_t at = 0; at < payload->size;) {
        struct batch_header header;
        assert_int_equal(batch_header_decode(payload->data + at, payload->size - at, 1 << 20, &header), 0);
        assert_true(header.size <= payload->size - at);
        assert_true(batch_crc_ok(payload->data + at, &header));
        next = check_batch(payload->data + at, header.size, prefix, next);
        at += header.size;
    }
    return next;
}

unsigned read_back(struct client *c, const uint8_t id[16], uint32_t partition, int64_t offset,
                   const char *prefix)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.partition = partition;
    request.max_bytes = 4096;
    unsigned next = 0;
    for (bool more = true; more;) {
        request.offset = offset;
        struct received *r = client_wait(c, client_send(c, FRAME_FETCH, &request.base, NULL, 0));
        Flotilla__FetchResponse *response = received_unpack(r, &flotilla__fetch_response__descriptor);
        if (response->status->error != 0)
            fail_msg("fetch: %s", response->status->message);
        next = check_batches(&r->payload, prefix, next);
        offset = response->next_offset;
        more = offset < response->high_watermark;
        flotilla__fetch_response__free_unpacked(response, NULL);
        received_free(r);
    }
    return next;
}

void local_nodes_enable_protocols(struct node_config *config)
{
    for (unsigned i = 0; i < config->protocols->count; i++)
        if (!config->protocols->items[i]->is_default)
            config->ports[i] = config->protocols->items[i]->usual_port;
}
