#include "node/queue/table/operation.h"
#include "node/base/assert.h"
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

/* X(bit in the mask, variable, type, highest value). A field is stored only if it is not 0. */
#define RANGE_FIELDS(X)                                                                                      \
    X(0, range->deliveries, uint32_t, UINT32_MAX)                                                            \
    X(1, range->holder.node_id, uint32_t, UINT32_MAX)                                                        \
    X(2, range->holder.boot, uint64_t, UINT64_MAX)                                                           \
    X(3, range->holder.number, uint64_t, UINT64_MAX)                                                         \
    X(4, time_or_rank, int64_t, INT64_MAX)                                                                   \
    X(5, range->duration_ms, int64_t, INT64_MAX)                                                             \
    X(6, range->failures, uint32_t, UINT32_MAX)                                                              \
    X(7, range->level, uint8_t, MESSAGE_PRIORITY_LEVELS - 1)                                                 \
    X(8, range->key_hash, uint64_t, UINT64_MAX)                                                              \
    X(9, range->body_size, uint32_t, UINT32_MAX)                                                             \
    X(10, range->reason, uint8_t, DEATH_REASON_MAX)                                                          \
    X(11, range->target_queue_id, uint64_t, UINT64_MAX)                                                      \
    X(12, range->detail_size, uint32_t, EDITED_BYTES_MAX)                                                    \
    X(13, range->relocated_by, int64_t, (uint64_t)(INT64_MAX - range->end))                                  \
    X(14, range->sequence_base, uint64_t, UINT64_MAX)                                                        \
    X(15, range->is_visibility, bool, 1)                                                                     \
    X(16, range->is_acknowledged, bool, 1)                                                                   \
    X(17, range->prepared_by, uint64_t, INT64_MAX)                                                           \
    X(18, range->prepared_epoch, uint16_t, INT16_MAX)                                                        \
    X(19, range->affinity_hash, uint64_t, UINT64_MAX)                                                        \
    X(20, range->is_failure_reported, bool, 1)                                                               \
    X(21, range->worker, uint64_t, UINT64_MAX)                                                               \
    X(22, range->overdue_s, uint32_t, UINT32_MAX)                                                            \
    X(23, range->reopened_ms, int64_t, INT64_MAX)                                                            \
    X(24, range->is_waiting, bool, 1)                                                                        \
    X(25, range->is_prepared_rejection, bool, 1)
enum { RANGE_FIELD_COUNT = 26 };

static bool has_range(enum operation_type type)
{
    return type == OPERATION_PUT || type == OPERATION_SKIP || type == OPERATION_ASSIGN ||
           type == OPERATION_EDIT;
}

static void put_number(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

/* The format has one field for `time_ms` and `rank`. Returns true if it holds the rank. */
static bool stores_rank(enum operation_type type, const struct range *range)
{
    return range->state == MESSAGE_READY || type == OPERATION_ASSIGN;
}

/* Returns the `time_ms` of a range whose rank is stored. One that will depart is ranked by that time. */
static int64_t time_of_ranked(const struct range *range)
{
    return range->duration_ms != 0 ? range->rank : 0;
}

static void encode_range(enum operation_type op_type, const struct range *range, struct bytes *out)
{
    /* Otherwise the replicas would decode another range than the one that the leader has planned with. */
    ASSERT(stores_rank(op_type, range) ? range->time_ms == time_of_ranked(range) : range->rank == 0);
    const int64_t time_or_rank = stores_rank(op_type, range) ? range->rank : range->time_ms;

    int64_t mask = 0;
#define X(bit, field, type, highest) mask |= (int64_t)(field != 0) << (bit);
    RANGE_FIELDS(X)
#undef X
    put_number(out, range->first);
    put_number(out, range->end - range->first);
    put_number(out, range->state);
    put_number(out, mask);
#define X(bit, field, type, highest)                                                                         \
    if (field != 0)                                                                                          \
        put_number(out, (int64_t)field);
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
        encode_range(op->type, &op->range, out);
    if (op->type == OPERATION_EVENT) {
        put_number(out, (int64_t)op->event.size);
        bytes_append(out, op->event.data, op->event.size);
    }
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
static bool decode_range(struct reader *r, enum operation_type op_type, struct range *range)
{
    *range = (struct range){.first = (int64_t)get_number(r, INT64_MAX)};
    range->end = range->first + (int64_t)get_number(r, (uint64_t)(INT64_MAX - range->first));
    range->state = (enum message_state)get_number(r, MESSAGE_MOVING);

    uint64_t mask = get_number(r, INT64_MAX);
    int64_t time_or_rank = 0;
#define X(bit, field, type, highest)                                                                         \
    if ((mask >> (bit)) & 1)                                                                                 \
        field = (type)get_number(r, highest);
    RANGE_FIELDS(X)
#undef X
    if (range->detail_size > 0)
        range->detail = (const char *)reader_bytes(r, range->detail_size);

    if (stores_rank(op_type, range)) {
        range->rank = time_or_rank;
        range->time_ms = time_of_ranked(range);
    } else {
        range->time_ms = time_or_rank;
    }
    return mask >> RANGE_FIELD_COUNT == 0;
}

int operation_decode(struct reader *r, struct operation *op)
{
    uint8_t type = reader_u8(r);
    if (type < OPERATION_CREATE || type >= OPERATION_TYPES)
        return ERR_UNSUPPORTED_VERSION;
    op->type = type;
    op->queue_id = get_number(r, UINT64_MAX);
    if (has_range(op->type) && !decode_range(r, op->type, &op->range))
        return ERR_UNSUPPORTED_VERSION;
    if (type == OPERATION_EVENT) {
        op->event.size = (size_t)get_number(r, UINT32_MAX);
        op->event.data = reader_bytes(r, op->event.size);
    }
    bool names_holder = type == OPERATION_OWNER || type == OPERATION_CONSUMER || type == OPERATION_READER;
    for (unsigned i = 0; i < argument_counts[type]; i++)
        op->arguments[i] = (int64_t)get_number(r, names_holder ? UINT64_MAX : INT64_MAX);
    return r->failed ? ERR_CORRUPT : 0;
}
