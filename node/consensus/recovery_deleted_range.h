/* A follower that waits for disk space stores no further entries, so it would never reach the one that lets
 * it delete. It therefore asks the leader where its log starts, and discards what the leader has deleted
 * (decision 4). The request needs no write, and works in any term and during a catch-up.
 *
 * Invariant: acknowledged entries are discarded only if the leader has deleted all of them, and the disk is
 * still full. The replica then counts as corrupt until it has caught up (recovery_repair.h). */
#ifndef CONSENSUS_RECOVERY_DELETED_RANGE_H
#define CONSENSUS_RECOVERY_DELETED_RANGE_H

#include "node/consensus/peers/pull.h"
#include "node/storage/log/log.h"

struct raft_group;

struct deleted_range {
    struct peer_pull pull;
    uint64_t next_request_ms;
};

void deleted_range_tick(struct raft_group *g);
void deleted_range_stop(struct raft_group *g); /* Cancels the request, if one is in flight. */

void deleted_range_note_opened(struct raft_group *g, int status); /* Reports how an opening has ended. */
/* Call it when the log has just failed to open for lack of space. If the previous opening failed for that
 * reason too, it frees the replica's files, calls raft_group_open_log later, and returns true. */
bool deleted_range_free_unopened(struct raft_group *g);

/* ---- raft_group_open.c ---- */

struct log_options raft_group_log_options(struct raft_group *g);
void raft_group_open_log(struct raft_group *g); /* Continues the opening, or ends it with an error. */

#endif
