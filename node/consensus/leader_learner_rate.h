/* Lets a higher layer limit the rate at which this node sends entries to learners, from memory and from its
 * files. Heartbeats and snapshots are not limited. */
#ifndef CONSENSUS_LEADER_LEARNER_RATE_H
#define CONSENSUS_LEADER_LEARNER_RATE_H

#include <stddef.h>
#include <stdint.h>

struct consensus;

/* Counts `sent_bytes`, and returns how many more may be sent now, or SIZE_MAX. Unless that is 0, a message
 * has at least one entry, whatever its size. */
typedef size_t learner_rate_fn(void *data, uint64_t raft_group_id, uint32_t learner, size_t sent_bytes);

/* `account` may be NULL. */
void consensus_limit_learners(struct consensus *c, learner_rate_fn *account, void *data);
/* For the consensus layer: calls that function if the node is a learner, and otherwise returns SIZE_MAX. */
size_t learner_rate_account(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id,
                            size_t sent_bytes);

#endif
