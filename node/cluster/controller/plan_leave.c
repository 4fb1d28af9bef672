/* The controller's checks of the requests that remove a node (nodes/leave.h). */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/nodes/voter_plan.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

/* ---- the cluster that would remain ---- */

struct remainder {
    const struct cluster *cluster;
    uint32_t without; /* The host that is asked to leave. */
    uint32_t nodes;   /* The other active hosts. */
    uint32_t nodes_up;
    uint32_t first_down;
    uint64_t capacity; /* The replicas that they can hold together. */
    uint64_t replicas; /* The replicas that they would have to hold. */
    /* A topic with more replicas than `nodes`, and one that also requires more of them to be in sync. */
    const struct topic_meta *too_wide, *too_strict;
    uint32_t too_wide_factor;
};

/* A host holds at most one replica of each partition. */
static uint64_t host_capacity(const struct metadata *m, const Flotilla__NodeRecord *host)
{
    uint64_t most = metadata_partition_count(m), sum = 0;
    for (uint32_t core = 0; core < host->cores; core++) {
        const Flotilla__NodeRecord *node = metadata_node(m, node_id_of(host->id, core));
        if (node != NULL && node->state == NODE_ACTIVE)
            sum += node->replica_capacity != 0 ? node->replica_capacity : most;
    }
    return sum < most ? sum : most;
}

static void add_host(void *data, const Flotilla__NodeRecord *node)
{
    struct remainder *rest = data;
    if (node->id == rest->without || node->state != NODE_ACTIVE)
        return;
    rest->nodes++;
    if (cluster_node_alive(rest->cluster, node->id))
        rest->nodes_up++;
    else if (rest->first_down == 0)
        rest->first_down = node->id;
    rest->capacity += host_capacity(cluster_metadata(rest->cluster), node);
}

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct remainder *rest = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t factor = partition_target(&topic->partitions[i]).count;
        rest->replicas += factor < rest->nodes ? factor : rest->nodes;
        if (factor <= rest->nodes)
            continue;
        /* Operators know their own topics better than the internal ones. */
        if (rest->too_wide == NULL || rest->too_wide->internal) {
            rest->too_wide = topic;
            rest->too_wide_factor = factor;
        }
        if (topic->config.min_insync_replicas > rest->nodes && !topic->internal && topic->queue_id == 0)
            rest->too_strict = topic;
    }
}

/* Returns 0 if the other nodes can do without this one. Otherwise rejects the request. */
static int check_remainder(struct controller_request *r, uint32_t node_id, bool may_shrink)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    struct remainder rest = {.cluster = r->cluster, .without = node_id};
    char label[TOPIC_LABEL_SIZE];
    metadata_each_host(m, add_host, &rest);
    metadata_each_stored_topic(m, add_topic, &rest);
    if (rest.nodes == 0)
        return controller_reject(r, ERR_UNSAFE, "node %" PRIu32 " is the last active node: add a node first",
                                 node_id);
    if (rest.too_wide != NULL && !may_shrink)
        return controller_reject(
            r, ERR_UNSAFE,
            "%s has %" PRIu32 " replicas, but only %" PRIu32
            " node%s would remain: add a node first, or lower all such replication factors with --shrink",
            topic_label(m, rest.too_wide, label), rest.too_wide_factor, rest.nodes,
            rest.nodes == 1 ? "" : "s");
    if (rest.too_strict != NULL)
        return controller_reject(
            r, ERR_UNSAFE,
            "%s has min.insync.replicas=%" PRIu32 ", but only %" PRIu32
            " node%s would remain: add a node first, or lower the setting with flotilla topic alter",
            topic_label(m, rest.too_strict, label), rest.too_strict->config.min_insync_replicas, rest.nodes,
            rest.nodes == 1 ? "" : "s");
    if (rest.replicas > rest.capacity)
        return controller_reject(r, ERR_UNSAFE,
                                 "the remaining nodes can hold %" PRIu64 " of the cluster's %" PRIu64
                                 " replicas: add a node first, delete topics, or raise max-replicas",
                                 rest.capacity, rest.replicas);
    if (2 * rest.nodes_up <= (rest.nodes < 3 ? rest.nodes : voter_plan_wanted(rest.nodes)))
        return controller_reject(r, ERR_UNSAFE,
                                 "the remaining nodes would have no majority, because node %" PRIu32
                                 " is down: start it first, or remove it with flotilla cluster remove --dead",
                                 rest.first_down);
    return 0;
}

