/* What a backup needs from the Raft groups: their logs' ends at one instant, and files that stay as they are
 * while it copies them (docs/internals/archive.md). All functions run on the event loop. */
#ifndef CONSENSUS_IMAGE_H
#define CONSENSUS_IMAGE_H

#include "node/consensus/raft_group.h"

/* Makes this node's leaders append no proposal until consensus_release, or for at most `duration_ms`.
 * Proposals are accepted meanwhile, and replication and elections continue. */
void consensus_hold(struct consensus *c, uint64_t duration_ms);
/* Returns true if nothing has been appended since consensus_hold. */
bool consensus_is_holding(const struct consensus *c);
void consensus_release(struct consensus *c);

/* Makes every proposal depend on `gate`, which returns 0 or the error with which the proposal fails. It may
 * be NULL. Elections and changes of members do not depend on it. */
void consensus_set_gate(struct consensus *c, int (*gate)(void *data, uint64_t raft_group_id), void *data);

/* Calls `each` for the running replicas, including that of the metadata log. It must not close any. */
void consensus_each_running_group(struct consensus *c, void (*each)(void *data, struct raft_group *g),
                                  void *data);
/* Calls `each` for the running replicas that are intact, so that their terms can be trusted. */
void consensus_each_intact_group(struct consensus *c, void (*each)(void *data, struct raft_group *g),
                                 void *data);
/* Returns this node's running replica, or NULL. */
struct raft_group *consensus_running_group(const struct consensus *c, uint64_t raft_group_id);
/* Returns true if the leader has accepted proposals that it has not appended yet. */
bool raft_group_has_held_proposals(const struct raft_group *g);

/* A leader's replica as a power failure would leave it, if all of its entries were durable. */
struct raft_group_image {
    uint64_t term; /* The leader's. */
    uint64_t first_index;
    int64_t start_offset;
    uint64_t last_index;
    uint64_t last_term;
    int64_t end_offset;
    uint64_t snapshot_index; /* 0 if there is no snapshot. */
    struct slice snapshot;   /* A packed SnapshotRecord. The caller releases it. */
    uint64_t kept_index;     /* See raft_group_kept_index. */
    struct log_cleaning cleaning;
    uint64_t size_bytes;
};

/* Describes the replica, and pins all of its entries. Returns false unless it has led since before the
 * latest consensus_hold, is ready, and has its kept entries. */
bool raft_group_take_image(struct raft_group *g, struct raft_group_image *image);
/* Returns true if the image's last entry is known to be committed. */
bool raft_group_has_committed(const struct raft_group *g, const struct raft_group_image *image);
/* Keeps the entries from `from_index` on from being trimmed, unless the disk is short of space. Compaction
 * stays below the image's snapshot meanwhile. */
void raft_group_pin(struct raft_group *g, const struct raft_group_image *image, uint64_t from_index);
void raft_group_unpin(struct raft_group *g);

#endif
