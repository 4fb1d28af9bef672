/* A takeover continues a Raft group whose majority is lost for good: one replica makes itself the only voter
 * (decision 14). The cluster layer freezes the surviving replicas, compares their logs and chooses that
 * replica. raft_group.h has the interface.
 *
 * Invariants:
 * - A freeze is not stored and expires, so an abandoned recovery leaves nothing behind.
 * - The configuration is the last entry of a takeover. After a crash, the replica therefore either leads with
 * all of these entries, or still lacks a majority. */
#ifndef CONSENSUS_RECOVERY_TAKEOVER_H
#define CONSENSUS_RECOVERY_TAKEOVER_H

#include "node/consensus/wire/message.h"

struct raft_group;

struct takeover {
    uint64_t frozen_until_ms; /* 0 if the replica is not frozen. */
};

/* Returns true if the message must be dropped because the replica is frozen. */
bool takeover_rejects(struct raft_group *g, const struct message *message);

#endif
