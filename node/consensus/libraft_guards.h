/* The guards that a received message passes before libraft_receive. Each compensates for a defect of libraft
 * 0.15, which libraft_guards.c describes. inbox.c calls them in order and owns the queues for delayed
 * messages. */
#ifndef CONSENSUS_LIBRAFT_GUARDS_H
#define CONSENSUS_LIBRAFT_GUARDS_H

#include "node/consensus/libraft.h"

/* G3 (term hold): returns true if the message must wait until the pending writes are complete. */
bool guard_term_hold(struct libraft *lr, const struct message *message);
/* Removes the entries from an AppendEntries if this node has too many bytes waiting for the disk. */
void guard_window(const struct libraft *lr, struct message *message);
/* G13 (log start): removes from an AppendEntries the entries that this replica's snapshot already covers. */
void guard_log_start(struct libraft *lr, struct message *message);
/* G9 (configuration rollback): returns the index at which the message would truncate a configuration entry,
 * or 0. In that case, libraft must be restarted with its log truncated at that index before it receives the
 * message. */
uint64_t guard_configuration_rollback(struct libraft *lr, const struct message *message);
/* G2 (own-term commit): returns true if this response must wait until the new leader has stored its barrier.
 * guard_releases_results returns true once it has. */
bool guard_own_term_commit(struct libraft *lr, const struct message *message);
bool guard_releases_results(const struct libraft *lr);
/* G7 (one vote per term) and G8 (install): these return true if the message must be dropped, because it could
 * cause a second vote or would interrupt a snapshot install. */
bool guard_one_vote(struct libraft *lr, const struct message *message);
bool guard_during_install(const struct libraft *lr, const struct message *message);
/* G8 (install): returns true if the entries that a snapshot covers must be fetched before it is installed. */
bool guard_install(struct libraft *lr);

/* Returns true if outgoing messages must wait for the journal. */
bool guard_hold_until_durable(struct libraft *lr);

#endif
