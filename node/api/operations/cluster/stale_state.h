/* The member `stale`, which the status of the backup, that of a restore, and its preview share. */
#ifndef API_OPERATIONS_CLUSTER_STALE_STATE_H
#define API_OPERATIONS_CLUSTER_STALE_STATE_H

#include "node/api/operations.h"
#include "proto/schema/archive.pb-c.h"

extern const struct field stale_state_fields[];
#define STALE_STATE_FIELD                                                                                    \
    OBJECT("stale", OPTIONAL, stale_state_fields, "A state in which some partitions are older than the rest.")

/* Adds the member to `result`, unless `s` is NULL or has no partitions. */
void stale_state_describe(const Flotilla__Archive__Staleness *s, json_t *result);

#endif
