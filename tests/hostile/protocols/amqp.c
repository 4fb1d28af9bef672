/* The attacks over AMQP 0-9-1. One struct holds the arguments of all methods, so two shapes fit any method.
 */
#include "node/frontend/amqp/dispatch.h"
#include "tests/hostile/script.h"
#include "tests/unit/support/protocols/amqp_client.h"

enum { PART_BYTES = AMQP_FRAME_MAX - AMQP_FRAME_OVERHEAD, TABLE_BYTES = AMQP_FRAME_MAX - 2048 };

static uint64_t counts[AMQP_METHOD_KINDS];

int __real_amqp_method_decode(struct amqp_text payload, struct amqp_method *method);
int __wrap_amqp_method_decode(struct amqp_text payload, struct amqp_method *method);
int __wrap_amqp_method_decode(struct amqp_text payload, struct amqp_method *method)
{
    int status = __real_amqp_method_decode(payload, method);
    if (status == 0)
        counts[method->kind]++;
    return status;
}

/* The connection itself handles three methods of a client that has logged in. */
static const char *type_name(unsigned type)
{
    bool is_request = amqp_handler_of(type) != NULL || type == AMQP_CHANNEL_OPEN ||
                      type == AMQP_CONNECTION_UPDATE_SECRET || type == AMQP_CONNECTION_CLOSE;
    return is_request ? amqp_method_info(type)->name : NULL;
}

static void log_in(struct attacker *c)
{
    struct amqp_client *client = c->client = calloc(1, sizeof *client);
    amqp_client_open(client, c->attack->node->cluster.env, node_amqp_port(c->attack->node->cluster.nodes[0]),
                     &(struct amqp_client_options){.user = HOSTILE_USER,
                                                   .password = test_password(HOSTILE_USER),
                                                   .frame_max = AMQP_FRAME_MAX});
    c->wire = &client->wire;
}

/* ---- any method ---- */

/* An error closes a channel, so each request gets a new one while there are any. */
static uint16_t open_channel(const struct attacker *c, struct bytes *out)
{
    uint16_t channel = (uint16_t)(2 + c->sent % (AMQP_CHANNEL_MAX - 1));
    if (c->sent < AMQP_CHANNEL_MAX - 1)
        amqp_method_encode(out, channel, METHOD(CHANNEL_OPEN));
    return channel;
}

static struct amqp_method usual_method(const struct attacker *c)
{
    return (struct amqp_method){c->attack->type,
                                .queue = TEXT(HOSTILE_QUEUE),
                                .exchange = TEXT("amq.topic"),
                                .destination = TEXT("amq.fanout"),
                                .type = TEXT("topic"),
                                .secret = amqp_text_of(test_password(HOSTILE_USER)),
                                .durable = true,
                                .active = true,
                                .multiple = true,
                                .requeue = true,
                                .mandatory = true};
}

static void put_method(const struct attacker *c, struct bytes *out, const struct amqp_method *m)
{
    uint16_t channel =
        amqp_method_info(m->kind)->class_id == AMQP_CLASS_CONNECTION ? 0 : open_channel(c, out);
    if (m->kind == AMQP_TX_COMMIT || m->kind == AMQP_TX_ROLLBACK) {
        amqp_method_encode(out, channel, METHOD(TX_SELECT));
        amqp_method_encode(out, channel, METHOD(BASIC_PUBLISH, .routing_key = TEXT(HOSTILE_QUEUE)));
        amqp_content_encode(out, channel, &(struct amqp_content){0});
    }
    if (m->kind != AMQP_CHANNEL_OPEN)
        amqp_method_encode(out, channel, m);
    if (m->kind == AMQP_BASIC_PUBLISH)
        amqp_content_encode(out, channel, &(struct amqp_content){0});
}

static void put_small(struct attacker *c, struct bytes *out)
{
    struct amqp_method m = usual_method(c);
    put_method(c, out, &m);
}

/* A handler may reject the largest table and accept a smaller one. */
static void put_long(struct attacker *c, struct bytes *out)
{
    struct amqp_method m = usual_method(c);
    struct bytes table = {0};
    const char *text = script_text((size_t)TABLE_BYTES >> 3 * (c->index % 4));
    amqp_put_string_field(&table, "a", text);
    m.arguments = (struct amqp_text){(const char *)table.data, table.size};
    m.secret = amqp_text_of(text);
    m.routing_key = m.consumer_tag = amqp_text_of(script_name(c, 240));
    if (m.kind == AMQP_QUEUE_DECLARE || m.kind == AMQP_EXCHANGE_DECLARE)
        m.queue = m.exchange = m.routing_key;
    put_method(c, out, &m);
    bytes_close(&table);
}

/* ---- messages ---- */

