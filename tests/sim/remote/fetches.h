/* Fetches chosen offsets through the service of a node, as a frontend does, and checks the results:
 * - No record below the log start offset is served, and no offset above it is out of range.
 * - Every batch is intact, and is the one that the other clients have seen.
 * - A fetch with a local and a remote partition does not wait for the bucket. */
#ifndef SIM_REMOTE_FETCHES_H
#define SIM_REMOTE_FETCHES_H

#include "tests/sim/remote/replicas.h"

struct tiered_fetch;

struct tiered_fetches {
    struct tiered_replicas *replicas;
    struct tiered_fetch *single; /* Each is NULL or the latest of its kind. */
    struct tiered_fetch *mixed, *local;
    struct tiered_fetch *reading;
    struct tiered_partition *read_partition;
    int64_t read_offset;
    unsigned overtaken; /* The number of local fetches that have completed during the mixed one. */
    uint64_t next_ns;
};

/* Judges the fetches that have completed, and starts new ones at random if `may_start`. */
void tiered_fetches_step(struct tiered_fetches *f, bool may_start);
/* Begins to read the first records at or above the offset from the leader. Failed fetches are repeated. */
void tiered_fetches_read(struct tiered_fetches *f, struct tiered_partition *k, int64_t offset);
/* Continues that read. Returns true once it is complete, and sets `crc`, which is 0 without records. */
bool tiered_fetches_has_read(struct tiered_fetches *f, uint32_t *crc);
void tiered_fetches_cancel(struct tiered_fetches *f, const struct sim_node *stopping);

#endif
