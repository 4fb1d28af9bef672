#include "node/consensus/leader_learner_rate.h"
#include "node/consensus/raft_group_internal.h"

void consensus_limit_learners(struct consensus *c, learner_rate_fn *account, void *data)
{
    c->learner_rate = account;
    c->learner_rate_data = data;
}

size_t learner_rate_account(const struct consensus *c, uint64_t raft_group_id, uint32_t node_id,
                            size_t sent_bytes)
{
    const struct raft_group *g = consensus_group(c, raft_group_id);
    if (c->learner_rate == NULL || g == NULL || raft_group_has_voter(g, node_id))
        return SIZE_MAX;
    return c->learner_rate(c->learner_rate_data, raft_group_id, node_id, sent_bytes);
}
