#include "node/queue/table/operation.h"
#include "proto/error.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"

static const uint8_t argument_counts[OPERATION_TYPES] = {
    [OPERATION_CREATE] = 2, [OPERATION_FLAGS] = 1,       [OPERATION_ADVANCE] = 3, [OPERATION_DEFER] = 4,
    [OPERATION_TIMER] = 3,  [OPERATION_SETTLE] = 3,      [OPERATION_UNSKIP] = 2,  [OPERATION_COUNT] = 2,
    [OPERATION_PURGE] = 2,  [OPERATION_RELOCATION] = 4,  [OPERATION_OWNER] = 4,   [OPERATION_SEEK] = 2,
    [OPERATION_RETAIN] = 3, [OPERATION_MARK] = 5,        [OPERATION_REWIND] = 1,  [OPERATION_UNASSIGN] = 1,
    [OPERATION_FENCE] = 2,  [OPERATION_CONSUMER] = 4,    [OPERATION_BACKLOG] = 5, [OPERATION_UNDEFER] = 2,
    [OPERATION_READER] = 3, [OPERATION_ADVANCE_ALL] = 4, [OPERATION_PERIOD] = 3,  [OPERATION_DOUBT] = 2,
};

/* X(bit in the mask, field, type, highest value). A field is stored only if it is not 0. */
#define RANGE_FIELDS(X)                                                                                      \
    X(0, deliveries, uint32_t, UINT32_MAX)                                                                   \
    X(1, holder.node_id, uint32_t, UINT32_MAX)                                                               \
    X(2, holder.boot, uint64_t, UINT64_MAX)                                                                  \
    X(3, holder.number, uint64_t, UINT64_MAX)                                                                \
    X(4, time_ms, int64_t, INT64_MAX)                                                                        \
    X(5, duration_ms, int64_t, INT64_MAX)                                                                    \
    X(6, failures, uint32_t, UINT32_MAX)                                                                     \
    X(7, level, uint8_t, MESSAGE_PRIORITY_LEVELS - 1)                                                        \
    X(8, key_hash, uint64_t, UINT64_MAX)                                                                     \
    X(9, body_size, uint32_t, UINT32_MAX)                                                                    \
    X(10, reason, uint8_t, DEATH_DELIVERY_LIMIT)                                                             \
    X(11, target_queue_id, uint64_t, UINT64_MAX)                                                             \
    X(12, detail_size, uint32_t, EDITED_BYTES_MAX)                                                           \
    X(13, relocated_by, int64_t, (uint64_t)(INT64_MAX - range->end))                                         \
    X(14, sequence_base, uint64_t, UINT64_MAX)                                                               \
    X(15, is_visibility, bool, 1)                                                                            \
    X(16, is_acknowledged, bool, 1)                                                                          \
    X(17, prepared_by, uint64_t, INT64_MAX)                                                                  \
    X(18, prepared_epoch, uint16_t, INT16_MAX)                                                               \
    X(19, affinity_hash, uint64_t, UINT64_MAX)                                                               \
    X(20, is_failure_reported, bool, 1)                                                                      \
    X(21, worker, uint64_t, UINT64_MAX)                                                                      \
    X(22, overdue_s, uint32_t, UINT32_MAX)                                                                   \
    X(23, reopened_ms, int64_t, INT64_MAX)                                                                   \
    X(24, is_waiting, bool, 1)
enum { RANGE_FIELD_COUNT = 25 };

static bool has_range(enum operation_type type)
{
    return type == OPERATION_PUT || type == OPERATION_SKIP || type == OPERATION_ASSIGN ||
           type == OPERATION_EDIT;
}

static void put_number(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

static void encode_range(const struct range *range, struct bytes *out)
{
    int64_t mask = 0;
#define X(bit, field, type, highest) mask |= (int64_t)(range->field != 0) << (bit);
    RANGE_FIELDS(X)
#undef X
    put_number(out, range->first);
    put_number(out, range->end - range->first);
    put_number(out, range->state);
    put_number(out, mask);
#define X(bit, field, type, highest)                                                                         \
    if (range->field != 0)                                                                                   \
        put_number(out, (int64_t)range->field);
    RANGE_FIELDS(X)
#undef X
    if (range->detail_size > 0)
        bytes_append(out, range->detail, range->detail_size);
}

void operation_encode(const struct operation *op, struct bytes *out)
{
    bytes_put_u8(out, (uint8_t)op->type);
    put_number(out, (int64_t)op->queue_id);
    if (has_range(op->type))
        encode_range(&op->range, out);
    for (unsigned i = 0; i < argument_counts[op->type]; i++)
        put_number(out, op->arguments[i]);
}

/* Fails the reader if the number exceeds `highest`. */
static uint64_t get_number(struct reader *r, uint64_t highest)
{
    uint64_t value = (uint64_t)reader_varint(r);
    if (value <= highest)
        return value;
    r->failed = true;
    return 0;
}

/* Returns false if the range has a field of a later version. */
static bool decode_range(struct reader *r, struct range *range)
{
    *range = (struct range){.first = (int64_t)get_number(r, INT64_MAX)};
    range->end = range->first + (int64_t)get_number(r, (uint64_t)(INT64_MAX - range->first));
    range->state = (enum message_state)get_number(r, MESSAGE_MOVING);
    uint64_t mask = get_number(r, INT64_MAX);
#define X(bit, field, type, highest)                                                                         \
    if ((mask >> (bit)) & 1)                                                                                 \
        range->field = (type)get_number(r, highest);
    RANGE_FIELDS(X)
#undef X
    if (range->detail_size > 0)
        range->detail = (const char *)reader_bytes(r, range->detail_size);
    return mask >> RANGE_FIELD_COUNT == 0;
}

int operation_decode(struct reader *r, struct operation *op)
{
    uint8_t type = reader_u8(r);
    if (type < OPERATION_CREATE || type >= OPERATION_TYPES)
        return ERR_UNSUPPORTED_VERSION;
    op->type = type;
    op->queue_id = get_number(r, UINT64_MAX);
    if (has_range(op->type) && !decode_range(r, &op->range))
        return ERR_UNSUPPORTED_VERSION;
    bool names_holder = type == OPERATION_OWNER || type == OPERATION_CONSUMER || type == OPERATION_READER;
    for (unsigned i = 0; i < argument_counts[type]; i++)
        op->arguments[i] = (int64_t)get_number(r, names_holder ? UINT64_MAX : INT64_MAX);
    return r->failed ? ERR_CORRUPT : 0;
}
