/* The cleaner's data in each partition. This header is private to the partition module. */
#ifndef PARTITION_CLEANER_REPLICA_H
#define PARTITION_CLEANER_REPLICA_H

#include "node/consensus/raft_group.h"
#include "node/partition/compaction.h"

/* One replica's progress, or the minimum of several. */
struct cleaner_report {
    int64_t cleaned_offset;
    bool lacks_snapshot; /* The reported offset cannot reach the target without another snapshot. */
};

struct cleaner_replica {
    struct compaction state;

    /* While a pass runs, `abort_pass(pass)` ends it early. Otherwise both are NULL. */
    struct pass *pass;
    void (*abort_pass)(struct pass *pass);
    int status;        /* Result of the last pass that was not canceled. */
    unsigned failures; /* Number of passes that have failed in a row. */
    uint64_t retry_ns; /* No pass starts before this time. */

    /* These fields are used on the leader. */
    struct proposal proposal;
    bool is_proposed;
    struct cleaner_report least; /* The minimum of the replicas' reports in the current check. */
    uint32_t held_by;            /* A follower that had not reached the target in that check, or 0. */
};

static inline void cleaner_replica_abort(struct cleaner_replica *r)
{
    if (r->pass != NULL)
        r->abort_pass(r->pass);
}

#endif
