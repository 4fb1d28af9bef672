/* Implements the ring buffer of the tail cache. */
#include "node/storage/log/tail.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { TAIL_FIRST_CAPACITY = 4 };

void tail_init(struct tail *t)
{
    *t = (struct tail){0};
}

struct tail_entry *tail_at(const struct tail *t, size_t i)
{
    return &t->ring[(t->head + i) & (t->capacity - 1)];
}

static uint64_t tail_cost(const struct tail_entry *e)
{
    return e->is_state ? 0 : e->bytes.size + sizeof(*e);
}

static void tail_pop_oldest(struct tail *t)
{
    struct tail_entry *e = tail_at(t, 0);

    t->bytes -= tail_cost(e);
    slice_unref(&e->bytes);
    t->head++;
    t->count--;
}

void tail_close(struct tail *t)
{
    while (t->count > 0)
        tail_pop_oldest(t);
    free(t->ring);
    *t = (struct tail){0};
}

static void tail_grow(struct tail *t)
{
    size_t capacity = t->capacity == 0 ? TAIL_FIRST_CAPACITY : t->capacity * 2;
    struct tail_entry *ring = memory_alloc(capacity * sizeof(*ring));

    for (size_t i = 0; i < t->count; i++)
        ring[i] = *tail_at(t, i);
    free(t->ring);
    t->ring = ring;
    t->capacity = capacity;
    t->head = 0;
}

static bool is_state_entry(const struct slice *batch)
{
    struct batch_control control;

    return batch_control_decode(batch->data, batch->size, &control) == 0 &&
           control.type == BATCH_CONTROL_STATE;
}

static void tail_note_entry(struct tail *t, const struct tail_entry *e)
{
    if (e->is_state && (t->first_state_index == 0 || t->first_state_index > e->at.index))
        t->first_state_index = e->at.index;
}

void tail_push(struct tail *t, const struct log_position *at, const struct log_position *after,
               const struct batch_header *header, struct slice bytes)
{
    const bool is_control = batch_is_control(header);

    ASSERT(t->count == 0 || tail_at(t, t->count - 1)->at.index < at->index);
    if (t->count == t->capacity)
        tail_grow(t);
    struct tail_entry *e = tail_at(t, t->count++);
    *e = (struct tail_entry){*at, after->index, after->offset, bytes, is_control && is_state_entry(&bytes)};
    if (is_control ? after->offset > at->offset : batch_is_thinned(header))
        t->readable_offset = after->offset;
    else if (t->readable_offset > at->offset)
        t->readable_offset = at->offset; /* The log was truncated. */
    t->bytes += tail_cost(e);
    tail_note_entry(t, e);
}

/* Returns the number of entries below `index`. */
static size_t tail_count_below(const struct tail *t, uint64_t index)
{
    size_t low = 0;
    size_t high = t->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (tail_at(t, middle)->at.index < index)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct tail_entry *tail_find_or_earlier(const struct tail *t, uint64_t index)
{
    size_t count = tail_count_below(t, index + 1);

    return count > 0 ? tail_at(t, count - 1) : NULL;
}

struct tail_entry *tail_find(const struct tail *t, uint64_t index)
{
    struct tail_entry *e = tail_find_or_earlier(t, index);

    return e != NULL && index < e->next_index ? e : NULL;
}

size_t tail_position_of_offset(const struct tail *t, int64_t offset)
{
    size_t low = 0;
    size_t high = t->count;

    if (t->count == 0 || tail_at(t, 0)->at.offset > offset || offset < t->readable_offset)
        return t->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (tail_at(t, middle)->next_offset <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void tail_truncate(struct tail *t, uint64_t index)
{
    while (t->count > 0 && tail_at(t, t->count - 1)->at.index >= index) {
        struct tail_entry *e = tail_at(t, t->count - 1);
        t->bytes -= tail_cost(e);
        slice_unref(&e->bytes);
        t->count--;
    }
}

void tail_drop_through(struct tail *t, uint64_t index)
{
    while (t->count > 0 && tail_at(t, 0)->at.index <= index)
        tail_pop_oldest(t);
}

/* Closes the gaps by moving the newer entries. Those are few, because this runs after every flush. */
static void tail_drop_state_entries(struct tail *t, uint64_t written_index)
{
    size_t kept = tail_count_below(t, t->first_state_index);

    t->first_state_index = 0;
    for (size_t i = kept; i < t->count; i++) {
        struct tail_entry *e = tail_at(t, i);
        if (e->at.index <= written_index && e->is_state) {
            slice_unref(&e->bytes);
        } else {
            tail_note_entry(t, e);
            *tail_at(t, kept++) = *e;
        }
    }
    t->count = kept;
}

void tail_evict(struct tail *t, uint64_t limit, uint64_t written_index)
{
    if (t->first_state_index != 0 && t->first_state_index <= written_index)
        tail_drop_state_entries(t, written_index);
    while (t->bytes > limit && t->count > 0 && tail_at(t, 0)->at.index <= written_index)
        tail_pop_oldest(t);
}

void tail_expire(struct tail *t, uint64_t limit, uint64_t index, int64_t offset)
{
    if (t->bytes <= limit)
        return;
    while (t->bytes > limit && tail_at(t, 0)->at.index <= index && tail_at(t, 0)->next_offset <= offset)
        tail_pop_oldest(t);
    if (t->count == 0) {
        free(t->ring);
        t->ring = NULL;
        t->capacity = 0;
    }
}
