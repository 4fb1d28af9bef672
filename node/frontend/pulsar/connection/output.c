/* Encodes frames, and translates errors. */
#include "node/frontend/pulsar/connection/pulsar_connection.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <stdio.h>

enum { DISMISSAL_MS = 5000 }; /* A client that takes longer has used another connection meanwhile. */

/* Writes the envelope by hand, because Pulsar__Command has dozens of fields that packing would visit. */
static unsigned char *put_varint(unsigned char *out, size_t value)
{
    for (; value >= 0x80; value >>= 7)
        *out++ = (unsigned char)(value | 0x80);
    *out++ = (unsigned char)value;
    return out;
}

/* Queues a frame, and returns the place of the `rest` bytes that follow its command. */
static unsigned char *put_command(struct pulsar_connection *c, Pulsar__Command__Type type, const void *body,
                                  size_t rest)
{
    unsigned char envelope[3 * VARINT_MAX_SIZE] = {1 << 3};
    size_t body_size = protobuf_c_message_get_packed_size(body);
    unsigned char *end = put_varint(envelope + 1, (size_t)type);
    end = put_varint(put_varint(end, (size_t)type << 3 | PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED), body_size);
    size_t envelope_size = (size_t)(end - envelope), command_size = envelope_size + body_size;
    unsigned char *out = connection_reserve_output(&c->base, 8 + command_size + rest);
    connection_flush_later(&c->base);
    store_be32(out, (uint32_t)(4 + command_size + rest));
    store_be32(out + 4, (uint32_t)command_size);
    memcpy(out + 8, envelope, envelope_size);
    protobuf_c_message_pack(body, out + 8 + envelope_size);
    return out + 8 + command_size;
}

void pulsar_send(struct pulsar_connection *c, Pulsar__Command__Type type, const void *body)
{
    if (connection_is_open(&c->base))
        put_command(c, type, body, 0);
}

bool pulsar_send_payload(struct pulsar_connection *c, Pulsar__Command__Type type, const void *body,
                         const Pulsar__Metadata *metadata, const void *payload, size_t size)
{
    if (!connection_is_open(&c->base))
        return true;
    size_t metadata_size = pulsar__metadata__get_packed_size(metadata);
    if (protobuf_c_message_get_packed_size(body) + metadata_size + size > PULSAR_DELIVERY_MAX_BYTES)
        return false;
    unsigned char *out = put_command(c, type, body, 10 + metadata_size + size);
    store_be16(out, PULSAR_CHECKSUM_MAGIC);
    store_be32(out + 6, (uint32_t)metadata_size);
    pulsar__metadata__pack(metadata, out + 10);
    if (size > 0)
        memcpy(out + 10 + metadata_size, payload, size);
    store_be32(out + 2, crc32c(0, out + 6, 4 + metadata_size + size));
    return true;
}

uint64_t pulsar_send_ping(struct pulsar_connection *c)
{
    pulsar_send(c, PULSAR__COMMAND__TYPE__PING, &(Pulsar__Empty)PULSAR__EMPTY__INIT);
    return ++c->pings;
}

void pulsar_send_success(struct pulsar_connection *c, uint64_t request_id)
{
    Pulsar__Success success = PULSAR__SUCCESS__INIT;
    success.request_id = request_id;
    pulsar_send(c, PULSAR__COMMAND__TYPE__SUCCESS, &success);
}

char *pulsar_error_text(Pulsar__Code code, const char *text)
{
    if (text[0] == '\0')
        text = protobuf_c_enum_descriptor_get_value(&pulsar__code__descriptor, (int)code)->name;
    return pulsar_text(text);
}

void pulsar_note_rejection(struct pulsar_connection *c, Pulsar__Code code, const char *text)
{
    char quoted[512];
    if (code == PULSAR__CODE__NOT_READY)
        return;
    c->frontend->counters[PULSAR_REJECTIONS]++;
    LOG_REJECTION(&c->base, "rejected a Pulsar command", "peer=%s detail=%s", c->base.session.peer,
                  logger_quote(quoted, sizeof(quoted), text));
}

void pulsar_send_error(struct pulsar_connection *c, uint64_t request_id, Pulsar__Code code, const char *text)
{
    Pulsar__Error error = PULSAR__ERROR__INIT;
    error.request_id = request_id;
    error.code = code;
    error.text = pulsar_error_text(code, text);
    pulsar_note_rejection(c, code, text);
    pulsar_send(c, PULSAR__COMMAND__TYPE__ERROR, &error);
}

void pulsar_note_dismissal(struct pulsar_connection *c, struct pulsar_dismissal *d, uint64_t id,
                           const char *text)
{
    d->id = id;
    d->until_ms = env_now_ms(c->base.server->env) + DISMISSAL_MS;
    snprintf(d->text, sizeof d->text, "%s", text);
    pulsar_note_rejection(c, PULSAR__CODE__NOT_ALLOWED, text);
}

bool pulsar_report_dismissal(struct pulsar_connection *c, struct pulsar_dismissal *d, uint64_t id,
                             uint64_t request_id, Pulsar__Code code)
{
    if (d->id != id || env_now_ms(c->base.server->env) >= d->until_ms)
        return false;
    d->until_ms = 0;
    pulsar_send_error(c, request_id, code, d->text);
    return true;
}

Pulsar__Code pulsar_code_of(int status)
{
    switch (status) {
    case ERR_TOPIC_DENIED:
    case ERR_QUEUE_DENIED:
    case ERR_SCHEMA_DENIED:
    case ERR_CLUSTER_DENIED:
        return PULSAR__CODE__AUTHORIZATION;
    case ERR_UNKNOWN_TOPIC:
    case ERR_UNKNOWN_PARTITION:
        return PULSAR__CODE__TOPIC_NOT_FOUND;
    case ERR_UNKNOWN_QUEUE:
        return PULSAR__CODE__SUBSCRIPTION_NOT_FOUND;
    case ERR_EXCLUSIVE_CONSUMER:
        return PULSAR__CODE__CONSUMER_BUSY;
    case ERR_FENCED_PRODUCER:
        return PULSAR__CODE__PRODUCER_FENCED;
    case ERR_INVALID_SCHEMA:
    case ERR_INCOMPATIBLE_SCHEMA:
        return PULSAR__CODE__INCOMPATIBLE_SCHEMA;
    case ERR_NOT_PRIMARY:
        return PULSAR__CODE__NOT_READY;
    default:
        return error_class_of(status) == ERROR_RETRIABLE || error_class_of(status) == ERROR_OUTCOME_UNKNOWN
                   ? PULSAR__CODE__NOT_READY
                   : PULSAR__CODE__NOT_ALLOWED;
    }
}
