/* Kafka's replication throttle (KIP-73), which limits the rate at which moves fill their new replicas.
 *
 * The rates are stored with the cluster-wide defaults, under Kafka's name for all nodes, and with the prefix
 * "node.ID." for one. They apply to the replicas that their topic lists as throttled, and limit a host's
 * cores together. The sending leader enforces both: each is divided among the nodes that send. Voters are
 * never throttled, because commits and the repair of a replica must not wait. Everything runs on the event
 * loop. */
#ifndef CLUSTER_MOVES_MOVE_RATES_H
#define CLUSTER_MOVES_MOVE_RATES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct cluster;
struct env;

/* Returns true if this is the name of a rate. Stores its node, or 0 if it is for all nodes. */
bool move_rate_parse_name(const char *name, uint32_t *node_id);
/* Returns the bytes per second, or 0 unless the text is a positive number. */
int64_t move_rate_parse_value(const char *text);

struct move_rates *move_rates_create(struct env *env);
void move_rates_destroy(struct move_rates *r);
/* Counts `sent_bytes` as sent to a learner of the Raft group. Returns how many more may follow now: 0 if the
 * sender must wait, and SIZE_MAX without a throttle. Any excess delays the next ones. */
size_t move_rates_account(struct move_rates *r, const struct cluster *c, uint64_t raft_group_id,
                          uint32_t learner, size_t sent_bytes);

#endif
