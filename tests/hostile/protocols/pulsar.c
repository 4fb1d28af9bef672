/* The attacks over Pulsar. Commands are filled in from their descriptors, so a new one needs no row. */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "node/frontend/pulsar/format/message.h"
#include "proto/codec.h"
#include "tests/hostile/script.h"
#include "tests/unit/support/protocols/pulsar_client.h"
#include <fnmatch.h>

#define TYPE(name) PULSAR__COMMAND__TYPE__##name

enum { TYPES = 256, LONG_BYTES = 1000 * 1000, ELEMENTS = 8000 };

static uint64_t counts[TYPES];
static struct arena arena;

__typeof__(pulsar__command__unpack) __real_pulsar__command__unpack, __wrap_pulsar__command__unpack;
Pulsar__Command *__wrap_pulsar__command__unpack(ProtobufCAllocator *allocator, size_t size,
                                                const uint8_t *data)
{
    Pulsar__Command *command = __real_pulsar__command__unpack(allocator, size, data);
    if (command != NULL)
        counts[command->type]++;
    return command;
}

static bool matches(const char *name, const char *pattern)
{
    return fnmatch(pattern, name, FNM_EXTMATCH) == 0;
}

/* SUCCESS stands for the commands that only a broker sends. */
static const char *type_name(unsigned type)
{
    const ProtobufCEnumValue *v =
        protobuf_c_enum_descriptor_get_value(&pulsar__command__type__descriptor, (int)type);
    return v != NULL && !matches(v->name, "@(!(AUTH)_RESPONSE|*ERROR|*_SUCCESS|*_RECEIPT|CONNECTED|DELIVERY|"
                                          "*_CHANGE|AUTH_CHALLENGE)")
               ? v->name
               : NULL;
}

/* ---- any command ---- */

/* Sets the required fields, and gives the first array of messages that many elements. */
static void *generate(const struct attacker *c, const ProtobufCMessageDescriptor *d, size_t elements)
{
    char *message = arena_alloc(&arena, d->sizeof_message);
    protobuf_c_message_init(d, message);
    for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++) {
        void *value = message + f->offset;
        if (f->label == PROTOBUF_C_LABEL_REPEATED && f->type == PROTOBUF_C_TYPE_MESSAGE && elements > 0) {
            void **items = *(void ***)value = arena_alloc(&arena, elements * sizeof *items);
            void *item = generate(c, f->descriptor, 0);
            memcpy(message + f->quantifier_offset, &elements, sizeof elements);
            while (elements > 0)
                items[--elements] = item;
        } else if (f->label != PROTOBUF_C_LABEL_REQUIRED) {
            continue;
        } else if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
            *(void **)value = generate(c, f->descriptor, elements);
        } else if (f->type == PROTOBUF_C_TYPE_STRING) {
            *(const char **)value = matches(f->name, "topic") ? "persistent://public/default/" HOSTILE_TOPIC
                                    : matches(f->name, "namespace*") ? "public/default"
                                    : matches(f->name, "pattern")    ? "(.+){40}|.*"
                                                                     : script_name(c, 100);
        } else if (matches(f->name, "permits")) {
            *(uint32_t *)value = INT32_MAX;
        } else if (matches(f->name, "*er_id") &&
                   (c->attack->type == TYPE(PRODUCER) || c->attack->type == TYPE(SUBSCRIBE) ||
                    c->attack->type == TYPE(WATCH_TOPICS))) {
            *(uint64_t *)value = c->sent;
        }
    }
    return message;
}

static const ProtobufCMessageDescriptor *descriptor_of(unsigned type)
{
    return protobuf_c_message_descriptor_get_field(&pulsar__command__descriptor, type)->descriptor;
}

/* Half of the connections subscribe as readers. */
static void *command_of(const struct attacker *c, unsigned type, size_t elements)
{
    arena_reset(&arena);
    void *command = generate(c, descriptor_of(type), elements);
    if (type == TYPE(SUBSCRIBE)) {
        Pulsar__Subscribe *s = command;
        s->has_is_durable = s->has_starts_at_earliest = s->starts_at_earliest = true;
        s->is_durable = c->index % 2 == 0;
    } else if (type == TYPE(SEEK)) {
        ((Pulsar__Seek *)command)->has_publish_time_ms = true;
    }
    return command;
}

static void put_small(struct attacker *c, struct bytes *out)
{
    pulsar_put_frame(out, c->attack->type, command_of(c, c->attack->type, 1), NULL, NULL, 0);
}

static void put_many(struct attacker *c, struct bytes *out)
{
    if (c->sent < 2)
        pulsar_put_frame(out, c->attack->type, command_of(c, c->attack->type, ELEMENTS), NULL, NULL, 0);
}

/* A decoded command keeps its unknown fields. */
static void put_long(struct attacker *c, struct bytes *out)
{
    static const unsigned char field[] = {0xfa, 0x7f, LONG_BYTES % 128 + 128, LONG_BYTES / 128 % 128 + 128,
                                          LONG_BYTES / 128 / 128};
    put_small(c, out);
    bytes_append(out, field, sizeof field);
    store_be32(out->data, (uint32_t)out->size - 4 + LONG_BYTES);
    store_be32(out->data + 4, (uint32_t)out->size - 8 + LONG_BYTES);
    script_send_text(c, out, LONG_BYTES);
}

