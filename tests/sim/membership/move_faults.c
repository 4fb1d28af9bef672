/* Targeted faults for changes of members: a power loss at a chosen step, and a node with stale metadata. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/storage/log/log_internal.h"
#include "tests/sim/checkers/configuration_probe.h"
#include "tests/sim/membership/operator_internal.h"

enum { DOWN_MAX_MS = 300, STALL_MIN_MS = 300, STALL_SPREAD_MS = 1500 };

/* A leader that is at the awaited step of a change. */
struct change_search {
    enum move_moment awaited;
    struct sim_node *leader;
    uint64_t raft_group_id;
    struct probed_configuration configuration;
};

static void find_change(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct change_search *s = data;
    struct probed_configuration now;
    const struct partition_meta *meta = NULL;
    if (raft_group_role(g) != RAFT_GROUP_LEADER || !probe_configuration(g, &now) || now.index <= 1)
        return;
    if (p != NULL)
        metadata_topic_by_group(cluster_metadata(n->node->cluster), raft_group_id(g), &meta);
    enum move_moment moment = now.index > raft_group_commit_index(g)            ? MOMENT_UNCOMMITTED
                              : meta != NULL && now.index > meta->members_index ? MOMENT_UNREPORTED
                                                                                : MOMENT_NONE;
    if (moment == s->awaited)
        *s = (struct change_search){moment, n, raft_group_id(g), now};
}

static struct change_search search_change(struct cluster_operator *o, enum move_moment moment)
{
    struct change_search s = {.awaited = moment};
    CLUSTER_FOR_EACH_NODE (n, o->cluster)
        if (cluster_node_is_up(n) && n->has_run)
            cluster_each_group(n, find_change, &s);
    return s;
}

/* Returns the nodes that still run a replica although the leader has removed them. */
static uint32_t removed_replicas(const struct cluster_operator *o, const struct change_search *s)
{
    uint32_t mask = 0;
    CLUSTER_FOR_EACH_NODE (n, o->cluster)
        mask |= (uint32_t)(cluster_replica_on(n, s->raft_group_id) != NULL) << n->slot;
    return mask & ~(s->configuration.voters | s->configuration.learners);
}

static void crash(struct cluster_operator *o, struct sim_node *n, const char *counter)
{
    if (n == NULL || !cluster_node_is_up(n))
        return;
    o->awaited = MOMENT_NONE;
    operator_note(o, counter, n->id);
    counters_add(o->cluster->counters, "changes_interrupted", 1);
    cluster_crash(n, operator_draw(o, DOWN_MAX_MS) * NS_PER_MS);
}

/* Stalls the sync with which a removed replica's node would learn of the removal, and adds the replica again
 * meanwhile. The node then applies the outdated removal while it is a voter. */
static void delay_removal(struct cluster_operator *o, const struct change_search *s)
{
    char path[FORMAT_PATH_MAX];
    struct sim_node *n =
        cluster_draw_node(o->cluster, removed_replicas(o, s) & cluster_member_cores(o->cluster));
    const struct raft_group *g = n != NULL ? cluster_replica_on(n, METADATA_GROUP_ID) : NULL;
    const struct log *log = g != NULL ? raft_group_log(g) : NULL;
    if (log == NULL || log_active(log) == NULL)
        return;
    format_segment_path(path, log->directory, log_active(log)->header.base_index, ".log");
    sim_disk_stall_next_sync(n->host, path, (STALL_MIN_MS + operator_draw(o, STALL_SPREAD_MS)) * NS_PER_MS);
    o->awaited = MOMENT_NONE;
    o->returning = n;
    o->returning_group_id = s->raft_group_id;
    operator_note(o, "removals_delayed", n->id);
}

static void interrupt_change(struct cluster_operator *o, const struct change_search *s)
{
    if (o->awaited == MOMENT_REMOVED) {
        delay_removal(o, s);
        return;
    }
    switch (operator_draw(o, 5)) {
    case 0:
        crash(o, s->leader, "move_leaders_crashed");
        break;
    case 1:
        crash(o, cluster_draw_node(o->cluster, s->configuration.learners), "move_learners_crashed");
        break;
    case 2:
        crash(o, cluster_draw_node(o->cluster, removed_replicas(o, s)), "move_removed_crashed");
        break;
    case 3:
        crash(o, cluster_controller_node(o->cluster), "move_controllers_crashed");
        break;
    default:
        o->awaited = MOMENT_NONE;
        operator_note(o, "move_leaders_isolated", s->leader->id);
        sim_host_isolate(s->leader->host);
    }
}

static void interrupt_erasure(struct cluster_operator *o)
{
    struct sim_node *n = cluster_draw_core(&o->cluster->nodes[operator_draw(o, o->cluster->count)]);
    if (cluster_node_is_up(n) && reconciler_of(n->node->cluster)->stopping > 0)
        crash(o, n, "move_erasures_crashed");
}

void move_faults_arm(struct cluster_operator *o)
{
    if ((o->nemesis->faults >> FAULT_CRASH & 1) != 0)
        o->awaited = (enum move_moment)(1 + operator_draw(o, MOVE_MOMENTS - 1));
    else
        o->awaited = MOMENT_REMOVED; /* Only this fault needs no power loss. */
}

/* The node still reaches the replicas on all other nodes. After a restart, its metadata is even older than
 * its logs. */
void move_faults_stall_metadata(struct cluster_operator *o)
{
    struct sim_node *n = cluster_draw_node(o->cluster, cluster_members(o->cluster));
    if (o->stalled != NULL || !operator_may_inject(o) || !cluster_node_is_up(n) ||
        n == cluster_controller_node(o->cluster))
        return;
    o->stalled = n;
    o->stall_end_ns =
        sim_now_ns(o->cluster->sim) + (STALL_MIN_MS + operator_draw(o, STALL_SPREAD_MS)) * NS_PER_MS;
    operator_note(o, "metadata_stalls", n->id);
    if (operator_draw(o, 2) == 0)
        cluster_crash(n, 0);
}

/* Cuts the link from the controller in every step, because the nemesis heals links and controllers change. */
static void continue_stall(struct cluster_operator *o)
{
    struct sim_node *controller = cluster_controller_node(o->cluster);
    bool has_ended = sim_now_ns(o->cluster->sim) >= o->stall_end_ns || !operator_may_inject(o);
    if (controller != NULL && controller != o->stalled && !has_ended)
        sim_link_cut(controller->host, o->stalled->host);
    else if (controller != NULL && operator_may_inject(o))
        sim_link_heal(controller->host, o->stalled->host);
    if (has_ended)
        o->stalled = NULL;
}

void move_faults_step(struct cluster_operator *o)
{
    if (o->stalled != NULL)
        continue_stall(o);
    if (o->returning != NULL && operator_return_replica(o, o->returning_group_id, o->returning->id))
        o->returning = NULL;
    if (o->awaited == MOMENT_NONE || !operator_may_inject(o))
        return;
    if (o->awaited == MOMENT_ERASING) {
        interrupt_erasure(o);
        return;
    }
    struct change_search s = search_change(o, o->awaited == MOMENT_REMOVED ? MOMENT_UNCOMMITTED : o->awaited);
    if (s.leader != NULL)
        interrupt_change(o, &s);
}