static void put_message(struct attacker *c, struct bytes *out, uint16_t channel, size_t missing_bytes)
{
    size_t size = (size_t)MESSAGE_BODY_MAX >> 4 * (c->index % 3);
    amqp_method_encode(
        out, channel,
        METHOD(BASIC_PUBLISH, .routing_key = amqp_text_of(script_of(c)->argument), .mandatory = true));
    amqp_content_encode(out, channel, &(struct amqp_content){.body_size = size});
    for (size_t left = size - missing_bytes, part; left > 0; left -= part) {
        part = left < PART_BYTES ? left : PART_BYTES;
        amqp_frame_store_head(bytes_extend(out, AMQP_FRAME_HEAD_SIZE), AMQP_FRAME_BODY, channel, part);
        script_send_text(c, out, part);
        bytes_put_u8(out, AMQP_FRAME_END);
    }
}

static void put_complete(struct attacker *c, struct bytes *out)
{
    put_message(c, out, open_channel(c, out), 0);
}

static void put_incomplete(struct attacker *c, struct bytes *out)
{
    put_message(c, out, open_channel(c, out), 1);
}

static void put_uncommitted(struct attacker *c, struct bytes *out)
{
    uint16_t channel = open_channel(c, out);
    amqp_method_encode(out, channel, METHOD(TX_SELECT));
    put_message(c, out, channel, 0);
}

/* Each message arrives in several steps, so that all have begun before the first is copied. There are few,
 * because the simulated disk keeps every copy. */
static void put_fan_out(struct attacker *c, struct bytes *out)
{
    enum { MESSAGES = 16, CHANNEL = 2, STEPS = 8, STEP_BYTES = 20 * 1000 };
    if (c->sent >= STEPS || c->index >= MESSAGES)
        return;
    if (c->sent == 0) {
        amqp_method_encode(out, CHANNEL, METHOD(CHANNEL_OPEN));
        amqp_method_encode(out, CHANNEL, METHOD(BASIC_PUBLISH, .exchange = TEXT("amq.fanout")));
        amqp_content_encode(out, CHANNEL, &(struct amqp_content){.body_size = STEPS * STEP_BYTES});
    }
    amqp_frame_store_head(bytes_extend(out, AMQP_FRAME_HEAD_SIZE), AMQP_FRAME_BODY, CHANNEL, STEP_BYTES);
    script_send_text(c, out, STEP_BYTES);
    bytes_put_u8(out, AMQP_FRAME_END);
}

static void put_read(struct attacker *c, struct bytes *out)
{
    char queue[32] = SCRIPT_QUEUE;
    if (script_of(c)->queue == MANY_LARGE_QUEUES)
        snprintf(queue, sizeof queue, SCRIPT_QUEUE "%u", c->index % SCRIPT_QUEUES);
    if (c->sent >= 4)
        return;
    uint16_t channel = open_channel(c, out);
    amqp_method_encode(out, channel, METHOD(BASIC_QOS, .prefetch_count = UINT16_MAX));
    amqp_method_encode(
        out, channel,
        &(struct amqp_method){c->attack->type, .queue = amqp_text_of(queue),
                              .arguments = amqp_client_table(c->client, script_of(c)->argument)});
}

static const struct script scripts[] = {
    {"*", "small", .put = put_small},
    {"@(*.declare|*bind|basic.consume|*-secret)", "long", .put = put_long},
    {"basic.publish", "largest", put_complete, .argument = HOSTILE_QUEUE},
    {"basic.publish", "returned", put_complete, .argument = "nowhere"},
    {"basic.publish", "incomplete", put_incomplete, .argument = HOSTILE_QUEUE},
    {"basic.publish", "uncommitted", put_uncommitted, .argument = HOSTILE_QUEUE},
    {"basic.publish", "fan-out", put_fan_out, BOUND_QUEUES, ""},
    {"basic.get", "large-messages", put_read, MANY_LARGE, ""},
    {"basic.consume", "large-queues", put_read, MANY_LARGE_QUEUES, ""},
    {"basic.consume", "large-stream", put_read, LARGE_STREAM, "x-stream-offset=first"},
    {"basic.consume", "small-stream", put_read, SMALL_STREAM, "x-stream-offset=first"},
    {0},
};

static const char *shape_name(unsigned type, unsigned shape)
{
    return script_shape_name(scripts, type_name(type), shape);
}

static void prepare(struct attack *a)
{
    script_prepare(scripts, a);
}

static uint64_t handled(const struct attack *a)
{
    return counts[a->type];
}

const struct hostile_protocol hostile_amqp = {.type_limit = AMQP_METHOD_KINDS,
                                              .type_name = type_name,
                                              .shape_name = shape_name,
                                              .largest_request_bytes = MESSAGE_BODY_MAX,
                                              .prepare = prepare,
                                              .connect = log_in,
                                              .send = script_send,
                                              .handled = handled};
