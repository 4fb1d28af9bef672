/* The public interface of one replica of a Raft group. `struct raft_group` owns the replica's log and its
 * libraft instance. It replicates proposed record batches, and passes the committed ones to a state machine
 * (struct raft_group_callbacks).
 *
 * Invariants:
 * - Committed entries are applied in index order.
 * - Only a ready leader accepts proposals and reads. A leader is ready once it has applied the barrier, an
 *   entry without data, that it appends at the start of its term.
 * - A failure is final: the replica must be closed and opened again.
 *
 * All functions and callbacks run on the event loop. */
#ifndef CONSENSUS_RAFT_GROUP_H
#define CONSENSUS_RAFT_GROUP_H

#include "node/consensus/consensus.h"
#include "node/consensus/libraft/configuration.h"
#include "proto/batch.h"
#include "proto/error.h"

struct lost_entries;

enum raft_group_role { RAFT_GROUP_FOLLOWER, RAFT_GROUP_CANDIDATE, RAFT_GROUP_LEADER, RAFT_GROUP_FAILED };

/* The state machine of a Raft group. A callback must not close the group, and only `before_append` and
 * `role_changed` may propose to it; the others must defer such calls. */
struct raft_group_callbacks {
    /* Applies a committed data batch. Called in index order, once per entry since the last `restore`. Use
     * slice_ref to keep `bytes`. */
    void (*apply)(void *data, uint64_t index, const struct batch_header *header, const struct slice *bytes);
    /* Applies a committed command (raft_group_propose_command), in order with the data batches. NULL if the
     * state machine has no commands. */
    void (*command)(void *data, enum batch_control_type type, int64_t offset);
    /* Applies a committed COMPACT command, in order with the data batches. May be NULL. */
    void (*compact)(void *data, const struct batch_compact *command);
    /* Applies a committed state entry (raft_group_propose_state), in order with the data batches. `entry` is
     * valid during the call. NULL if the state machine has no state entries. */
    void (*state)(void *data, uint64_t index, const void *entry, size_t size);
    /* Called on the leader just before it appends the proposals of a loop iteration. A proposal that is made
     * here shares their append, sync and messages. May be NULL. */
    void (*before_append)(void *data);
    /* Reports that the role has changed or that the leader has become ready. `ready` is true once the barrier
     * of the leader's term is committed. All earlier entries are then applied, and the leader may serve
     * proposals and reads of the latest offset. */
    void (*role_changed)(void *data, enum raft_group_role role, uint64_t term, bool ready);
    /* Appends the state as of the last applied entry to `out`. The state should be small, because it is
     * stored in the journal. */
    void (*snapshot)(void *data, struct bytes *out);
    /* Replaces the state, at startup or from a leader's snapshot. A `size` of 0 means the empty state.
     * `next_offset` is the first offset after the snapshot; all earlier ones are committed. Returns 0,
     * ERR_UNSUPPORTED_VERSION for the state of a later version, or another error if it is invalid. */
    int (*restore)(void *data, const void *state, size_t size, int64_t next_offset);
    /* Returns the first entry that the applied state refers to (BATCH_STATE_KEPT), or UINT64_MAX. May be
     * NULL. */
    uint64_t (*kept_index)(void *data);
    /* Returns the offset below which a snapshot's state has the records outside the log, or 0. An only
     * replica that has lost its log up to that offset continues there. May be NULL. */
    int64_t (*remote_end)(const void *state, size_t size);
    /* Returns the offset at which a log that ends at `end_offset` continues. A new leader commits a skip
     * (batch.h) to a higher one before it is ready, and `apply` receives that. `may_have_lost` is true if
     * this replica has continued without entries that may have been committed. If the callback is NULL, the
     * owner must handle and clear the journal's `must_skip`. */
    int64_t (*next_offset)(void *data, int64_t end_offset, bool may_have_lost);
    /* Returns the lowest term in which a leader may become ready: 0, or one that message_term_jumps exempts.
     * May be NULL. */
    uint64_t (*term_floor)(void *data);
    /* Reports entries that no replica can read, about once a second. Returns true if they are given up, and
     * then appends to `markers` a struct marker for each transaction that they ended, at most one per
     * offset. The replica may be stopped. If the callback is NULL, exactly the applied entries are given up.
     */
    bool (*gives_up)(void *data, struct lost_entries *lost, struct bytes *markers);
    /* Reports that a wiped replica has applied everything that was committed before its disk was replaced.
     * Records that this callback writes to the journal are durable before the replica counts as repaired.
     * Used only with detects_wiped_disk; may be NULL. */
    void (*joined)(void *data);
    /* Reports that the members have changed, or that a further change may be possible now. May be NULL. */
    void (*members_changed)(void *data);
    /* Reports that the replica has stopped and that its log accepts no more writes. The owner should raise an
     * alarm or reopen the replica (raft_group_may_reopen). */
    void (*failed)(void *data, const struct error *error);
};