/* ---- serving ---- */

/* Returns the node's record, or NULL if it is retired. Rejects the request if the id is unknown. */
static const Flotilla__NodeRecord *find_node(struct controller_request *r, uint32_t node_id)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    const Flotilla__NodeRecord *node = metadata_host(m, node_id);
    if (node == NULL && !metadata_node_is_retired(m, node_id))
        (void)controller_reject(r, ERR_NOT_FOUND, "there is no node %" PRIu32, node_id);
    return node;
}

/* Returns true if the node's state must change. Otherwise the request is rejected or has no effect. */
static bool check_decommission(struct controller_request *r, const Flotilla__DecommissionPlan *plan,
                               const Flotilla__NodeRecord *node)
{
    if (node == NULL) {
        if (plan->cancel && r->reply.error == 0)
            (void)controller_reject(
                r, ERR_NODE_RETIRED,
                "node %" PRIu32 " has already left, and its id is never used again; see docs/how-to/nodes.md",
                plan->node_id);
        return false;
    }
    if (plan->cancel)
        return node->state == NODE_LEAVING;
    /* A cancellation would make the node active before it has caught up. */
    if (node->state == NODE_JOINING) {
        (void)controller_reject(r, ERR_CONFLICT,
                                "node %" PRIu32
                                " is still joining: wait, or stop it and run flotilla cluster remove %" PRIu32
                                " --dead",
                                node->id, node->id);
        return false;
    }
    if (node->state == NODE_LEAVING && (node->may_shrink || !plan->shrink))
        return false;
    return check_remainder(r, node->id, plan->shrink) == 0;
}

bool leave_serve_decommission(struct controller_request *r)
{
    const Flotilla__DecommissionPlan *plan = r->request->decommission;
    const Flotilla__NodeRecord *node = find_node(r, plan->node_id);
    if (!check_decommission(r, plan, node)) {
        controller_respond(r);
        return false;
    }
    Flotilla__SetNodeState body = FLOTILLA__SET_NODE_STATE__INIT;
    body.node_id = node->id;
    body.expected_state = node->state;
    body.state = plan->cancel ? NODE_ACTIVE : NODE_LEAVING;
    body.may_shrink = plan->shrink;
    (void)snprintf(r->summary, sizeof r->summary, "change=%s node_id=%" PRIu32,
                   plan->cancel ? "cancel_decommission" : "decommission", node->id);
    return controller_propose(r, METADATA_COMMAND(SET_NODE_STATE, .set_node_state = &body));
}

void leave_serve_remove_dead(struct controller_request *r)
{
    uint32_t id = r->request->remove_dead_node;
    const Flotilla__NodeRecord *node = find_node(r, id);
    if (node != NULL && cluster_host_alive(r->cluster, id))
        (void)controller_reject(r, ERR_UNSAFE,
                                "node %" PRIu32 " is up: use flotilla cluster decommission %" PRIu32
                                ", which moves its replicas first",
                                id, id);
    if (node == NULL || r->reply.error != 0) {
        controller_respond(r);
        return;
    }
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    body.n_node_ids = 1;
    body.node_ids = &id;
    (void)snprintf(r->summary, sizeof r->summary, "change=remove_dead_node node_id=%" PRIu32, id);
    (void)controller_propose(r, METADATA_COMMAND(RETIRE_NODES, .retire_nodes = &body));
}
