/* A large snapshot would hold up the link that all Raft groups share. Its InstallSnapshot therefore has only
 * its size. The follower fetches the bytes one chunk at a time, and then receives the completed message
 * again, with all checks. It drops a fetch that fails, because the leader repeats the message every second.
 */
#ifndef CONSENSUS_RECOVERY_LARGE_SNAPSHOT_H
#define CONSENSUS_RECOVERY_LARGE_SNAPSHOT_H

#include "node/consensus/peers/pull.h"

struct raft_group;

struct large_snapshots {
    struct snapshot_fetch *fetch; /* NULL unless this replica is fetching one. */
    struct list pins;             /* The snapshots that other replicas are fetching from this one. */
};

/* Leaves only the size in an outgoing message, which must have the journal's snapshot, if that is large. */
void large_snapshot_announce(struct raft_group *g, uint32_t peer, struct install_snapshot *s);
/* Returns true for such a message, which libraft must not receive, and may move it into a new fetch. */
bool large_snapshot_intercept(struct raft_group *g, struct message *message);
/* Returns a new reference to a chunk, which is empty if this replica no longer has the snapshot. */
struct slice large_snapshot_read(struct raft_group *g, uint32_t peer,
                                 const Flotilla__CatchupRequest *request);
void large_snapshot_stop(struct raft_group *g);

#endif
