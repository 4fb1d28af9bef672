/* A set of numbers as sorted ranges; see ranges.h. */
#include "client/cli/drill/ranges.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* Returns the index of the first range that ends after `number`, or the count. */
static size_t find(const struct ranges *r, uint64_t number)
{
    size_t low = 0, high = r->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (r->items[middle].end > number)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

bool ranges_add(struct ranges *r, uint64_t number)
{
    size_t i = find(r, number);
    if (i < r->count && r->items[i].first <= number)
        return false;
    bool extends_previous = i > 0 && r->items[i - 1].end == number;
    bool extends_next = i < r->count && r->items[i].first == number + 1;
    if (extends_previous && extends_next) {
        r->items[i - 1].end = r->items[i].end;
        memmove(r->items + i, r->items + i + 1, (--r->count - i) * sizeof(*r->items));
    } else if (extends_previous) {
        r->items[i - 1].end++;
    } else if (extends_next) {
        r->items[i].first--;
    } else {
        if (r->count == r->capacity) {
            r->capacity = 2 * r->capacity + 4;
            r->items = memory_realloc(r->items, r->capacity * sizeof(*r->items));
        }
        memmove(r->items + i + 1, r->items + i, (r->count++ - i) * sizeof(*r->items));
        r->items[i] = (struct range){number, number + 1};
    }
    return true;
}

bool ranges_contain(const struct ranges *r, uint64_t number, uint64_t *until)
{
    size_t i = find(r, number);
    if (i == r->count)
        return false;
    bool is_member = r->items[i].first <= number;
    uint64_t change = is_member ? r->items[i].end : r->items[i].first;
    if (until != NULL && change < *until)
        *until = change;
    return is_member;
}

uint64_t ranges_end(const struct ranges *r)
{
    return r->count > 0 ? r->items[r->count - 1].end : 0;
}

void ranges_close(struct ranges *r)
{
    free(r->items);
    *r = (struct ranges){0};
}
