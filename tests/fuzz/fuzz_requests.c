/* Fuzzes the request handlers behind the decoders. A node on a simulated host receives well-formed native and
 * Kafka requests of every type, with arbitrary values and in any order, while time passes and connections
 * close.
 *
 * The responses must decode, and the node must release all memory of disconnected clients. It must then
 * restart from its stored data and still have the records of an unrelated topic. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/native/dispatch.h"
#include "node/session/access.h"
#include "proto/schema/client_queues.pb-c.h"
#include "tests/fuzz/support/logged_in.h"
#include "tests/fuzz/support/request_generator.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    STEPS_MAX = 32,
    CALLERS = 2,
    RECORDS = 3,
    ARENA_LIMIT = 64 * 1024 * 1024,
    VERSIONS = 256,
    RELEASE_TIMEOUT_MS = 120000
};

static const uint64_t NS_PER_MS = 1000000;

struct caller {
    struct client native;
    struct kafka_client kafka;
    struct generator generator;
};

struct scenario {
    struct local_nodes cluster;
    struct caller callers[CALLERS];
    uint8_t unrelated_topic_id[16];
};

/* ---- responses ---- */

static void receive_native(struct caller *c)
{
    while (!list_empty(&c->native.received)) {
        struct received *r = LIST_ITEM(list_first(&c->native.received), struct received, node);
        if (r->head.type == FRAME_GROUP_ASSIGNMENT) {
            Flotilla__GroupAssignment *m = received_unpack(r, &flotilla__group_assignment__descriptor);
            snprintf(c->generator.member_id, sizeof(c->generator.member_id), "%s", m->member_id);
            c->generator.member_epoch = m->member_epoch;
            flotilla__group_assignment__free_unpacked(m, NULL);
        }
        list_remove(&r->node);
        received_free(r);
    }
}

static void receive_kafka(struct caller *c)
{
    const struct bytes *input = &c->kafka.input;
    struct generator *g = &c->generator;
    while (!c->kafka.wire.ended && input->size >= 4 && input->size - 4 >= load_be32(input->data)) {
        int32_t correlation = (int32_t)load_be32(input->data + 4);
        int16_t key = (int16_t)(correlation / VERSIONS);
        void *response = arena_alloc(&g->arena, kafka_message_size(KAFKA_RESPONSE, key));
        kafka_client_wait(&c->kafka, correlation, key, (int16_t)(correlation % VERSIONS), response);
        if (key == KAFKA_API_SHARE_FETCH || key == KAFKA_API_SHARE_ACKNOWLEDGE)
            g->share_session_epoch =
                kafka_response_first_error(key, response) == 0 ? g->share_session_epoch + 1 : 0;
        const struct kafka_join_group_response *joined = key == KAFKA_API_JOIN_GROUP ? response : NULL;
        if (joined != NULL && joined->member_id.size > 0) {
            snprintf(g->member_id, sizeof(g->member_id), "%.*s", joined->member_id.size,
                     joined->member_id.data);
            g->member_epoch = joined->generation_id;
        }
    }
}

/* ---- steps ---- */

static void send_native(struct caller *c, uint8_t choice)
{
    uint16_t type = choice % NATIVE_REQUEST_TYPES;
    const ProtobufCMessageDescriptor *descriptor = dispatch_request_descriptor(type);
    if (descriptor == NULL)
        return;
    ProtobufCMessage *request = generate_native(&c->generator, descriptor);
    struct kafka_bytes batch = type == FRAME_PRODUCE || type == FRAME_QUEUE_SEND
                                   ? generate_batch(&c->generator)
                                   : (struct kafka_bytes){NULL, 0};
    client_send(&c->native, type, request, batch.data, (size_t)batch.size);
}

static void send_kafka(struct caller *c, uint8_t choice)
{
    const struct kafka_api *api = kafka_api_at(choice % kafka_api_count());
    int versions = api->newest_version - api->oldest_version + 1;
    int16_t version = (int16_t)(api->newest_version - reader_u8(&c->generator.input) % versions);
    /* The correlation id encodes the API key and version, which are needed to decode the response. */
    c->kafka.correlation = api->key * VERSIONS + version - 1;
    kafka_client_send(&c->kafka, api->key, version, generate_kafka(&c->generator, api->request_type()));
}

static void connect_caller(struct scenario *s, struct caller *c)
{
    local_nodes_connect(&s->cluster, 0, &c->native);
    kafka_client_open(&c->kafka, s->cluster.env, node_kafka_port(s->cluster.nodes[0]));
}

static void disconnect_caller(struct caller *c)
{
    client_close(&c->native);
    kafka_client_close(&c->kafka);
}

/* Sends one request. Four input bytes select the client, the action, the request type and the pause
 * afterwards. The following bytes supply the request's fields. */
