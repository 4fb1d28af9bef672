/* The producer ids with which the nodes publish to queues and run their own transactions (decision 37).
 * They come from the cluster's counter like all others, and carry a flag by which a partition rejects
 * them in a client's batch, and counts them separately. */
#ifndef PARTITION_PRODUCERS_OWN_ID_H
#define PARTITION_PRODUCERS_OWN_ID_H

#include <stdbool.h>
#include <stdint.h>

#define PRODUCER_ID_OWN (INT64_C(1) << 60)

enum {
    /* A producer that has been idle for less than this may still retry its last batch. The value is twice
     * librdkafka's default delivery timeout, which is the longest among the common clients. */
    PRODUCER_RETRY_WINDOW_MS = 10 * 60 * 1000,
};

static inline bool producer_is_own(int64_t id)
{
    return id >= PRODUCER_ID_OWN && id < 2 * PRODUCER_ID_OWN;
}

/* Returns the id's value of the counter, for a comparison with the first id after a recovery or a restore. */
static inline int64_t producer_serial(int64_t id)
{
    return producer_is_own(id) ? id - PRODUCER_ID_OWN : id;
}

#endif
