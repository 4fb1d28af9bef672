/* Keeps this node's record in the metadata (addresses, ports, rack, software version) up to date. Also
 * decides when the metadata is complete enough to be shown to clients. */
#include "node/cluster/membership.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/peers/peers.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/units.h"

static const uint64_t retry_pause_ns = 5000 * NS_PER_MS;
/* Maximum time to wait for a connected peer's first registration before this node starts serving clients. */
static const uint64_t first_registration_ns = 2000 * NS_PER_MS;

static Flotilla__NodeRecord own_record(const struct cluster *c)
{
    Flotilla__NodeRecord record = *cluster_self_node(c);
    if (env_sabotaged(cluster_env(c), SABOTAGE_LISTENERS_UNPUBLISHED) && record.n_listeners > 2) {
        record.n_listeners = 2;
    }
    return record;
}

static bool is_registered(const struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    const Flotilla__NodeRecord *node = metadata_node(m, cluster_self(c));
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
    membership_of(c)->is_registering = false;
    if (status == 0 && response->error == 0) {
        membership_of(c)->version = response->version;
        return;
    }
    int error = status != 0 ? status : response->error;
    char reason[256];
    membership_of(c)->not_before_ns = env_now_ns(cluster_env(c)) + retry_pause_ns;
    if (error != ERR_SHUTTING_DOWN) {
        LOG(cluster_logger(c), LOG_WARN, "cannot register this node, will try again", "error=%s reason=%s",
            error_name(error),
            logger_quote(reason, sizeof reason, status == 0 ? response->message : error_text(error)));
    }
}

static bool has_own_address(const struct cluster *c)
{
    const Flotilla__NodeRecord *node = metadata_node(cluster_metadata(c), cluster_self(c));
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
    const Flotilla__NodeRecord *node = metadata_node(cluster_metadata(c), peer->id);
    return core_of_node(peer->id) == 0 && (node == NULL || !node_has_registered(node)) &&
           peer->up_since_ns != 0 && env_now_ns(cluster_env(c)) - peer->up_since_ns < first_registration_ns;
}

void membership_check_loaded(struct cluster *c)
{
    if (cluster_metadata_loaded(c) || !cluster_metadata_current(c) || !has_own_address(c) ||
        !cluster_clock_trusted(c)) {
        return;
    }
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        if (awaits_registration(c, &peers_of(c)->entries[i])) {
            return;
        }
    }
    cluster_set_metadata_loaded(c);
}

/* Only the metadata adds a further core, so one without a record has been removed. */
static bool has_left(const struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    return core_of_node(cluster_self(c)) != 0 ? metadata_node(m, cluster_self(c)) == NULL
                                              : metadata_node_is_retired(m, cluster_self(c));
}

void membership_step(struct cluster *c)
{
    membership_check_loaded(c);
    /* The registration activates a joining node. Until its metadata replica has joined, the node would take
     * every replica that it receives for the contents of a lost disk. */
    if (cluster_options(c)->joins && !metadata_log_joined(cluster_metadata_log(c))) {
        return;
    }
    uint32_t listed = metadata_core_count(cluster_metadata(c), cluster_self(c));
    if (env_sabotaged(cluster_env(c), SABOTAGE_SURPLUS_CORE_KEPT) && listed > cluster_self_node(c)->cores) {
        cluster_edit_self_node(c)->cores = listed;
    }
    if (membership_of(c)->is_registering || has_left(c) || cluster_controller(c) == 0 || is_registered(c) ||
        metadata_version(cluster_metadata(c)) < membership_of(c)->version ||
        env_now_ns(cluster_env(c)) < membership_of(c)->not_before_ns) {
        return;
    }
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__RegisterNode body = FLOTILLA__REGISTER_NODE__INIT;
    Flotilla__NodeRecord node = own_record(c);
    body.node = &node;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_REGISTER_NODE;
    request.register_node = &body;
    membership_of(c)->is_registering = true;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_response, c);
}
