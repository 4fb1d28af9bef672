/* The private header of the libraft_* files: the definition of `struct libraft`, and the functions that they
 * share. It includes <raft.h>, so the rest of the node must use libraft.h instead.
 *
 *   libraft_instance.c    lifecycle, accessors and operations
 *   libraft_membership.c  the configuration and its changes
 *   libraft_load.c        raft_io.load
 *   libraft_raft_io.c     raft_io's appends, truncation, term and vote
 *   libraft_snapshot.c    raft_io's snapshots
 *   libraft_send.c        raft_io.send: converts libraft's messages to ours
 *   libraft_receive.c     converts our messages to libraft's
 *   libraft_fsm.c         raft_fsm
 *   libraft_guards.c      workarounds for libraft's defects
 *   libraft_quorum.c      commits that do not wait for the leader's disk */
#ifndef CONSENSUS_LIBRAFT_INSTANCE_H
#define CONSENSUS_LIBRAFT_INSTANCE_H

#include "node/consensus/libraft.h"
#include "node/consensus/libraft/configuration_codec.h"
#include "node/consensus/libraft/heap.h"
#include "node/consensus/libraft_guards.h"
#include "node/consensus/raft_group_internal.h"
#include <raft.h>

/* One call of raft_io.append. Appends are reported to libraft as complete in order. That happens once the
 * append is durable on this node, or earlier in the cases of libraft_quorum.c. */
struct append_op {
    /* Link in libraft.appends, or in libraft.ahead if it is complete but not durable. */
    struct list node;
    struct libraft *libraft; /* NULL after the instance was closed. */
    struct log_append_req req;
    struct raft_io_append *raft_req; /* libraft's request; NULL once it is reported as complete. */
    raft_io_append_cb cb;
    uint64_t first;
    uint64_t last;
    uint64_t began_ns; /* Time at which the append was submitted to the log. */
    size_t bytes;
    bool submitted; /* True if the log has accepted the append and will call back. */
    bool durable;
    bool has_configuration;
};

/* A finished raft_io.send. Its callback must not run inside the call. */
struct send_done {
    struct raft_io_send *req;
    raft_io_send_cb cb;
    int status;
};

struct libraft {
    struct raft_group *group;
    struct consensus *consensus;
    struct env *env;

    /* ---- libraft_instance.c ---- */
    struct raft raft;
    struct raft_io io;
    struct raft_fsm fsm;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    struct raft_transfer transfer_req;
    void (*transfer_ended)(struct raft_group *g);

    /* ---- libraft_membership.c ---- */
    struct raft_change change_req;

    /* ---- libraft_receive.c ---- */
    /* The message that libraft is processing, or NULL. Its entries have been moved out. */
    const struct message *current;

    /* ---- libraft_send.c ---- */
    struct send_done *sends;
    unsigned n_sends;
    unsigned send_capacity;

    /* ---- libraft_raft_io.c ---- */
    uint64_t next_index;   /* Index of the next append. raft_io.append has no index argument. */
    uint64_t stored_index; /* The last index that is durable on this node. */
    uint64_t hard_term;    /* The last term written to the journal. */
    /* Number of appends that still await their sync or their completion callback, plus any pending snapshot
     * write. */
    unsigned inflight;
    uint64_t responded_ms;   /* Raft clock time of the last response to an AppendEntries. */
    uint64_t unstored_bytes; /* This replica's part of consensus.unstored_bytes. */
    struct list appends;     /* Appends that are not reported as complete yet, in index order. */
    struct list ahead;       /* Appends that are reported as complete but not durable yet. */

    /* ---- libraft_snapshot.c ---- */
    struct {
        struct raft_io_snapshot_put *req; /* NULL unless a snapshot write is pending. */
        raft_io_snapshot_put_cb cb;
        bool install;
        uint64_t index;
        uint64_t sequence;   /* The journal position to wait for, or 0. */
        struct slice record; /* The packed snapshot, kept here until the log is durable up to `index`. */
        /* The array of an install's buffers, until libraft has restored the snapshot and freed the array. */
        struct raft_buffer *buffers;
    } put;
    struct {
        struct raft_io_snapshot_get *req;
        raft_io_snapshot_get_cb cb;
    } * gets;
    unsigned n_gets;
    uint64_t snapshot_index;    /* Index of the newest snapshot in the journal. */
    uint64_t snapshot_sequence; /* Journal position of the newest snapshot. */
    uint64_t snapshot_durable_index;

    /* ---- libraft_fsm.c, libraft_entry_memory.c ---- */
    uint64_t restored_index;  /* See libraft_restored_index. */
    uint64_t applied_bytes;   /* Bytes applied since the last snapshot. */
    uint64_t snapshot_bytes;  /* Size of the last snapshot. */
    int64_t applied_offset;   /* The first offset after the last snapshot. */
    uint64_t entry_bytes;     /* Size of the applied entries that are still in memory. */
    uint64_t swept_index;     /* The applied index at the last sweep. */
    uint64_t old_index;       /* The applied index at the sweep before it. */
    unsigned idle_sweeps;     /* Number of sweeps in a row that have found no new entry. */
    bool has_uncounted_entry; /* True if the one entry that the last snapshot keeps is over the budget. */
    uint64_t stripped_index;  /* The last entry that entry_memory_strip_oldest reduced, or 0. */

