/* The table of a channel's unsettled deliveries; see unacked.h. */
#include "node/frontend/amqp/unacked.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { MIN_CAPACITY = 16 };

void amqp_unacked_close(struct amqp_unacked *u)
{
    free(u->items);
    *u = (struct amqp_unacked){0};
}

/* Closes the gaps and leaves half of the array free, so that adding takes amortized constant time. */
static void compact(struct amqp_unacked *u)
{
    size_t kept = 0;
    for (size_t i = u->first; i < u->end; i++)
        if (u->items[i].source != NULL)
            u->items[kept++] = u->items[i];
    u->first = 0;
    u->end = kept;
    u->capacity = 2 * kept + MIN_CAPACITY;
    u->items = memory_realloc(u->items, u->capacity * sizeof(u->items[0]));
}

void amqp_unacked_add(struct amqp_unacked *u, const struct amqp_delivery *delivery)
{
    /* The second condition frees most of an array that a burst has grown. */
    if (u->end == u->capacity || u->capacity > 8 * (u->count + MIN_CAPACITY))
        compact(u);
    u->items[u->end++] = *delivery;
    u->count++;
}

void amqp_unacked_remove(struct amqp_unacked *u, struct amqp_delivery *delivery)
{
    delivery->source = NULL;
    u->count--;
    while (u->first < u->end && u->items[u->first].source == NULL)
        u->first++;
}

static struct amqp_delivery *skip_gaps(const struct amqp_unacked *u, size_t index)
{
    while (index < u->end && u->items[index].source == NULL)
        index++;
    return index < u->end ? &u->items[index] : NULL;
}

struct amqp_delivery *amqp_unacked_from(const struct amqp_unacked *u, uint64_t tag)
{
    size_t low = u->first, high = u->end;
    while (low < high && u->items[low].tag < tag) {
        size_t middle = low + (high - low) / 2;
        if (u->items[middle].tag < tag)
            low = middle + 1;
        else
            high = middle;
    }
    return skip_gaps(u, low);
}

struct amqp_delivery *amqp_unacked_next(const struct amqp_unacked *u, const struct amqp_delivery *delivery)
{
    return skip_gaps(u, (size_t)(delivery - u->items) + 1);
}
