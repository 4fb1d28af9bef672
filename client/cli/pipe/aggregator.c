/* The whole state is a map from (group, id) to the state of that part, with one record per entry. A record is
 * written when the part arrives, replaced by a short one when its aggregate ends, and deleted when the part
 * is forgotten. Groups only summarize their parts. No record depends on another, so compaction cannot change
 * what is restored.
 *
 * Producers choose the groups and ids, so the maps are balanced trees (tsearch), which have no slow inputs.
 */
#include "client/cli/pipe/aggregator.h"

#include "client/cli/pipe/aggregator_format.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <utlist.h>

enum {
    /* A tick stops once it has handled this much, which limits the size of the caller's transaction. */
    TICK_PARTS = 4096,
    TICK_BYTES = 4 * 1024 * 1024,
    ENTRY_OVERHEAD_BYTES = 64, /* An estimate for a tree node, a heap slot and malloc's headers. */
    ENVELOPE_BYTES = 64,       /* Covers an aggregate's JSON without the group and the values. */
    ESCAPE_SIZE = 6,           /* The longest form of a byte in a JSON string. */
};

/* A group exists for as long as it has a part. */
struct group {
    const char *name;  /* Must be first, for compare_names. */
    void *parts;       /* A tree of all parts. */
    struct part *open; /* A list of the parts of the open aggregate. */
    size_t open_bytes; /* The size of their records. */
    uint32_t open_count;
    uint32_t timed_out_count;
    bool has_count; /* A number of parts completes the open aggregate. */
};

struct part {
    const char *id; /* Must be first, for compare_names. */
    struct group *group;
    struct part *prev, *next;
    int64_t deadline_ms; /* When its aggregate times out or, after that has ended, when it is forgotten. */
    size_t heap_index;
    enum part_phase phase;
    uint32_t arrival;
    size_t record_size;
    unsigned char record[]; /* The encoded part_state, followed by the id. */
};

struct aggregator {
    struct aggregate_rules rules;
    struct aggregator_sink sink;
    void *groups;      /* A tree. */
    struct bytes heap; /* Pointers to all parts, as a binary min-heap in the order of is_due_before. */
    size_t open_count;
    size_t open_with_count;
    size_t memory_bytes;
    struct bytes key, record, json, input_headers, state_headers; /* Scratch space. */
};

static int compare_names(const void *x, const void *y)
{
    return strcmp(*(const char *const *)x, *(const char *const *)y);
}

static void *tree_find(void *const *tree, const char *name)
{
    void **node = tfind(&name, tree, compare_names);
    return node != NULL ? *node : NULL;
}

/* Breaks ties by name, so that a restored aggregator acts in the same order as the original. */
static bool is_due_before(const struct part *x, const struct part *y)
{
    if (x->deadline_ms != y->deadline_ms)
        return x->deadline_ms < y->deadline_ms;
    return (x->group != y->group ? compare_names(x->group, y->group) : compare_names(x, y)) < 0;
}

static size_t heap_count(const struct aggregator *a)
{
    return a->heap.size / sizeof(struct part *);
}

static struct part *heap_at(const struct aggregator *a, size_t i)
{
    return ((struct part **)a->heap.data)[i];
}

static void heap_set(struct aggregator *a, size_t i, struct part *p)
{
    ((struct part **)a->heap.data)[i] = p;
    p->heap_index = i;
}

/* Moves the vacant slot `i` up or down to where `p` belongs, and puts `p` there. */
static void heap_fill(struct aggregator *a, size_t i, struct part *p)
{
    for (; i > 0 && is_due_before(p, heap_at(a, (i - 1) / 2)); i = (i - 1) / 2)
        heap_set(a, i, heap_at(a, (i - 1) / 2));
    for (size_t child; (child = 2 * i + 1) < heap_count(a); i = child) {
        if (child + 1 < heap_count(a) && is_due_before(heap_at(a, child + 1), heap_at(a, child)))
            child++;
        if (!is_due_before(heap_at(a, child), p))
            break;
        heap_set(a, i, heap_at(a, child));
    }
    heap_set(a, i, p);
}

static void heap_add(struct aggregator *a, struct part *p)
{
    bytes_extend(&a->heap, sizeof(p));
    heap_fill(a, heap_count(a) - 1, p);
}

static void heap_remove(struct aggregator *a, const struct part *p)
{
    struct part *last = heap_at(a, heap_count(a) - 1);
    a->heap.size -= sizeof(last);
    if (last != p)
        heap_fill(a, p->heap_index, last);
}

static size_t group_memory_bytes(const char *name)
{
    return ENTRY_OVERHEAD_BYTES + sizeof(struct group) + strlen(name);
}

