/* The partition extension: a second state machine on every replica of the topics that are not internal. The
 * queue layer is its only user (node/queue/partition_log.c).
 *
 * An extension keeps its state in the partition's own log, as state entries (raft_group_propose_state), and
 * in the partition's snapshot. Unlike with a partition_state_machine, clients still write to the topic, and
 * its records are not deleted merely because the snapshot covers them. */
#ifndef PARTITION_EXTENSION_H
#define PARTITION_EXTENSION_H

#include "node/partition/kept_entries.h"
#include "node/partition/partition.h"

struct marker;

/* `state` is the result of `create`. Only `role_changed`, `before_marker` and `before_append` may propose. */
struct partition_extension {
    /* Called before the replica opens. `topic` is valid during the call. */
    void *(*create)(void *data, struct partition *p, const struct topic_meta *topic);
    /* Called after the replica's Raft group and log have closed. */
    void (*destroy)(void *state);

    /* These four work like the callbacks of the Raft group. The high watermark includes the applied batch.
     * The first two return 0, or an error for raft_group_reject_entry. A state entry of size 0 reports that
     * state entries may have been lost there. */
    int (*apply_batch)(void *state, uint64_t index, const struct batch_header *header,
                       const struct slice *batch);
    int (*apply_state)(void *state, uint64_t index, const void *entry, size_t size);
    void (*snapshot)(void *state, struct bytes *out);
    int (*restore)(void *state, const void *bytes, size_t size);
    /* Reports that partition_leader_term may have changed. A deposed leader can apply its successor's entries
     * before this call. */
    void (*role_changed)(void *state);
    /* Returns the lowest offset that the extension still needs, or INT64_MAX (see retention.c). It ignores a
     * mere reader of the topic who is behind `overdue_offset`, which may be 0. */
    int64_t (*held_offset)(void *state, int64_t overdue_offset);
    /* Only for a private topic. The first returns the held offset or, if settled records follow it, an offset
     * after the last of them. The second makes the leader move the held offset there, whatever that costs. */
    int64_t (*settled_end)(void *state);
    void (*release_below)(void *state, int64_t offset);
    /* Rebuilds the derived files if they may quote removed records. Returns false, without an effect, if that
     * would delay requests noticeably and `may_delay` is false. */
    bool (*erase_index)(void *state, bool may_delay);
    void (*add_kept)(void *state, struct kept_entries *kept); /* Adds its own to `kept`. */
    void (*compacted)(void *state); /* Reports that a pass of the cleaner has rewritten the log. */

    /* Checks a batch whose producer id is an idempotency key. Returns 0 if the key is new, after which
     * `admit` may follow, an error, KEY_IS_STORED with req->base_offset set, or KEY_IS_HELD. */
    int (*admit_key)(void *state, struct produce_req *req, const struct batch_header *header,
                     const struct slice *batch);
    /* Returns 0, or the error of a produce request that has passed all other checks and is not a retry. */
    int (*admit)(void *state, struct produce_req *req, const struct batch_header *header,
                 const struct slice *batch);
    /* Returns NULL, or a state entry for the index before the batch that was just admitted. The partition
     * proposes both or neither. */
    const struct bytes *(*tied_entry)(void *state);
    /* Precedes a marker, whose decision is final, even if the partition drops it as obsolete. Returns 0, 1 if
     * its effect is proposed but not committed, or an error after which the coordinator sends it again. */
    int (*before_marker)(void *state, const struct marker *marker);
    /* Reports a proposed batch. `header` has its final offset and timestamp. */
    void (*proposed)(void *state, const struct batch_header *header, const struct slice *batch);
    void (*before_append)(void *state); /* See raft_group_callbacks. */
};

/* Extends every replica that starts from now on. `extension` and `data` must outlive the broker. */
void broker_set_extension(struct broker *b, const struct partition_extension *extension, void *data);

/* Returns the term in which this replica is running and the ready leader, or 0. */
uint64_t partition_leader_term(const struct partition *p);
/* Returns the replica's log, or NULL while the replica is opening or closing. */
struct log *partition_storage(const struct partition *p);
const char *partition_name(const struct partition *p); /* Returns a name such as "orders/3". */
void partition_directory(const struct partition *p, char *out, size_t out_size);
struct throttle *partition_throttle(const struct partition *p);

int64_t partition_paused_ms(const struct partition *p); /* Returns cluster_paused_ms. */
/* Proposes a state entry, which is copied, after the staged removals. Returns 0 or an error of
 * raft_group_propose_state. */
int partition_propose_state(struct partition *p, const void *entry, size_t size);
/* Proposes a state entry and, at the next index, a valid batch without a producer id, or neither. Returns 0
 * or an error of raft_group_propose. `proposed` runs inside this call. The batch may use half of the disk's
 * reserve. */
int partition_propose_tied(struct partition *p, const void *entry, size_t size, const struct slice *batch);
/* Continues a request after KEY_IS_HELD. It passes all checks again. */
void partition_resume_key(struct partition *p, struct produce_req *req, const struct slice *batch);
/* Deletes the segments that no kept entry holds any longer, and returns the index below which the leader
 * should append its kept entries again. */
uint64_t partition_carry_below(struct partition *p);

#endif
