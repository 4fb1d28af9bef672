/* A table of rate limiters, one for each budget. The caller names a budget by an id, such as a user name or a
 * client id, and supplies its rate and the time with every charge.
 *
 * The limiter is a token bucket, stored as one timestamp per id in a hash table: the time at which all bytes
 * charged so far would have been transferred at the allowed rate. The client must wait while that time is in
 * the future. The timestamp never lags by more than QUOTA_BURST_MS, which limits the burst after an idle
 * period. A bucket that is full again needs no entry and may be evicted.
 *
 * Internal to the session layer. */
#ifndef SESSION_QUOTA_H
#define SESSION_QUOTA_H

#include "node/base/list.h"
#include <stddef.h>
#include <stdint.h>

enum {
    QUOTA_BURST_MS = 1000,
    /* Longer delays are split into several, because clients close a connection that is silent for 30 s. */
    QUOTA_WAIT_MAX_MS = 10 * 1000,
    /* A connection that waits for its turn may start up to this long before the debt is paid. It draws its
     * head start at random, so that none takes every turn. */
    QUOTA_HEAD_START_MS = 20,
    /* Beyond this many ids, the least recently used one is evicted. */
    QUOTA_CLIENTS_MAX = 10000,
    /* Longer ids are truncated to this size, which holds a user name, a separator and a client id. */
    QUOTA_ID_MAX = 511,
};

struct quota_client;

struct quota {
    struct quota_client *clients;
    struct list lru; /* Clients, least recently used first. */
    unsigned count;
};

void quota_init(struct quota *q);
void quota_close(struct quota *q);
/* Charges `bytes` to the budget `id`, whose rate is `bytes_per_s`; 0 means no limit. Returns how long the
 * client must now wait, in milliseconds. `id` may be NULL if `id_size` is 0.
 *
 * If the rate has risen since the last charge, the remaining wait shrinks accordingly. If it has fallen, the
 * wait stays the same, because the earlier bytes were sent under the earlier rate. */
uint32_t quota_charge(struct quota *q, uint64_t now_ns, const void *id, size_t id_size, uint64_t bytes_per_s,
                      uint64_t bytes);
/* Returns the size of one burst, which is the most that a client should receive at a time; SIZE_MAX if there
 * is no limit. */
size_t quota_burst_bytes(uint64_t bytes_per_s);

#endif
