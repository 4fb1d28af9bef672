/* Implements flotilla_cluster_status, which collects the status reports of all nodes. */
#include "client/api/admin/call.h"
#include "proto/cluster_health.h"

enum {
    /* Shorter timeout for a node that the first report lists as unreachable. Such a node is probably down. It
     * is still queried, because the node that sent the report may be the isolated one. */
    SUSPECT_TIMEOUT_MS = 200,
    /* How long to retry while the responding node has just started and has not loaded the metadata. */
    STARTING_MS = 1000,
    STARTING_RETRY_MS = 20,
};

/* Sends the request to the target in `call`. */
static int status_request(struct flotilla_client *client, struct core_call_options call, void *result,
                          Flotilla__ClusterStatusResponse **response, char *error, size_t error_size)
{
    Flotilla__ClusterStatusRequest m = FLOTILLA__CLUSTER_STATUS_REQUEST__INIT;
    struct client_request request = {.call = call, .message = &m.base};

    request.call.type = FRAME_CLUSTER_STATUS;
    return client_request_run(client, &request, client_result_arena(result),
                              &flotilla__cluster_status_response__descriptor, response, NULL, error,
                              error_size);
}

static int query_any_node(struct flotilla_client *client, uint64_t deadline_ns, void *result,
                          Flotilla__ClusterStatusResponse **response, char *error, size_t error_size)
{
    uint64_t now = client_now_ns(), until = now + client_timeout_ns(STARTING_MS);

    for (;;) {
        struct core_call_options call = {.target = CORE_ANY, .timeout_ns = deadline_ns - now};
        int rc = status_request(client, call, result, response, error, error_size);
        now = client_now_ns();
        if (rc != 0 || !(*response)->metadata_missing || now >= until || now >= deadline_ns)
            return rc;
        nanosleep(&(struct timespec){.tv_nsec = STARTING_RETRY_MS * 1000000}, NULL);
    }
}

/* Returns a new description. The reports are allocated from `scratch`. */
static json_t *query_other_nodes(struct flotilla_client *client, void *scratch,
                                 const Flotilla__ClusterStatusResponse *first, uint64_t deadline_ns)
{
    struct health_report *reports = client_result_alloc(scratch, (first->n_nodes + 1) * sizeof(*reports));
    size_t count = 0;
    reports[count++] = (struct health_report){first->answered_by, .status = first};
    for (size_t i = 0; i < first->n_nodes; i++) {
        const Flotilla__NodeInfo *node = first->nodes[i]->node;
        Flotilla__ClusterStatusResponse *m = NULL;
        uint64_t now = client_now_ns();
        if (node == NULL || node->id == first->answered_by || now >= deadline_ns)
            continue;
        uint64_t limit = client_timeout_ns(node->alive ? HEALTH_REPORT_TIMEOUT_MS : SUSPECT_TIMEOUT_MS);
        if (deadline_ns - now < limit)
            limit = deadline_ns - now;

        int rejection = 0;
        struct core_call_options call = {
            .target = CORE_NODE, .node_id = node->id, .timeout_ns = limit, .rejection = &rejection};
        struct health_report *r = &reports[count++];
        r->node_id = node->id;
        if (status_request(client, call, scratch, &m, r->failure, sizeof(r->failure)) == 0)
            r->status = m;
        r->has_tls_failed = rejection == ERR_TLS;
    }
    return cluster_health_describe(reports, count, false);
}

int flotilla_cluster_status(struct flotilla_client *client, int timeout_ms, const char **result, char *error,
                            size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    void *scratch = client_result_create(1);
    Flotilla__ClusterStatusResponse *first = NULL;
    int rc = scratch != NULL ? query_any_node(client, deadline_ns, scratch, &first, error, error_size)
                             : client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    json_t *description = rc == 0 ? query_other_nodes(client, scratch, first, deadline_ns) : NULL;
    flotilla_result_free(scratch);
    return client_store_json(rc, description, result, error, error_size);
}
