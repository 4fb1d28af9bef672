/* The frames of a Pulsar client, for the simulator and the unit tests. */
#ifndef SIM_PROTOCOLS_PULSAR_WIRE_H
#define SIM_PROTOCOLS_PULSAR_WIRE_H

#include "node/base/assert.h"
#include "node/frontend/pulsar/format/ids.h"
#include "proto/arena.h"
#include "proto/bytes.h"
#include "proto/crc32c.h"

#define PULSAR_TEXT(text)  ((char *)(uintptr_t)(text))
#define PULSAR_BYTES(text) ((ProtobufCBinaryData){strlen(text), (uint8_t *)(uintptr_t)(text)})

/* A search has found these two names. For the anonymous user and a topic with dedup.window.ms, they have the
 * same producer id (node/partition/producers/chain.h). */
#define PULSAR_PRODUCER_NAME  "p85309"
#define PULSAR_COLLIDING_NAME "p2662321"

/* Returns the id of the place before an offset, in the topic that has this ledger. 0 gives the earliest id.
 */
static inline Pulsar__MessageId pulsar_id_before(uint64_t ledger, int64_t offset)
{
    offset = ledger != 0 ? offset : 0;
    return pulsar_entry_id(&(struct pulsar_topic){.ledger = ledger - ledger % PULSAR_TOPIC_LEDGERS},
                           (struct pulsar_entry){.first = offset, .end = offset});
}

static inline struct pulsar_entry pulsar_entry_of(const Pulsar__MessageId *id)
{
    return pulsar_entry_of_id(
        &(struct pulsar_topic){.ledger = id->ledger - id->ledger % PULSAR_TOPIC_LEDGERS}, id);
}

static inline bool pulsar_has_message(const Pulsar__Delivery *d, int64_t index)
{
    return d->n_ack_set == 0 || ((uint64_t)d->ack_set[index / 64] >> index % 64 & 1) != 0;
}

static inline void pulsar_put_sized(struct bytes *out, const void *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    bytes_put_u32(out, (uint32_t)size);
    protobuf_c_message_pack(message, bytes_extend(out, size));
}

/* Appends a frame. `body` is the message that Pulsar__Command has for `type`. `metadata` may be NULL. */
static inline void pulsar_put_frame(struct bytes *out, Pulsar__Command__Type type, const void *body,
                                    const Pulsar__Metadata *metadata, const void *payload, size_t size)
{
    Pulsar__Command command = PULSAR__COMMAND__INIT;
    command.type = type;
    unsigned offset = protobuf_c_message_descriptor_get_field(&pulsar__command__descriptor, type)->offset;
    memcpy((char *)&command + offset, &body, sizeof body);
    size_t start = out->size;
    bytes_put_u32(out, 0);
    pulsar_put_sized(out, &command);
    if (metadata != NULL) {
        bytes_put_u16(out, 0x0e01);
        bytes_put_u32(out, 0);
        size_t covered = out->size;
        pulsar_put_sized(out, metadata);
        bytes_append(out, payload, size);
        store_be32(out->data + covered - 4, crc32c(0, out->data + covered, out->size - covered));
    }
    store_be32(out->data + start, (uint32_t)(out->size - start - 4));
}

static inline void pulsar_put_batch_item(struct bytes *payload, const char *value)
{
    Pulsar__BatchItem item = PULSAR__BATCH_ITEM__INIT;
    item.payload_size = (int32_t)strlen(value);
    pulsar_put_sized(payload, &item);
    bytes_append(payload, value, strlen(value));
}

/* Appends SEND with a batch of `count` items. */
static inline void pulsar_put_delayed_send(struct bytes *out, uint64_t producer_id, uint64_t sequence_id,
                                           unsigned count, const struct bytes *payload, int64_t due_ms)
{
    Pulsar__Send send = PULSAR__SEND__INIT;
    Pulsar__Metadata metadata = PULSAR__METADATA__INIT;
    send.producer_id = producer_id;
    send.sequence_id = metadata.sequence_id = sequence_id;
    metadata.producer_name = PULSAR_BYTES("p");
    metadata.has_batch_size = true;
    metadata.batch_size = (int32_t)count;
    metadata.has_deliver_at_ms = due_ms != 0;
    metadata.deliver_at_ms = due_ms;
    pulsar_put_frame(out, PULSAR__COMMAND__TYPE__SEND, &send, &metadata, payload->data, payload->size);
}

static inline void pulsar_put_send(struct bytes *out, uint64_t producer_id, uint64_t sequence_id,
                                   unsigned count, const struct bytes *payload)
{
    pulsar_put_delayed_send(out, producer_id, sequence_id, count, payload, 0);
}

struct pulsar_frame {
    const Pulsar__Command *command;
    const Pulsar__Metadata *metadata; /* NULL without a payload. */
    char *payload;                    /* A zero follows it. */
    size_t payload_size;
};

/* Returns the size of the first frame, or 0 if it is incomplete. */
static inline size_t pulsar_frame_size(const struct bytes *input)
{
    return input->size >= 4 && input->size - 4 >= load_be32(input->data) ? 4 + load_be32(input->data) : 0;
}

/* Moves the first frame, which must be complete and well-formed, into the arena. */
static inline struct pulsar_frame pulsar_take_frame(struct bytes *input, struct arena *arena)
{
    struct pulsar_frame frame = {0};
    struct reader r;
    size_t total = pulsar_frame_size(input);
    reader_init(&r, input->data + 4, total - 4);
    arena_reset(arena);
    uint32_t size = reader_u32(&r);
    frame.command = pulsar__command__unpack(arena_allocator(arena), size, reader_bytes(&r, size));
    ASSERT(frame.command != NULL);
    if (reader_left(&r) > 0) {
        ASSERT(reader_u16(&r) == 0x0e01);
        uint32_t checksum = reader_u32(&r);
        ASSERT(checksum == crc32c(0, r.at, reader_left(&r)));
        size = reader_u32(&r);
        frame.metadata = pulsar__metadata__unpack(arena_allocator(arena), size, reader_bytes(&r, size));
        frame.payload_size = reader_left(&r);
        frame.payload = arena_alloc(arena, frame.payload_size + 1);
        memcpy(frame.payload, r.at, frame.payload_size);
        frame.payload[frame.payload_size] = '\0';
    }
    input->size -= total;
    memmove(input->data, input->data + total, input->size);
    return frame;
}

#endif