static size_t part_memory_bytes(const char *id, size_t record_size)
{
    return ENTRY_OVERHEAD_BYTES + sizeof(struct part) + record_size + strlen(id);
}

/* Finds or creates a group. The caller must call group_release when it is done. */
static struct group *group_acquire(struct aggregator *a, const char *name)
{
    struct group *g = tree_find(&a->groups, name);
    if (g != NULL)
        return g;
    g = memory_checked(calloc(1, sizeof(*g) + strlen(name) + 1));
    g->name = strcpy((char *)(g + 1), name);
    memory_checked(tsearch(g, &a->groups, compare_names));
    a->memory_bytes += group_memory_bytes(name);
    return g;
}

/* Frees the group if it has no parts. */
static void group_release(struct aggregator *a, struct group *g)
{
    if (g->parts != NULL)
        return;
    a->memory_bytes -= group_memory_bytes(g->name);
    tdelete(g, &a->groups, compare_names);
    free(g);
}

/* Accepts NULL. */
static void part_remove(struct aggregator *a, struct part *p)
{
    if (p == NULL)
        return;
    struct group *g = p->group;
    if (p->phase == PART_OPEN) {
        DL_DELETE(g->open, p);
        g->open_bytes -= p->record_size;
        if (--g->open_count == 0) {
            a->open_count--;
            a->open_with_count -= g->has_count;
        }
    } else if (p->phase == PART_TIMED_OUT) {
        g->timed_out_count--;
    }
    a->memory_bytes -= part_memory_bytes(p->id, p->record_size);
    heap_remove(a, p);
    tdelete(p, &g->parts, compare_names);
    free(p);
}

/* Adds or replaces a part. `record` is the encoding of `state`, and `id` may belong to the replaced part. */
static void part_put(struct aggregator *a, struct group *g, const char *id, const struct part_state *state,
                     const void *record, size_t size)
{
    struct part *p = memory_checked(malloc(sizeof(*p) + size + strlen(id) + 1));
    *p = (struct part){.group = g, .phase = state->phase, .arrival = state->arrival, .record_size = size};
    memcpy(p->record, record, size);
    p->id = strcpy((char *)p->record + size, id);
    int64_t duration_ms = p->phase == PART_OPEN ? a->rules.timeout_ms : a->rules.remember_ms;
    if (__builtin_add_overflow(state->since_ms, duration_ms, &p->deadline_ms))
        p->deadline_ms = INT64_MAX;

    part_remove(a, tree_find(&g->parts, p->id));
    memory_checked(tsearch(p, &g->parts, compare_names));
    heap_add(a, p);
    a->memory_bytes += part_memory_bytes(p->id, size);
    if (p->phase == PART_OPEN) {
        DL_APPEND(g->open, p);
        g->open_bytes += size;
        if (g->open_count++ == 0) {
            g->has_count = state->count > 0;
            a->open_count++;
            a->open_with_count += g->has_count;
        }
    } else if (p->phase == PART_TIMED_OUT) {
        g->timed_out_count++;
    }
}

/* Decodes a part's record, which is known to be valid. The headers last until the next call. */
static struct part_state state_of(struct aggregator *a, const struct part *p)
{
    struct part_state state;
    part_state_decode(p->record, p->record_size, &a->state_headers, &state);
    return state;
}

static void store(struct aggregator *a, const struct group *g, const char *id, const void *record,
                  size_t size, int64_t now_ms)
{
    if (a->sink.store == NULL)
        return;
    part_key_encode(&a->key, g->name, id);
    struct pipe_message message = {.key = a->key.data,
                                   .key_size = a->key.size,
                                   .value = record,
                                   .value_size = size,
                                   .timestamp_ms = now_ms};
    a->sink.store(a->sink.data, &message);
}

static void forget(struct aggregator *a, struct part *p, int64_t now_ms)
{
    store(a, p->group, p->id, NULL, 0, now_ms);
    part_remove(a, p);
}

static int compare_arrivals(const struct part *x, const struct part *y)
{
    return (x->arrival > y->arrival) - (x->arrival < y->arrival);
}

static int compare_integer_ids(const struct part *x, const struct part *y)
{
    long long m = strtoll(x->id, NULL, 10), n = strtoll(y->id, NULL, 10);
    return (m > n) - (m < n);
}

static bool has_integer_ids(const struct group *g)
{
    for (const struct part *p = g->open; p != NULL; p = p->next) {
        char *end;
        errno = 0;
        (void)strtoll(p->id, &end, 10);
        if (errno != 0 || *end != '\0')
            return false;
    }
    return true;
}

