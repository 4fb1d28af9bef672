/* Chooses the next change of the metadata log's members.
 *
 * The steps end because each promotion either adds a missing lasting voter or spreads the voters over more
 * racks, and no removal takes either gain back. */
#include "node/cluster/nodes/voter_plan.h"
#include <string.h>

struct tally {
    unsigned hosts;
    unsigned active;
    unsigned voters;
    unsigned active_voters;
    unsigned ready_voters;
    unsigned lasting_voters;
    unsigned candidates;
};

static bool is_active(const struct member_view *n)
{
    return !n->is_retired && !n->only_learns && n->state == NODE_ACTIVE;
}

/* Returns true for a voter that has no reason of its own to give up its vote. */
static bool is_lasting_voter(const struct member_view *n)
{
    return n->role == ROLE_VOTER && is_active(n) && !n->is_lost;
}

static bool is_candidate(const struct member_view *n)
{
    return n->role == ROLE_LEARNER && is_active(n) && n->is_ready && !n->is_lost;
}

static struct tally take_tally(const struct members_view *v)
{
    struct tally tally = {0};
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++) {
        tally.hosts += !n->only_learns;
        tally.active += is_active(n);
        tally.voters += n->role == ROLE_VOTER;
        tally.active_voters += n->role == ROLE_VOTER && is_active(n);
        tally.ready_voters += n->role == ROLE_VOTER && n->is_ready;
        tally.lasting_voters += is_lasting_voter(n);
        tally.candidates += is_candidate(n);
    }
    return tally;
}

static unsigned voters_in_rack(const struct members_view *v, const char *rack)
{
    unsigned count = 0;
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        count += is_lasting_voter(n) && strcmp(n->rack, rack) == 0;
    return count;
}

unsigned voter_plan_wanted(unsigned active_nodes)
{
    return active_nodes < 3 ? 1 : active_nodes < 5 ? 3 : 5;
}

/* ---- promotion ---- */

/* Returns the first candidate whose rack has the fewest voters, or NULL. */
static const struct member_view *best_candidate(const struct members_view *v)
{
    const struct member_view *best = NULL;
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (is_candidate(n) && (best == NULL || voters_in_rack(v, n->rack) < voters_in_rack(v, best->rack)))
            best = n;
    return best;
}

/* Returns true if exchanging some voter for the candidate would spread the voters more evenly. */
static bool improves_spread(const struct members_view *v, const struct member_view *candidate)
{
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (is_lasting_voter(n) && voters_in_rack(v, n->rack) > voters_in_rack(v, candidate->rack) + 1)
            return true;
    return false;
}

static const struct member_view *choose_promotion(const struct members_view *v, const struct tally *tally)
{
    const struct member_view *candidate = best_candidate(v);
    unsigned wanted = voter_plan_wanted(tally->active);
    if (candidate == NULL)
        return NULL;
    /* Two voters survive no failure, so a sole voter waits until the third one can follow immediately. */
    if (tally->voters == 1 && tally->lasting_voters == 1 && tally->candidates < 2)
        return NULL;
    if (tally->lasting_voters < wanted)
        return candidate;
    bool is_calm = tally->voters == wanted && tally->ready_voters == wanted;
    return is_calm && improves_spread(v, candidate) ? candidate : NULL;
}

/* ---- removal ---- */

/* Returns true if the voter is not needed. A cluster that shrinks to two nodes keeps both votes, so that each
 * change of the metadata is still on two disks. */
static bool is_dispensable(const struct member_view *n, const struct tally *tally)
{
    unsigned wanted = voter_plan_wanted(tally->active);
    if (is_lasting_voter(n))
        return tally->lasting_voters > (wanted > 2 ? wanted : 2);
    /* A retired voter never returns, so it waits only for a successor that is ready now. */
    return tally->voters > wanted || (n->is_retired && tally->candidates == 0);
}

static bool majority_survives(const struct member_view *n, const struct tally *tally)
{
    return 2 * (tally->ready_voters - n->is_ready) > tally->voters - 1;
}

/* Returns true if `a` should lose its vote before `b`. */
static bool goes_before(const struct members_view *v, const struct member_view *a,
                        const struct member_view *b)
{
    if (is_lasting_voter(a) != is_lasting_voter(b))
        return !is_lasting_voter(a);
    if (a->is_ready != b->is_ready)
        return !a->is_ready;
    if (voters_in_rack(v, a->rack) != voters_in_rack(v, b->rack))
        return voters_in_rack(v, a->rack) > voters_in_rack(v, b->rack);
    return b->id == v->leader || (a->id != v->leader && a->id > b->id);
}

static const struct member_view *choose_removal(const struct members_view *v, const struct tally *tally)
{
    const struct member_view *worst = NULL;
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (n->role == ROLE_VOTER && is_dispensable(n, tally) && majority_survives(n, tally) &&
            (worst == NULL || goes_before(v, n, worst)))
            worst = n;
    return worst;
}

/* Returns the step that removes the voter, or that prepares the removal of the leader. */
static struct voter_step remove_voter(const struct members_view *v, const struct member_view *voter)
{
    if (voter->id != v->leader)
        return (struct voter_step){VOTER_REMOVE, voter->id};
    const struct member_view *best = NULL;
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (n != voter && is_lasting_voter(n) && n->is_ready && (best == NULL || best->disk_is_slow))
            best = n;
    return best != NULL ? (struct voter_step){VOTER_TRANSFER, best->id} : (struct voter_step){VOTER_WAIT, 0};
}

/* ---- the next step ---- */

static struct voter_step next_for_learners(const struct members_view *v)
{
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (n->is_retired && n->role == ROLE_LEARNER)
            return (struct voter_step){VOTER_REMOVE, n->id};
    for (const struct member_view *n = v->nodes; n < v->nodes + v->count; n++)
        if (!n->is_retired && n->role == ROLE_NONE)
            return (struct voter_step){VOTER_ADD_LEARNER, n->id};
    return (struct voter_step){VOTER_WAIT, 0};
}

struct voter_step voter_plan_next(const struct members_view *v)
{
    struct tally tally = take_tally(v);
    struct voter_step step = next_for_learners(v);
    /* The operator chose the founders, so an upgrade does not take their votes away. */
    bool is_untouched = v->is_as_founded && tally.voters == tally.hosts && tally.active_voters == tally.hosts;
    if (step.action != VOTER_WAIT || is_untouched)
        return step;
    const struct member_view *voter = choose_removal(v, &tally);
    if (voter != NULL)
        step = remove_voter(v, voter);
    const struct member_view *learner = step.action == VOTER_WAIT ? choose_promotion(v, &tally) : NULL;
    return learner != NULL ? (struct voter_step){VOTER_PROMOTE, learner->id} : step;
}
