/* The order of the steps of a move. */
#include "node/cluster/replicas/move_step.h"

static const struct move_step wait = {STEP_WAIT, 0};

static struct node_set common(const struct node_set *a, const struct node_set *b)
{
    struct node_set only_a = node_set_minus(a, b);
    return node_set_minus(a, &only_a);
}

static struct move_step drop_learner(const struct partition_move *move)
{
    struct node_set unwanted = node_set_minus(&move->learners, &move->target);
    return unwanted.count > 0 ? (struct move_step){STEP_REMOVE, unwanted.ids[0]} : wait;
}

static struct move_step add_learner(const struct partition_move *move, const struct move_view *view)
{
    struct node_set missing = node_set_minus(&move->target, &move->voters);
    missing = node_set_minus(&missing, &move->learners);
    missing = node_set_minus(&missing, &view->retired);
    bool has_space = move->voters.count + move->learners.count < NODE_SET_MAX;
    return missing.count > 0 && has_space ? (struct move_step){STEP_ADD_LEARNER, missing.ids[0]} : wait;
}

/* Returns true if this move has added one of the `voters`, and it is not ready, for example because it died
 * right afterwards. */
static bool has_failed_replacement(const struct partition_move *move, const struct move_view *view,
                                   const struct node_set *voters)
{
    struct node_set added = common(&move->target, voters);
    added = node_set_minus(&added, &move->origin);
    return node_set_minus(&added, &view->ready).count > 0;
}

/* Returns the voters that share their host with another. The target has at most one of two such siblings. */
static struct node_set siblings(const struct node_set *voters)
{
    struct node_set found = {0};
    for (unsigned i = 0; i < voters->count; i++) {
        uint32_t first = node_set_on_host(voters, voters->ids[i]);
        if (first != voters->ids[i]) {
            node_set_add(&found, first);
            node_set_add(&found, voters->ids[i]);
        }
    }
    return found;
}

static struct node_set ready_successors(const struct partition_move *move, const struct move_view *view)
{
    struct node_set staying = common(&move->target, &move->voters);
    return common(&staying, &view->ready);
}

/* Removes one of the `candidates` that the target lacks. Voters that are not ready go first, and the leader
 * goes last. */
static struct move_step drop_voter(const struct partition_move *move, const struct move_view *view,
                                   const struct node_set *candidates)
{
    struct node_set unwanted = node_set_minus(candidates, &move->target);
    struct node_set unready = node_set_minus(&unwanted, &view->ready);
    if (unready.count > 0)
        return (struct move_step){STEP_REMOVE, unready.ids[0]};
    if (has_failed_replacement(move, view, candidates))
        return wait;
    node_set_remove(&unwanted, view->leader);
    if (unwanted.count > 0)
        return (struct move_step){STEP_REMOVE, unwanted.ids[0]};
    struct node_set successors = ready_successors(move, view);
    struct node_set fit = node_set_minus(&successors, &view->avoided);
    if (fit.count > 0)
        successors = fit;
    return successors.count > 0 ? (struct move_step){STEP_TRANSFER, successors.ids[0]} : wait;
}

/* Two voters survive no failure, so a single voter waits until it can become one of three. */
static struct move_step promote(const struct partition_move *move, const struct move_view *view)
{
    struct node_set ready = common(&move->learners, &view->ready);
    unsigned needed = move->voters.count == 1 && move->learners.count > 1 ? 2 : 1;
    if (ready.count < needed)
        return wait;
    /* The partition may not survive the loss of a host while that has two voters, so the transfer must not
     * prolong that time. Fewer than three voters never survive it. */
    if (move->voters.count >= 3 && node_set_on_host(&move->voters, ready.ids[0]) == view->leader) {
        struct node_set successors = ready_successors(move, view);
        successors = node_set_minus(&successors, &view->avoided);
        if (successors.count > 0)
            return (struct move_step){STEP_TRANSFER, successors.ids[0]};
    }
    return (struct move_step){STEP_PROMOTE, ready.ids[0]};
}

struct move_step move_next_step(const struct partition_move *move, const struct move_view *view)
{
    struct move_step step = drop_learner(move);
    if (step.kind == STEP_WAIT)
        step = add_learner(move, view);
    /* While a host has two voters, any other change would give it even more weight. */
    struct node_set pair = siblings(&move->voters);
    if (step.kind == STEP_WAIT && pair.count > 0)
        return drop_voter(move, view, &pair);
    if (step.kind == STEP_WAIT && move->voters.count > move->target.count)
        step = drop_voter(move, view, &move->voters);
    return step.kind == STEP_WAIT ? promote(move, view) : step;
}
