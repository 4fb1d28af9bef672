/* Opening, reloading, failing and closing a replica (raft_group_open.c, raft_group_close.c).
 *
 * Invariants: a failure is final and is reported once, outside libraft. A close waits until the open has
 * finished and raft_group_advance has returned. */
#ifndef CONSENSUS_RAFT_GROUP_LIFECYCLE_H
#define CONSENSUS_RAFT_GROUP_LIFECYCLE_H

#include "node/consensus/raft_group.h"
#include "node/consensus/raft_group_states.h"

struct lifecycle {
    /* Copies of the raft_group_options that are needed to open the log. */
    char *directory;
    uint64_t segment_bytes;
    uint64_t segment_ms;
    uint64_t cache_bytes;
    bool bypasses_wal;
    uint64_t first_term;

    struct log_open_req open_req;
    struct log_append_req bootstrap_req;
    void (*opened)(void *data, struct raft_group *group, const struct error *error);

    bool close_clean; /* The argument `clean` of raft_group_close. */
    struct env_task close_task;
    void (*closed)(void *data);
    void *closed_data;

    struct error *failure; /* NULL unless the replica has failed. */
    struct env_task fail_task;
};

#define RELOAD_KEEPS_ENTRIES UINT64_MAX /* A `from_index` beyond the end of every log. */

/* A request to close libraft, truncate the log and start libraft again. It is the only safe way to remove
 * entries that libraft would not remove itself. raft_group_advance carries it out once no write is pending.
 */
struct reload {
    uint64_t from_index; /* The first entry to remove; 0 if no reload is requested. */
    bool discards_all;   /* True to discard the snapshot too, and fetch everything from a leader. */
    unsigned count;      /* Number of reloads since the replica was opened. */
};

/* Starts libraft from the state on disk. Returns 0 or an error, after which the replica is stopped. */
int raft_group_start(struct raft_group *g, struct error *error);
/* Starts libraft after a reload or a takeover. Otherwise fails the replica, and returns false. */
bool raft_group_restart(struct raft_group *g);
/* If the replica is running, enters the state `next`, fails all pending requests and closes libraft. */
void raft_group_stop(struct raft_group *g, enum replica_activity next);
/* Stops the replica and closes its log. The replica must be in LIFECYCLE_CLOSING. */
void raft_group_close_now(struct raft_group *g);
/* Frees a group whose log is not open. */
void raft_group_free(struct raft_group *g);

#endif
