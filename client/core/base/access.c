/* Decides when an operation fails because the client is not let in, instead of waiting for its timeout.
 *
 * A rejection is a failure of TLS or of the login at one node. A denial is the authorizer's response to one
 * request. The client relies on either for a short time only, during which operations fail without any
 * network traffic. The first operation after that time tries again. This limits the load on the nodes, and
 * lets the client recover by itself when a certificate is renewed or a right is granted. */
#include "client/core/base/state.h"

enum {
    /* The pause after a rejection doubles from this minimum to the maximum. */
    REJECTION_PAUSE_MIN_MS = 250,
    REJECTION_PAUSE_MAX_MS = 5000,
    /* How long one node must reject the client before that alone fails an operation. The node may not have
       learned of a new user yet. */
    REJECTION_GRACE_MS = 2000,
};

bool core_error_is_denial(int error)
{
    return error == ERR_TOPIC_DENIED || error == ERR_GROUP_DENIED || error == ERR_CLUSTER_DENIED ||
           error == ERR_TRANSACTIONAL_ID_DENIED || error == ERR_QUEUE_DENIED ||
           error == ERR_EXCHANGE_DENIED || error == ERR_SUBJECT_DENIED || error == ERR_SCHEMA_DENIED;
}

bool core_error_is_rejection(int error)
{
    return error == ERR_TLS || error == ERR_LOGIN_REQUIRED || error == ERR_AUTHENTICATION_FAILED ||
           error == ERR_UNSUPPORTED_MECHANISM || error == ERR_SECURITY_DISABLED ||
           error == ERR_UNSUPPORTED_VERSION;
}

bool core_error_is_access(int error)
{
    return core_error_is_denial(error) || core_error_is_rejection(error);
}

uint64_t core_access_on_failure(struct core_endpoint *e, int status)
{
    struct core *core = e->core;

    if (!core_error_is_rejection(status)) {
        e->rejection = 0;
        return core_backoff_ns(core, e->failing_since_ns);
    }
    if (e->rejection == 0)
        e->rejected_since_ns = core->now;
    e->rejection = status;
    snprintf(e->rejection_message, sizeof(e->rejection_message), "%.100s:%u: %.400s", e->host, e->port,
             e->reason);
    uint64_t pause = core->now - e->rejected_since_ns;
    if (pause < REJECTION_PAUSE_MIN_MS * CORE_MS)
        pause = REJECTION_PAUSE_MIN_MS * CORE_MS;
    if (pause > REJECTION_PAUSE_MAX_MS * CORE_MS)
        pause = REJECTION_PAUSE_MAX_MS * CORE_MS;
    return pause + core_random(core) % (pause / 8);
}

/* Returns true if the last attempt was rejected and the next one is not due yet. */
static bool is_rejected(const struct core_endpoint *e)
{
    return e->rejection != 0 && e->core->now < e->retry_ns;
}

static bool is_rejected_beyond_grace(const struct core_endpoint *e)
{
    return is_rejected(e) && e->core->now - e->rejected_since_ns >= REJECTION_GRACE_MS * CORE_MS;
}

/* Returns a rejected endpoint if the cluster as a whole rejects the client, otherwise NULL. That is the case
 * if no node is usable and most nodes reject the client. A rejection by fewer nodes, while the others are
 * down, counts only for a client that has never been connected; any other client waits for the nodes to
 * return. */
static const struct core_endpoint *cluster_rejection(const struct core *core)
{
    const struct core_endpoint *found = NULL;
    unsigned listed = 0, rejected = 0;

    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        const struct core_endpoint *e = core->endpoints[i];
        if (!e->listed)
            continue;
        if (core_endpoint_may_be_reachable(e))
            return NULL;
        listed++;
        if (is_rejected(e) && rejected++ == 0)
            found = e;
    }
    if (found == NULL || 2 * rejected > listed)
        return found;
    return core->connections_made == 0 && is_rejected_beyond_grace(found) ? found : NULL;
}

int core_access_error(const struct core *core, const struct core_topic *topic,
                      const struct core_endpoint *target, const char **message)
{
    if (topic != NULL && core_error_is_denial(topic->missing.code) &&
        core->now - topic->refreshed_ns < CORE_DENIAL_MS * CORE_MS) {
        *message = topic->missing.message;
        return topic->missing.code;
    }
    const struct core_endpoint *e =
        target != NULL && is_rejected_beyond_grace(target) ? target : cluster_rejection(core);
    if (e == NULL)
        return 0;
    *message = e->rejection_message;
    return e->rejection;
}
