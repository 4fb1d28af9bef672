/* Implements the in-memory part of the sparse segment index. */
#include "node/storage/segment/index.h"
#include "node/env/thresholds.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { INDEX_GAP = 16 * 1024, SMALL_INDEX_GAP = 256, INDEX_FIRST_CAPACITY = 8 };

uint64_t segment_index_gap(const struct env *env)
{
    return env_threshold(env, THRESHOLD_SEGMENT_INDEX, INDEX_GAP, SMALL_INDEX_GAP);
}

void segment_index_close(struct segment_index *ix)
{
    free(ix->entries);
    ix->entries = NULL;
    ix->n = ix->capacity = 0;
}

static void resize(struct segment_index *ix)
{
    ix->capacity = 2 * ix->n + INDEX_FIRST_CAPACITY;
    ix->entries = memory_realloc(ix->entries, ix->capacity * sizeof(*ix->entries));
}

void segment_index_note(struct segment_index *ix, const struct log_position *at, uint64_t gap)
{
    uint64_t last = ix->n > 0 ? ix->entries[ix->n - 1].position : 0;

    if (at->position < last + gap)
        return;
    if (ix->n == ix->capacity)
        resize(ix);
    ix->entries[ix->n++] = *at;
}

void segment_index_truncate(struct segment_index *ix, uint64_t position)
{
    while (ix->n > 0 && ix->entries[ix->n - 1].position >= position)
        ix->n--;
    ix->is_partial = ix->is_partial && position > 0;
    ix->stored_position = min_u64(ix->stored_position, position);
    ix->stored_aborts = 0;
}

void segment_index_release(struct segment_index *ix, uint64_t position)
{
    unsigned n = 0;

    while (n < ix->n && ix->entries[n].position < min_u64(position, ix->stored_position))
        n++;
    if (n == 0)
        return;
    ix->is_partial = true;
    ix->n -= n;
    memmove(ix->entries, ix->entries + n, ix->n * sizeof(*ix->entries));
    if (ix->n == 0)
        segment_index_close(ix);
    else if (ix->n < ix->capacity / 4)
        resize(ix);
}

bool index_key_follows(struct index_key key, const struct log_position *entry)
{
    switch (key.kind) {
    case KEY_INDEX:
        return entry->index <= (uint64_t)key.value;
    case KEY_OFFSET:
        return entry->offset <= key.value;
    case KEY_POSITION:
        return entry->position <= (uint64_t)key.value;
    case KEY_TIMESTAMP:
        return entry->max_timestamp_ms < key.value;
    case KEY_NONE:
        break;
    }
    return false;
}

bool segment_index_narrow(const struct segment_index *ix, struct index_key key, struct index_span *span)
{
    unsigned low = 0;
    unsigned high = ix->n;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        if (index_key_follows(key, &ix->entries[middle]))
            low = middle + 1;
        else
            high = middle;
    }
    if (low > 0 && ix->entries[low - 1].position > span->from.position)
        span->from = ix->entries[low - 1];
    if (low < ix->n)
        span->to = ix->entries[low];
    return low > 0 || !ix->is_partial;
}
