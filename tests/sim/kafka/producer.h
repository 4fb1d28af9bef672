/* An idempotent Kafka producer with acks=all that writes random records to all partitions of the history's
 * topics and reports their outcomes to the history.
 *
 *                          librdkafka                           Java
 *   a request holds        one batch                            one batch for each partition of the broker
 *   in flight              5 batches per partition              5 requests per connection
 *   after an error         drains the partition, then retries   retries only the oldest batch
 *   after a leader change  drains the partition first           sends to the new leader immediately
 *   a later batch succeeds reports the earlier ones as stored   retries the earlier ones
 *   OUT_OF_ORDER, oldest   fatal                                epoch bump
 *   OUT_OF_ORDER, later    epoch bump                           retry
 *   a permanent error      fails the batch; epoch bump          the same (modeled with librdkafka's bump)
 *   an epoch bump          drains and renumbers all partitions  renumbers the one partition
 *
 * A renumbered batch that was stored without an acknowledgement is stored again (librdkafka issue 4953), so a
 * node must not provoke an epoch bump, except at a limit. A fatal error is a violation, unless a restore has
 * lost an acknowledged batch. */
#ifndef SIM_KAFKA_PRODUCER_H
#define SIM_KAFKA_PRODUCER_H

#include "tests/sim/kafka/client.h"

struct model_producer;

/* Starts producing. Most values have up to `value_bytes` of padding. */
struct model_producer *model_producer_create(const struct model_options *options,
                                             const struct model_profile *profile, size_t value_bytes);
/* Stops creating records and disables the delivery timeout, so all pending records must now be delivered. */
void model_producer_flush(struct model_producer *p);
/* Returns true if every record has an outcome. Otherwise `why` describes a pending batch. */
bool model_producer_is_idle(const struct model_producer *p, char *why, size_t why_size);
/* Closes the producer and returns true if it has had a fatal error. */
bool model_producer_close_if_broken(struct model_producer *p);

#endif
