#include "node/queue/leader/breaker.h"
#include "proto/util/memory.h"
#include <stdlib.h>

void breaker_reset(struct breaker *b)
{
    free(b->is_dead);
    *b = (struct breaker){0};
}

bool breaker_add(struct breaker *b, uint32_t window, int64_t percent, uint64_t count, bool is_dead)
{
    if (b->window != window)
        breaker_reset(b);
    if (b->dead == 0 && !is_dead)
        return false;
    if (b->is_dead == NULL) {
        b->is_dead = memory_zalloc(window * sizeof(*b->is_dead));
        b->window = window;
    }
    for (uint64_t i = 0; i < count && i < window; i++) {
        b->dead = b->dead - b->is_dead[b->position] + is_dead;
        b->is_dead[b->position] = is_dead;
        b->position = (b->position + 1) % window;
    }
    return (int64_t)b->dead * 100 > percent * window;
}
