/* What is behind the decoders: a whole node on a simulated host gets well-formed requests of every type,
 * native and Kafka's, with any values in any order, while time passes and connections end. Its answers must
 * decode, it must hold nothing for clients that are gone, start again from what it has stored, and have kept
 * a bystander's records. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/native/dispatch.h"
#include "tests/fuzz/invent.h"
#include "tests/unit/support/kafka_client.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    STEPS_MAX = 32,
    CALLERS = 2,
    RECORDS = 3,
    ARENA_LIMIT = 64 * 1024 * 1024,
    VERSIONS = 256,
    PATIENCE_MS = 120000
};

static const uint64_t NS_PER_MS = 1000000;

struct caller {
    struct client native;
    struct kafka_client kafka;
    struct inventor inventor;
};

struct stage {
    struct fleet fleet;
    struct caller callers[CALLERS];
    uint8_t bystander_id[16];
};

/* ---- answers ---- */

static void hear_native(struct caller *c)
{
    while (!queue_empty(&c->native.received)) {
        struct received *r = QUEUE_ENTRY(queue_first(&c->native.received), struct received, node);
        if (r->head.type == FRAME_GROUP_ASSIGNMENT) {
            Flotilla__GroupAssignment *m = received_unpack(r, &flotilla__group_assignment__descriptor);
            snprintf(c->inventor.member_id, sizeof(c->inventor.member_id), "%s", m->member_id);
            c->inventor.member_epoch = m->member_epoch;
            flotilla__group_assignment__free_unpacked(m, NULL);
        }
        queue_remove(&r->node);
        received_free(r);
    }
}

static void hear_kafka(struct caller *c)
{
    const struct bytes *input = &c->kafka.input;
    struct inventor *v = &c->inventor;
    while (!c->kafka.wire.ended && input->size >= 4 && input->size - 4 >= load_be32(input->data)) {
        int32_t correlation = (int32_t)load_be32(input->data + 4);
        int16_t key = (int16_t)(correlation / VERSIONS);
        void *response = arena_alloc(&v->arena, kafka_message_size(KAFKA_RESPONSE, key));
        kafka_client_wait(&c->kafka, correlation, key, (int16_t)(correlation % VERSIONS), response);
        const struct kafka_join_group_response *joined = key == KAFKA_API_JOIN_GROUP ? response : NULL;
        if (joined != NULL && joined->member_id.size > 0) {
            snprintf(v->member_id, sizeof(v->member_id), "%.*s", joined->member_id.size,
                     joined->member_id.data);
            v->member_epoch = joined->generation_id;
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
    ProtobufCMessage *request = invent_native(&c->inventor, descriptor);
    struct kafka_bytes batch =
        type == FRAME_PRODUCE ? invent_batch(&c->inventor) : (struct kafka_bytes){NULL, 0};
    client_send(&c->native, type, request, batch.data, (size_t)batch.size);
}

static void send_kafka(struct caller *c, uint8_t choice)
{
    const struct kafka_api *api = kafka_api_at(choice % kafka_api_count());
    int versions = api->newest_version - api->oldest_version + 1;
    int16_t version = (int16_t)(api->newest_version - reader_u8(&c->inventor.input) % versions);
    c->kafka.correlation = api->key * VERSIONS + version - 1; /* so that the answer says how it is read */
    kafka_client_send(&c->kafka, api->key, version, invent_kafka(&c->inventor, api->request_type()));
}

static void dial(struct stage *s, struct caller *c)
{
    fleet_connect(&s->fleet, 0, &c->native);
    kafka_client_open(&c->kafka, s->fleet.env, node_kafka_port(s->fleet.nodes[0]));
}

static void hang_up(struct caller *c)
{
    client_close(&c->native);
    kafka_client_close(&c->kafka);
}

/* Four bytes: who, what, which request, and the pause behind it; then the request's. */
static void step(struct stage *s, struct reader *input)
{
    static const uint64_t pauses_ms[16] = {20, 20, 20, 20, 20, 20, 20, 0, 0, 0, 0, 1, 3, 200, 3500, 11000};
    struct caller *c = &s->callers[reader_u8(input) % CALLERS];
    uint8_t what = reader_u8(input), choice = reader_u8(input), pause = reader_u8(input) % 16;
    if (what >= 240 || c->native.wire.ended || c->kafka.wire.ended) {
        hang_up(c);
        dial(s, c);
    }
    hear_native(c);
    hear_kafka(c);
    arena_reset(&c->inventor.arena);
    c->inventor.now_ms = env_wall_ms(s->fleet.env);
    c->inventor.input = *input;
    (what % 2 == 0 ? send_native : send_kafka)(c, choice);
    *input = c->inventor.input;
    sim_run_for(s->fleet.sim, pauses_ms[pause] * NS_PER_MS);
}

/* ---- before and after ---- */

static void adjust(struct node_config *config)
{
    config->offsets_partitions = 1;
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000;
    config->retention_check_ms = 3000;
    config->offsets_retention_ms = 10000;
}

static void fill_topic(struct client *c, const char *name, uint32_t partitions, uint8_t id[16])
{
    create_topic(c, name, partitions, 1, id);
    ASSERT(produce(c, id, 0, name, RECORDS, -1, NULL) == 0);
}

static void begin(struct stage *s)
{
    struct inventor inventor = {.member_epoch = 0};
    fleet_open_simulated(&s->fleet, 1, 1, adjust);
    for (unsigned i = 0; i < CALLERS; i++)
        dial(s, &s->callers[i]);
    fill_topic(&s->callers[0].native, INVENT_BYSTANDER, 1, s->bystander_id);
    fill_topic(&s->callers[0].native, INVENT_TOPIC, 2, inventor.topic_id);
    for (unsigned i = 0; i < CALLERS; i++) {
        s->callers[i].inventor = inventor;
        arena_init(&s->callers[i].inventor.arena, ARENA_LIMIT);
    }
}

static bool holds_nothing(void *data)
{
    const struct server *server = data;
    return server->connection_count == 0 && server->requests_bytes == 0 && server->unsent_bytes == 0 &&
           server->service->fetched_bytes == 0;
}

static void judge(struct stage *s)
{
    struct client c;
    for (unsigned i = 0; i < CALLERS; i++) {
        hear_kafka(&s->callers[i]);
        hang_up(&s->callers[i]);
        arena_close(&s->callers[i].inventor.arena);
    }
    ASSERT(sim_run_until(s->fleet.sim, PATIENCE_MS * NS_PER_MS, holds_nothing, &s->fleet.nodes[0]->server));
    fleet_stop_node(&s->fleet, 0, true);
    fleet_start_node(&s->fleet, 0);
    fleet_connect(&s->fleet, 0, &c);
    find_leader(&c, "__consumer_offsets", 0, 0);
    find_leader(&c, INVENT_BYSTANDER, 0, 0);
    ASSERT(read_back(&c, s->bystander_id, 0, 0, INVENT_BYSTANDER) == RECORDS);
    client_close(&c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct stage stage;
    struct reader input;
    setenv("CMOCKA_TEST_ABORT", "1", 0); /* the helpers' assertions, outside of a test of cmocka's */
    reader_init(&input, data, size);
    begin(&stage);
    for (unsigned i = 0; i < STEPS_MAX && reader_left(&input) > 0; i++)
        step(&stage, &input);
    judge(&stage);
    fleet_close(&stage.fleet);
    return 0;
}