/* The status of a replica that has stopped because its committed entries conflict with a leader's. The
 * replica keeps its files. raft_group_open fails with this status for as long as the journal has
 * JOURNAL_MARK_CONTRADICTED. */
enum { RAFT_GROUP_CONTRADICTED = ERR_REPLICA_FAILED };
/* The status of a replica that must be reopened to complete a repair of its log. That needs no backoff. */
enum { RAFT_GROUP_PATCHED = ERR_NOT_READY };

/* Returns true if reopening can fix a replica that failed with `status`. Reopening repairs corrupt files, and
 * rewrites data that a full disk did not sync. After any other failed write or sync, the state of the disk is
 * unknown and an operator must check it. */
static inline bool raft_group_may_reopen(int status)
{
    return status == ERR_CORRUPT || status == ERR_NO_SPACE || status == RAFT_GROUP_PATCHED;
}

struct raft_group_options {
    uint64_t raft_group_id;
    const char *name;      /* Name in log lines and metrics, such as "orders/3". Copied. */
    const char *directory; /* Directory of the log. Copied. */
    /* Node ids of the voters as the caller knows them, with the preferred leader first. Copied. They form the
     * first entry of a new log. Afterwards the log decides who the members are. */
    const uint32_t *replicas;
    unsigned replica_count;
    /* True if the Raft group may have been founded without this node, or may have changed since. A replica
     * without any state then writes no first entry, and starts as wiped: it votes once a leader has filled
     * it. Without detects_wiped_disk, one of `replicas` that has never stored a change of the members is not
     * wiped. */
    bool joins;
    /* A new log's elections begin above this term. It is 0 unless the Raft group restarts empty, has a
     * term floor, or receives a migration. */
    uint64_t first_term;
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint64_t cache_bytes;
    bool bypasses_wal;           /* The log always syncs its own files, so a corrupt WAL cannot affect it. */
    uint64_t entry_memory_bytes; /* 0 selects the value in consensus_options. */
    /* Protects against replaced disks. An empty replica may have lost entries that it had acknowledged, and
     * must not help to elect a leader that lacks them. With this option, an empty replica votes only for
     * candidates that have at most the first log entry. The restriction survives restarts, and ends when a
     * leader has brought the replica up to date. A new Raft group forms once all replicas report that they
     * are empty. */
    bool detects_wiped_disk;
    /* True if the entries matter only for the state that they produce. An only voter then survives corruption
     * that a snapshot covers, and otherwise does not open until the operator forces a recovery. */
    bool snapshot_replaces_log;
    /* Sends each new commit index to the followers immediately, instead of with the next heartbeat. This is
     * for state machines that act on followers too. It costs one message per follower and commit. */
    bool pushes_commits;
    bool stays_awake;          /* True if the Raft group must never become quiescent. */
    bool campaign_immediately; /* True if the Raft group is new and this node is its preferred leader. */
    const struct raft_group_callbacks *callbacks; /* Must outlive the group. */
    void *data;
};

/* Recovers the log and starts libraft. Returns an error, or 0 and later calls `cb`, whose `error` is NULL on
 * success. If `cb` reports an error, the caller must still close the group. Messages that arrive before the
 * replica has started are dropped. */
int raft_group_open(struct consensus *c, const struct raft_group_options *options, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, const struct error *error));
/* Fails pending proposals (their outcome is unknown) and reads, closes the log, and then calls `closed`. */
void raft_group_close(struct raft_group *g, bool clean, void (*closed)(void *data), void *data);

/* Stops the replica; the `failed` callback follows later. The state machine may call this from `apply`, and
 * must then ignore the entries that are still passed to it. No further snapshot is taken. Only the first
 * failure counts. The arguments are those of error_set. */
ERROR_FORMAT(3) void raft_group_fail(struct raft_group *g, int status, const char *format, ...);
/* Stops the replica at a committed entry that it cannot apply, because skipping the entry would make its
 * state diverge. `status` is ERR_CORRUPT, or ERR_UNSUPPORTED_VERSION for an entry of a later version. With
 * the latter, no further entry is applied, and the replica is not reopened. */
void raft_group_reject_entry(struct raft_group *g, uint64_t index, int status);

