/* The scrubber periodically reads all stored data at a low rate and verifies it. This detects corruption in
 * data that no client reads, while the other replicas still have intact copies. As with any other read,
 * corruption is then repaired from another replica.
 *
 * The scrubber takes its logs from the consensus layer, so it covers the metadata log as well as the
 * partitions. It visits one log at a time, with one read in flight per node. It records its position in the
 * journal once a minute, and resumes there after a restart. Without one, it begins after a tenth of the
 * interval. It skips entries that are not durable yet. It also skips the indexes, which are verified against
 * their segments whenever they are used. */
#ifndef PARTITION_SCRUB_H
#define PARTITION_SCRUB_H

#include "node/env/env.h"
#include "node/storage/log/log.h"
#include "node/storage/throttle.h"

struct broker;

struct scrub {
    uint64_t passes; /* Number of completed passes. */
    uint64_t bytes;  /* Bytes that were read and found intact. */

    /* The remaining fields are private. */
    struct env_timer timer;
    struct log_range_req read;
    struct throttle_req permit;
    bool is_reading;     /* A log that closes completes the read first. */
    uint64_t next_index; /* Next log index to read in the current log, or 0. */
    /* Last log index to read in this pass, or 0 if unknown. Entries appended later wait for the next pass. */
    uint64_t last_index;
    uint64_t *groups; /* The Raft group ids to visit in this pass, in ascending order. */
    size_t group_count;
    size_t group_at;
    bool is_pass_active; /* A pass is in progress. */
    uint64_t pass_began_ns;
    uint64_t recorded_ns; /* Time at which the position was last recorded. */
};

void scrub_start(struct broker *b);
void scrub_stop(struct broker *b); /* All Raft groups must be closed first. */

#endif
