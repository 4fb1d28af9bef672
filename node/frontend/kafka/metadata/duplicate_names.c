/* Detects duplicate names in a request by sorting its entries. */
#include "node/frontend/kafka/metadata/duplicate_names.h"
#include <stdlib.h>

struct entry {
    struct kafka_string name;
    size_t index;
};

static int by_name_and_index(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = kafka_string_compare(x->name, y->name);
    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

const enum repeat *repeats_find(struct arena *arena, const void *entries, size_t count, repeats_name_fn *name)
{
    enum repeat *repeats = arena_alloc(arena, count * sizeof(*repeats));
    struct entry *sorted = arena_alloc(arena, count * sizeof(*sorted));
    if (repeats == NULL || sorted == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        repeats[i] = REPEAT_NONE;
        sorted[i] = (struct entry){name(entries, i), i};
    }
    qsort(sorted, count, sizeof(*sorted), by_name_and_index);
    for (size_t i = 1; i < count; i++) {
        if (kafka_string_is_null(sorted[i].name) || !kafka_string_equal(sorted[i - 1].name, sorted[i].name))
            continue;
        if (repeats[sorted[i - 1].index] == REPEAT_NONE)
            repeats[sorted[i - 1].index] = REPEAT_FIRST;
        repeats[sorted[i].index] = REPEAT_LATER;
    }
    return repeats;
}