    /* ---- libraft_guards.c ---- */
    /* The last index known to match the log of the leader of `match_term`. Acknowledgements are capped at it
     * (guard G1). */
    uint64_t match;
    uint64_t match_term;
};

/* ---- libraft_instance.c ---- */

/* libraft does not export the names of raft_progress.state. */
enum { PROGRESS_PROBE = 0, PROGRESS_PIPELINE = 1, PROGRESS_SNAPSHOT = 2 };

/* Returns the entry, or NULL if it is not in memory. */
const struct raft_entry *instance_entry(const struct libraft *lr, uint64_t index);
/* Returns the node's replication progress, or NULL if this node does not lead or the node is no member. */
struct raft_progress *instance_progress(const struct libraft *lr, uint64_t node_id);

/* Returns the entry's bytes, borrowed. Only the slice of a RAFT_COMMAND has an owner. */
static inline struct slice entry_bytes(const struct raft_entry *entry)
{
    if (entry->type == RAFT_COMMAND)
        return *(const struct slice *)entry->buf.base;
    return (struct slice){NULL, entry->buf.base, entry->buf.len};
}

static inline size_t entry_size(const struct raft_entry *entry)
{
    return entry_bytes(entry).size;
}

/* Converts an entry to our form. The bytes are borrowed. */
static inline struct log_entry entry_view(const struct raft_entry *entry, uint64_t index)
{
    return (struct log_entry){index, entry->term, (enum log_entry_kind)entry->type, entry_bytes(entry)};
}

/* ---- libraft_membership.c ---- */

/* Keeps the uninitialized padding of a leader's new configuration entry off the disk and the network. */
void membership_clean_entry(const struct raft_entry *entry);
/* Passes an entry that is about to be appended to members_record, if it is a configuration. */
void membership_record_entry(struct libraft *lr, const struct log_entry *entry);

/* ---- libraft_raft_io.c, libraft_load.c, libraft_send.c, libraft_fsm.c ---- */

void raft_io_init(struct libraft *lr);
int raft_io_load(struct raft_io *io, raft_term *term, raft_id *voted_for, struct raft_snapshot **snapshot,
                 raft_index *start_index, struct raft_entry *entries[], size_t *n_entries);
/* Takes the loaded entries out of their batches. Call it after raft_start has succeeded. */
void load_finish(struct libraft *lr);
int raft_io_send(struct raft_io *io, struct raft_io_send *req, const struct raft_message *message,
                 raft_io_send_cb cb);
void fsm_init(struct libraft *lr);

/* ---- libraft_snapshot.c ---- */

/* Returns the journal's snapshot, or NULL if there is none or it is unreadable. */
struct raft_snapshot *snapshot_from_journal(struct libraft *lr);
void snapshot_destroy(struct raft_snapshot *snapshot);
int snapshot_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *req,
                 const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb);
int snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req, raft_io_snapshot_get_cb cb);
void snapshot_abort(struct libraft *lr);
/* Takes a snapshot of an instance whose entries are all applied and durable, which libraft does only when it
 * applies an entry. It removes no entry. Returns false if no snapshot is possible now. */
bool snapshot_take_idle(struct libraft *lr);

/* ---- libraft_quorum.c ---- */

/* Returns the last index that a majority of the voters has stored. `self` is the index to assume for this
 * node. */
uint64_t quorum_match(const struct libraft *lr, uint64_t self);
/* Lowers the index in a follower's response, if it would let too few hosts commit. */
void quorum_limit_sibling(const struct libraft *lr, struct message *message);
/* Returns true if the append may complete before it is durable on this node. */
bool quorum_completes_early(const struct libraft *lr, const struct append_op *op);
/* Returns true if this follower accepts and applies entries without waiting for its disk. */
bool quorum_follower_runs_ahead(const struct libraft *lr);

/* ---- libraft_guards.c: guards that run inside libraft's calls (see also libraft_guards.h) ---- */

void guard_match_accept(struct libraft *lr);
void guard_match_truncate(struct libraft *lr, uint64_t index);
bool guard_ack_cap(struct libraft *lr, struct raft_append_entries_result *result);
bool guard_tick_gate(struct libraft *lr);
bool guard_release_step(struct libraft *lr, const struct append_op *op);
void guard_backoff_hint(struct libraft *lr, struct raft_append_entries_result *result);
bool guard_configuration_snapshot(struct libraft *lr);
void guard_configuration_started(struct libraft *lr);
void guard_configuration_installed(struct libraft *lr);
void guard_prevote_term(struct libraft *lr, struct raft_request_vote_result *result);
bool guard_single_voter(struct libraft *lr, const struct raft_configuration *configuration);
void guard_immediate_retry(struct libraft *lr, const struct message *message);
bool guard_learner_vote(struct libraft *lr, const struct message *message);
void guard_prevote_retry(struct libraft *lr);

#endif
