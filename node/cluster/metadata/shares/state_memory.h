/* Estimates the memory of attached and transient queues, which no limit on replicas covers. */
#ifndef CLUSTER_METADATA_SHARES_STATE_MEMORY_H
#define CLUSTER_METADATA_SHARES_STATE_MEMORY_H

#include <stdint.h>

/* The memory of an idle queue on its leader, rounded up. The test hostile/estimates measures both. */
enum { ATTACHED_PARTITION_BYTES = 9 * 1024, TRANSIENT_QUEUE_BYTES = 13 * 1024 };

struct metadata;
struct topic_meta;

/* Returns the bytes of the account's queues of these two kinds. */
uint64_t queue_memory_of_account(const struct metadata *m, const char *account);
/* Returns those bytes once the topic has `added` more partitions, including the other accounts' queues on the
 * topic. Returns 0 if no queue is attached to it. */
uint64_t queue_memory_after_growth(const struct metadata *m, const char *account,
                                   const struct topic_meta *topic, uint32_t added);

#endif