struct log *raft_group_log(const struct raft_group *g);
uint64_t raft_group_id(const struct raft_group *g);
enum raft_group_role raft_group_role(const struct raft_group *g);
bool raft_group_is_ready_leader(const struct raft_group *g);
/* Returns true while the replica is idle and relies on node heartbeats (quiescence.h). */
bool raft_group_is_quiescent(const struct raft_group *g);
uint64_t raft_group_term(const struct raft_group *g);
uint64_t raft_group_commit_index(const struct raft_group *g);
uint64_t raft_group_applied_index(const struct raft_group *g);
uint64_t raft_group_snapshot_index(const struct raft_group *g);
/* Returns the index of the newest snapshot that would survive a crash, or 0. A pin (image.h) can lower it. */
uint64_t raft_group_durable_snapshot_index(struct raft_group *g);
/* Returns true if a durable snapshot covers the applied entry `index`. Otherwise it hastens that snapshot,
 * without waking the Raft group, and the caller polls. Must not be called from a callback of the group. */
bool raft_group_secure_snapshot(struct raft_group *g, uint64_t index);
/* Returns the lowest offset that this replica could send to a follower from memory, where compaction does not
 * reach, or INT64_MAX. The next snapshot releases the entries below the log's cleaned offset. */
int64_t raft_group_memory_start_offset(const struct raft_group *g);
size_t raft_group_inflight_bytes(const struct raft_group *g);
uint32_t raft_group_leader(const struct raft_group *g); /* Returns 0 if the leader is unknown. */
/* Returns true if this node leads and the replica is in sync: it needs only entries that are still in memory,
 * its link is up, it was in contact within the last election timeout, and its disk is not full. The leader
 * itself is always in sync. */
bool raft_group_replica_in_sync(const struct raft_group *g, uint32_t node_id);
/* Returns true if the replica is a voter, is in sync and has all committed entries, so a leadership transfer
 * to it would not wait for its disk. */
bool raft_group_replica_can_take_over(const struct raft_group *g, uint32_t node_id);
/* Returns true if this node leads with a slow disk, and the other voters that are in sync and have fast disks
 * are a majority. They can then elect a leader and commit without this node. */
bool raft_group_can_avoid_slow_disk(const struct raft_group *g);
/* Returns true if the replica's log or the journal is waiting for free disk space. */
bool raft_group_disk_is_full(const struct raft_group *g);
/* Returns true if the disk of some replica has reached `level`, and the other replicas that can store entries
 * are not a majority. A commit then depends on that disk's reserve. */
bool raft_group_lacks_space(const struct raft_group *g, enum disk_space level);
unsigned raft_group_in_sync_count(const struct raft_group *g); /* Counts the hosts of the voters in sync. */
/* Returns true on a ready leader whose published in-sync set (consensus_in_sync) lacks a replica. */
bool raft_group_under_replicated(const struct raft_group *g);
/* Returns true on a ready leader, and on a follower that has applied everything that its leader has announced
 * as committed. /readyz uses this. */
bool raft_group_caught_up(const struct raft_group *g);
/* Returns true if the replica is fetching from the leader's segment files, or is corrupt and being
 * repaired. */
bool raft_group_catching_up(const struct raft_group *g);
/* Returns true on a follower whose applied entries are recent enough for readers: it is intact, has recently
 * received from its leader, and is in the leader's published in-sync set. */
bool raft_group_is_readable_follower(const struct raft_group *g);
/* Records that a readable follower has a reader. The follower then learns of commits immediately, and keeps
 * new data in the page cache. Call it about once per RAFT_GROUP_READER_INTERVAL_MS, or more often, while the
 * reader remains. */
void raft_group_note_reader(struct raft_group *g);
enum { RAFT_GROUP_READER_INTERVAL_MS = 500 };
/* Numbers of log entries, for progress reports. */
struct raft_group_backlog {
    uint64_t stored;  /* Entries in this replica's log. */
    uint64_t missing; /* Committed entries that this replica's log lacks. */
};
/* Adds this replica's numbers of stored and missing entries to `sum`. */
void raft_group_add_backlog(const struct raft_group *g, struct raft_group_backlog *sum);
/* Returns the error that stopped this replica, or 0. Unless `message` is NULL, points it to the reason, which
 * is valid until the group is closed. */
int raft_group_failure(const struct raft_group *g, const char **message);
/* Returns false while the replica is empty and has not joined a cluster yet. A wiped replica has joined once
 * it has applied everything that was committed before its disk was replaced. Always returns true without
 * detects_wiped_disk. */
bool raft_group_joined(const struct raft_group *g);
/* With detects_wiped_disk: returns true while this replica is empty and may not bootstrap a cluster. `text`
 * then names the peers that it waits for: "node 2 does not respond, node 3 holds data". */
