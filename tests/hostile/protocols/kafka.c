/* Attacks with every API of the Kafka frontend's table of handlers. */
#include "node/app/node_internal.h"
#include "node/frontend/kafka/dispatch.h"
#include "proto/kafka/tables.h"
#include "tests/hostile/generated.h"

enum { LENGTH_SIZE = 4, OLD_VERSION = 3, TAG_BYTES = 5 };

static const char *type_name(unsigned type)
{
    return kafka_is_supported((int16_t)type) ? kafka_api_find((int16_t)type)->name : NULL;
}

/* Fills the frame with an unknown tagged field, at the end of the header in `frame`. */
static void pad(struct bytes *frame, size_t body_size)
{
    size_t size = KAFKA_FRAME_MAX_SIZE - frame->size - TAG_BYTES - body_size;
    frame->data[frame->size - 1] = 1;
    bytes_put_u8(frame, 0);
    for (size_t rest = size; rest > 0; rest >>= 7)
        bytes_put_u8(frame, (uint8_t)(rest > 127 ? rest | 128 : rest));
    frame->capacity = KAFKA_FRAME_MAX_SIZE;
    frame->data = memcpy(calloc(1, frame->capacity), frame->data, frame->size);
    frame->size += size;
}

static struct bytes encode(struct variant *v)
{
    int16_t key = (int16_t)v->attack->type;
    const struct kafka_api *api = kafka_api_find(key);
    bool is_largest = v->attack->shape == SHAPE_LARGEST;
    bool is_old = v->is_alternate == (v->size % 2 == 0) && !is_largest &&
                  api->oldest_version <= OLD_VERSION && api->newest_version > OLD_VERSION;
    int16_t version = v->generator.version = is_old ? OLD_VERSION : api->newest_version;
    struct bytes frame = {0}, body = {0};
    v->text_max = INT16_MAX;
    void *request = generate_kafka(&v->generator, kafka_api_type(api, KAFKA_REQUEST));
    assert_int_equal(kafka_encode(KAFKA_REQUEST, key, version, request, &body), 0);
    if (kafka_decode(KAFKA_REQUEST, key, version, body.data, body.size, &v->generator.arena, request) != 0)
        return frame;
    bytes_put_u32(&frame, 0);
    kafka_request_header_encode(&(struct kafka_request_header){key, version, 1, kafka_string_of("test")},
                                &frame);
    bool has_tags = frame.data[frame.size - 1] == 0;
    if (is_largest && has_tags)
        pad(&frame, body.size);
    bytes_append(&frame, body.data, body.size);
    bytes_close(&body);
    store_be32(frame.data, (uint32_t)(frame.size - LENGTH_SIZE));
    return frame;
}

static void prepare(struct attack *a)
{
    struct kafka_client admin;
    generated_prepare(a);
    access_node_connect_kafka(a->node, &admin, LOCAL_NODES_ADMIN);
    kafka_client_call_text(&admin, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1,
                           "resources.resource_type=32 resources.resource_name=sharing "
                           "resources.configs.name=share.auto.offset.reset resources.configs.value=earliest");
    kafka_client_call_text(&admin, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1,
                           "group_id=sharing member_id=m subscribed_topic_names=%s",
                           a->shape == SHAPE_LARGE_BATCHES ? "large" : HOSTILE_TOPIC);
    run_loop_for(a->node->cluster.env, 100);
    kafka_client_close(&admin);
}

static void open_connection(struct attacker *c)
{
    struct kafka_client *client = c->client = malloc(sizeof(*client));
    access_node_connect_kafka(c->attack->node, client, HOSTILE_USER);
    c->wire = &client->wire;
}

static size_t send_request(struct attacker *c)
{
    return generated_send(c, encode);
}

static uint64_t handled(const struct attack *a)
{
    const struct kafka_frontend *f = kafka_frontend(&a->node->cluster.nodes[0]->server);
    assert_int_equal(f->malformed, 0);
    return f->requests[a->type];
}

const struct hostile_protocol hostile_kafka = {
    .type_limit = KAFKA_KEYS,
    .type_name = type_name,
    .shape_name = generated_shape_name,
    .largest_request_bytes = KAFKA_FRAME_MAX_SIZE,
    .prepare = prepare,
    .connect = open_connection,
    .send = send_request,
    .handled = handled,
};
