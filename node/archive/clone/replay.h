/* Computes the state of an archived partition from its snapshot and the entries after it, without running a
 * replica. All functions are deterministic and perform no I/O. */
#ifndef ARCHIVE_CLONE_REPLAY_H
#define ARCHIVE_CLONE_REPLAY_H

#include "node/partition/compaction.h"
#include "node/partition/removal/removal_state.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/queue/table/table.h"
#include "node/remote/remote_log.h"
#include "node/storage/log/log.h"
#include "node/transaction/id_table.h"

struct open_transaction {
    int64_t producer_id;
    int16_t producer_epoch;
    int64_t first_offset;
};

/* The caller zeroes it, and sets at most one of the first two fields. */
struct replay {
    bool is_coordinator; /* The partition belongs to __transaction_state. */
    uint64_t queue_id;   /* The archived queue whose state is wanted, or 0. */

    /* Read-only. */
    int64_t start_offset;
    struct sorted_set transactions; /* Of struct open_transaction, by producer id. */
    struct id_table ids;            /* Only for a coordinator. */
    struct remote_log remote;

    /* Private. */
    int64_t evicted_offset;
    bool has_had_markers;
    uint64_t snapshot_index;
    struct compaction compaction;
    struct removal_state removals;
    struct offset_set skips;
    struct queue_table queues;
    struct recent_ids recent_ids;
    struct producer_table *chains; /* The chained producers, or NULL. */
    size_t chain_count;
    struct bytes tied;
    uint64_t tied_index;
};

void replay_close(struct replay *r);
/* These two return 0 or ERR_CORRUPT. The packed SnapshotRecord comes first, if there is one. Entries that it
 * covers are ignored. */
int replay_snapshot(struct replay *r, struct slice record);
int replay_entries(struct replay *r, const struct log_entry *entries, unsigned count);

/* Settles the wanted queue's leases whose acknowledgements the producer has prepared. */
void replay_commit_prepared(struct replay *r, int64_t producer_id);
/* Keeps or drops the message ids of the producer's open transaction. */
void replay_decide_ids(struct replay *r, int64_t producer_id, bool commits);

/* Appends the packed PartitionState of a clone. It keeps the message ids and the chained producers, which
 * detect duplicates. It has no other producers, and no queue other than the wanted one, whose id becomes
 * `queue_id` and whose messages have neither a holder nor a move. `local_start_offset` is that of the
 * archived leader's log. */
void replay_encode_clone(const struct replay *r, int64_t local_start_offset, uint64_t queue_id,
                         struct bytes *out);

#endif