static void step(struct scenario *s, struct reader *input)
{
    static const uint64_t pauses_ms[16] = {20, 20, 20, 20, 20, 20, 20, 0, 0, 0, 0, 1, 3, 200, 3500, 11000};
    struct caller *c = &s->callers[reader_u8(input) % CALLERS];
    uint8_t action = reader_u8(input), choice = reader_u8(input), pause = reader_u8(input) % 16;
    if (action >= 240 || c->native.wire.ended || c->kafka.wire.ended) {
        disconnect_caller(c);
        connect_caller(s, c);
    }
    receive_native(c);
    receive_kafka(c);
    arena_reset(&c->generator.arena);
    c->generator.now_ms = env_wall_ms(s->cluster.env);
    c->generator.resource_is_group = false;
    c->generator.input = *input;
    (action % 2 == 0 ? send_native : send_kafka)(c, choice);
    *input = c->generator.input;
    sim_run_for(s->cluster.sim, pauses_ms[pause] * NS_PER_MS);
}

/* ---- setup and final checks ---- */

static void adjust(struct node_config *config)
{
    config->offsets_partitions = 1;
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000;
    config->retention_check_ms = 3000;
    config->offsets_retention_ms = 10000;
    /* Enables the requests for users and ACLs, but no generated rule can lock the clients out. */
    config->security.access_control = ACCESS_PERMISSIVE;
}

static void fill_topic(struct client *c, const char *name, uint32_t partitions, uint8_t id[16])
{
    create_topic(c, name, partitions, 1, id);
    ASSERT(produce(c, id, 0, name, RECORDS, -1, NULL) == 0);
}

static void create_queue(struct client *c)
{
    ASSERT(client_run(c, NULL, "putQueue", "{'queue': '%s'}", FUZZED_TOPIC) == 0);
}

static void set_up(struct scenario *s)
{
    struct generator generator = {.member_epoch = 0};
    logged_in_nodes_open(&s->cluster, 1, adjust);
    for (unsigned i = 0; i < CALLERS; i++)
        connect_caller(s, &s->callers[i]);
    fill_topic(&s->callers[0].native, UNRELATED_TOPIC, 1, s->unrelated_topic_id);
    fill_topic(&s->callers[0].native, FUZZED_TOPIC, 2, generator.topic_id);
    create_queue(&s->callers[0].native);
    for (unsigned i = 0; i < CALLERS; i++) {
        s->callers[i].generator = generator;
        arena_init(&s->callers[i].generator.arena, ARENA_LIMIT);
    }
}

static bool has_released_all_clients(void *data)
{
    const struct server *server = data;
    return server->connection_count == 0 && server->requests_bytes == 0 && server->unsent_bytes == 0 &&
           server->service->fetched_bytes == 0;
}

static bool has_loaded_quotas(void *data)
{
    const struct server *server = data;
    return access_is_ready(&server->service->sessions);
}

/* A generated quota could delay the final read beyond its timeout. */
static void delete_quotas(struct client *c)
{
    json_t *list, *quota;
    ASSERT(client_run(c, &list, "listQuotas", "{'limit': 1000}") == 0);
    for (size_t i = 0; (quota = json_array_get(json_object_get(list, "items"), i)) != NULL; i++) {
        Flotilla__CallRequest m =
            FLOTILLA__CALL_REQUEST__INIT; /* client_run would change quotes in a name. */
        json_object_update_new(quota, json_pack("{si si}", "produce_bytes_per_s", 0, "fetch_bytes_per_s", 0));
        m.operation = (char *)(uintptr_t) "alterQuota";
        m.arguments = json_dumps(quota, 0);
        ASSERT(client_call_status(c, FRAME_CALL, &m.base) == 0);
        free(m.arguments);
    }
    json_decref(list);
}

static void check_final_state(struct scenario *s)
{
    struct client c;
    for (unsigned i = 0; i < CALLERS; i++) {
        receive_kafka(&s->callers[i]);
        disconnect_caller(&s->callers[i]);
        arena_close(&s->callers[i].generator.arena);
    }
    ASSERT(sim_run_until(s->cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_released_all_clients,
                         &s->cluster.nodes[0]->server));
    local_nodes_stop_node(&s->cluster, 0, true);
    local_nodes_start_node(&s->cluster, 0);
    local_nodes_connect(&s->cluster, 0, &c);
    find_leader(&c, "__consumer_offsets", 0, 0);
    find_leader(&c, UNRELATED_TOPIC, 0, 0);
    ASSERT(sim_run_until(s->cluster.sim, RELEASE_TIMEOUT_MS * NS_PER_MS, has_loaded_quotas,
                         &s->cluster.nodes[0]->server));
    delete_quotas(&c);
    ASSERT(read_back(&c, s->unrelated_topic_id, 0, 0, UNRELATED_TOPIC) == RECORDS);
    client_close(&c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct scenario scenario;
    struct reader input;
    reader_init(&input, data, size);
    set_up(&scenario);
    for (unsigned i = 0; i < STEPS_MAX && reader_left(&input) > 0; i++)
        step(&scenario, &input);
    check_final_state(&scenario);
    local_nodes_close(&scenario.cluster);
    return 0;
}
