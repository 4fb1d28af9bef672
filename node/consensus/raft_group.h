/* One partition replica in its Raft group, as the rooms above see it. */
#ifndef CONSENSUS_RAFT_GROUP_H
#define CONSENSUS_RAFT_GROUP_H

#include "node/consensus/consensus.h"
#include "proto/batch.h"
#include "proto/error.h"

enum raft_group_role { RAFT_GROUP_FOLLOWER, RAFT_GROUP_CANDIDATE, RAFT_GROUP_LEADER, RAFT_GROUP_FAILED };

/* The state machine that a group feeds. None of these may close the group or propose to it from inside the
 * call; defer. */
struct raft_group_callbacks {
    /* A committed data batch, in index order, exactly once per process life. `bytes` may be kept by
     * slice_ref. */
    void (*apply)(void *data, uint64_t index, const struct batch_header *header, const struct slice *bytes);
    /* A committed raft_group_propose_command, likewise. NULL for a state machine without commands. */
    void (*command)(void *data, enum batch_control_type type, int64_t offset);
    /* The role changed, or a leader became ready: `ready` says that the barrier of the leader's own term is
     * committed, so that all earlier entries are applied and proposals and "latest" reads may be served. */
    void (*role_changed)(void *data, enum raft_group_role role, uint64_t term, bool ready);
    /* Appends the state at the last applied entry. Small: it goes into the journal. */
    void (*snapshot)(void *data, struct bytes *out);
    /* Replaces the state: at start, or by a leader's snapshot. `size` 0: the empty state. `next_offset` is
     * the offset after the snapshot, which is committed. */
    int (*restore)(void *data, const void *state, size_t size, int64_t next_offset);
    /* With abstains_when_new, on a replaced disk: all that there was before is applied now. What this puts
     * into the journal is durable before it counts; NULL where nobody asks for it. */
    void (*joined)(void *data);
    /* This replica has stopped: its log is closed to writes; alarm, or open it again (raft_group_may_reopen).
     */
    void (*failed)(void *data, int status, const char *message);
};

/* The status of a replica whose committed entries a leader has contradicted. It keeps its files, and
 * raft_group_open fails with this status for as long as the journal has JOURNAL_MARK_CONTRADICTED. */
enum { RAFT_GROUP_CONTRADICTED = ERR_REPLICA_FAILED };

/* Whether it helps to open a replica again that failed so. Damaged files are repaired by it, and what a full
 * disk did not sync is written once more. After any other failed write or sync nobody knows what is on the
 * disk, and that is for a person to look at. */
static inline bool raft_group_may_reopen(int status)
{
    return status == ERR_CORRUPT || status == ERR_NO_SPACE;
}

struct raft_group_options {
    uint64_t raft_group_id;
    const char *name;         /* for log lines and metrics: "orders/3"; copied */
    const char *directory;    /* of its log; copied */
    bool is_blank;            /* as the log's */
    const uint32_t *replicas; /* initial voters in replica order, the first is preferred; copied */
    unsigned replica_count;
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint64_t cache_bytes;
    uint64_t entry_memory_bytes; /* 0: the value of consensus_options */
    /* A replica that knows nothing yet might stand on a disk that has been replaced, and must not help to
     * elect a leader that lacks what the old disk had acknowledged: it votes for nobody whose log goes beyond
     * the first configuration until a leader has brought it up to date, whatever happens to it meanwhile. New
     * groups form once all replicas report that they are empty. */
    bool abstains_when_new;
    /* For groups whose followers act on what is committed: they hear of it at once, not with the next
     * heartbeat. It costs a message per follower and commit. */
    bool tells_commits;
    bool campaign_at_once;                        /* a new group whose preferred leader this node is */
    const struct raft_group_callbacks *callbacks; /* must outlive the group */
    void *data;
};

/* Recovers the log, loads the core and starts it. `cb` on the loop with 0 or an error; on error the group
 * must still be closed. The group takes part as soon as this succeeded. Messages for it that arrive earlier
 * are dropped. */
int raft_group_open(struct consensus *c, const struct raft_group_options *options, struct raft_group **group,
                    void (*cb)(void *data, struct raft_group *group, int status, const char *message));
/* Completes outstanding proposals (outcome unknown) and reads, closes the log, then calls `closed`. */
void raft_group_close(struct raft_group *g, bool clean, void (*closed)(void *data), void *data);

/* Stops the replica; the `failed` callback follows later. The state machine may call this from `apply`, and
 * must then ignore the entries that are still passed to it. No further snapshot is taken. */
void raft_group_fail(struct raft_group *g, int status, const char *message);

struct log *raft_group_log(const struct raft_group *g);
uint64_t raft_group_id(const struct raft_group *g);
enum raft_group_role raft_group_role(const struct raft_group *g);
bool raft_group_is_ready_leader(const struct raft_group *g);
uint64_t raft_group_term(const struct raft_group *g);
uint64_t raft_group_commit_index(const struct raft_group *g);
uint64_t raft_group_applied_index(const struct raft_group *g);
uint64_t raft_group_snapshot_index(const struct raft_group *g);
size_t raft_group_inflight_bytes(const struct raft_group *g);
uint32_t raft_group_leader(const struct raft_group *g); /* node id, 0: unknown */
const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count);
/* On the leader: whether the replica's log is within the in-memory tail (it gets entries, not files), its
 * link is up, it answered within the last election timeout, and its node's disk has room. The leader itself
 * counts. */
