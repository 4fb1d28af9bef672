/* Implements the administration calls that drain, throttle and control nodes, and that upgrade the cluster.
 */
#include "client/api/client.h"
#include <stdio.h>

int flotilla_cluster_drain(struct flotilla_client *client, uint32_t node_id, int drain, int timeout_ms,
                           uint32_t *still_leads, char *error, size_t error_size)
{
    Flotilla__DrainNodeRequest m = FLOTILLA__DRAIN_NODE_REQUEST__INIT;
    Flotilla__DrainNodeResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_DRAIN_NODE, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct arena arena;

    m.node_id = node_id;
    m.drain = drain != 0;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    arena_init(&arena, 1024 * 1024);
    int rc = client_request_run(client, &request, &arena, &flotilla__drain_node_response__descriptor,
                                &response, NULL, error, error_size);
    if (rc == 0 && still_leads != NULL)
        *still_leads = response->still_leads;
    arena_close(&arena);
    return rc;
}

int flotilla_cluster_upgrade(struct flotilla_client *client, int dry_run, int timeout_ms,
                             uint32_t *previous_level, uint32_t *level, char *error, size_t error_size)
{
    Flotilla__UpgradeClusterRequest m = FLOTILLA__UPGRADE_CLUSTER_REQUEST__INIT;
    Flotilla__UpgradeClusterResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_UPGRADE_CLUSTER, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct arena arena;
    char cause[CORE_MESSAGE_SIZE] = "";
    bool maybe_applied = false;

    m.dry_run = dry_run != 0;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    arena_init(&arena, 1024 * 1024);
    int rc = client_request_run(client, &request, &arena, &flotilla__upgrade_cluster_response__descriptor,
                                &response, &maybe_applied, cause, sizeof(cause));
    if (rc == 0 && previous_level != NULL)
        *previous_level = response->previous_feature_level;
    if (rc == 0 && level != NULL)
        *level = response->feature_level;
    arena_close(&arena);
    if (rc == 0)
        return 0;
    /* The last attempt may have been rejected without an effect although an earlier one made nodes prepare.
     */
    if (maybe_applied && !dry_run && strstr(cause, "rollback") == NULL)
        return client_error(error, error_size, ERR_TIMED_OUT,
                            "the upgrade may have begun, so assume that rollback is no longer possible; run "
                            "the upgrade again (%s)",
                            cause);
    return client_error(error, error_size, rc, "%s", cause);
}

int flotilla_node_throttle(struct flotilla_client *client, uint32_t node_id, uint64_t *min, uint64_t *max,
                           uint64_t *rate, int timeout_ms, char *error, size_t error_size)
{
    Flotilla__ThrottleRequest m = FLOTILLA__THROTTLE_REQUEST__INIT;
    Flotilla__ThrottleResponse *response = NULL;
    struct client_request request = {
        .call = {.target = CORE_NODE,
                 .node_id = node_id,
                 .type = FRAME_THROTTLE,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct arena arena;

    m.min = *min;
    m.max = *max;
    arena_init(&arena, 1024 * 1024);
    int rc = client_request_run(client, &request, &arena, &flotilla__throttle_response__descriptor, &response,
                                NULL, error, error_size);
    if (rc == 0) {
        *min = response->min;
        *max = response->max;
        if (rate != NULL)
            *rate = response->rate;
    }
    arena_close(&arena);
    return rc;
}

int flotilla_node_control(struct flotilla_client *client, uint32_t node_id, const char *log_level,
                          const uint32_t *blocked, size_t blocked_count, int timeout_ms, char *error,
                          size_t error_size)
{
    Flotilla__NodeControlRequest m = FLOTILLA__NODE_CONTROL_REQUEST__INIT;
    struct client_request request = {
        .call = {.target = CORE_NODE,
                 .node_id = node_id,
                 .type = FRAME_NODE_CONTROL,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    if (log_level != NULL)
        m.log_level = (char *)log_level;
    m.set_blocked_peers = blocked != NULL;
    m.blocked_peers = (uint32_t *)(uintptr_t)blocked;
    m.n_blocked_peers = blocked != NULL ? blocked_count : 0;
    return client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
}
