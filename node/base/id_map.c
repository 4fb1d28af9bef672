/* Implements the open-addressing hash table for ids. */
#include "node/base/id_map.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdbool.h>
#include <stdlib.h>

enum { MIN_CAPACITY = 16 };

void id_map_close(struct id_map *t)
{
    free(t->slots);
    *t = (struct id_map){.slots = NULL};
}

/* Returns the first slot to probe. Fibonacci hashing spreads the ids, which are consecutive. */
static size_t home_slot(const struct id_map *t, uint64_t id)
{
    return (size_t)(id * 0x9E3779B97F4A7C15u >> 32) & (t->capacity - 1);
}

static size_t next(const struct id_map *t, size_t at)
{
    return (at + 1) & (t->capacity - 1);
}

/* Returns the slot that contains `id`, or the free slot where it belongs. */
static size_t position(const struct id_map *t, uint64_t id)
{
    size_t at = home_slot(t, id);
    while (t->slots[at].value && t->slots[at].id != id)
        at = next(t, at);
    return at;
}

static void grow(struct id_map *t)
{
    struct id_map old = *t;
    t->capacity = old.capacity ? old.capacity * 2 : MIN_CAPACITY;
    t->slots = memory_zalloc(t->capacity * sizeof *t->slots);
    for (size_t i = 0; i < old.capacity; i++)
        if (old.slots[i].value)
            t->slots[position(t, old.slots[i].id)] = old.slots[i];
    free(old.slots);
}

void id_map_add(struct id_map *t, uint64_t id, void *value)
{
    if (2 * (t->count + 1) > t->capacity)
        grow(t);
    size_t at = position(t, id);
    ASSERT(!t->slots[at].value);
    t->slots[at] = (struct id_map_slot){id, value};
    t->count++;
}

/* Uses backward-shift deletion: later entries whose probe sequence crosses the freed slot move into it. */
void id_map_remove(struct id_map *t, uint64_t id)
{
    ASSERT(t->count > 0);
    size_t hole = position(t, id);
    ASSERT(t->slots[hole].value);
    for (size_t at = next(t, hole); t->slots[at].value; at = next(t, at)) {
        size_t distance = (at - home_slot(t, t->slots[at].id)) & (t->capacity - 1);
        if (distance < ((at - hole) & (t->capacity - 1)))
            continue;
        t->slots[hole] = t->slots[at];
        hole = at;
    }
    t->slots[hole].value = NULL;
    t->count--;
}

void *id_map_find(const struct id_map *t, uint64_t id)
{
    return t->count > 0 ? t->slots[position(t, id)].value : NULL;
}

void id_map_set(struct id_map *t, uint64_t id, void *value)
{
    struct id_map_slot *slot = t->count > 0 ? &t->slots[position(t, id)] : NULL;
    bool exists = slot != NULL && slot->value != NULL;
    if (exists && value != NULL)
        slot->value = value;
    else if (exists)
        id_map_remove(t, id);
    else if (value != NULL)
        id_map_add(t, id, value);
}

void *id_map_next(const struct id_map *t, size_t *cursor)
{
    void *value = NULL;
    while (value == NULL && t->count > 0 && *cursor < t->capacity)
        value = t->slots[(*cursor)++].value;
    return value;
}
