/* Describes the nodes to voter_plan.c, and starts the step that it returns. Nothing is remembered between the
 * steps, so a new controller continues where the previous one stopped. */
#include "node/cluster/controller/metadata_members.h"
#include "node/cluster/controller/controller.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/peers/liveness.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/replicas/leadership_policy.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

/* An attempt to promote delays the proposals, so a step that was given up is not repeated immediately. */
static const uint64_t repeat_pause_ns = 400 * NS_PER_MS;

struct survey {
    struct cluster *cluster;
    struct member_view *nodes;
    unsigned count;
    bool has_joined_node;
};

static struct member_view *add_view(struct survey *s, uint32_t id)
{
    const struct raft_group *group = cluster_metadata_log(s->cluster)->group;
    struct member_view *view = &s->nodes[s->count++];
    *view = (struct member_view){.id = id, .rack = ""};
    view->only_learns = core_of_node(id) != 0 && !env_sabotaged(cluster_env(s->cluster), SABOTAGE_CORE_VOTES);
    if (raft_group_has_replica(group, id)) {
        view->role = raft_group_has_voter(group, id) ? ROLE_VOTER : ROLE_LEARNER;
        view->is_ready = id == cluster_self(s->cluster) || raft_group_replica_is_ready(group, id);
    }
    return view;
}

static void add_node(void *data, const Flotilla__NodeRecord *node)
{
    struct survey *s = data;
    uint64_t delay_ms = cluster_options(s->cluster)->voter_replace_delay_ms;
    struct member_view *view = add_view(s, node->id);
    view->state = node->state;
    view->rack = node->rack;
    if (view->only_learns)
        return;
    view->disk_is_slow = cluster_node_disk_is_slow(s->cluster, node->id);
    view->is_lost = delay_ms > 0 && cluster_node_down_for(s->cluster, node->id, delay_ms * NS_PER_MS);
    s->has_joined_node |= node->directory_id != 0;
}

/* Adds the members without a record. Returns false if one of them is a founder that is yet to be registered.
 */
static bool add_retired_members(struct survey *s)
{
    const struct metadata *m = cluster_metadata(s->cluster);
    unsigned count;
    const uint32_t *members = raft_group_replicas(cluster_metadata_log(s->cluster)->group, &count);
    for (unsigned i = 0; i < count; i++) {
        if (metadata_node(m, members[i]) != NULL)
            continue;
        if (core_of_node(members[i]) == 0 && !metadata_node_is_retired(m, members[i]))
            return false;
        /* A node that has left stays a learner until it disconnects, so that it learns of its removal. */
        if (!cluster_node_alive(s->cluster, members[i]) || cluster_node_votes(s->cluster, members[i]))
            add_view(s, members[i])->is_retired = true;
    }
    return true;
}

static struct voter_step plan(struct cluster *c)
{
    struct survey s = {.cluster = c};
    struct voter_step step = {VOTER_WAIT, 0};
    size_t retired;
    unsigned members;
    (void)raft_group_replicas(cluster_metadata_log(c)->group, &members);
    s.nodes = memory_alloc((metadata_node_count(cluster_metadata(c)) + members) * sizeof *s.nodes);
    (void)metadata_retired_nodes(cluster_metadata(c), &retired);
    metadata_each_node(cluster_metadata(c), add_node, &s);
    if (add_retired_members(&s))
        step = voter_plan_next(&(struct members_view){.nodes = s.nodes,
                                                      .count = s.count,
                                                      .leader = cluster_self(c),
                                                      .is_as_founded = retired == 0 && !s.has_joined_node});
    free(s.nodes);
    return step;
}

/* Returns true if the step has started. Otherwise a later check plans again. */
static bool start(struct cluster *c, struct voter_step step)
{
    struct raft_group *group = cluster_metadata_log(c)->group;
    struct leader_state *led = &leadership_of(c)->metadata_log;
    switch (step.action) {
    case VOTER_ADD_LEARNER:
        return raft_group_change_member(group, MEMBER_ADD_LEARNER, step.node_id) == 0;
    case VOTER_PROMOTE:
        return raft_group_change_member(group, MEMBER_PROMOTE, step.node_id) == 0;
    case VOTER_REMOVE:
        return raft_group_change_member(group, MEMBER_REMOVE, step.node_id) == 0;
    case VOTER_TRANSFER:
        return !led->is_moving && env_now_ns(cluster_env(c)) >= led->not_before_ns &&
               leadership_move(c, group, led, step.node_id);
    case VOTER_WAIT:
        break;
    }
    return false;
}

void metadata_members_step(struct cluster *c)
{
    static const char *const names[] = {[VOTER_ADD_LEARNER] = "add_learner",
                                        [VOTER_PROMOTE] = "promote",
                                        [VOTER_REMOVE] = "remove",
                                        [VOTER_TRANSFER] = "transfer_leadership"};
    struct metadata_members *state = metadata_members_of(c);
    if (!cluster_metadata_log(c)->is_ready || !controller_knows_all_nodes(c) ||
        leadership_of(c)->transfer_all.is_active ||
        raft_group_settled_members_index(cluster_metadata_log(c)->group) == 0)
        return;
    struct voter_step step = plan(c);
    uint64_t now = env_now_ns(cluster_env(c));
    bool is_repeated = step.action == state->last_step.action && step.node_id == state->last_step.node_id;
    if ((is_repeated && now - state->last_step_ns < repeat_pause_ns) || !start(c, step))
        return;
    state->last_step = step;
    state->last_step_ns = now;
    LOG(cluster_logger(c), LOG_INFO, "changing the members of the metadata log", "step=%s node_id=%" PRIu32,
        names[step.action], step.node_id);
}