static void append_text(struct bytes *json, const char *text)
{
    bytes_append(json, text, strlen(text));
}

static void append_escaped(struct bytes *json, const char *text)
{
    for (const unsigned char *c = (const unsigned char *)text; *c != '\0'; c++) {
        if (*c < ' ') {
            char escape[ESCAPE_SIZE + 1];
            snprintf(escape, sizeof(escape), "\\u%04x", *c);
            append_text(json, escape);
            continue;
        }
        if (*c == '"' || *c == '\\')
            bytes_put_u8(json, '\\');
        bytes_put_u8(json, *c);
    }
}

/* Joins the values as text, because a JSON library would round large numbers. */
static void write_json(struct aggregator *a, const struct group *g, bool is_complete)
{
    char fields[ENVELOPE_BYTES];
    snprintf(fields, sizeof(fields), "\",\"complete\":%s,\"count\":%u,\"parts\":[",
             is_complete ? "true" : "false", g->open_count);
    bytes_clear(&a->json);
    append_text(&a->json, "{\"id\":\"");
    append_escaped(&a->json, g->name);
    append_text(&a->json, fields);
    for (const struct part *p = g->open; p != NULL; p = p->next) {
        struct pipe_message content = state_of(a, p).content;
        bytes_append(&a->json, content.value, content.value_size);
        append_text(&a->json, p->next != NULL ? "," : "]}");
    }
}

static void emit(struct aggregator *a, struct group *g, bool is_complete, int64_t now_ms)
{
    DL_SORT(g->open, compare_arrivals);
    const struct part *first = g->open;
    if (has_integer_ids(g))
        DL_SORT(g->open, compare_integer_ids);
    write_json(a, g, is_complete);

    struct pipe_message aggregate = state_of(a, first).content;
    aggregate.key = g->name;
    aggregate.key_size = strlen(g->name);
    aggregate.value = a->json.data;
    aggregate.value_size = a->json.size;
    aggregate.timestamp_ms = now_ms;
    a->sink.emit(a->sink.data, &aggregate);
}

static void end_aggregate(struct aggregator *a, struct group *g, int64_t now_ms)
{
    uint32_t count = state_of(a, g->open).count;
    struct part_state ended = {.phase = g->open_count < count ? PART_TIMED_OUT : PART_ENDED,
                               .since_ms = now_ms};
    emit(a, g, g->open_count == count, now_ms);
    part_state_encode(&a->record, &ended);
    while (g->open != NULL) {
        if (a->rules.remember_ms == 0) {
            forget(a, g->open, now_ms);
        } else {
            store(a, g, g->open->id, a->record.data, a->record.size, now_ms);
            part_put(a, g, g->open->id, &ended, a->record.data, a->record.size);
        }
    }
}

/* Returns true if a new part may join its group with the given state. Otherwise it fills `error`. */
static bool admits(const struct aggregator *a, const struct group *g, const struct pipe_part *part,
                   const struct part_state *state, size_t record_size, struct error *error)
{
    size_t name_size = strlen(g->name);
    /* This is an upper bound, because a part takes more space in its record than in the aggregate. */
    size_t bytes = ENVELOPE_BYTES + (1 + ESCAPE_SIZE) * name_size + g->open_bytes + record_size;
    /* A part that completes its aggregate frees the memory of the values. */
    bool completes = g->open != NULL && g->open_count + 1 == state->count;

    if (g->timed_out_count > 0)
        (void)error_set(error, ERR_INVALID_ARGUMENT,
                        "the part is late: its aggregate has timed out; consider a longer timeout");
    else if (part->count != state->count)
        (void)error_set(error, ERR_INVALID_ARGUMENT,
                        "the part has the count %u, but its aggregate has %u; all parts must agree",
                        part->count, state->count);
    else if (name_size > AGGREGATE_MAX_ID_SIZE || strlen(part->id) > AGGREGATE_MAX_ID_SIZE)
        (void)error_set(error, ERR_TOO_LARGE,
                        "the id of the part or its aggregate exceeds %d bytes; use a shorter one",
                        AGGREGATE_MAX_ID_SIZE);
    else if (part->count > AGGREGATE_MAX_PARTS || g->open_count >= AGGREGATE_MAX_PARTS)
        (void)error_set(error, ERR_TOO_LARGE,
                        "the aggregate would exceed %d parts; lower its count or timeout",
                        AGGREGATE_MAX_PARTS);
    else if (bytes > AGGREGATE_MAX_BYTES)
        (void)error_set(error, ERR_TOO_LARGE,
                        "the aggregate would exceed %d bytes; shrink the parts with a transform step",
                        AGGREGATE_MAX_BYTES);
    else if (!completes && a->memory_bytes + part_memory_bytes(part->id, record_size) > a->rules.memory_bytes)
        (void)error_set(error, ERR_TOO_LARGE,
                        "the aggregates would exceed %zu bytes of memory; lower `timeout` or `remember`",
                        a->rules.memory_bytes);
    else
        return true;
    return false;
}

