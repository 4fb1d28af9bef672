/* The producers in a partition's snapshot (state.c), for code that builds one without a replica. */
#ifndef PARTITION_PRODUCER_SNAPSHOT_H
#define PARTITION_PRODUCER_SNAPSHOT_H

#include "node/partition/producers/producer_state.h"
#include "proto/schema/storage.pb-c.h"

/* Adds a producer to the table. Returns 0 or ERR_CORRUPT. */
int producer_snapshot_load(struct producer_table *t, const Flotilla__ProducerRecord *record, uint64_t now_ns);
/* Appends the packed state, with the producers of `t`, which may be NULL. */
void producer_snapshot_pack(const struct producer_table *t, Flotilla__PartitionState state,
                            struct bytes *out);

#endif
