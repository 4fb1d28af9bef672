/* Committed offsets of consumer groups.
 *
 * A commit writes one record per offset (key GroupKey, value OffsetValue) to partition crc32c(group) %
 * partitions of __consumer_offsets. The leader of that partition is the group's coordinator (coordinator.h).
 *
 * Every replica applies committed records to an in-memory table, which is part of the partition's snapshot,
 * so a new coordinator already has it. A commit may move an offset backwards, to let a consumer read again.
 * The offsets of a transactional batch are pending until its marker (pending_offsets.h).
 * Malformed records are skipped, and a record with a null value deletes its key. */
#ifndef COORDINATOR_OFFSETS_H
#define COORDINATOR_OFFSETS_H

#include "node/coordinator/native/engine.h"
#include "node/coordinator/offsets/offset_commit.h"
#include "node/coordinator/outbox.h"
#include "node/partition/partition.h"
#include "node/partition/transactions/claim.h"
#include "proto/schema/group.pb-c.h"

/* The state machine of __consumer_offsets. It maintains offsets and members but starts no coordinator; use
 * groups_state_machine (coordinator.h) for that. */
extern const struct partition_state_machine offsets_state_machine;

struct offsets_commit_req {
    void *data;
    /* Set by the caller if the commit is part of a transaction, otherwise NULL. Valid until the callback. The
     * group may then have members even if the client does not name one, as before KIP-447. */
    const struct transaction_claim *transaction;
    uint64_t creator;  /* Set by the caller: a user_tag, or 0. */
    struct error error; /* The result. Its code is the status of the callback. */

    /* The remaining fields are private. */
    struct env_task task;
    struct outbox_req outbox;
    struct list node;
    struct engine_waiter waiter;
    struct group_records records;
    struct partition_set partitions;
    struct env *env;
    struct partition *partition;
    char *group;
    char *member_id;
    int64_t member_epoch;
    int status;
    void (*cb)(struct offsets_commit_req *req, int status);
};
/* Commits offsets for a client that is not a group member. `coordinator` is this node's replica of the
 * group's partition. `group` and `commits` are copied.
 *
 * The callback runs exactly once, never from inside the call, with 0 once the commit is durable on a quorum
 * and applied. Errors are ERR_INVALID_GROUP, ERR_INVALID_ARGUMENT (no offsets, too many offsets or too much
 * metadata), ERR_TOO_LARGE, ERR_GROUP_NOT_EMPTY (only members may commit) and those of partition_produce. */
void offsets_commit(struct partition *coordinator, struct offsets_commit_req *req, const char *group,
                    const struct offset_commit *commits, size_t count,
                    void (*cb)(struct offsets_commit_req *req, int status));
/* Works like offsets_commit, but for a group member. Also fails with ERR_UNKNOWN_MEMBER, or with
 * ERR_FENCED_MEMBER if the member does not own a partition or `member_epoch` predates its current
 * membership. */
void offsets_commit_as(struct partition *coordinator, struct offsets_commit_req *req, const char *group,
                       const char *member_id, int64_t member_epoch, const struct offset_commit *commits,
                       size_t count, void (*cb)(struct offsets_commit_req *req, int status));
/* Calls `each` for the group's offsets of one topic, or of all topics if `topic_id` is NULL, in no particular
 * order. The caller must have confirmed leadership (raft_group_read_index). Returns 0, also for an unknown
 * group, or ERR_INVALID_ARGUMENT if the partition does not store offsets. */
int offsets_each(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                 void (*each)(void *data, const struct offset_commit *commit), void *data);
/* Looks up the committed offset of one partition. Returns false if there is none. */
bool offsets_find(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                  uint32_t partition, struct offset_commit *found);
/* Returns true if an open transaction has committed an offset for the partition. */
bool offsets_is_pending(struct partition *coordinator, const char *group, const uint8_t *topic_id,
                        uint32_t partition);
/* Appends all such partitions of the group to `found`, in no particular order. */
void offsets_find_pending(struct partition *coordinator, const char *group, struct partition_set *found);
/* Returns the partition of OFFSETS_TOPIC whose leader coordinates the group. */
uint32_t offsets_partition_for(const char *group, uint32_t partition_count);

#endif
