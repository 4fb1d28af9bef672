/* The path of a Raft group's messages to the peer connections.
 *
 * Invariants: no message leaves before the journal is durable up to raft_group.hard_sequence, so a peer never
 * learns of a term or vote that a crash could undo. Until then messages wait here, encoded and in order. The
 * queue has a fixed limit. */
#ifndef CONSENSUS_OUTBOX_H
#define CONSENSUS_OUTBOX_H

#include "node/consensus/wire/message.h"

struct raft_group;

struct raft_outbox {
    struct list frames; /* Queue of struct held_frame. */
    unsigned count;
};

void raft_outbox_init(struct raft_outbox *outbox);
/* Drops all waiting messages. */
void raft_outbox_clear(struct raft_outbox *outbox);
/* Fills in the Raft group id and our extension fields, except `prev_digest`, and sends or queues the message.
 * Its entries or snapshot are needed only during the call. Returns 0, or an error if the message was
 * dropped. */
int raft_outbox_send(struct raft_group *g, struct message *message);
/* Sends the waiting messages if the journal is durable. */
void raft_outbox_flush(struct raft_group *g);

#endif
