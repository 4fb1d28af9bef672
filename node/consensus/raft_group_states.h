/* The states of a replica. Four questions have independent answers, so there are four state machines:
 *
 *   lifecycle   What has the owner requested?          opening, open, closing
 *   activity    Does libraft run, and if not, why?     recovering, running, awaiting a patch, ...
 *   integrity   May acknowledged entries be missing?   intact, corrupt, wiped
 *   joining     Has an empty replica joined yet?       uninitialized, refilling, joined
 *
 * For example, a replica on a replaced disk is open, running, wiped and refilling. raft_group_states.c has
 * the transitions and the invariants, and raft_group_internal.h the usual queries.
 *
 * These conditions are independent of all four:
 * - A failure (raft_group_has_failed) can occur in any state and is final. A contradiction by a leader
 *   (recovery_contradiction.h) and a completed patch are failures too. The owner then closes the replica.
 * - A doubt about the log's tail (recovery_doubt.h) is kept in the journal, because the log also changes it.
 * - A catch-up (recovery_catchup.h) has its own state machine. It and an attempt to patch a hole
 *   (recovery_patch.h) are objects that exist only while they run.
 * - A freeze (recovery_takeover.h), which keeps the log unchanged before a takeover, is only a deadline.
 *
 * A *hole* is a damaged range inside the log, and a *patch* is a copy of that range from another replica. In
 * a *takeover*, a surviving replica continues without its lost majority. */
#ifndef CONSENSUS_RAFT_GROUP_STATES_H
#define CONSENSUS_RAFT_GROUP_STATES_H

#include "node/base/state_machine.h"

/*   OPENING ---------> OPEN -----> CLOSE_DEFERRED
 *      |                |                |
 *      v                v                |
 *   OPEN_CANCELED --> CLOSING <----------+ */
enum replica_lifecycle {
    LIFECYCLE_OPENING,        /* The callback of raft_group_open is pending. */
    LIFECYCLE_OPEN_CANCELED,  /* That callback is pending, and a close waits for it. */
    LIFECYCLE_OPEN,           /* That callback has run, possibly with an error. */
    LIFECYCLE_CLOSE_DEFERRED, /* A close waits for raft_group_advance to return. */
    LIFECYCLE_CLOSING,        /* The log is closing. The replica is freed afterwards. */
};

/*   RECOVERING ------> RUNNING <------> RELOADING or TAKING_OVER
 *      |                  |
 *      v                  v
 *   AWAITING_PATCH <-- STOPPED
 *
 * Only an opening leads to AWAITING_PATCH. It passes through STOPPED if libraft's start finds the hole. */
enum replica_activity {
    ACTIVITY_RECOVERING, /* The log is being opened and checked, or that has failed. */
    /* libraft is started. A new replica runs while it is still opening and writes its first entry. */
    ACTIVITY_RUNNING,
    ACTIVITY_RELOADING,   /* libraft is closed within one call, so that the log can be truncated. */
    ACTIVITY_TAKING_OVER, /* libraft is closed until the entries of a takeover are durable. */
    ACTIVITY_STOPPED,     /* libraft could not start, or the replica has failed or is closing. */
    /* libraft needs entries from a hole in the log, so the replica only exchanges patches. When the hole is
     * filled or cut off, the replica fails with RAFT_GROUP_PATCHED, and its owner opens it again. */
    ACTIVITY_AWAITING_PATCH,
};

/*   UNCHECKED --> any other state       when the log opens
 *   INTACT --> CORRUPT                  when damage is found, or the log is discarded
 *   INTACT or CORRUPT --> WIPED         when an empty replica turns out to be in an existing Raft group
 *   CORRUPT or WIPED --> INTACT         when a leader has repaired it, or the loss is accepted
 *
 * The journal stores this state. recovery_repair.c describes how it restricts elections, and how it ends. */
enum replica_integrity {
    INTEGRITY_UNCHECKED, /* The log is not open, or a hole hides its end. */
    INTEGRITY_INTACT,    /* No entry is known to be lost. */
    INTEGRITY_CORRUPT,   /* Acknowledged entries may be lost. */
    INTEGRITY_WIPED,     /* It began empty in an existing Raft group, so votes may be lost too. */
};

/*   UNCLASSIFIED --> any other state    when the log opens
 *   UNINITIALIZED --> JOINED            when it stores entries as a founder of the cluster
 *   UNINITIALIZED --> REFILLING         when it becomes wiped or corrupt
 *   REFILLING --> JOINED                when a leader has repaired it
 *
 * Only a replica with `detects_wiped_disk`, which is that of the metadata log, can be uninitialized or
 * refilling (recovery_uninitialized.c). */
enum replica_joining {
    JOINING_UNCLASSIFIED,  /* The log has not been examined yet. */
    JOINING_UNINITIALIZED, /* The node is empty. Either the cluster is new, or the disk was replaced. */
    JOINING_REFILLING,     /* The node may have lost data. It joins once the replica is repaired. */
    JOINING_JOINED,        /* The replica was not empty, has helped to found the cluster, or is repaired. */
    /* An initial voter that opens its replica after the others have founded the Raft group. It counts as
     * joined. Its log begins without the first entry, although nothing was lost. */
    JOINING_LATE_VOTER,
};

struct replica_states {
    struct state_machine lifecycle;
    struct state_machine activity;
    struct state_machine integrity;
    struct state_machine joining;
};

void replica_states_init(struct replica_states *states);
/* Moves to INTEGRITY_CORRUPT or INTEGRITY_WIPED, unless the replica is at least that damaged already. An
 * uninitialized replica then needs a refill. The caller updates the journal. */
void replica_states_note_damage(struct replica_states *states, enum replica_integrity damage);

#endif
