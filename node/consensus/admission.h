/* Decides whether a message from the network may reach a replica.
 *
 * Peers are trusted, so this is no defence against an attacker who keeps sending. The goal is that a single
 * message, forged or corrupted, neither crashes the node nor leaves the Raft group unable to elect. */
#ifndef CONSENSUS_ADMISSION_H
#define CONSENSUS_ADMISSION_H

#include "node/consensus/wire/message.h"

struct raft_group;

/* A run of consecutive messages that indicate the same condition. A zeroed struct is an empty run. */
struct streak {
    unsigned count;
    uint64_t first_ms;
    uint64_t last_ms;
};

/* Takes ownership of a decoded message, and either rejects it or passes it to raft_inbox_receive. */
void admission_receive(struct raft_group *g, struct message *message);
/* Returns the reason why this replica, if it leads, must reject the message; otherwise NULL. Call it just
 * before libraft gets the message: the role can change while a message is queued. */
const char *admission_check_as_leader(struct raft_group *g, const struct message *message);
/* Returns true if this replica leads, and the message is from another leader of its term. Nodes that were
 * rolled back vote twice in a term, so such a message is not corrupt. It must be dropped, because libraft
 * would overwrite its leader state with follower state. Call it at the same time as the check above. */
bool admission_drops_second_leader(struct raft_group *g, const struct message *message);
/* Counts one message. Returns true, and resets the count, once such messages have kept arriving for an
 * election timeout. A real peer repeats its messages, while a forged or corrupt one arrives only once. */
bool streak_is_confirmed(const struct raft_group *g, struct streak *s);

#endif
