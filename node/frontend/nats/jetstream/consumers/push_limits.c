#include "node/frontend/nats/jetstream/consumers/push_limits.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum { WINDOW_FIRST_BYTES = 2 << 20, WINDOW_DOUBLINGS = 4 };

static uint64_t window_bytes(const struct js_window *w)
{
    return (uint64_t)WINDOW_FIRST_BYTES << w->doublings;
}

uint64_t js_window_credit(const struct js_window *w)
{
    return window_bytes(w) - min_u64(w->unconfirmed_bytes, window_bytes(w));
}

bool js_window_needs_request(const struct js_window *w)
{
    return w->requested_bytes == 0 && w->unconfirmed_bytes > window_bytes(w) / 2;
}

void js_window_confirm(struct js_window *w)
{
    w->unconfirmed_bytes -= w->requested_bytes;
    w->requested_bytes = 0;
    w->doublings += w->doublings < WINDOW_DOUBLINGS;
}

/* No message or burst is large enough to overflow this. */
static uint64_t duration_ns(const struct js_rate *r, uint64_t bytes)
{
    return bytes * 8 * NS_PER_S / r->bits_per_s;
}

uint64_t js_rate_credit(const struct js_rate *r, uint64_t now_ns)
{
    if (r->bits_per_s == 0)
        return UINT64_MAX;
    double missing_bytes =
        (double)(r->full_ns - min_u64(now_ns, r->full_ns)) * (double)r->bits_per_s / (8.0 * NS_PER_S);
    return missing_bytes < (double)r->burst_bytes ? r->burst_bytes - (uint64_t)missing_bytes : 0;
}

uint64_t js_rate_resume_ns(const struct js_rate *r)
{
    return r->full_ns - min_u64(duration_ns(r, r->burst_bytes), r->full_ns) + NS_PER_MS;
}

void js_rate_charge(struct js_rate *r, uint64_t now_ns, uint64_t bytes)
{
    if (r->bits_per_s > 0)
        r->full_ns = max_u64(r->full_ns, now_ns) + duration_ns(r, bytes);
}