bool raft_group_awaits_bootstrap(struct raft_group *g, char *text, size_t size);
/* Returns a missing voter for which this replica waits because of a doubtful last write (decision 7),
 * although a majority responds. Otherwise returns 0. */
uint32_t raft_group_awaited_voter(const struct raft_group *g);

/* A proposal of one record batch. The Raft group writes the base offset and leader epoch into the batch in
 * place. The caller owns the struct and keeps it in place until `cb`. */
struct proposal {
    void *data;
    int64_t base_offset; /* Read-only; valid after raft_group_propose has returned 0. */
    uint64_t index;      /* Read-only; the Raft index, valid together with base_offset. */
    /* Called before `cb`, when the batch is durable on the leader (acks = 1). It is not called if a majority
     * commits the batch sooner, or if leadership is lost. May be NULL. */
    void (*stored)(struct proposal *p);
    /* Called exactly once, with one of these results:
     *   0                     The batch is committed and applied.
     *   ERR_OUTCOME_UNKNOWN   Leadership was lost after the append. The batch may still be committed.
     *   ERR_NOT_LEADER        Leadership was lost before the append at the end of the loop iteration.
     * This field and the following ones are private. */
    void (*cb)(struct proposal *p, int status);
    struct list node;
    size_t size;
    struct slice batch; /* Held until the batch is appended. */
};

/* Proposes a batch and takes a new reference to it. The caller must have validated the batch; it is not
 * compressed, copied or checked again. Returns 0, or one of these errors, in which case no callback runs:
 *   ERR_NOT_LEADER       This node is not the ready leader, or it is about to lose leadership.
 *   ERR_OVERLOADED       The limit on bytes in flight is reached.
 *   ERR_READ_ONLY        This node's disk is full.
 *   ERR_REPLICA_FAILED   The replica has stopped. */
int raft_group_propose(struct raft_group *g, struct proposal *p, const struct slice *batch,
                       void (*cb)(struct proposal *p, int status));
/* Returns the result that raft_group_propose would have now for a batch of `size` bytes. */
int raft_group_check_proposal(const struct raft_group *g, size_t size);
/* Returns the base offset that the next proposal would get. */
int64_t raft_group_next_offset(const struct raft_group *g);
/* Reports that the result of the callback `next_offset` may have risen. A ready leader whose log ends below
 * it ends its term, so that the next leader skips. */
void raft_group_check_next_offset(struct raft_group *g);
/* Proposes a START, EXPIRE_*, RECLAIM or EVICT command for the state machines of all replicas. A command is
 * an entry that consumes no offset. `offset` is its argument, and must not exceed the committed end offset.
 * The errors and the callback are those of raft_group_propose. */
int raft_group_propose_command(struct raft_group *g, struct proposal *p, enum batch_control_type type,
                               int64_t offset, void (*cb)(struct proposal *p, int status));
/* Proposes a COMPACT command, like raft_group_propose_command. Every replica rolls its active segment if that
 * has records below the target, and takes a snapshot. */
int raft_group_propose_compact(struct raft_group *g, struct proposal *p, const struct batch_compact *command,
                               void (*cb)(struct proposal *p, int status));
/* Proposes a state entry: a command with opaque content, which is copied. State entries record
 * acknowledgements, which must not wait behind new records, so they neither count as bytes in flight nor are
 * subject to that limit. The errors and the callback are otherwise those of raft_group_propose. An entry that
 * does not fit into a batch fails with ERR_INVALID_ARGUMENT. */
int raft_group_propose_state(struct raft_group *g, struct proposal *p, const void *entry, size_t size,
                             void (*cb)(struct proposal *p, int status));

/* raft_group_read_index confirms with one round of messages that this node still leads (ReadIndex, thesis
 * 6.4). Linearizable reads need this: the latest offset and coordinator state. It returns ERR_NOT_LEADER, or
 * 0 and later calls `cb` with 0 or ERR_NOT_LEADER. The caller keeps the request in place until then. */
struct read_index_req {
    void *data;
    /* This field and the following ones are private. */
    void (*cb)(struct read_index_req *req, int status);
    struct list node;
    uint64_t round;
    struct env_timer timer;
    void *private_;
};
int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status));

/* ---- members (docs/internals/membership.md) ----
 *
 * The members are those of the newest configuration in this replica's log, committed or not. A learner
 * receives the log, but counts in no quorum. A replica that is being added or was removed may be no member.
 */

/* Both functions return node ids that are valid until the next event of this Raft group. The voters come
 * first, in order of preference, so the result of raft_group_voters is a prefix of raft_group_replicas. */
