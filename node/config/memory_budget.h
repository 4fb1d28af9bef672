/* Divides the setting memory-bytes among the users of a node's memory (decision 25).
 *
 * Each part enforces its own limit, by eviction or by back-pressure. No part borrows from another, so the
 * behavior of one under load does not depend on the rest. */
#ifndef CONFIG_MEMORY_BUDGET_H
#define CONFIG_MEMORY_BUDGET_H

#include "node/config/config.h"

#define MEMORY_BUDGET_MIN_BYTES         (UINT64_C(64) << 20)
#define MEMORY_BUDGET_MAX_BYTES         (UINT64_C(1) << 40)

/* Returns the default of memory-bytes for a node that has `host_bytes` to itself: a quarter, which leaves the
 * rest to the page cache, within 128 MiB and MEMORY_BUDGET_MAX_BYTES. */
uint64_t memory_budget_default(uint64_t host_bytes);
/* Fills `memory_bytes` and the limits that follow from it. A field that is not 0 keeps its value, so a test
 * can make one limit small. `host_bytes` is the memory of the machine or container. */
void memory_budget_divide(struct node_config *config, uint64_t host_bytes);
/* Returns the limit on each table that rejects clients when it is full: the NATS interests of this node, and
 * the members of its classic groups and of its share groups. It is 16 to 64 MiB. */
uint64_t memory_budget_table_bytes(const struct node_config *config);
/* Returns the limit on what the users hold in all pools of bytes together. */
uint64_t memory_budget_user_bytes(const struct node_config *config);
/* Returns the limit on the memory of one user's stored entries of one kind (session/creators.h). */
uint64_t memory_budget_entry_bytes(const struct node_config *config);
/* Returns the limit on the batches that a full queue cache keeps because they are in use. */
uint64_t memory_budget_working_set_bytes(const struct node_config *config);
/* Returns the limit on the tables of all partitions of __transaction_state together. */
uint64_t memory_budget_transaction_bytes(const struct node_config *config);
/* Returns the memory for the indexes by subject of all topics. */
uint64_t memory_budget_index_bytes(const struct node_config *config);
/* Return the memory of one large job of the decode pool, and the number of such jobs. That memory is set
 * aside before the rest is divided. */
uint64_t memory_budget_large_job_bytes(const struct node_config *config);
unsigned memory_budget_large_jobs(const struct node_config *config);
/* Returns the number of ranges of open messages for all replicas of queues. */
uint64_t memory_budget_open_ranges(const struct node_config *c);

#endif
