/* Tasks that the controller runs without a request. It adds the founders to the metadata, so that they
 * are listed even before their first start. In a new cluster, it also raises the feature level and creates
 * __consumer_offsets. */
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/upgrade/feature_levels.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

/* Time that a new cluster waits for all of its nodes before it continues without them. */
static const uint64_t bootstrap_wait_ns = 5000 * NS_PER_MS;

struct task {
    struct metadata_log_proposal proposal;
    struct cluster *cluster;
    bool *in_flight;
};

static void on_done(struct metadata_log_proposal *p, int status)
{
    struct task *task = p->data;
    struct cluster *c = task->cluster;
    *task->in_flight = false;
    if (status == 0 && p->result != 0) {
        LOG(cluster_logger(c), LOG_WARN, "a background command of the controller was rejected", "error=%s",
            error_name(p->result));
    }
    free(task);
    cluster_wake(c);
}

void controller_propose_task(struct cluster *c, const Flotilla__MetadataCommand *command, bool *in_flight)
{
    struct task *task = memory_zalloc(sizeof *task);
    task->cluster = c;
    task->in_flight = in_flight;
    task->proposal.data = task;
    if (metadata_log_propose(cluster_metadata_log(c), &task->proposal, METADATA_ENTRY(command), on_done) ==
        0) {
        *in_flight = true;
    } else {
        free(task);
    }
}

static void register_peer(struct cluster *c, const struct peer_state *peer)
{
    char address[ADDRESS_TEXT_SIZE];
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    address_format(peer->host, peer->port, address);
    node.id = peer->id;
    node.peer_address = address;
    body.node = &node;
    controller_propose_task(c, METADATA_COMMAND(REGISTER_NODE, .register_node = &body),
                            &controller_state_of(c)->is_registering);
}

static const struct peer_state *first_unknown(const struct cluster *c)
{
    for (unsigned i = 0, hosts = peers_host_count(c); i < hosts; i++) {
        if (peers_is_unregistered_founder(c, peers_of(c)->entries[i].id)) {
            return &peers_of(c)->entries[i];
        }
    }
    return NULL;
}

bool controller_knows_all_nodes(const struct cluster *c)
{
    return first_unknown(c) == NULL;
}

/* Registers the founders that are missing from the metadata, one at a time. */
static void register_peers(struct cluster *c)
{
    const struct peer_state *peer = first_unknown(c);
    if (peer != NULL && !controller_state_of(c)->is_registering) {
        register_peer(c, peer);
    }
}

bool controller_all_in_sync(const struct cluster *c)
{
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        if (!raft_group_replica_in_sync(cluster_metadata_log(c)->group, peers_of(c)->entries[i].id)) {
            return false;
        }
    }
    return true;
}

/* A founder's rack and cores are unknown until it has registered itself, which also publishes its version. */
static bool knows_layout(const struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    for (unsigned i = 0; i < peers_host_count(c) &&
                         (cluster_self_node(c)->rack[0] != '\0' || cluster_self_node(c)->cores > 1);
         i++) {
        const Flotilla__NodeRecord *node = metadata_node(m, peers_of(c)->entries[i].id);
        if (node == NULL || (node->rack[0] == '\0' && node->software[0] == '\0') ||
            (node->cores > 1 && !metadata_host_is_complete(m, node->id))) {
            return false;
        }
    }
    return true;
}

static bool may_wait_for_founders(const struct cluster *c)
{
    return env_now_ns(cluster_env(c)) - controller_state_of(c)->since_ns < bootstrap_wait_ns;
}

/* Returns the highest level that no node is known to lack. `*is_certain` is false if a node is unreachable.
 */
static uint32_t founding_level(const struct cluster *c, bool *is_certain)
{
    uint32_t level = cluster_self_node(c)->max_feature_level;
    *is_certain = true;
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        uint32_t id = peers_of(c)->entries[i].id;
        uint32_t running = cluster_node_max_feature_level(c, id);
        const Flotilla__NodeRecord *node = metadata_node(cluster_metadata(c), id);
        *is_certain = *is_certain && running != 0;
        if (running != 0 && running < level) {
            level = running;
        }
        if (node != NULL && node->max_feature_level != 0 && node->max_feature_level < level) {
            level = node->max_feature_level;
        }
    }
    return level;
}

/* Raises the level of a new cluster, and returns true once it has the level of its founders. Such a cluster
 * has no version to return to, so its nodes need not prepare first (upgrade.h), and a late founder cannot
 * keep it at a level that lacks the current guarantees. That founder is rejected if its version is older. */
static bool reach_founding_level(struct cluster *c)
{
    bool is_certain;
    Flotilla__RaiseFeatureLevel body = FLOTILLA__RAISE_FEATURE_LEVEL__INIT;
    body.level = founding_level(c, &is_certain);
    if (body.level <= metadata_feature_level(cluster_metadata(c))) {
        return true;
    }
    if ((is_certain || !may_wait_for_founders(c)) && !controller_state_of(c)->is_raising_level) {
        controller_propose_task(c, METADATA_COMMAND(RAISE_FEATURE_LEVEL, .raise_feature_level = &body),
                                &controller_state_of(c)->is_raising_level);
    }
    return false;
}

static void create_offsets_topic(struct cluster *c)
{
    struct controller *controller = controller_state_of(c);
    if (controller->is_creating_offsets || controller->is_placing) {
        return;
    }
    /* Being reachable is not enough: if the first controller crashes, a node that has stored nothing is
     * treated as wiped, and a partition with a majority of wiped replicas needs manual recovery. */
    if (!(controller_all_in_sync(c) && knows_layout(c)) && may_wait_for_founders(c)) {
        return;
    }
    struct plan plan = {0};
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    if (plan_internal_topic(c, OFFSETS_TOPIC, cluster_options(c)->offsets_partitions, &plan, &command) == 0) {
        /* A forced recovery can lose the topic, and the other nodes still expect the same founding id. */
        if (peers_of(c)->founding_id != 0) {
            store_be64(plan.topic_id, peers_of(c)->founding_id);
        }
        controller_propose_task(c, &command, &controller->is_creating_offsets);
    }
    plan_free(&plan);
}

void controller_step(struct cluster *c)
{
    struct controller *controller = controller_state_of(c);
    if (!cluster_metadata_log(c)->is_ready) {
        controller->since_ns = 0;
        controller_close(c); /* The senders of queued requests retry on the next controller. */
        return;
    }
    if (controller->since_ns == 0) {
        controller->since_ns = env_now_ns(cluster_env(c));
    }
    /* No node is ready without the topic, so a ready cluster has its level. */
    bool needs_topic = metadata_topic(cluster_metadata(c), OFFSETS_TOPIC) == NULL && reach_founding_level(c);
    register_peers(c);
    admit_step(c);
    if (controller_knows_all_nodes(c)) {
        if (needs_topic) {
            create_offsets_topic(c);
        }
        controller_place_next(c);
    }
}