const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count);
const uint32_t *raft_group_voters(const struct raft_group *g, unsigned *count);
bool raft_group_has_replica(const struct raft_group *g, uint32_t node_id);
bool raft_group_has_voter(const struct raft_group *g, uint32_t node_id);
/* Sets the nodes that should have a replica, with the preferred leader first. This changes no member. It
 * orders the voters, and so their turns in an election. */
void raft_group_expect_replicas(struct raft_group *g, const uint32_t *node_ids, unsigned count);
/* On a ready leader without a change in progress, returns the index of the configuration entry, which is then
 * committed. Otherwise returns 0. */
uint64_t raft_group_settled_members_index(const struct raft_group *g);
/* Returns true if this node leads, and the member is in sync, intact and close to the end of the log. */
bool raft_group_replica_is_ready(const struct raft_group *g, uint32_t node_id);

/* A voter never becomes a learner: remove it, and add it again. */
enum member_change { MEMBER_ADD_LEARNER, MEMBER_PROMOTE, MEMBER_REMOVE };
/* Starts a change of one member (thesis 4.1). Proposals are accepted meanwhile, but wait until the change is
 * committed, and normally for at most 50 ms before that. The change may still be given up, so the caller
 * checks the members again on `members_changed`. Returns 0 or one of these errors:
 *   ERR_NOT_LEADER         This node is not the ready leader, or it is transferring leadership.
 *   ERR_CONFLICT           Another change is in progress.
 *   ERR_INVALID_ARGUMENT   The change does not fit the node's role, or it would remove this leader.
 *   ERR_UNREACHABLE        The learner is not ready (raft_group_replica_is_ready).
 *   ERR_UNSAFE             The ready voters would not be a majority afterwards. */
int raft_group_change_member(struct raft_group *g, enum member_change change, uint32_t node_id);

/* ---- continuing after a majority is lost for good (recovery_takeover.h) ---- */

/* A takeover's term must exceed that of every surviving replica by this much, and so that of any lost one. */
enum { RAFT_GROUP_TAKEOVER_TERM_GAP = 4096 };

/* The end of a replica's log, without entries that an unfinished catch-up has fetched. */
struct raft_group_position {
    uint64_t last_term;
    uint64_t last_index; /* 0 if the replica has no usable entry. */
    int64_t end_offset;  /* -1 if it is unknown. */
    bool is_intact;      /* The replica is neither corrupt nor wiped, nor is it being filled. */
    bool is_frozen;      /* The log cannot change until raft_group_freeze expires. */
};
/* Returns false if the replica is not running. */
bool raft_group_position(const struct raft_group *g, struct raft_group_position *position);
/* Makes the replica drop its messages for `duration_ms`, or until it receives one from a takeover. It
 * discards the entries of an unfinished catch-up. A leader is frozen only once it has stepped down. */
void raft_group_freeze(struct raft_group *g, uint64_t duration_ms);

struct raft_group_takeover {
    uint64_t term;
    const uint32_t *learners; /* Distinct nodes other than this one, fewer than RAFT_GROUP_MEMBERS_MAX. */
    unsigned learner_count;
    const struct slice *batch; /* If not NULL, a valid batch that is applied before this replica leads. */
};
/* Makes a frozen replica the only voter, which commits its entire log and abandons all other entries. The
 * replica stops until the configuration is durable. Returns ERR_CONFLICT unless it is frozen, and
 * ERR_INVALID_ARGUMENT if the term is not above its own. */
int raft_group_take_over(struct raft_group *g, const struct raft_group_takeover *takeover);
/* Calls `each` for the data batches that the log has after the applied index, committed or not. */
void raft_group_each_unapplied(const struct raft_group *g,
                               void (*each)(void *data, const struct slice *batch), void *data);

/* Transfers leadership to the voter `node_id` or, if that is 0, to the most up-to-date live voter. Proposals
 * fail with ERR_NOT_LEADER until the transfer ends or times out. Returns an error, or 0 and later calls `cb`:
 * with 0 if another node leads, otherwise with an error. */
int raft_group_transfer(struct raft_group *g, uint32_t node_id, void (*cb)(void *data, int status),
                        void *data);

/* Returns the callback's `kept_index`, or that of a pinned image if it is lower. */
uint64_t raft_group_kept_index(const struct raft_group *g);
/* Advances the log start offset to `offset`, but not beyond the newest durable snapshot or a pin. Returns the
 * resulting log start offset. */
int64_t raft_group_trim(struct raft_group *g, int64_t offset);
/* Like raft_group_trim, but trims to the highest segment boundary that leaves at least `retained_bytes`.
 * Returns true if the log start offset has moved. */
bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes);

#endif