/* Also opens the producer or the consumer that the attack's command names. */
static void log_in(struct attacker *c)
{
    struct pulsar_client *client = c->client = calloc(1, sizeof *client);
    char secret[256];
    snprintf(secret, sizeof secret, HOSTILE_USER ":%s", test_password(HOSTILE_USER));
    pulsar_client_connect(client, c->attack->node->cluster.env, PULSAR_TEST_PORT, NULL);
    assert_int_equal(pulsar_client_greet(client, "basic", secret)->type, TYPE(CONNECTED));
    c->wire = &client->wire;
    const ProtobufCMessageDescriptor *d = descriptor_of(c->attack->type);
    unsigned first =
        protobuf_c_message_descriptor_get_field_by_name(d, "producer_id") != NULL   ? TYPE(PRODUCER)
        : protobuf_c_message_descriptor_get_field_by_name(d, "consumer_id") != NULL ? TYPE(SUBSCRIBE)
                                                                                    : c->attack->type;
    if (first == c->attack->type || !c->attack->has_rights)
        return;
    const Pulsar__Command *response = pulsar_client_call(client, first, command_of(c, first, 0));
    if (response->error != NULL && c->index < 2)
        fail_msg("%s", response->error->text);
}

/* ---- messages ---- */

/* The checksum is optional, so the payload need not be read. */
static void put_send(struct attacker *c, struct bytes *out, Pulsar__Metadata *metadata, size_t payload_bytes)
{
    Pulsar__Send *send = command_of(c, TYPE(SEND), 0);
    send->sequence_id = metadata->sequence_id = c->sent * PULSAR_BATCH_MESSAGES_MAX;
    metadata->producer_name = PULSAR_BYTES(script_text(255));
    pulsar_put_frame(out, TYPE(SEND), send, NULL, NULL, 0);
    pulsar_put_sized(out, metadata);
    store_be32(out->data, (uint32_t)(out->size - 4 + payload_bytes));
}

static void put_largest(struct attacker *c, struct bytes *out)
{
    put_send(c, out, &(Pulsar__Metadata)PULSAR__METADATA__INIT, MESSAGE_BODY_MAX - 4096);
    script_send_text(c, out, MESSAGE_BODY_MAX - 4096);
}

static void put_compressed(struct attacker *c, struct bytes *out)
{
    static struct bytes payload;
    Pulsar__Metadata m = PULSAR__METADATA__INIT;
    m.has_compression = m.has_uncompressed_size = true;
    m.compression = PULSAR__METADATA__COMPRESSION__ZSTD;
    m.uncompressed_size = MESSAGE_BODY_MAX - 4096;
    if (payload.size == 0)
        assert_int_equal(codec_compress(codec_encoder_create(), BATCH_ZSTD, 0,
                                        script_text(m.uncompressed_size), m.uncompressed_size, &payload),
                         0);
    if (c->sent > 0 || c->index >= 32)
        return;
    put_send(c, out, &m, payload.size);
    bytes_append(out, payload.data, payload.size);
}

static void put_batch(struct attacker *c, struct bytes *out)
{
    static struct bytes payload;
    Pulsar__Metadata m = PULSAR__METADATA__INIT;
    m.has_batch_size = true;
    m.batch_size = PULSAR_BATCH_MESSAGES_MAX;
    for (int left = payload.size == 0 ? m.batch_size : 0; left > 0; left--)
        pulsar_put_batch_item(&payload, "");
    if (c->sent > 0 || c->index >= 32)
        return;
    put_send(c, out, &m, payload.size);
    bytes_append(out, payload.data, payload.size);
}

static const struct script scripts[] = {
    {"*", "small", .put = put_small},
    {"*", "long", .put = put_long},
    {"@(SUBSCRIBE|ACK|REDELIVER|ADD_SCHEMA)", "many", .put = put_many},
    {"SEND", "largest", .put = put_largest},
    {"SEND", "compressed", .put = put_compressed},
    {"SEND", "batch", .put = put_batch},
    {0},
};

static const char *shape_name(unsigned type, unsigned shape)
{
    return script_shape_name(scripts, type_name(type), shape);
}

static void prepare(struct attack *a)
{
    script_prepare(scripts, a);
    arena_init(&arena, MIB);
    if (a->has_rights && a->type == TYPE(SEND))
        script_produce_large(a, HOSTILE_TOPIC);
}

static uint64_t handled(const struct attack *a)
{
    return counts[a->type];
}

const struct hostile_protocol hostile_pulsar = {.type_limit = TYPES,
                                                .type_name = type_name,
                                                .shape_name = shape_name,
                                                .largest_request_bytes = PULSAR_FRAME_MAX_BYTES,
                                                .prepare = prepare,
                                                .connect = log_in,
                                                .send = script_send,
                                                .handled = handled};
