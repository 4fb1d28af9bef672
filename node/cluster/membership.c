/* Keeps this node's record in the metadata (addresses, ports, rack, software version) up to date. Also
 * decides when the metadata is complete enough to be shown to clients. */
#include "node/cluster/internal.h"
#include "node/cluster/metadata/record.h"
#include "node/env/sabotage.h"
#include "proto/error.h"

static const uint64_t retry_pause_ns = 5000 * NS_PER_MS;
/* Maximum time to wait for a connected peer's first registration before this node starts serving clients. */
static const uint64_t first_registration_ns = 2000 * NS_PER_MS;

static Flotilla__NodeRecord own_record(const struct cluster *c)
{
    Flotilla__NodeRecord record = c->self;
    if (env_sabotaged(c->env, SABOTAGE_LISTENERS_UNPUBLISHED) && record.n_listeners > 2) {
        record.n_listeners = 2;
    }
    return record;
}

static bool is_registered(const struct cluster *c)
{
    const struct metadata *m = c->metadata_log.metadata;
    const Flotilla__NodeRecord *node = metadata_node(m, c->self.id);
    if (node == NULL) {
        return false;
    }
    const Flotilla__NodeRecord own = own_record(c), wanted = node_after_registration(node, &own);
    return definition_equals(&node->base, &wanted.base);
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
    const Flotilla__NodeRecord *node = metadata_node(c->metadata_log.metadata, c->self.id);
    const Flotilla__NodeRecord own = own_record(c);
    for (size_t i = 0; node != NULL && i < own.n_listeners; i++) {
        if (own.listeners[i]->redirects &&
            !node_advertises(node, own.listeners[i]->host, own.listeners[i]->port)) {
            return false;
        }
    }
    return node != NULL;
}

/* Returns true if the peer connected recently and has not registered yet. This is normal in a new cluster,
 * where the nodes register one at a time. */
static bool awaits_registration(const struct cluster *c, const struct peer_state *peer)
{
    const Flotilla__NodeRecord *node = metadata_node(c->metadata_log.metadata, peer->id);
    return core_of_node(peer->id) == 0 && (node == NULL || !node_has_registered(node)) &&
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
    if (c->membership.is_registering || has_left(c) || cluster_controller(c) == 0 || is_registered(c) ||
        metadata_version(c->metadata_log.metadata) < c->membership.version ||
        env_now_ns(c->env) < c->membership.not_before_ns) {
        return;
    }
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__NodeRecord node = own_record(c);
    body.node = &node;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_REGISTER_NODE;
    request.register_node = &body;
    c->membership.is_registering = true;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_response, c);
}