static void add_part(struct aggregator *a, struct group *g, const struct aggregator_input *input)
{
    struct part_state state = {.phase = PART_OPEN,
                               .since_ms = input->now_ms,
                               .count = input->part.count,
                               .arrival = g->open_count,
                               .content = input->message};
    if (g->open != NULL) {
        struct part_state previous = state_of(a, g->open->prev);
        state.since_ms = previous.since_ms;
        state.count = previous.count;
        state.content.header_count = 0;
    }
    part_state_encode(&a->record, &state);

    struct error error;
    if (!admits(a, g, &input->part, &state, a->record.size, &error)) {
        a->sink.reject(a->sink.data, &input->message, error_describe(&error));
        return;
    }
    part_put(a, g, input->part.id, &state, a->record.data, a->record.size);
    if (g->open_count == state.count)
        end_aggregate(a, g, input->now_ms);
    else
        store(a, g, input->part.id, a->record.data, a->record.size, input->now_ms);
}

static void tick(struct aggregator *a, int64_t now_ms)
{
    size_t parts = 0, bytes = 0;
    while (parts < TICK_PARTS && bytes < TICK_BYTES && heap_count(a) > 0 &&
           heap_at(a, 0)->deadline_ms <= now_ms) {
        struct part *p = heap_at(a, 0);
        struct group *g = p->group;
        if (p->phase == PART_OPEN) {
            parts += g->open_count;
            bytes += g->open_bytes;
            end_aggregate(a, g, now_ms);
        } else {
            parts++;
            forget(a, p, now_ms);
        }
        group_release(a, g);
    }
}

struct aggregator *aggregator_create(const struct aggregate_rules *rules, const struct aggregator_sink *sink)
{
    struct aggregator *a = memory_checked(malloc(sizeof(*a)));
    *a = (struct aggregator){.rules = *rules, .sink = *sink};
    if (a->rules.memory_bytes == 0)
        a->rules.memory_bytes = AGGREGATOR_DEFAULT_MEMORY_BYTES;
    return a;
}

static void group_free(void *group)
{
    struct group *g = group;
    tdestroy(g->parts, free);
    free(g);
}

void aggregator_destroy(struct aggregator *a)
{
    if (a == NULL)
        return;
    tdestroy(a->groups, group_free);
    bytes_close(&a->heap);
    bytes_close(&a->key);
    bytes_close(&a->record);
    bytes_close(&a->json);
    bytes_close(&a->input_headers);
    bytes_close(&a->state_headers);
    free(a);
}

/* The limits do not apply here, because a part that was accepted must not be lost. */
bool aggregator_restore(struct aggregator *a, const struct pipe_message *record)
{
    struct pipe_part part;
    struct part_state state = {0};
    if (!part_key_decode(record->key, record->key_size, &part))
        return false;
    if (record->value != NULL &&
        !part_state_decode(record->value, record->value_size, &a->state_headers, &state))
        return false;
    struct group *g = group_acquire(a, part.group);
    if (record->value != NULL)
        part_put(a, g, part.id, &state, record->value, record->value_size);
    else
        part_remove(a, tree_find(&g->parts, part.id));
    group_release(a, g);
    return true;
}

void aggregator_apply(struct aggregator *a, const void *input, size_t size)
{
    struct aggregator_input decoded;
    if (!aggregator_input_decode(input, size, &a->input_headers, &decoded)) {
        struct pipe_message message = {.value = input, .value_size = size};
        a->sink.reject(a->sink.data, &message,
                       "the part is malformed; another program or a newer version of flotilla wrote it");
    } else if (decoded.is_tick) {
        tick(a, decoded.now_ms);
    } else {
        struct group *g = group_acquire(a, decoded.part.group);
        if (tree_find(&g->parts, decoded.part.id) == NULL)
            add_part(a, g, &decoded);
        group_release(a, g);
    }
}

int64_t aggregator_next_tick_ms(const struct aggregator *a)
{
    return heap_count(a) > 0 ? heap_at(a, 0)->deadline_ms : INT64_MAX;
}

bool aggregator_can_wait(const struct aggregator *a)
{
    return a->memory_bytes < a->rules.memory_bytes / 2 && (a->open_count == 0 || a->open_with_count > 0);
}

size_t aggregator_open_count(const struct aggregator *a)
{
    return a->open_count;
}
