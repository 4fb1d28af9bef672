/* Catch-up: a follower that needs entries older than the leader's in-memory tail fetches them from the
 * leader's segment files, and verifies them. `struct catchup` is one such transfer, and holds back the
 * InstallSnapshot that started it.
 *
 * Invariants: libraft receives the InstallSnapshot only after all entries that it covers are durable here
 * (guard G8), so the install itself writes only metadata. Fetched entries are not acknowledged before then. A
 * node fetches one chunk at a time. */
#ifndef CONSENSUS_RECOVERY_CATCHUP_H
#define CONSENSUS_RECOVERY_CATCHUP_H

#include "node/base/state_machine.h"
#include "node/consensus/peers/pull.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/throttle.h"

struct consensus;
struct raft_group;

/* Entries that a catch-up has appended to the log and that libraft does not know yet. They were never
 * acknowledged, so they are not loaded after a restart. Mirrors a record in the journal. */
struct fetched_suffix {
    uint64_t from_index; /* The first fetched entry; 0 if there is none. */
    uint64_t prev_term;  /* Term of the entry before from_index. */
    uint64_t sequence;   /* Journal position of the record. */
};

/* Each chunk takes the path PAUSED -> QUEUED -> THROTTLED -> FETCHING -> STORING -> PAUSED, except that:
 * - AWAITING_JOURNAL precedes QUEUED until the journal has the struct fetched_suffix.
 * - QUEUED returns to PAUSED while the disk is full.
 * - FETCHING skips STORING if the response has nothing to append, as when the leader is busy.
 *
 * The catch-up is freed when it is done or aborted, in any state. */
enum catchup_state {
    CATCHUP_PAUSED,           /* `timer` starts the next step. */
    CATCHUP_AWAITING_JOURNAL, /* The record of the fetched suffix is not durable yet. */
    CATCHUP_QUEUED,           /* Other catch-ups of this node may go first. */
    CATCHUP_THROTTLED,        /* It is next, and waits for `permit`. */
    CATCHUP_FETCHING,         /* The request for a chunk is in flight, or its response is being checked. */
    CATCHUP_STORING,          /* The append of the chunk is in flight. */
};

struct catchup {
    struct state_machine sm;
    struct list node;           /* Link in consensus.catchups_waiting. */
    struct throttle_req permit; /* Held from before a request until its chunk is durable. */
    /* Number of in-sync replicas beyond a majority when the catch-up was last queued. */
    int spare_replicas;
    struct raft_group *group;
    struct message install; /* The newest InstallSnapshot, which is delivered at the end. */
    uint32_t from;
    struct peer_pull pull;
    uint64_t next;                 /* The next index to request. */
    uint64_t bytes;                /* Bytes fetched so far. */
    struct log_cleaning source;    /* The leader's progress of compaction, from its last response. */
    struct env_timer timer;        /* Fires for the next step. */
    struct catchup_append *append; /* The append in flight, or NULL. It outlives an abort. */
};

/* Starts or updates a catch-up if the message is an InstallSnapshot whose entries must be fetched first, and
 * then moves the snapshot out of it. Returns true if libraft must not receive the message. */
bool catchup_intercept(struct raft_group *g, struct message *message);
/* These functions have no effect unless a catch-up is running. */
void catchup_abort(struct raft_group *g, const char *why);
void catchup_peer_lost(struct raft_group *g, uint32_t node_id);
void catchup_journal_durable(struct raft_group *g);
/* Aborts any catch-up, and requests a reload that discards the log and the snapshot. The entries may have
 * been acknowledged, so the replica is marked as corrupt until it has caught up. libraft must have an entry.
 */
void catchup_discard_log(struct raft_group *g, const char *why);
/* Lets other catch-ups run while this replica's chunk waits for disk space. */
void catchup_tick(struct raft_group *g);
/* Marks the entries from `from_index` on as fetched, in memory and in the journal. */
void catchup_mark_fetched(struct raft_group *g, uint64_t from_index, uint64_t prev_term);
/* Clears the fetched suffix, because libraft now accounts for every entry in the log. */
void catchup_adopt_suffix(struct raft_group *g);
void catchup_receive_request(struct consensus *c, uint32_t from, const struct frame *frame);

#endif
