/* The thresholds for a slow disk. Those for its recovery are twice as strict, so that a disk near the limit
 * does not change its state repeatedly. */
#include "node/cluster/peers/disk_check.h"

enum {
    FACTOR = 10,
    SLOW_CHECKS = 3000 / DISK_CHECK_INTERVAL_MS,
    RECOVERY_CHECKS = 10000 / DISK_CHECK_INTERVAL_MS,
    PROBATION_CHECKS = 600000 / DISK_CHECK_INTERVAL_MS,
    BACKOFF_MAX = 6,
    /* One slow check cancels this many fast ones. A disk that stalls regularly thus never recovers, while a
     * single stall does not restart a long wait. */
    SETBACK_CHECKS = 8,
};

bool disk_check_is_far_slower(uint64_t latency_us, uint64_t other_us)
{
    return latency_us >= DISK_CHECK_FAST_US && other_us != 0 && latency_us / FACTOR >= other_us;
}

static bool is_outlier(uint64_t own_us, const uint64_t *peers_us, unsigned peer_count)
{
    unsigned faster = 0;
    for (unsigned i = 0; i < peer_count; i++)
        faster += disk_check_is_far_slower(own_us, peers_us[i]);
    return 2 * faster > peer_count;
}

/* Returns the highest latency among the peers that are far faster. */
static uint64_t reference_of(uint64_t own_us, const uint64_t *peers_us, unsigned peer_count)
{
    uint64_t highest_us = 0;
    for (unsigned i = 0; i < peer_count; i++)
        if (disk_check_is_far_slower(own_us, peers_us[i]) && peers_us[i] > highest_us)
            highest_us = peers_us[i];
    return highest_us;
}

/* Being like most peers is not enough, because this disk has not recovered when further disks become slow. It
 * must also be like the fastest peer, or like the peers at the time of the verdict, because the fastest may
 * be a different kind of disk. */
static bool is_normal(const struct disk_check *d, uint64_t own_us, const uint64_t *peers_us,
                      unsigned peer_count)
{
    uint64_t fastest_us = 0;
    for (unsigned i = 0; i < peer_count; i++)
        if (peers_us[i] != 0 && (fastest_us == 0 || peers_us[i] < fastest_us))
            fastest_us = peers_us[i];
    return own_us < DISK_CHECK_FAST_US / 2 || own_us < FACTOR / 2 * fastest_us ||
           (own_us < FACTOR / 2 * d->reference_us && !is_outlier(2 * own_us, peers_us, peer_count));
}

static void count(struct disk_check *d, bool contradicts, unsigned setback)
{
    if (contradicts)
        d->evidence++;
    else
        d->evidence -= d->evidence < setback ? d->evidence : setback;
}

bool disk_check_update(struct disk_check *d, uint64_t own_us, const uint64_t *peers_us, unsigned peer_count)
{
    if (own_us == 0)
        return false;
    if (d->is_slow) {
        count(d, is_normal(d, own_us, peers_us, peer_count), SETBACK_CHECKS);
        if (d->evidence < (unsigned)RECOVERY_CHECKS << d->backoff)
            return false;
        d->probation = PROBATION_CHECKS;
    } else {
        d->probation -= d->probation > 0;
        count(d, is_outlier(own_us, peers_us, peer_count), 1);
        if (d->evidence < SLOW_CHECKS)
            return false;
        d->reference_us = reference_of(own_us, peers_us, peer_count);
        d->backoff = d->probation == 0 ? 0 : d->backoff + (d->backoff < BACKOFF_MAX);
    }
    d->is_slow = !d->is_slow;
    d->evidence = 0;
    return true;
}

uint64_t disk_check_recovery_ms(const struct disk_check *d)
{
    return (uint64_t)RECOVERY_CHECKS * DISK_CHECK_INTERVAL_MS << d->backoff;
}
