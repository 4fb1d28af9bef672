/* Attacks with every request of the native protocol's table of handlers. */
#include "node/frontend/native/dispatch.h"
#include "tests/hostile/generated.h"
#include "tests/unit/support/message_text.h"

enum { ATTACK_CORRELATION = INT32_MAX };

static const char *type_name(unsigned type)
{
    return dispatch_request_descriptor((uint16_t)type) != NULL ? frame_type_name((uint16_t)type) : NULL;
}

static struct bytes encode(struct variant *v)
{
    uint16_t type = (uint16_t)v->attack->type;
    struct kafka_bytes batch = {0};
    if (type == FRAME_PRODUCE || type == FRAME_QUEUE_SEND)
        batch = generate_batch(&v->generator);
    const ProtobufCMessage *message = generate_native(&v->generator, dispatch_request_descriptor(type));
    size_t header_size = protobuf_c_message_get_packed_size(message), start = FRAME_HEAD_SIZE + header_size;
    if (header_size > NATIVE_HEADER_MAX_SIZE)
        return (struct bytes){0};
    size_t largest = type == FRAME_HELLO ? NATIVE_HELLO_MAX_SIZE : FRAME_MAX_SIZE;
    size_t size = v->attack->shape == SHAPE_LARGEST ? largest : start + (size_t)batch.size;
    struct bytes frame = {.data = calloc(1, size), .size = size};
    frame_head_encode(frame.data, type, 0, ATTACK_CORRELATION, header_size, size - start);
    protobuf_c_message_pack(message, frame.data + FRAME_HEAD_SIZE);
    if (batch.size > 0)
        memcpy(frame.data + start, batch.data, (size_t)batch.size);
    return frame;
}

/* Opens the subscription or the receiver to which the attack's requests refer. */
static void open_stream(struct attacker *c, uint16_t type, const char *text)
{
    const struct text_variable variables[] = {{"$ID", c->attack->topic_id, sizeof(c->attack->topic_id)}, {0}};
    struct arena arena;
    arena_init(&arena, MIB);
    (void)client_call_status(
        c->client, type,
        native_message_from_text(&arena, dispatch_request_descriptor(type), text, variables));
    arena_close(&arena);
}

static void open_connection(struct attacker *c)
{
    struct access_node *n = c->attack->node;
    struct client *client = c->client = malloc(sizeof(*client));
    if (c->attack->type == FRAME_HELLO)
        client_open(client, n->cluster.env, node_client_port(n->cluster.nodes[0]));
    else
        access_node_connect(n, client, HOSTILE_USER);
    if (c->attack->type == FRAME_CREDIT)
        open_stream(c, FRAME_SUBSCRIBE, "subscription=1 topic_id=$ID");
    /* A user may send one of the largest frames at a time, and her unread delivery would stall that one. */
    if (c->attack->type == FRAME_QUEUE_SETTLE && c->attack->shape != SHAPE_LARGEST)
        open_stream(c, FRAME_QUEUE_RECEIVE, "vhost=/ prefetch=1 queue=" HOSTILE_QUEUE);
    read_pool_close(&client->pool);
    c->wire = &client->wire;
}

static size_t send_request(struct attacker *c)
{
    return generated_send(c, encode);
}

static uint64_t dispatched[NATIVE_REQUEST_TYPES];

__typeof__(dispatch_frame) __real_dispatch_frame, __wrap_dispatch_frame;

/* The node's own count includes bob's requests, and those that it could not parse. */
void __wrap_dispatch_frame(struct native_connection *c, struct frame *frame)
{
    uint64_t errors = c->base.server->counters.protocol_errors;
    bool is_attack = frame->head.correlation == ATTACK_CORRELATION;
    __real_dispatch_frame(c, frame);
    if (is_attack && c->base.server->counters.protocol_errors == errors)
        dispatched[frame->head.type]++;
}

static uint64_t handled(const struct attack *a)
{
    return dispatched[a->type];
}

const struct hostile_protocol hostile_native = {
    .type_limit = NATIVE_REQUEST_TYPES,
    .type_name = type_name,
    .shape_name = generated_shape_name,
    .largest_request_bytes = FRAME_MAX_SIZE,
    .prepare = generated_prepare,
    .connect = open_connection,
    .send = send_request,
    .handled = handled,
};
