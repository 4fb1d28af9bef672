/* Validates and applies run-time changes to the background I/O limits. */
#include "node/base/logger.h"
#include "node/config/config.h"
#include "node/service/admin/background_io.h"
#include "node/service/service.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "node/storage/throttle.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static bool is_in_range(uint64_t limit)
{
    return limit == 0 || (limit >= CONFIG_THROTTLE_LOWEST && limit <= CONFIG_THROTTLE_HIGHEST);
}

static void audit_limits(const struct session *session, const struct throttle_limits *limits)
{
    char node[16], detail[64];
    snprintf(node, sizeof(node), "%" PRIu32, host_of_node(session->service->config->node_id));
    snprintf(detail, sizeof(detail), "min=%" PRIu64 " max=%" PRIu64, limits->min, limits->max);
    access_change_end(access_change_begin(session, "throttle-node", "node", node, detail), 0);
}

static int check(const struct session *session, uint64_t min, uint64_t max, struct error *error)
{
    int denial =
        authorize(session, min != 0 || max != 0 ? ACL_OPERATE : ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return error_set(error, denial, "%s", error_text(denial));
    if (!is_in_range(min) || !is_in_range(max))
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "a throttle limit must be between 1MiB and 64GiB per second");
    if (min > (max != 0 ? max : session->service->throttle->limits.max))
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the minimum exceeds the maximum; raise the maximum as well");
    return 0;
}

void background_io_apply(struct service *s, const Flotilla__Monitor__SiblingRequest *request,
                         Flotilla__Monitor__SiblingResponse *response)
{
    struct throttle *t = s->throttle;
    uint64_t min = request->throttle_min, max = request->throttle_max;
    if (min != 0 || max != 0)
        throttle_set_limits(
            t, (struct throttle_limits){min != 0 ? min : t->configured_min, max != 0 ? max : t->limits.max});
    response->throttle_rate = throttle_rate(t);
}

ASYNC_DEFINE_DELIVER(deliver, struct background_io_req)

/* Each core has the host's limits, and uses its share of its rate. The host's rate is therefore the mean. */
static void on_cores_throttled(void *data, const struct sibling_result *results, size_t count)
{
    struct background_io_req *req = data;
    struct error error;
    int status = siblings_check(results, count, &error);
    if (status != 0)
        async_explain_with(&req->async, &error);
    for (size_t i = 0; status == 0 && i < count; i++)
        req->state.rate += results[i].response->throttle_rate;
    req->state.rate /= count + 1;
    async_complete_soon(&req->async, status);
}

static void throttle_cores(const struct session *session, struct background_io_req *req, uint64_t min,
                           uint64_t max)
{
    Flotilla__Monitor__SiblingRequest request = FLOTILLA__MONITOR__SIBLING_REQUEST__INIT;
    Flotilla__Monitor__SiblingResponse own = FLOTILLA__MONITOR__SIBLING_RESPONSE__INIT;
    struct service *s = session->service;
    const struct throttle_limits *limits = &s->throttle->limits;
    request.kind = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__THROTTLE;
    request.throttle_min = min;
    request.throttle_max = max;
    background_io_apply(s, &request, &own);
    if (min != 0 || max != 0) {
        audit_limits(session, limits);
        LOG(s->logger, LOG_INFO, "throttle limits changed", "min=%" PRIu64 " max=%" PRIu64 " client=%s",
            limits->min, limits->max, session->peer);
    }
    req->state = (struct background_io_state){limits->min, limits->max, own.throttle_rate};
    siblings_ask(s, siblings_cores(s), &request, SIBLINGS_COMMAND_TIMEOUT_MS, on_cores_throttled, req);
}

void admin_throttle(const struct session *session, struct background_io_req *req, uint64_t min, uint64_t max,
                    void (*cb)(struct background_io_req *req, int status))
{
    static const struct async_type type = {.deliver = deliver};
    req->cb = cb;
    async_begin(&req->async, &type, session->service->env);
    struct error error;
    if (check(session, min, max, &error) != 0) {
        async_explain_with(&req->async, &error);
        async_complete_later(&req->async, error.code);
    } else {
        throttle_cores(session, req, min, max);
    }
    async_submitted(&req->async);
}
