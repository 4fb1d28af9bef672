/* Requests random and specific changes of members. */
#include "tests/sim/consensus/changes.h"

static struct raft_group *group_if_leading(struct one_group *r, unsigned i)
{
    const struct test_node *node = &r->cluster.nodes[i];
    bool leads =
        node->up && !r->frozen[i] && node->groups[0].open && node->groups[0].role == RAFT_GROUP_LEADER;
    return leads ? node->groups[0].group : NULL;
}

int changes_request(struct one_group *r, unsigned i, enum member_change change, unsigned member)
{
    struct raft_group *g = group_if_leading(r, i);
    return g != NULL ? raft_group_change_member(g, change, member + 1) : ERR_NOT_LEADER;
}

void changes_request_random(struct one_group *r)
{
    for (unsigned i = 0; i < r->cluster.n; i++) {
        const struct raft_group *g = group_if_leading(r, i);
        unsigned member = (unsigned)sim_random(r->sim, r->cluster.n);
        if (g == NULL)
            continue;
        /* Removals are the rarest change, or the Raft group would have a single voter most of the time. */
        if (!raft_group_has_replica(g, member + 1))
            changes_request(r, i, MEMBER_ADD_LEARNER, member);
        else if (sim_random(r->sim, 3) == 0)
            changes_request(r, i, MEMBER_REMOVE, member);
        else
            changes_request(r, i, MEMBER_PROMOTE, member);
    }
}

void changes_add_missing(struct one_group *r)
{
    const struct test_node *leader = cluster_leader(&r->cluster, 0);
    for (unsigned member = 0; leader != NULL && member < r->cluster.n; member++)
        if (!raft_group_has_replica(leader->groups[0].group, member + 1))
            changes_request(r, leader->id - 1, MEMBER_ADD_LEARNER, member);
}
