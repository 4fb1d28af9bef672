/* Keeps this node's record in the metadata (addresses, ports, rack, software version) up to date. Also
 * decides when the metadata is complete enough to be shown to clients. */
#include "node/cluster/internal.h"
#include "node/cluster/metadata/node_listeners.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include <string.h>

static const uint64_t retry_pause_ns = 5000 * NS_PER_MS;
/* Maximum time to wait for a connected peer's first registration before this node starts serving clients. */
static const uint64_t first_registration_ns = 2000 * NS_PER_MS;

static bool publishes_listeners(const struct cluster *c)
{
    return !env_sabotaged(c->env, SABOTAGE_LISTENERS_UNPUBLISHED);
}

static bool is_registered(const struct cluster *c, const struct node_meta *self)
{
    const struct node_meta *node = metadata_node(c->metadata_log.metadata, self->id);
    return node != NULL && strcmp(node->peer_address, self->peer_address) == 0 &&
           strcmp(node->client_host, self->client_host) == 0 && strcmp(node->rack, self->rack) == 0 &&
           strcmp(node->software, self->software) == 0 && node->client_port == self->client_port &&
           node->kafka_port == self->kafka_port && node->http_port == self->http_port &&
           (!publishes_listeners(c) || node_listeners_equal(node, self)) && node->cores == self->cores &&
           node->replica_capacity == self->replica_capacity &&
           node->disks_encrypted == self->disks_encrypted &&
           node->feature_levels.min == self->feature_levels.min &&
           node->feature_levels.max == self->feature_levels.max &&
           memcmp(&node->secret_keys, &self->secret_keys, sizeof self->secret_keys) == 0 &&
           node->address_version == self->address_version;
}

static void on_response(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)uncertain;
    struct cluster *c = data;
    c->membership.is_registering = false;
    if (status == 0 && response->error == 0) {
        c->membership.version = response->version;
        return;
    }
    int error = status != 0 ? status : response->error;
    char reason[256];
    c->membership.not_before_ns = env_now_ns(c->env) + retry_pause_ns;
    if (error != ERR_SHUTTING_DOWN) {
        LOG(c->logger, LOG_WARN, "cannot register this node, will try again", "error=%s reason=%s",
            error_name(error),
            logger_quote(reason, sizeof reason, status == 0 ? response->message : error_text(error)));
    }
}

static bool has_own_address(const struct cluster *c)
{
    const struct node_meta *node = metadata_node(c->metadata_log.metadata, c->self.id);
    return node != NULL && strcmp(node->client_host, c->self.client_host) == 0 &&
           node->client_port == c->self.client_port && node->kafka_port == c->self.kafka_port;
}

/* Returns true if the peer connected recently and has not registered yet. This is normal in a new cluster,
 * where the nodes register one at a time. */
static bool awaits_registration(const struct cluster *c, const struct peer_state *peer)
{
    const struct node_meta *node = metadata_node(c->metadata_log.metadata, peer->id);
    return core_of_node(peer->id) == 0 && (node == NULL || node->client_port == 0) &&
           peer->up_since_ns != 0 && env_now_ns(c->env) - peer->up_since_ns < first_registration_ns;
}

void membership_check_loaded(struct cluster *c)
{
    if (c->membership.is_loaded || !cluster_metadata_current(c) || !has_own_address(c) ||
        !cluster_clock_trusted(c)) {
        return;
    }
    for (unsigned i = 0; i < c->peer_count; i++) {
        if (awaits_registration(c, &c->peers[i])) {
            return;
        }
    }
    c->membership.is_loaded = true;
    c->membership.first_new_group_id = metadata_next_group_id(c->metadata_log.metadata);
}

bool cluster_metadata_loaded(const struct cluster *c)
{
    return c->membership.is_loaded;
}

bool cluster_partition_is_new(const struct cluster *c, const struct partition_meta *partition)
{
    return c->membership.is_loaded && partition->raft_group_id >= c->membership.first_new_group_id;
}

/* Only the metadata adds a further core, so one without a record has been removed. */
static bool has_left(const struct cluster *c)
{
    const struct metadata *m = c->metadata_log.metadata;
    return core_of_node(c->self.id) != 0 ? metadata_node(m, c->self.id) == NULL
                                         : metadata_node_is_retired(m, c->self.id);
}

void membership_step(struct cluster *c)
{
    membership_check_loaded(c);
    /* The registration activates a joining node. Until its metadata replica has joined, the node would take
     * every replica that it receives for the contents of a lost disk. */
    if (c->options.joins && !metadata_log_joined(&c->metadata_log)) {
        return;
    }
    uint32_t listed = metadata_core_count(c->metadata_log.metadata, c->self.id);
    if (env_sabotaged(c->env, SABOTAGE_SURPLUS_CORE_KEPT) && listed > c->self.cores) {
        c->self.cores = listed;
    }
    if (c->membership.is_registering || has_left(c) || cluster_controller(c) == 0 ||
        is_registered(c, &c->self) || metadata_version(c->metadata_log.metadata) < c->membership.version ||
        env_now_ns(c->env) < c->membership.not_before_ns) {
        return;
    }
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    node.id = c->self.id;
    node.cores = c->self.cores > 1 ? c->self.cores : 0;
    node.peer_address = c->self.peer_address;
    node.client_host = c->self.client_host;
    node.client_port = c->self.client_port;
    node.kafka_port = c->self.kafka_port;
    node.http_port = c->self.http_port;
    node.rack = c->self.rack;
    node.disks_encrypted = c->self.disks_encrypted;
    node.software = c->self.software;
    node.replica_capacity = c->self.replica_capacity;
    node.secret_key_ids = c->self.secret_keys.items;
    node.n_secret_key_ids = c->self.secret_keys.count;
    struct listener_records listeners;
    if (publishes_listeners(c)) {
        node_listeners_encode(&c->self, &listeners, &node);
    }
    node.min_feature_level = c->self.feature_levels.min;
    node.max_feature_level = c->self.feature_levels.max;
    node.address_version = c->self.address_version;
    body.node = &node;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_REGISTER_NODE;
    request.register_node = &body;
    c->membership.is_registering = true;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_response, c);
}
