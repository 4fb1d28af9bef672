#include "node/cluster/nodes/cores.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/replicas/reconciler.h"
#include "proto/util/units.h"
#include <inttypes.h>

/* Limits how often a surplus core visits all partitions, or repeats its request. */
static const uint64_t check_pause_ns = 200 * NS_PER_MS;

/* Returns this node's record if it is core 0, and the metadata has the number of cores that it wants. */
static const Flotilla__NodeRecord *registered_host(const struct cluster *c)
{
    const Flotilla__NodeRecord *host = metadata_host(cluster_metadata(c), cluster_self(c));
    return host != NULL && host->cores == cluster_self_node(c)->cores ? host : NULL;
}

bool cores_are_awaited(const struct cluster *c)
{
    return cluster_self_node(c)->cores > 1 &&
           (registered_host(c) == NULL || !metadata_host_is_complete(cluster_metadata(c), cluster_self(c)));
}

void cores_check(const struct cluster *c, struct problem_list *list)
{
    uint32_t count = metadata_core_count(cluster_metadata(c), cluster_self(c));
    if (registered_host(c) != NULL && count < cluster_self_node(c)->cores)
        problem_add(list, PROBLEM_CORES_LIMITED,
                    "the node uses %" PRIu32 " of its %" PRIu32 " cores, because a cluster has at most %d",
                    count, cluster_self_node(c)->cores, CLUSTER_NODES_MAX);
}

/* A restarted node replays old metadata, by which it must neither start nor stop a core. */
static void report_count(struct cluster *c)
{
    uint32_t count = metadata_core_count(cluster_metadata(c), cluster_self(c));
    if (count == own_cores_of(c)->reported || registered_host(c) == NULL || !cluster_metadata_current(c) ||
        !metadata_log_joined(cluster_metadata_log(c)))
        return;
    own_cores_of(c)->reported = count;
    if (cluster_options(c)->cores_changed != NULL)
        cluster_options(c)->cores_changed(cluster_options(c)->data, count);
}

/* ---- a surplus core ---- */

static void on_response(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)status, (void)response, (void)uncertain; /* The metadata shows whether to try again. */
    own_cores_of(data)->is_requesting = false;
}

static bool is_last_surplus_core(const struct cluster *c)
{
    const Flotilla__NodeRecord *host = metadata_host(cluster_metadata(c), host_of_node(cluster_self(c)));
    uint32_t core = core_of_node(cluster_self(c));
    return host != NULL && core >= host->cores &&
           core + 1 == metadata_core_count(cluster_metadata(c), host->id);
}

/* Only the core itself knows that it has erased its replicas, whose files would otherwise stay for good. */
static void request_removal(struct cluster *c)
{
    Flotilla__RemoveCore body = FLOTILLA__REMOVE_CORE__INIT;
    if (own_cores_of(c)->is_requesting || env_now_ns(cluster_env(c)) < own_cores_of(c)->not_before_ns ||
        !is_last_surplus_core(c) || !reconciler_of(c)->orphans_checked || reconciler_of(c)->replicas != NULL)
        return;
    own_cores_of(c)->not_before_ns = env_now_ns(cluster_env(c)) + check_pause_ns;
    if (!metadata_node_is_vacated(cluster_metadata(c), cluster_self(c)))
        return;
    body.node_id = cluster_self(c);
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(REMOVE_CORE, .remove_core = &body));
    own_cores_of(c)->is_requesting = true;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_response, c);
}

void cores_step(struct cluster *c)
{
    if (core_of_node(cluster_self(c)) == 0)
        report_count(c);
    else
        request_removal(c);
}