bool raft_group_replica_in_sync(const struct raft_group *g, uint32_t node_id);
/* In sync, and it has all that is committed: a hand-over to it does not wait for its disk. */
bool raft_group_replica_can_take_over(const struct raft_group *g, uint32_t node_id);
/* Its log, or the journal, waits for room on the disk. */
bool raft_group_disk_is_full(const struct raft_group *g);
unsigned raft_group_in_sync_count(const struct raft_group *g);
/* Returns true on a ready leader whose published in-sync set (consensus_in_sync) lacks a replica. */
bool raft_group_under_replicated(const struct raft_group *g);
/* Not ready = still behind what the leader has announced as committed; for /readyz. */
bool raft_group_caught_up(const struct raft_group *g);
/* So far behind that it is being sent files, or damaged and being repaired. */
bool raft_group_catching_up(const struct raft_group *g);
/* Log entries, for progress reports. */
struct raft_group_backlog {
    uint64_t stored;  /* in this replica's log */
    uint64_t missing; /* known to be committed, and not in this log yet */
};
/* Adds this replica's counts to `sum`. */
void raft_group_add_backlog(const struct raft_group *g, struct raft_group_backlog *sum);
/* Returns the error that stopped this replica, or 0. Unless `message` is NULL, points it to the reason, which
 * is valid until the group is closed. */
int raft_group_failure(const struct raft_group *g, const char **message);
/* With abstains_when_new: false while this replica knows nothing, or stands on a replaced disk and has not
 * applied all that there was before. */
bool raft_group_joined(const struct raft_group *g);
/* With abstains_when_new: returns true while this replica is empty and may not bootstrap a cluster. `reason`
 * then names the peers that it waits for: "node 2 does not respond, node 3 holds data". */
bool raft_group_awaits_bootstrap(struct raft_group *g, char *reason, size_t reason_size);

/* A proposal is one record batch. The group stamps base offset and leader epoch into it in place. */
struct proposal {
    void *data;
    int64_t base_offset; /* read-only after raft_group_propose returned 0 */
    uint64_t index;      /* read-only, likewise */
    /* Once the leader's own disk has it (acks = 1); may be NULL. Fires before `cb`, or not at all when
     * a majority has it sooner, or when leadership is lost. */
    void (*stored)(struct proposal *p);
    /* 0: committed and applied; ERR_OUTCOME_UNKNOWN: leadership was lost first; the entry may still be
     * committed; ERR_NOT_LEADER: it was lost before the entry was appended at all, which happens at the end
     * of the loop turn. Private from here on, and the struct must stay in place until the callback. */
    void (*cb)(struct proposal *p, int status);
    struct queue node;
    size_t size;
    struct slice batch; /* until it is appended */
};

/* Takes a reference of `batch`. The batch has been validated; it is not compressed, copied or checked again.
 * Errors, after which no callback fires: ERR_NOT_LEADER (also while a newer term is knocking, and until the
 * leader is ready), ERR_OVERLOADED (over the in-flight bound), ERR_READ_ONLY (own disk full),
 * ERR_REPLICA_FAILED. */
int raft_group_propose(struct raft_group *g, struct proposal *p, const struct slice *batch,
                       void (*cb)(struct proposal *p, int status));
/* Proposes a command (batch_control_is_command) for the state machines of all replicas: an entry that takes
 * no offset. `offset` is its argument, at most the committed end offset. Errors and callback as above. */
int raft_group_propose_command(struct raft_group *g, struct proposal *p, enum batch_control_type type,
                               int64_t offset, void (*cb)(struct proposal *p, int status));

/* Confirms that this node is still the leader, for reads that must be linearizable ("latest offset" and
 * coordinator state): a heartbeat round of its own (ReadIndex, thesis 6.4). `cb` gets 0, or ERR_NOT_LEADER.
 */
struct read_index_req {
    void *data;
    void (*cb)(struct read_index_req *req, int status); /* private from here */
    struct queue node;
    uint64_t round;
    struct env_timer timer;
    void *private_;
};
int raft_group_read_index(struct raft_group *g, struct read_index_req *req,
                          void (*cb)(struct read_index_req *req, int status));

/* Hands leadership to `node_id`, or, with 0, to the most caught-up live replica. Proposals are refused
 * meanwhile (ERR_NOT_LEADER) for at most an election timeout. `cb` gets 0 when another node leads, else an
 * error. */
int raft_group_transfer(struct raft_group *g, uint32_t node_id, void (*cb)(void *data, int status),
                        void *data);

/* Moves the log's start (retention); the core's snapshot bounds how far. Returns the start offset in force.
 */
int64_t raft_group_trim(struct raft_group *g, int64_t offset);
/* Like raft_group_trim, to the highest segment boundary that leaves at least `retained_bytes`. Returns true
 * if the log start offset has moved. */
bool raft_group_trim_to_size(struct raft_group *g, uint64_t retained_bytes);

#endif
