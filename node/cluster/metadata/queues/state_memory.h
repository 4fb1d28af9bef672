/* Estimates the memory of attached and transient queues, which no limit on replicas covers. */
#ifndef CLUSTER_METADATA_QUEUES_STATE_MEMORY_H
#define CLUSTER_METADATA_QUEUES_STATE_MEMORY_H

#include <stdint.h>

enum { QUEUE_PARTITION_BYTES = 4096 }; /* The memory of one idle partition of a queue. */
/* A transient queue also has its own log and leader, so it counts as this many partitions. */
enum { TRANSIENT_QUEUE_WEIGHT = 3 };

struct metadata;
struct topic_meta;

/* Returns the weighted number of partitions of the account's queues of these two kinds. */
uint64_t queue_partitions_of_account(const struct metadata *m, const char *account);
/* Returns that number once the topic has `added` more partitions, including those of the other accounts'
 * queues on the topic. Returns 0 if no queue is attached to it. */
uint64_t queue_partitions_after_growth(const struct metadata *m, const char *account,
                                       const struct topic_meta *topic, uint32_t added);

#endif
