/* Implements event.h. */
#include "node/queue/history/event.h"
#include "node/queue/table/table.h"
#include "proto/queue/death.h"
#include "proto/util/utf8.h"

/* X(bit in the mask, field, type). A field is stored only if it is not 0 or empty. */
#define NUMBERS(X)                                                                                           \
    X(0, deliveries, uint32_t)                                                                               \
    X(1, cause, uint32_t)                                                                                    \
    X(2, other_ms, int64_t)                                                                                  \
    X(3, level, uint8_t)                                                                                     \
    X(4, last_level, uint8_t)                                                                                \
    X(5, due_ms, int64_t)
#define TEXTS(X)                                                                                             \
    X(6, ids)                                                                                                \
    X(7, user)                                                                                               \
    X(8, client)                                                                                             \
    X(9, address) X(10, error) X(11, parent) X(12, trace_state) X(13, message_id) X(14, correlation_id)      \
        X(15, body)

static void copy_text(char *to, size_t capacity, const char *from)
{
    from = from != NULL ? from : "";
    size_t size = strnlen(from, capacity);
    size = size < capacity ? size : utf8_span(from, capacity - 1);
    memcpy(to, from, size);
    to[size] = '\0';
}

void queue_client_set(struct queue_client *c, const char *user, const char *name, const char *address)
{
    copy_text(c->user, sizeof c->user, user);
    copy_text(c->name, sizeof c->name, name);
    copy_text(c->address, sizeof c->address, address);
}

const char *message_failure_name(uint32_t cause)
{
    static const char *const names[] = {[FAILURE_REPORTED] = "reported",
                                        [FAILURE_REJECTED] = "rejected",
                                        [FAILURE_LEASE_EXPIRED] = "lease_expired",
                                        [FAILURE_DISCONNECTED] = "disconnected",
                                        [FAILURE_ABORTED] = "aborted"};
    return cause <= FAILURE_ABORTED ? names[cause] : "unknown";
}

const char *message_departure_reason(uint32_t cause)
{
    return cause != 0 && cause <= DEATH_REASON_MAX ? death_reason_name((enum death_reason)cause) : NULL;
}

const char *message_end_rule(uint32_t cause)
{
    const bool is_removal = cause >= TOTAL_REMOVED && cause < TOTAL_REMOVED + QUEUE_RULES &&
                            cause != TOTAL_REMOVED + QUEUE_RULE_REDRIVE;
    return is_removal ? queue_rules[cause - TOTAL_REMOVED].name : NULL;
}

const char *message_end_name(uint32_t cause)
{
    return cause == TOTAL_ACKNOWLEDGED                   ? "acknowledged"
           : cause == TOTAL_DEAD_LETTERED                ? "dead_lettered"
           : cause == TOTAL_REMOVED + QUEUE_RULE_REDRIVE ? "redriven"
           : message_end_rule(cause) != NULL             ? "removed"
                                                         : "unknown";
}

/* The 64-bit FNV-1a hash (Fowler, Noll and Vo). It needs no secret, because any publisher can use any id. */
uint64_t message_event_hash(const struct trace_id *id)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < id->size; i++)
        hash = (hash ^ id->data[i]) * UINT64_C(0x100000001b3);
    return hash;
}

bool message_event_has_id(const struct message_event *e, uint64_t hash)
{
    for (size_t at = 0; at + sizeof hash <= e->ids.size; at += sizeof hash)
        if (load_be64((const unsigned char *)e->ids.data + at) == hash)
            return true;
    return false;
}

/* The numbers of an event are encoded on the stack, and then appended together. */
struct number_list {
    unsigned char data[12 * VARINT_MAX_SIZE];
    size_t size;
};

static inline void put_number(struct number_list *list, int64_t value)
{
    list->size = (size_t)(varint_store(list->data + list->size, value) - list->data);
}

static void flush_numbers(struct number_list *list, struct bytes *out)
{
    bytes_append(out, list->data, list->size);
    list->size = 0;
}

static void put_sized(struct number_list *list, struct bytes *out, const void *data, size_t size)
{
    put_number(list, (int64_t)size);
    flush_numbers(list, out);
    bytes_append(out, data, size);
}

static struct event_text read_sized(struct reader *r)
{
    const size_t size = (size_t)reader_varint(r);
    const char *data = (const char *)reader_bytes(r, size);
    return (struct event_text){data, data != NULL ? size : 0};
}

void message_event_encode(const struct message_event *e, struct bytes *out)
{
    struct number_list list;
    int64_t mask = 0;
    list.size = 0;
#define X(bit, field, type) mask |= (int64_t)(e->field != 0) << (bit);
    NUMBERS(X)
#undef X
#define X(bit, field) mask |= (int64_t)(e->field.size != 0) << (bit);
    TEXTS(X)
#undef X
    put_number(&list, e->kind);
    put_number(&list, e->first);
    put_number(&list, e->end - e->first);
    put_number(&list, e->time_ms);
    put_number(&list, mask);
#define X(bit, field, type)                                                                                  \
    if (e->field != 0)                                                                                       \
        put_number(&list, e->field);
    NUMBERS(X)
#undef X
#define X(bit, field)                                                                                        \
    if (e->field.size != 0)                                                                                  \
        put_sized(&list, out, e->field.data, e->field.size);
    TEXTS(X)
#undef X
    flush_numbers(&list, out);
}

enum message_event_kind message_event_kind_of(const void *data, size_t size)
{
    struct reader r;
    reader_init(&r, data, size);
    return (enum message_event_kind)(uint8_t)reader_varint(&r);
}

bool message_event_decode(const void *data, size_t size, struct message_event *e)
{
    struct reader r;
    reader_init(&r, data, size);
    *e = (struct message_event){.kind = (enum message_event_kind)(uint8_t)reader_varint(&r)};
    e->first = reader_varint(&r);
    const int64_t count = reader_varint(&r);
    e->time_ms = reader_varint(&r);
    const uint64_t mask = (uint64_t)reader_varint(&r);
#define X(bit, field, type)                                                                                  \
    if ((mask >> (bit)) & 1)                                                                                 \
        e->field = (type)reader_varint(&r);
    NUMBERS(X)
#undef X
#define X(bit, field)                                                                                        \
    if ((mask >> (bit)) & 1)                                                                                 \
        e->field = read_sized(&r);
    TEXTS(X)
#undef X
    return !r.failed && e->first >= 0 && count > 0 && !__builtin_add_overflow(e->first, count, &e->end);
}

void stored_event_encode(const struct stored_event *s, struct bytes *out)
{
    struct number_list list;
    list.size = 0;
    put_number(&list, (int64_t)s->log_id);
    put_number(&list, (int64_t)s->queue_id);
    put_number(&list, (int64_t)s->index);
    put_number(&list, (int64_t)s->ordinal);
    put_sized(&list, out, s->data, s->size);
}

bool stored_event_read(struct reader *r, struct stored_event *s, struct message_event *e)
{
    if (reader_left(r) == 0)
        return false;
    s->log_id = (uint64_t)reader_varint(r);
    s->queue_id = (uint64_t)reader_varint(r);
    s->index = (uint64_t)reader_varint(r);
    s->ordinal = (uint64_t)reader_varint(r);
    const struct event_text encoded = read_sized(r);
    s->data = encoded.data;
    s->size = encoded.size;
    return !r->failed && message_event_decode(s->data, s->size, e);
}
