/* The table of known losses in the cluster metadata. A loss names records that are missing, and is an error
 * in the status until an operator accepts it. KnownLoss in metadata.proto has the fields. (loss.h is about
 * the counters that must move on after a loss.)
 *
 *     report -> OPEN --accept--> ACCEPTED --end--> DONE
 *                |   \--accept, if is_final-------/   (or if it only stops the writes)
 *                \--end--> removed
 *
 * A loss that an operator's own command has caused is added as DONE. A loss of the whole cluster has the Raft
 * group of the metadata log.
 *
 * A loss is removed with its topic. The oldest DONE ones make space for new ones. If the others reach
 * LIMIT_LOSSES or LIMIT_LOSS_BYTES, the table is *full*: the replicas keep repeating their reports, and the
 * status is an error that says so. */
#ifndef CLUSTER_METADATA_LOSS_TABLE_H
#define CLUSTER_METADATA_LOSS_TABLE_H

#include "proto/schema/metadata.pb-c.h"
#include <stdbool.h>

struct metadata;

/* The values of these four enums are stored in the metadata log. */
enum loss_kind {
    LOSS_HOLE = 1,           /* No replica can read some entries in the middle of the log. */
    LOSS_TAIL = 2,           /* The log has lost its end. */
    LOSS_EMPTY_REPLICA = 3,  /* The node of the only replica has started without its files. */
    LOSS_UNCERTAIN_TAIL = 4, /* Most replicas have lost their tails, which may have had the only copies. */
    /* These four concern the whole cluster. But see known_loss_is_rollback_of_log. */
    /* The archive has a later state than the disks. Its records count as one log, from index 1 to before
     * `end_index`, which is 0 if their number is unknown. */
    LOSS_ROLLBACK = 5,
    LOSS_RECOVERY = 6, /* An operator has continued without a majority, or from older copies of the disks. */
    LOSS_RESTORE = 7,  /* An operator has restored a backup, or promoted a standby without a demotion. */
    LOSS_ARCHIVE = 8,  /* The archive has disappeared with the only copy of the remote records. */
    /* This one concerns a partition again. */
    LOSS_REMOTE = 9, /* Objects of remote storage are corrupt or missing, and cannot be written again. */
    /* Every voter of the partition is on a removed node. `occurrence` is the node id of the first. */
    LOSS_REMOVED_REPLICA = 10,
    LOSS_FORK = 11, /* A leader contradicts the committed entries of a partition or of the metadata. */
    /* Two copies of a node's data directory have run at once, and the rejected one may be the original. It
     * concerns the whole cluster. The low 32 bits of `occurrence` are the node id. */
    LOSS_REJECTED_COPY = 12,
    /* A fork casts doubt on all voters of the partition. `occurrence` is the id of that loss, and `node_id`
     * the first voter. */
    LOSS_OLDER_COPY = 13,
    LOSS_KINDS
};
enum loss_state { LOSS_OPEN = 0, LOSS_ACCEPTED = 1, LOSS_DONE = 2, LOSS_STATES };
enum loss_outcome { LOSS_UNDECIDED = 0, LOSS_COMMIT = 1, LOSS_ABORT = 2, LOSS_OUTCOMES };
enum loss_effect {
    LOSS_REPEATS_JOB = 1 << 0,        /* A finished job can be delivered again. */
    LOSS_REPEATS_MOVE = 1 << 1,       /* A message can be moved to another queue again. */
    LOSS_REPEATS_DUPLICATE = 1 << 2,  /* A message that deduplication would reject can be stored again. */
    LOSS_REVIVES_KEY = 1 << 3,        /* A deleted key, or an older value, can return. */
    LOSS_DROPS_OFFSETS = 1 << 4,      /* Committed offsets of consumer groups can be lost. */
    LOSS_DROPS_TRANSACTIONS = 1 << 5, /* The state of a transaction coordinator can be lost. */
    LOSS_STOPS_PARTITION = 1 << 6,    /* The partition is stopped until the loss is accepted. */
    LOSS_READS_BUCKET = 1 << 7, /* The bucket has the records, and supplies them after the acceptance. */
    LOSS_STOPS_WRITES = 1 << 8, /* The cluster has ROLE_OUTDATED until the loss is accepted. */
    LOSS_HAS_FORKED = 1 << 9,   /* The cluster accepted writes before it found its archive to be ahead. */
};

/* The results of these lookups are valid until the metadata changes. */
Flotilla__KnownLoss *const *known_losses(const struct metadata *m, size_t *count); /* In id order. */
const Flotilla__KnownLoss *known_loss_by_id(const struct metadata *m, uint64_t id);
/* Returns the number of open losses. If there is one, stores the first in `oldest`, which may be NULL. */
size_t known_losses_open(const struct metadata *m, const Flotilla__KnownLoss **oldest);
bool known_losses_stop_writes(const struct metadata *m);
struct loss_usage {
    uint64_t count, bytes;
    bool is_full;
};
struct loss_usage known_losses_usage(const struct metadata *m); /* Of those that are not DONE. */
/* Returns the newest loss with the kind, Raft group, first index and occurrence of `report`, or NULL. */
const Flotilla__KnownLoss *known_loss_find(const struct metadata *m, const Flotilla__KnownLoss *report);
/* Returns true if `report` ends at no later index or offset than `loss`. Check this before you act on an
 * acceptance, after which every transaction of the loss has an outcome. */
bool known_loss_covers(const Flotilla__KnownLoss *loss, const Flotilla__KnownLoss *report);

/* Returns the report of a loss of the whole cluster. `occurrence` distinguishes it from others of its kind.
 */
Flotilla__KnownLoss known_loss_of_cluster(enum loss_kind kind, uint64_t occurrence);

#endif
