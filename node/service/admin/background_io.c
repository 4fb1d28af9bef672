/* Validates and applies run-time changes to the background I/O limits. */
#include "node/service/admin/background_io.h"
#include "node/base/logger.h"
#include "node/config/config.h"
#include "node/service/access/access.h"
#include "node/service/access/authorize.h"
#include "node/service/service.h"
#include "node/storage/throttle.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

static bool is_in_range(uint64_t limit)
{
    return limit == 0 || (limit >= CONFIG_THROTTLE_LOWEST && limit <= CONFIG_THROTTLE_HIGHEST);
}

static void audit_limits(const struct session *session, const struct throttle_limits *limits)
{
    char node[16], detail[64];
    snprintf(node, sizeof(node), "%" PRIu32, session->service->config->node_id);
    snprintf(detail, sizeof(detail), "min=%" PRIu64 " max=%" PRIu64, limits->min, limits->max);
    access_change_end(access_change_begin(session, "throttle-node", "node", node, detail), 0);
}

int admin_throttle(const struct session *session, uint64_t min, uint64_t max,
                   struct background_io_state *state, const char **message)
{
    struct throttle *t = session->service->throttle;
    struct throttle_limits limits = {min != 0 ? min : t->configured_min, max != 0 ? max : t->limits.max};
    bool changes = min != 0 || max != 0;

    int denial = authorize(session, changes ? ACL_ALTER : ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0) {
        *message = error_text(denial);
        return denial;
    }
    if (!is_in_range(min) || !is_in_range(max)) {
        *message = "a throttle limit must be between 1MiB and 64GiB per second";
        return ERR_INVALID_ARGUMENT;
    }
    if (min > limits.max) {
        *message = "the minimum exceeds the maximum; raise the maximum as well";
        return ERR_INVALID_ARGUMENT;
    }
    if (changes) {
        throttle_set_limits(t, limits);
        audit_limits(session, &t->limits);
        LOG(session->service->logger, LOG_INFO, "throttle limits changed",
            "min=%" PRIu64 " max=%" PRIu64 " client=%s", t->limits.min, t->limits.max, session->peer);
    }
    *state = (struct background_io_state){t->limits.min, t->limits.max, throttle_rate(t)};
    return 0;
}
