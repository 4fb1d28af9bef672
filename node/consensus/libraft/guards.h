/* The guards that a received message passes before libraft_receive. Each compensates for a defect of libraft
 * 0.15, which guards.c describes. inbox.c calls them in order and owns the queues for delayed messages. */
#ifndef CONSENSUS_LIBRAFT_GUARDS_H
#define CONSENSUS_LIBRAFT_GUARDS_H

#include "node/consensus/libraft/libraft.h"

/* G3: returns true if the message must wait until the pending writes are complete. */
bool guard_term_hold(struct libraft *lr, const struct message *message);
/* Removes the entries from an AppendEntries if this node has too many bytes waiting for the disk. */
void guard_window(const struct libraft *lr, struct message *message);
/* G13: removes the entries that this replica's snapshot covers from an AppendEntries. */
void guard_log_start(struct libraft *lr, struct message *message);
/* G9: returns the index at which the message would truncate a configuration entry, or 0. The instance must be
 * reloaded with its log truncated at that index before it receives the message. */
uint64_t guard_configuration_rollback(struct libraft *lr, const struct message *message);
/* G2: returns true if the message must wait until guard_releases_results returns true. */
bool guard_own_term_commit(struct libraft *lr, const struct message *message);
bool guard_releases_results(const struct libraft *lr);
/* G7 and G8: return true if the message must be dropped. */
bool guard_one_vote(struct libraft *lr, const struct message *message);
bool guard_during_install(const struct libraft *lr, const struct message *message);
/* G8: returns true if the entries that a snapshot covers must be fetched before it is installed. */
bool guard_install(struct libraft *lr);

/* Returns true if outgoing messages must wait for the journal. */
bool guard_hold_until_durable(struct libraft *lr);

#endif
