/* Reads the replicas of the key-value bucket again and again, as a Kafka consumer's fetches would.
 *
 * - A replica returns no record that any replica had removed at a lower high watermark.
 * - After the faults, every replica returns exactly the revisions that the bucket's limit and the purges
 * leave. */
#ifndef SIM_PROTOCOLS_KEY_VALUE_REPLICAS_H
#define SIM_PROTOCOLS_KEY_VALUE_REPLICAS_H

#include "tests/sim/cluster.h"
#include "tests/sim/protocols/key_value_history.h"

#define BUCKET_STREAM "KV_settings"

struct kv_replicas *kv_replicas_create(struct sim_cluster *cluster, struct kv_history *history);
void kv_replicas_step(struct kv_replicas *r);
void kv_replicas_node_stopping(struct kv_replicas *r, const struct sim_node *n);
/* Returns true if the last scan of each replica has returned the right records. The scans then end. */
bool kv_replicas_are_settled(struct kv_replicas *r, char *why, size_t why_size);

#endif
