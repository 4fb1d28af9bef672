/* A partition's producer, as tools see it (KIP-664). Frontends may include this header. */
#ifndef PARTITION_TRANSACTIONS_PRODUCER_VIEW_H
#define PARTITION_TRANSACTIONS_PRODUCER_VIEW_H

#include <stdint.h>

struct producer_view {
    int64_t producer_id;
    int16_t epoch;
    int32_t last_sequence;     /* -1 if the producer has no batch in this epoch. */
    int64_t last_timestamp_ms; /* -1 if it is unknown. */
    int32_t coordinator_epoch; /* Of its last marker, or -1. */
    int64_t first_offset;      /* Of its open transaction, or -1 if it has none. */
};

#endif
