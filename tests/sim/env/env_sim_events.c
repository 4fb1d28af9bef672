/* The event queue of the simulated environment, ordered by virtual time and then by scheduling order. */
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim_internal.h"
#include <stdlib.h>

/* Returns true if `a` is due before `b`. It avoids branches, because the CPU cannot predict the result. */
static bool before(const struct sim_due *a, const struct sim_due *b)
{
    bool same = a->at_ns == b->at_ns, sooner = a->at_ns < b->at_ns, older = a->sequence < b->sequence;
    return sooner | (same & older);
}

static void heap_push(struct sim *sim, struct sim_due due)
{
    if (sim->event_count == sim->event_capacity) {
        sim->event_capacity = sim->event_capacity == 0 ? 256 : 2 * sim->event_capacity;
        sim->events = memory_realloc(sim->events, sim->event_capacity * sizeof(*sim->events));
    }
    size_t i = sim->event_count++;
    for (; i > 0 && before(&due, &sim->events[(i - 1) / 2]); i = (i - 1) / 2)
        sim->events[i] = sim->events[(i - 1) / 2];
    sim->events[i] = due;
}

static struct sim_event *heap_pop(struct sim *sim)
{
    struct sim_event *first = sim->events[0].event;
    const struct sim_due last = sim->events[--sim->event_count];
    size_t i = 0;
    for (;;) {
        size_t child = 2 * i + 1;
        if (child >= sim->event_count)
            break;
        if (child + 1 < sim->event_count)
            child += before(&sim->events[child + 1], &sim->events[child]);
        if (!before(&sim->events[child], &last))
            break;
        sim->events[i] = sim->events[child];
        i = child;
    }
    sim->events[i] = last;
    return first;
}

static void ring_grow(struct sim *sim)
{
    size_t capacity = sim->immediate.capacity == 0 ? 256 : 2 * sim->immediate.capacity;
    struct sim_due *ring = memory_alloc(capacity * sizeof(*ring));
    for (size_t i = 0; i < sim->immediate.count; i++)
        ring[i] = sim->immediate.ring[(sim->immediate.first + i) % sim->immediate.capacity];
    free(sim->immediate.ring);
    sim->immediate.ring = ring;
    sim->immediate.first = 0;
    sim->immediate.capacity = capacity;
}

static void ring_push(struct sim *sim, struct sim_due due)
{
    if (sim->immediate.count == sim->immediate.capacity)
        ring_grow(sim);
    sim->immediate.ring[(sim->immediate.first + sim->immediate.count++) & (sim->immediate.capacity - 1)] =
        due;
}

static struct sim_event *ring_pop(struct sim *sim)
{
    struct sim_event *first = sim->immediate.ring[sim->immediate.first].event;
    sim->immediate.first = (sim->immediate.first + 1) & (sim->immediate.capacity - 1);
    sim->immediate.count--;
    return first;
}

void sim_event_schedule(struct sim *sim, struct sim_event *event, uint64_t at_ns, struct sim_process *process,
                        void (*fire)(struct sim_event *event), void (*drop)(struct sim_event *event))
{
    const struct sim_due due = {at_ns, sim->next_sequence++, event};
    event->process = process;
    event->fire = fire;
    event->drop = drop;
    if (at_ns == sim->now_ns)
        ring_push(sim, due);
    else
        heap_push(sim, due);
}

static bool ring_is_next(const struct sim *sim)
{
    return sim->immediate.count > 0 &&
           (sim->event_count == 0 || before(&sim->immediate.ring[sim->immediate.first], &sim->events[0]));
}

uint64_t sim_event_next_ns(const struct sim *sim)
{
    if (ring_is_next(sim))
        return sim->immediate.ring[sim->immediate.first].at_ns;
    return sim->event_count > 0 ? sim->events[0].at_ns : UINT64_MAX;
}

struct sim_event *sim_event_pop(struct sim *sim)
{
    return ring_is_next(sim) ? ring_pop(sim) : heap_pop(sim);
}
