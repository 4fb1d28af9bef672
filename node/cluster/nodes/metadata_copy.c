/* Keeps the metadata of a node with a slow disk current while its replica of the metadata log waits for that
 * disk, for example to follow a new controller (guard G3). The node polls the controller's version, and
 * serves from a copy of the controller's metadata if the replica does not apply that version. The copy holds
 * only committed changes, and Raft never sees it (decision 11). */
#include "node/cluster/nodes/metadata_copy.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/peers/slow_disk.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    POLL_INTERVAL_MS = 100,
    CURRENT_FOR_MS = 1000,
    /* A copy costs both nodes time in proportion to its size, so a pause limits their rate to this. */
    COPY_BYTES_PER_MS = 4096,
};

/* A request for a copy. Its callback frees it. */
struct copy_request {
    struct rpc_request rpc;
    struct cluster *cluster; /* NULL after the cluster has stopped. */
};

static bool is_behind(const struct cluster *c)
{
    return metadata_version(cluster_metadata(c)) < metadata_copy_of(c)->version;
}

void metadata_copy_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct cluster *c = data;
    struct bytes packed;
    (void)request;
    if (cluster_phase(c) != CLUSTER_RUNNING || !cluster_metadata_log(c)->is_ready) {
        rpc_respond(call, ERR_NOT_LEADER, NULL);
        return;
    }
    bytes_init(&packed);
    metadata_snapshot(cluster_metadata(c), &packed);
    const struct slice payload = slice_copy(packed.data, packed.size);
    bytes_close(&packed);
    rpc_respond(call, 0, &(struct rpc_body){.payload = &payload, .payload_count = 1});
}

static void on_pause_over(struct env_timer *timer)
{
    cluster_wake(container_of(timer, struct metadata_copy, pause)->cluster);
}

static void pause_for(struct cluster *c, uint64_t ms)
{
    env_timer_start(cluster_env(c), &metadata_copy_of(c)->pause, ms * NS_PER_MS, on_pause_over);
    cluster_wake(c);
}

static void on_copy(struct rpc_request *rpc, int status, const struct rpc_received *response)
{
    struct copy_request *request = container_of(rpc, struct copy_request, rpc);
    struct cluster *c = request->cluster;
    free(request);
    if (c == NULL)
        return;
    metadata_copy_of(c)->request = NULL;
    if (status == 0)
        metadata_log_use_copy(cluster_metadata_log(c), response->payload.data, response->payload.size);
    pause_for(c, POLL_INTERVAL_MS + (status == 0 ? response->payload.size / COPY_BYTES_PER_MS : 0));
}

static void request_copy(struct cluster *c)
{
    struct copy_request *request = memory_zalloc(sizeof *request);
    request->cluster = c;
    if (rpc_request_send(cluster_options(c)->rpc, &request->rpc, cluster_controller(c),
                         RPC_REQUEST_METADATA_COPY, &(struct rpc_body){0}, ATTEMPT_TIMEOUT_MS,
                         on_copy) == 0) {
        metadata_copy_of(c)->request = request;
    } else {
        free(request);
        pause_for(c, POLL_INTERVAL_MS);
    }
}

static void on_version(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    (void)uncertain;
    metadata_copy_of(c)->is_polling = false;
    if (status == ERR_SHUTTING_DOWN || cluster_phase(c) != CLUSTER_RUNNING)
        return;
    metadata_copy_of(c)->has_version = status == 0 && response->error == 0;
    if (metadata_copy_of(c)->has_version)
        metadata_copy_of(c)->version = response->version;
    /* The pause gives the replica time to apply the version, unless it is known to be behind. */
    pause_for(c, metadata_copy_of(c)->has_version && is_behind(c) &&
                         metadata_log_is_behind(cluster_metadata_log(c))
                     ? 0
                     : POLL_INTERVAL_MS);
}

static void request_version(struct cluster *c)
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_READ_VERSION;
    request.read_version = true;
    metadata_copy_of(c)->is_polling = true;
    metadata_copy_of(c)->has_version = metadata_copy_of(c)->has_requested = false;
    metadata_copy_of(c)->polled_ns = env_now_ns(cluster_env(c));
    request_send(c, &request, ATTEMPT_TIMEOUT_MS, on_version, c);
}

void metadata_copy_step(struct cluster *c)
{
    struct metadata_copy *m = metadata_copy_of(c);
    uint32_t controller = cluster_controller(c);
    if (m->has_version && !is_behind(c))
        cluster_confirm_metadata(c, m->polled_ns + CURRENT_FOR_MS * NS_PER_MS);
    if (m->is_polling || m->request != NULL || env_timer_running(&m->pause))
        return;
    if (!slow_disk_of(c)->check.is_slow || controller == 0 || controller == cluster_self(c) ||
        !metadata_log_accepts_copy(cluster_metadata_log(c))) {
        m->has_version = false;
    } else if (m->has_version && is_behind(c) && !m->has_requested) {
        m->has_requested = true;
        request_copy(c);
    } else {
        request_version(c);
    }
}

void metadata_copy_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &metadata_copy_of(c)->pause);
    if (metadata_copy_of(c)->request != NULL)
        metadata_copy_of(c)->request->cluster = NULL;
    metadata_copy_of(c)->request = NULL;
}
