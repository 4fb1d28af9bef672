/* Fills the holes of a replica's log (storage/log/log_holes.h, decision 8).
 *
 * An attempt takes each entry from libraft's memory, or else from the first replica that has it. Meanwhile
 * the replica keeps its role, unless it needs the entries to start: then it stays *stopped*
 * (ACTIVITY_AWAITING_PATCH), and only
 * exchanges patches. If no replica has an entry, one of these follows:
 *
 * - A stopped replica adopts a peer's snapshot that covers the entry (recovery_adoption.h).
 * - A stopped replica truncates its log if another one has everything that may be committed, or if a majority
 *   never had the entry. It is then repaired as in recovery_repair.h.
 * - If all voters have responded, the entries are lost, and the owner decides (lost_entries.h).
 * - Otherwise the log tries again. */
#ifndef CONSENSUS_RECOVERY_PATCH_H
#define CONSENSUS_RECOVERY_PATCH_H

#include "node/consensus/lost_entries.h"
#include "node/consensus/peers/pull.h"
#include "node/storage/log/log_holes.h"

struct raft_group;

struct patching {
    struct patch_fetch *fetch; /* NULL unless an attempt runs. */
    /* Of a stopped replica: where its log ends with all holes. The index is 0 if that is unknown. */
    uint64_t end_term, end_index;
    unsigned refusals; /* Times that the owner has kept deleted entries which stop the replica. */
    /* The earliest times for the next log lines about a silent replica, and about a lost entry. */
    uint64_t silence_alarm_ms, loss_alarm_ms;
};

/* These two implement log_options.needs_patch and log_options.patched. */
bool patch_fetch_start(void *group);
void patch_note_filled(void *group, bool needs_reopening);
void patch_fetch_abort(struct raft_group *g); /* Has no effect without an attempt. */

/* The last entry that the snapshot in the journal covers. All zeros if there is none. */
struct snapshot_position {
    uint64_t index, term;
    int64_t next_offset;
};
struct snapshot_position patch_snapshot_position(const struct raft_group *g);

/* Returns the first index of the first hole that keeps libraft from starting, or 0. */
uint64_t patch_blocking_index(const struct raft_group *g);
/* Leaves the replica stopped until that hole is filled. `recovery` is NULL unless the log is blocked. */
void patch_stop_replica(struct raft_group *g, const struct log_recovery *recovery);

/* Describes this replica for a peer that has asked for the entry `index`. Returns 0 if the entry may be
 * readable, ERR_CORRUPT if it is in a hole, or ERR_NOT_READY if it is behind the hole that blocks the log. */
int patch_describe_source(const struct raft_group *g, uint64_t index, Flotilla__PatchSource *source);
/* Does the same for a hole that begins at or before the entry, and sets only the fields about the hole. */
int patch_describe_hole(struct log_hole hole, uint64_t index, Flotilla__PatchSource *source);

/* Appends the batches that replace lost entries to `out` (recovery_replacement.c). They continue at the
 * beginning of `hole`, and end in `term`. `markers` holds struct marker. An estimated `end_index` may rise.
 */
void replacement_encode(const struct raft_group *g, const struct log_hole *hole, struct lost_entries *lost,
                        uint64_t term, const struct bytes *markers, struct bytes *out);

#endif
