/* Reads from a follower. A follower normally learns of a commit with the next AppendEntries, up to a
 * heartbeat interval late. While it has readers, it therefore renews a subscription at its leader, which then
 * sends it each new commit index immediately (leader_push_commit). Followers without readers cost nothing.
 *
 * A subscription only affects when a heartbeat is sent, so a lost or forged one cannot affect safety. */
#ifndef CONSENSUS_FOLLOWER_READS_H
#define CONSENSUS_FOLLOWER_READS_H

#include "node/consensus/wire/message.h"

struct raft_group;

struct follower_reads {
    uint64_t leader_contact_ms; /* Time of the last AppendEntries from a ready leader. */
    uint64_t subscribed_term;   /* Term of the last subscription; 0 if there was none. */
    uint64_t subscribed_ms;
};

/* Returns true if this replica has recently served a reader as a follower. */
bool follower_reads_are_active(const struct raft_group *g);
/* Handles MESSAGE_SUBSCRIBE_COMMITS. */
void follower_reads_receive(struct raft_group *g, const struct message *message);

#endif
