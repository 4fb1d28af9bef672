#include "node/consensus/slow_start.h"
#include "proto/util/units.h"

static const uint64_t doubled_after_ns = 60 * NS_PER_S;
static const uint64_t pause_ns = 10 * NS_PER_S;
enum { DOUBLINGS_MAX = 20 };

/* Evenly between one doubling and the next. */
static uint64_t grown(uint64_t first, uint64_t since_ns)
{
    uint64_t doublings = since_ns / doubled_after_ns;
    if (doublings >= DOUBLINGS_MAX)
        return first << DOUBLINGS_MAX;
    uint64_t bound = first << doublings;
    return bound + bound / 1000 * (since_ns % doubled_after_ns * 1000 / doubled_after_ns);
}

uint64_t slow_start_next(struct slow_start *s, uint64_t now_ns, uint64_t first)
{
    if (s->began_ns == 0 || now_ns - s->last_ns > pause_ns)
        s->began_ns = now_ns;
    s->last_ns = now_ns;
    return grown(first, now_ns - s->began_ns);
}
