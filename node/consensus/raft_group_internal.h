/* The state of one replica of a Raft group, for the files of this folder, and not its subfolders. `struct
 * raft_group` holds the replica's identity and one struct per concern. Each of those is declared, with its
 * invariants, in the header of the module that owns it. Begin with raft_group_states.h.
 *
 * All events follow one pattern: a tick, a message, a proposal or a finished write changes some state or runs
 * libraft, and then calls raft_group_advance, which lets every module react. */
#ifndef CONSENSUS_RAFT_GROUP_INTERNAL_H
#define CONSENSUS_RAFT_GROUP_INTERNAL_H

#include "node/consensus/admission.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/election.h"
#include "node/consensus/follower_reads.h"
#include "node/consensus/followers.h"
#include "node/consensus/inbox.h"
#include "node/consensus/leader.h"
#include "node/consensus/leader_change.h"
#include "node/consensus/leader_in_sync.h"
#include "node/consensus/leader_proposals.h"
#include "node/consensus/leader_read_index.h"
#include "node/consensus/leader_transfer.h"
#include "node/consensus/libraft.h"
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/members.h"
#include "node/consensus/outbox.h"
#include "node/consensus/quiescence.h"
#include "node/consensus/raft_group_drive.h"
#include "node/consensus/raft_group_lifecycle.h"
#include "node/consensus/raft_group_states.h"
#include "node/consensus/recovery_catchup.h"
#include "node/consensus/recovery_contradiction.h"
#include "node/consensus/recovery_deleted_range.h"
#include "node/consensus/recovery_doubt.h"
#include "node/consensus/recovery_large_snapshot.h"
#include "node/consensus/recovery_patch.h"
#include "node/consensus/recovery_repair.h"
#include "node/consensus/recovery_survey.h"
#include "node/consensus/recovery_takeover.h"
#include "node/consensus/recovery_uninitialized.h"
#include "proto/schema/storage.pb-c.h"

/* The index and term of the first configuration entry, which is the same on all replicas. */
enum { FIRST_INDEX = 1, BOOTSTRAP_TERM = 1 };

/* The part of the log that a backup is copying (image.h). */
struct pin {
    uint64_t from_index; /* 0 if nothing is pinned. */
    uint64_t snapshot_index, kept_index;
};

struct raft_group {
    struct consensus *consensus;
    struct list node;    /* Link in consensus.groups. */
    struct list waiting; /* Link in consensus.waiting. */
    uint64_t id;
    char *name;
    const struct raft_group_callbacks *callbacks;
    void *data;
    uint64_t entry_memory_bytes; /* The budget of the applied entries that libraft keeps. Never 0. */
    bool detects_wiped_disk;     /* An empty replica is uninitialized, and restricts its votes. */
    bool snapshot_replaces_log;  /* The entries matter only for the state that they produce. */
    bool stays_awake;            /* The Raft group never becomes quiescent. */
    struct replica_states states;
    struct libraft *libraft;
    struct log *log; /* NULL until the log is open. */
    /* The journal sequence of the latest write of the term, vote or other hard state. No message may be sent
     * and no log entry written until the journal is durable up to this sequence. */
    uint64_t hard_sequence;

    struct members members;
    struct drive drive;
    struct tick_state tick;
    struct quiescence quiescence;
    struct raft_inbox inbox;
    struct raft_outbox outbox;
    struct election election;
    struct follower_reads follower_reads;

    struct raft_leader leader;
    struct followers followers;
    struct proposals proposals;
    struct reads reads;
    struct transfer transfer;
    struct membership_change change;
    struct pin pin;

    struct repair repair;
    struct tail_doubt doubt;
    struct replica_survey survey;
    struct takeover takeover;
    struct contradiction contradiction;
    struct large_snapshots large_snapshots;
    struct fetched_suffix fetched;
    struct catchup *catchup; /* NULL unless a catch-up is running. */
    struct deleted_range deleted_range;
    struct patching patching;

    struct reload reload;
    struct lifecycle life;
};

static inline struct env *raft_group_env(const struct raft_group *g)
{
    return g->consensus->options.env;
}

static inline bool raft_group_is_opening(const struct raft_group *g)
{
    return sm_is_any(&g->states.lifecycle, SM_BIT(LIFECYCLE_OPENING) | SM_BIT(LIFECYCLE_OPEN_CANCELED));
}

/* Returns true from the call of raft_group_close on. */
static inline bool raft_group_is_closing(const struct raft_group *g)
{
    return !sm_is_any(&g->states.lifecycle, SM_BIT(LIFECYCLE_OPENING) | SM_BIT(LIFECYCLE_OPEN));
}

static inline bool raft_group_has_failed(const struct raft_group *g)
{
    return g->life.failure != NULL;
}

/* Returns true while libraft is started. A failure stops it only at the end of the loop iteration. */
static inline bool raft_group_is_running(const struct raft_group *g)
{
    return sm_is(&g->states.activity, ACTIVITY_RUNNING);
}

/* Returns true if the replica is open and running, and has not failed. */
static inline bool raft_group_is_usable(const struct raft_group *g)
{
    return sm_is(&g->states.lifecycle, LIFECYCLE_OPEN) && raft_group_is_running(g) &&
           !raft_group_has_failed(g);
}

static inline bool raft_group_awaits_patch(const struct raft_group *g)
{
    return sm_is(&g->states.activity, ACTIVITY_AWAITING_PATCH);
}

/* Returns true if the replica may lack entries that it has acknowledged: it is corrupt or wiped, or a hole
 * keeps it from starting. */
static inline bool raft_group_is_damaged(const struct raft_group *g)
{
    return sm_is_any(&g->states.integrity, SM_BIT(INTEGRITY_CORRUPT) | SM_BIT(INTEGRITY_WIPED)) ||
           raft_group_awaits_patch(g);
}

static inline bool raft_group_is_wiped(const struct raft_group *g)
{
    return sm_is(&g->states.integrity, INTEGRITY_WIPED);
}

static inline bool raft_group_is_uninitialized(const struct raft_group *g)
{
    return sm_is(&g->states.joining, JOINING_UNINITIALIZED);
}

static inline bool raft_group_leads(const struct raft_group *g)
{
    return raft_group_is_running(g) && libraft_state(g->libraft) == LIBRAFT_LEADER;
}

/* Returns true while a reload, or a message with a newer term, is waiting for pending writes to complete. A
 * leader starts no new write during that time. */
static inline bool raft_group_is_interrupted(const struct raft_group *g)
{
    return raft_inbox_is_holding(&g->inbox) || g->reload.from_index != 0;
}

#endif
