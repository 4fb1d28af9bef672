/* The per-node journal. It stores the term, vote, snapshot reference and durable index of every Raft group in
 * one file (kept in two copies) with group commit. A node failure that moves a thousand leaders therefore
 * costs a few syncs instead of two thousand. The current state of each group is kept in memory as a `struct
 * journal_group`.
 *
 * A put returns a sequence number immediately, and is durable once journal_durable() reaches that number. The
 * journal flushes automatically: the puts of one loop iteration, and those that arrive during a flush, share
 * the next flush. When the file has grown to a multiple of its live content, it is compacted into a new file,
 * which is renamed over it.
 *
 * A write or sync error other than a transient one (io_error.h) is fatal for the node: `failed` is called,
 * and no later put becomes durable. */
#ifndef STORAGE_JOURNAL_JOURNAL_H
#define STORAGE_JOURNAL_JOURNAL_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "proto/error.h"

struct journal;

struct journal_options {
    struct env *env;
    struct logger *logger;
    const char *path; /* "<data>/journal" */
    uint64_t owner;   /* Result of data_dir_owner; 0 disables the ownership check. */
    /* A new frame is started once the current one reaches this size. 0 means 1 GiB. */
    size_t frame_bytes;
    /* Called on the loop after journal_durable() has advanced. */
    void (*durable)(void *data, uint64_t sequence);
    /* Called on the loop, at most once, when the journal fails. */
    void (*failed)(void *data, int status);
    void *data;
};

/* Opens the journal, blocking while it reads and checks both copies. A torn tail is discarded, and a corrupt
 * copy is restored from the other. If neither is usable, returns an error such as ERR_CORRUPT with the
 * position and the remedy. */
int journal_open(const struct journal_options *options, struct journal **journal, struct error *error);
/* Returns the size of the largest journal that fits in this machine's memory. Opening a larger one fails with
 * ERR_TOO_LARGE. */
size_t journal_read_max(struct env *env);
/* Flushes the pending puts unless the disk is full, frees the journal, and calls `closed`. */
void journal_close(struct journal *j, void (*closed)(void *data), void *data);

/* A persistent flag on a Raft group: either a failure that only the operator can clear, or an operator
 * override (decision 14). The values are stored on disk. */
enum journal_mark {
    JOURNAL_MARK_NONE = 0,
    /* The replica must not be opened, because its committed entries conflict with a leader's. */
    JOURNAL_MARK_CONTRADICTED = 1,
    /* Operator override: the node may bootstrap a cluster although some peers do not respond. */
    JOURNAL_MARK_BOOTSTRAP = 2,
    /* Operator override: wiped and corrupt replicas may vote for this replica. */
    JOURNAL_MARK_RECOVER = 3,
    /* A replay lacked records of this log, whose segment may have them. Opening the replica resolves this. */
    JOURNAL_MARK_WAL_DAMAGED = 4,
    /* Only 1.0.0-rc.1 wrote it, for an only replica. It is handled like JOURNAL_MARK_WAL_DAMAGED. */
    JOURNAL_MARK_WAL_LOSS = 5,
};

/* The progress of compaction in a log (log_cleaning.h). All offsets are 0 in a log that was never compacted.
 * They can lie beyond the end of a log that has been truncated or is being copied, and then describe the part
 * that exists. */
struct log_cleaning {
    /* The log has no record that a record below this offset supersedes, and no aborted record below it. */
    int64_t cleaned_offset;
    int64_t horizon_offset; /* Tombstones and markers below this offset may be missing. */
    int64_t purged_offset;  /* Their removal is complete below this offset. */
};

/* The newest configuration that a replica has stored, apart from its first entry. It is recorded before the
 * entry is written, so it is known even if the log is corrupt or erased. All fields are zero at first. */
struct journal_members {
    uint64_t term;
    uint64_t index;
    bool is_only_voter; /* True if this replica is the configuration's only voter. */
};

static inline bool journal_members_are_newer(const struct journal_members *members, uint64_t term,
                                             uint64_t index)
{
    return members->term > term || (members->term == term && members->index > index);
}

/* The journal's state for one Raft group. All fields are zero or empty for an unknown group. */
struct journal_group {
    uint64_t term;
    uint64_t vote;
    /* An index up to which the log is known to be synced. An invalid batch at or below it is corruption and
     * not a torn tail. This value is written lazily, so the log may be synced further. */
    uint64_t recorded_durable_index;
    /* True while the replica may have lost entries that it acknowledged, which restricts its voting. */
    bool corrupt;
    /* True if the disk was replaced, so the replica has also lost its terms and votes. Implies `corrupt`. */
    bool wiped;
    /* The term and index at which the log ended before the corruption. The replica has acknowledged no entry
     * after that. The index is 0 if the end is unknown. */
    uint64_t known_end_term;
    uint64_t known_end_index;
    /* True if nothing has been appended since known_end_index was recorded. That index then stays valid even
     * if more data is found to be missing. */
    bool is_frozen;
    /* The entries from this index on were fetched by a catch-up. The replica has never acknowledged them and
     * must not load them. 0 if there are none. fetched_after_term is the term of the preceding entry. */
    uint64_t fetched_from;
    uint64_t fetched_after_term;
    /* An entry that is committed and was durable in this replica's log. Written lazily, so it lags. */
    uint64_t commit_index;
    uint64_t commit_term;
    enum journal_mark mark;
    /* True if the log may lack records that clients have seen, and has not skipped their offsets yet. */
    bool must_skip;
    struct log_cleaning cleaning;
    struct journal_members members;
    /* The WAL's records of this group are valid if they have this random number. 0 if there are none. */
    uint64_t wal_incarnation;
    /* A packed SnapshotRecord, owned by the journal and valid until the next put for the group. */
    struct slice snapshot;
};
void journal_get(const struct journal *j, uint64_t raft_group_id, struct journal_group *state);
void journal_each(const struct journal *j, void (*each)(void *data, uint64_t raft_group_id), void *data);

