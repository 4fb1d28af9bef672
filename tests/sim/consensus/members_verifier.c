/* The checks of configuration entries and of each replica's current configuration. */
#include "tests/sim/consensus/members_verifier.h"
#include "node/consensus/raft_group_internal.h"
#include "tests/sim/consensus/verifier.h"

static bool has_stored(const struct test_node *node, uint64_t index)
{
    return !node->up || !node->groups[0].open ||
           log_durable_index(raft_group_log(node->groups[0].group)) >= index;
}

/* Returns what is wrong with a configuration that this leader has just appended, or NULL. */
static const char *check_appended(const struct test_group *t, const struct observed_members *before,
                                  const struct observed_members *now)
{
    const struct libraft *lr = t->group->libraft;
    struct node_set added = node_set_minus(&now->voters, &before->voters);
    if (libraft_term_at(lr, libraft_commit_index(lr)) != libraft_term(lr))
        return "precedes the first commit of its term";
    if (libraft_commit_index(lr) < before->index)
        return "follows an uncommitted one";
    if (added.count + node_set_minus(&before->voters, &now->voters).count > 1)
        return "changes more than one voter";
    if (!node_set_has(&now->voters, t->node->id))
        return "removes the leader";
    if (added.count == 1 && !has_stored(&t->node->cluster->nodes[added.ids[0] - 1], now->index - 1))
        return "promotes a learner that lacks entries";
    return NULL;
}

void members_verifier_note_change(struct members_verifier *v, struct test_group *t)
{
    const struct raft_group *g = t->group;
    struct observed_members *before = &v->seen[t->node->id - 1], now = {.index = g->members.index};
    node_set_parse(&now.voters, g->members.ids, g->members.voter_count);
    uint64_t term = libraft_term(g->libraft);
    if (raft_group_leads(g) && now.index != before->index && libraft_term_at(g->libraft, now.index) == term) {
        const char *problem = check_appended(t, before, &now);
        if (problem != NULL)
            verifier_violate(t->node->cluster, "the configuration %llu of node %u %s",
                             (unsigned long long)now.index, t->node->id, problem);
        v->recent[v->changes % RECENT_CHANGES].index = now.index;
        v->recent[v->changes++ % RECENT_CHANGES].term = term;
    }
    *before = now;
}

static const char *check_current(const struct members_verifier *v, const struct libraft *lr)
{
    uint64_t index = libraft_configuration_index(lr);
    struct log_entry entry;
    if (index > libraft_last_index(lr) || (libraft_entry_at(lr, index, &entry) && entry.kind != LOG_CHANGE))
        return "is not in its log";
    for (unsigned i = 0; i < RECENT_CHANGES; i++)
        if (v->recent[i].index > index && libraft_term_at(lr, v->recent[i].index) == v->recent[i].term)
            return "is not the newest in its log";
    return index > libraft_commit_index(lr) && index > FIRST_INDEX && !libraft_is_changing(lr)
               ? "counts as committed"
               : NULL;
}

/* A follower adopts a configuration once it has stored the entry, so replicas with pending writes are
 * skipped. */
void members_verifier_step(const struct members_verifier *v, struct test_cluster *c)
{
    for (unsigned i = 0; i < c->n; i++) {
        const struct test_group *t = &c->nodes[i].groups[0];
        if (!c->nodes[i].up || !t->open || !raft_group_is_running(t->group) ||
            libraft_is_writing(t->group->libraft))
            continue;
        const char *problem = check_current(v, t->group->libraft);
        if (problem != NULL)
            verifier_violate(c, "the configuration of node %u %s", i + 1, problem);
    }
}
