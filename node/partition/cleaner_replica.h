/* The cleaner's data in each partition. This header is private to the partition module. */
#ifndef PARTITION_CLEANER_REPLICA_H
#define PARTITION_CLEANER_REPLICA_H

#include "node/base/state_machine.h"
#include "node/consensus/raft_group.h"
#include "node/partition/compaction.h"
#include "node/partition/removal/offset_set.h"

/* One replica's progress, or the minimum of several. */
struct cleaner_report {
    int64_t cleaned_offset;
    bool lacks_snapshot; /* The reported offset cannot reach the target without another snapshot. */
};

/* Private to cleaner/erasure.c. The times are readings of the monotonic clock, and may precede its start. */
struct erasure_round {
    struct state_machine machine; /* Its type is NULL before the first round. */
    int64_t erased_ms;            /* The files have nothing that was deleted before this time. */
    int64_t erased_offset;        /* They have no record below this offset. */
    uint64_t version;             /* Counts the events that may have brought such records back. */

    /* The beginning of the round. */
    int64_t began_ms, due_ms;
    int64_t end_offset;     /* The high watermark. */
    int64_t start_offset;   /* The log start offset that frees the deleted and the settled records. */
    int64_t overdue_offset; /* `end_offset` once the round has lasted a whole interval, and before that 0. */
    bool is_hastened;       /* The leader no longer waits until its decisions are worth their cost. */
    bool has_erased_index;
    const char *obstacle; /* What the round, or its incomplete predecessor, has waited for. May be NULL. */

    /* The work of the round. */
    bool is_complete; /* It covers everything that was deleted before `began_ms`. */
    uint64_t index;   /* The durable snapshot must reach this entry. */
    struct offset_set garbage;
    int64_t prefix_end;  /* All records below it are garbage. */
    int64_t rewrite_end; /* The segments that begin below it are rewritten. */
};

struct cleaner_replica {
    struct compaction state;
    struct erasure_round erasure;
    uint64_t restores; /* Number of snapshots that have replaced the state. */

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