/* The part of the write-ahead log (wal/wal.h) that recovery must read. All fields are zero at first. */
struct journal_wal {
    uint64_t id;
    uint64_t file_bytes;
    uint64_t first_file, end_file; /* The WAL is empty if they are equal. */
    /* No log needs a frame before `first_frame`, and those up to `synced_frame` are synced. Both may lag. */
    uint64_t first_frame, synced_frame;
    bool is_damaged; /* The files were corrupt at their replay, and are to be kept for the operator. */
};
struct journal_wal journal_get_wal(const struct journal *j);

/* The next entry that the scrubber reads. The index is 0 between two passes. */
struct journal_scrub {
    uint64_t raft_group_id, index;
};
struct journal_scrub journal_get_scrub(const struct journal *j);

/* The put functions return the sequence number to wait for. Puts from one loop iteration become durable
 * together. The *_lazy variants do not trigger a flush: they are included in the next one, which starts
 * within a second, or once a MiB of records waits. */
uint64_t journal_put_hard_state(struct journal *j, uint64_t raft_group_id, uint64_t term, uint64_t vote);
void journal_put_hard_state_lazy(struct journal *j, uint64_t raft_group_id, uint64_t term, uint64_t vote);
uint64_t journal_put_snapshot(struct journal *j, uint64_t raft_group_id, struct slice snapshot);
uint64_t journal_put_snapshot_lazy(struct journal *j, uint64_t raft_group_id, struct slice snapshot);
void journal_put_durable_index_lazy(struct journal *j, uint64_t raft_group_id,
                                    uint64_t recorded_durable_index);
/* Sets or clears the corrupt flag, without recording where the log ended. Clearing it also clears the wiped
 * flag. */
uint64_t journal_put_corrupt(struct journal *j, uint64_t raft_group_id, bool corrupt);
uint64_t journal_put_wiped(struct journal *j, uint64_t raft_group_id);
/* Marks the replica as corrupt, and records where its log ended before the corruption (index 0 if unknown).
 * If the replica is already corrupt, the later of the two ends is kept. If either end is unknown, the end
 * stays unknown until the replica is repaired. */
uint64_t journal_put_corrupt_with_end(struct journal *j, uint64_t raft_group_id, uint64_t end_term,
                                      uint64_t end_index);
/* Like journal_put_corrupt_with_end, but also sets is_frozen. The caller must not append until a later
 * journal_put_corrupt_with_end is durable. While the log is frozen, its recorded end never becomes unknown
 * and never decreases. */
uint64_t journal_put_corrupt_frozen(struct journal *j, uint64_t raft_group_id, uint64_t end_term,
                                    uint64_t end_index);
uint64_t journal_put_fetched(struct journal *j, uint64_t raft_group_id, uint64_t from, uint64_t after_term);
void journal_put_commit_lazy(struct journal *j, uint64_t raft_group_id, uint64_t index, uint64_t term);
uint64_t journal_put_mark(struct journal *j, uint64_t raft_group_id, enum journal_mark mark);
uint64_t journal_put_must_skip(struct journal *j, uint64_t raft_group_id, bool must_skip);
uint64_t journal_put_cleaning(struct journal *j, uint64_t raft_group_id, struct log_cleaning cleaning);
uint64_t journal_put_incarnation(struct journal *j, uint64_t raft_group_id, uint64_t wal_incarnation);
uint64_t journal_put_wal(struct journal *j, const struct journal_wal *wal);
void journal_put_wal_lazy(struct journal *j, const struct journal_wal *wal);
void journal_put_scrub_lazy(struct journal *j, struct journal_scrub scrub);
uint64_t journal_put_members(struct journal *j, uint64_t raft_group_id, struct journal_members members);
uint64_t journal_delete_group(struct journal *j,
                              uint64_t raft_group_id); /* Deletes all state of the group. */
/* Makes a flush write new files, so that they no longer hold the former snapshots of the group. */
void journal_rewrite(struct journal *j, uint64_t raft_group_id);
uint64_t journal_durable(const struct journal *j);
/* Returns true while the disk is full. Pending puts become durable when space is available again. */
bool journal_waits_for_space(const struct journal *j);

/* Records the durable index and triggers a flush. Used to lower the index before the log is truncated below
 * it. */
uint64_t journal_put_durable_index(struct journal *j, uint64_t raft_group_id,
                                   uint64_t recorded_durable_index);
/* A wait for durability. journal_wait calls `cb` when `sequence` is durable, or with an error when the
 * journal has failed. If either is already the case, `cb` is called from inside the call. The caller owns the
 * struct and must stop a pending wait before freeing it. */
struct journal_wait {
    void *data;
    void (*cb)(struct journal_wait *wait, int status); /* private from here */
    struct list node;
    uint64_t sequence;
};
void journal_wait(struct journal *j, struct journal_wait *wait, uint64_t sequence,
                  void (*cb)(struct journal_wait *wait, int status));
void journal_wait_stop(struct journal_wait *wait);

#endif
