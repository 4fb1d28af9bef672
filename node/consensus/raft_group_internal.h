/* The state of one replica of a Raft group, for the files of consensus/. `struct raft_group` holds the
 * replica's identity and one struct per concern. Each of those is declared, with its invariants, in the
 * header of the module that owns it.
 *
 * All events follow one pattern: a tick, a message, a proposal or a finished write changes some state or runs
 * libraft, and then calls raft_group_advance, which lets every module react. */
#ifndef CONSENSUS_RAFT_GROUP_INTERNAL_H
#define CONSENSUS_RAFT_GROUP_INTERNAL_H

#include "node/consensus/admission.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/election.h"
#include "node/consensus/follower_reads.h"
#include "node/consensus/inbox.h"
#include "node/consensus/leader_change.h"
#include "node/consensus/followers.h"
#include "node/consensus/leader_in_sync.h"
#include "node/consensus/leader.h"
#include "node/consensus/leader_proposals.h"
#include "node/consensus/leader_read_index.h"
#include "node/consensus/leader_transfer.h"
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/libraft.h"
#include "node/consensus/members.h"
#include "node/consensus/outbox.h"
#include "node/consensus/quiescence.h"
#include "node/consensus/raft_group_drive.h"
#include "node/consensus/raft_group_lifecycle.h"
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
    uint64_t entry_memory_bytes; /* See struct raft_group_options. Never 0. */
    bool detects_wiped_disk;     /* See struct raft_group_options. */
    bool snapshot_replaces_log;  /* See struct raft_group_options. */
    bool stays_awake;            /* See struct raft_group_options. */
    bool running;                /* True while libraft is started. */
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
    struct uninitialized uninitialized;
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

static inline bool raft_group_leads(const struct raft_group *g)
{
    return g->running && libraft_state(g->libraft) == LIBRAFT_LEADER;
}

/* Returns true while a reload, or a message with a newer term, is waiting for pending writes to complete. A
 * leader starts no new write during that time. */
static inline bool raft_group_is_interrupted(const struct raft_group *g)
{
    return raft_inbox_is_holding(&g->inbox) || g->reload.from_index != 0;
}

#endif
