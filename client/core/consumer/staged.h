/* The part of a consumer with processing=exactly-once in a producer's transaction.
 *
 * A partition is unsettled from the moment that the application receives one of its batches until a
 * transaction commits its offset or the consumer rewinds. A revoked partition is not released while it is
 * unsettled, because the transaction could then commit its output without its offset. For the same reason,
 * the transaction must fail if an unsettled partition is lost or repositioned. */
#ifndef CLIENT_CORE_CONSUMER_STAGED_H
#define CLIENT_CORE_CONSUMER_STAGED_H

#include "client/core/base/state.h"
#include "client/core/consumer/consumers.h"

const char *core_consumer_group(const struct core_consumer *consumer);
/* Returns true if the application has not released a batch of records. */
bool core_consumer_has_batches_out(struct core_consumer *consumer);
/* Stages the offsets of the processed records, and appends their commit to `out` unless there are none.
 * `request` has the fields of the transaction. Returns false if records were processed after unread ones. */
bool core_consumer_stage(struct core_consumer *consumer, const Flotilla__CommitOffsetsRequest *request,
                         struct bytes *out);
/* Returns true if an unsettled partition was lost or repositioned. It would restart at its previous offset,
 * so the transaction must not commit. */
bool core_consumer_has_loss(struct core_consumer *consumer);
/* Records that the staged offsets are committed. */
void core_consumer_settle(struct core_consumer *consumer);
/* Moves each unsettled partition back to its last committed offset, or to where reading started. */
void core_consumer_rewind(struct core_consumer *consumer);
/* Works like core_consumer_rewind for a transaction whose producer is gone. If the transaction may have
 * committed, the partitions ask the coordinator for their offsets instead. */
void core_consumer_abandon(struct core_consumer *consumer, bool may_have_committed);
/* Makes core_consumer_destroy begin with a call of `cb`, which replaces an earlier one. */
void core_consumer_watch_destruction(struct core_consumer *consumer,
                                     void (*cb)(struct core *core, const struct core_consumer *consumer));

#endif
