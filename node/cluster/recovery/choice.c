/* Compares the surviving replicas of a Raft group. */
#include "node/cluster/recovery/choice.h"

static bool is_better(const struct raft_group_position *a, const struct raft_group_position *b)
{
    if (a->last_term != b->last_term)
        return a->last_term > b->last_term;
    if (a->last_index != b->last_index)
        return a->last_index > b->last_index;
    return a->is_intact && !b->is_intact;
}

const struct surviving_replica *choice_highest_log(const struct surviving_replicas *s)
{
    const struct surviving_replica *best = NULL;
    for (unsigned i = 0; i < s->count; i++)
        if (best == NULL || is_better(&s->list[i].position, &best->position))
            best = &s->list[i];
    return best;
}

static bool are_intact_majority(const struct surviving_replicas *s, const struct node_set *voters)
{
    struct node_set intact = {0};
    for (unsigned i = 0; i < s->count; i++)
        if (s->list[i].position.is_intact && node_set_has(voters, s->list[i].node_id))
            node_set_add(&intact, s->list[i].node_id);
    return node_set_is_majority(&intact, voters);
}

/* A replica campaigns by its own configuration, which may be older than the newest one. Both need a majority.
 */
bool choice_has_majority(const struct surviving_replicas *s)
{
    if (s->count == 0 || !are_intact_majority(s, &choice_highest_log(s)->voters))
        return false;
    for (unsigned i = 0; i < s->count; i++) {
        const struct surviving_replica *r = &s->list[i];
        if (r->position.is_intact && node_set_has(&r->voters, r->node_id) &&
            are_intact_majority(s, &r->voters))
            return true;
    }
    return false;
}

uint64_t choice_term(const struct surviving_replicas *s, uint64_t known_term)
{
    for (unsigned i = 0; i < s->count; i++)
        known_term = s->list[i].term > known_term ? s->list[i].term : known_term;
    return known_term + RAFT_GROUP_TAKEOVER_TERM_GAP;
}
