#include "node/storage/throttle_rate.h"
#include "proto/util/units.h"
#include <string.h>

/* Nobody has been waiting for so long that the next one will hardly come within a piece of bulk work. */
static const uint64_t idle_ns = 50 * NS_PER_MS;
/* A mean of fewer appends, or of a shorter time, is one sync's luck. */
static const uint64_t interval_least_ns = 50 * NS_PER_MS;
enum { INTERVAL_LEAST_APPENDS = 8 };
/* The node's best is that of eight such windows: a disk that has become slower is known as such by then. */
static const uint64_t window_ns = 5 * NS_PER_S;
/* Nobody notices less, and a clock read twice is no better. */
static const uint64_t delay_least_ns = NS_PER_MS / 10;

enum { FAST_PART = 8, SLOW_PART = 128, UNUSED_PART = 16 }; /* of the rate, per interval */
static const uint64_t most_bytes_per_s = (uint64_t)4 * 1024 * 1024 * 1024;

static uint64_t clamp(uint64_t value, uint64_t least, uint64_t most)
{
    return value < least ? least : value > most ? most : value;
}

void bulk_rate_init(struct bulk_rate *r)
{
    memset(r, 0, sizeof *r);
    r->bytes_per_s = BULK_FLOOR_BYTES_PER_S;
    r->fast_below_per_s = most_bytes_per_s;
}

/* ---- the base: how long an append takes at best ---- */

static void note_base(struct bulk_rate *r, uint64_t now_ns, uint64_t mean_ns)
{
    if (now_ns - r->window_began_ns >= window_ns) {
        r->window = (r->window + 1) % BULK_BASES;
        r->window_began_ns = now_ns;
        r->bases_ns[r->window] = 0;
    }
    uint64_t *base = &r->bases_ns[r->window];
    if (*base == 0 || mean_ns < *base)
        *base = mean_ns;
}

static uint64_t base(const struct bulk_rate *r)
{
    uint64_t least = UINT64_MAX;
    for (unsigned i = 0; i < BULK_BASES; i++)
        if (r->bases_ns[i] != 0 && r->bases_ns[i] < least)
            least = r->bases_ns[i];
    return least;
}

static bool is_delayed(const struct bulk_rate *r, uint64_t mean_ns)
{
    uint64_t base_ns = base(r);
    return mean_ns > base_ns + (base_ns > delay_least_ns ? base_ns : delay_least_ns);
}

/* ---- intervals ---- */

static uint64_t per_second(const struct bulk_rate *r, uint64_t now_ns, uint64_t bytes)
{
    return (uint64_t)((double)bytes * (double)NS_PER_S / (double)(now_ns - r->interval.began_ns + 1));
}

/* Smoothed, because large batches come unevenly. */
static void note_appended(struct bulk_rate *r, uint64_t now_ns)
{
    r->appended_per_s = (3 * r->appended_per_s + per_second(r, now_ns, r->interval.bytes)) / 4;
}

static void lower_rate(struct bulk_rate *r)
{
    r->bytes_per_s /= 2;
    r->fast_below_per_s = r->bytes_per_s;
    r->times_lowered++;
}

static void raise_rate(struct bulk_rate *r)
{
    r->bytes_per_s += r->bytes_per_s / (r->bytes_per_s < r->fast_below_per_s ? FAST_PART : SLOW_PART);
}

static uint64_t floor_now(struct bulk_rate *r, uint64_t now_ns, bool is_used)
{
    uint64_t floor = BULK_FLOOR_BYTES_PER_S;
    if (is_used)
        floor = clamp(slow_start_next(&r->floor, now_ns, floor), floor, BULK_FLOOR_GROWN_BYTES_PER_S);
    return clamp(BULK_FLOOR_APPENDED * r->appended_per_s, floor, most_bytes_per_s);
}

static void end_interval(struct bulk_rate *r, uint64_t now_ns)
{
    uint64_t mean_ns = r->interval.sum_ns / r->interval.count + 1;
    note_base(r, now_ns, mean_ns);
    note_appended(r, now_ns);
    bool is_used = per_second(r, now_ns, r->interval.bulk_bytes) >= r->bytes_per_s / 2;
    if (is_used && is_delayed(r, mean_ns))
        lower_rate(r);
    else if (is_used)
        raise_rate(r);
    else
        r->bytes_per_s -= r->bytes_per_s / UNUSED_PART;
    r->bytes_per_s = clamp(r->bytes_per_s, floor_now(r, now_ns, is_used), most_bytes_per_s);
    r->interval.count = 0;
}

static bool is_idle(const struct bulk_rate *r, uint64_t now_ns)
{
    return !r->has_appended || now_ns - r->appended_ns > idle_ns;
}

void bulk_rate_note(struct bulk_rate *r, uint64_t now_ns, uint64_t took_ns, size_t bytes)
{
    if (r->interval.count == 0 || is_idle(r, now_ns)) {
        memset(&r->interval, 0, sizeof r->interval);
        r->interval.began_ns = now_ns;
    }
    r->has_appended = true;
    r->appended_ns = now_ns;
    r->interval.count++;
    r->interval.sum_ns += took_ns;
    r->interval.bytes += bytes;
    if (r->interval.count >= INTERVAL_LEAST_APPENDS && now_ns - r->interval.began_ns >= interval_least_ns)
        end_interval(r, now_ns);
}

void bulk_rate_spent(struct bulk_rate *r, size_t bytes)
{
    r->interval.bulk_bytes += bytes;
}

uint64_t bulk_rate_now(const struct bulk_rate *r, uint64_t now_ns)
{
    return is_idle(r, now_ns) ? BULK_UNLIMITED : r->bytes_per_s;
}

uint64_t bulk_rate_appended_per_s(const struct bulk_rate *r, uint64_t now_ns)
{
    return is_idle(r, now_ns) ? 0 : r->appended_per_s + 1;
}

bool bulk_rate_has_time(const struct bulk_rate *r, uint64_t now_ns)
{
    return !is_idle(r, now_ns) && BULK_FLOOR_APPENDED * r->appended_per_s <= BULK_FLOOR_GROWN_BYTES_PER_S;
}
