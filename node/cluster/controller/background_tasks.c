/* What the controller does without being asked: nodes of the static list into the tables, so that they appear
 * before they have come up for the first time, the feature level of a new cluster, and the topic for
 * committed offsets. */
#include "node/cluster/controller/controller_request.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

enum { OFFSETS_REPLICAS = 3 };
/* How long a new cluster waits for all its nodes before it places __consumer_offsets over those that are
 * there. */
static const uint64_t gather_ns = 5000 * NS_PER_MS;

struct duty {
    struct group0_proposal proposal;
    struct cluster *cluster;
    bool *under_way;
};

static void on_done(struct group0_proposal *p, int status)
{
    struct duty *duty = p->data;
    struct cluster *c = duty->cluster;
    *duty->under_way = false;
    if (status == 0 && p->result != 0) {
        LOG(c->logger, LOG_WARN, "a command of the controller's own was refused", "error=%s",
            error_name(p->result));
    }
    free(duty);
    cluster_wake(c);
}

static void propose(struct cluster *c, const Flotilla__MetadataCommand *command, bool *under_way)
{
    struct duty *duty = memory_zalloc(sizeof *duty);
    duty->cluster = c;
    duty->under_way = under_way;
    duty->proposal.data = duty;
    if (group0_propose(&c->group0, &duty->proposal, command, on_done) == 0) {
        *under_way = true;
    } else {
        free(duty);
    }
}

static void register_peer(struct cluster *c, const struct peer_state *peer)
{
    char address[ADDRESS_TEXT_SIZE];
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    address_format(peer->host, peer->port, address);
    node.id = peer->id;
    node.peer_address = address;
    body.node = &node;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_REGISTER_NODE;
    command.register_node = &body;
    propose(c, &command, &c->controller.is_registering);
}

static const struct peer_state *first_unknown(const struct cluster *c)
{
    for (unsigned i = 0; i < c->peer_count; i++) {
        if (metadata_node(c->group0.metadata, c->peers[i].id) == NULL) {
            return &c->peers[i];
        }
    }
    return NULL;
}

bool controller_knows_all_nodes(const struct cluster *c)
{
    return first_unknown(c) == NULL;
}

/* One at a time. */
static void register_peers(struct cluster *c)
{
    const struct peer_state *peer = first_unknown(c);
    if (peer != NULL && !c->controller.is_registering) {
        register_peer(c, peer);
    }
}

/* Being reachable is not enough: a node that has stored nothing counts as wiped after a crash of the first
 * controller, and a partition with a majority of such replicas would wait for the operator. */
static bool all_in_sync(const struct cluster *c)
{
    for (unsigned i = 0; i < c->peer_count; i++) {
        if (!raft_group_replica_in_sync(c->group0.group, c->peers[i].id)) {
            return false;
        }
    }
    return true;
}

static void on_first_upgrade_done(struct cluster_op *op)
{
    struct cluster *c = container_of(op, struct cluster, controller.first_upgrade);
    c->controller.is_upgrading = false;
    cluster_wake(c);
}

/* A new cluster begins at level 1, because one of its nodes may run an older binary, and is upgraded before
 * it gets its offsets topic. So that topic marks a cluster that only the operator may upgrade. Returns true
 * while the topic must wait. */
static bool upgrade_new_cluster(struct cluster *c)
{
    struct controller *controller = &c->controller;
    uint64_t waited_ns = env_now_ns(c->env) - controller->since_ns;
    if (!controller->is_upgrading && waited_ns < gather_ns &&
        cluster_available_feature_level(c) > metadata_feature_level(c->group0.metadata)) {
        controller->is_upgrading = true;
        cluster_upgrade(c, &controller->first_upgrade, gather_ns / NS_PER_MS, on_first_upgrade_done);
    }
    return controller->is_upgrading;
}

static void create_offsets_topic(struct cluster *c)
{
    struct controller *controller = &c->controller;
    if (controller->is_creating_offsets || controller->is_placing ||
        metadata_topic(c->group0.metadata, OFFSETS_TOPIC) != NULL || upgrade_new_cluster(c)) {
        return;
    }
    if (!all_in_sync(c) && env_now_ns(c->env) - controller->since_ns < gather_ns) {
        return;
    }
    struct plan plan = {0};
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    if (plan_internal_topic(c, OFFSETS_TOPIC, c->options.offsets_partitions, OFFSETS_REPLICAS, &plan,
                            &command) == 0) {
        propose(c, &command, &controller->is_creating_offsets);
    }
    plan_free(&plan);
}

void controller_step(struct cluster *c)
{
    struct controller *controller = &c->controller;
    if (!c->group0.is_ready) {
        controller->since_ns = 0;
        controller_close(c); /* who still waits asks the next one */
        return;
    }
    if (controller->since_ns == 0) {
        controller->since_ns = env_now_ns(c->env);
    }
    register_peers(c);
    if (controller_knows_all_nodes(c)) {
        create_offsets_topic(c);
        controller_place_next(c);
    }
}
