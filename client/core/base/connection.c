/* Implements the lifecycle of a connection: connect, handshake, liveness checks and close. */
#include "client/core/base/connection.h"
#include "proto/version.h"
#include <stdarg.h>

/* Limit on a TLS handshake beyond the connect timeout. A node rate-limits handshakes, so a client that
 * started again after a short timeout would only add to its work. */
enum { SLOW_HANDSHAKE_MS = 10000 };

static void endpoint_on_timer(struct core *core, struct core_timer *timer);

static void on_hello(struct core *core, struct core_request *request, int status,
                     const struct core_frame *frame);

void core_endpoint_init(struct core *core, struct core_endpoint *e, const char *host, uint16_t port,
                        uint32_t node_id)
{
    e->core = core;
    e->number = core->endpoint_count;
    snprintf(e->host, sizeof(e->host), "%s", host);
    e->port = port;
    e->node_id = node_id;
    e->is_bootstrap = node_id == 0;
    e->listed = true;
    e->is_contact = true;
    e->alive = true;
    e->timer.cb = endpoint_on_timer;
    e->hello.done = on_hello;
    e->ping.done = core_request_ignore;
    core_login_init(e);
    TAILQ_INIT(&e->out);
    core->endpoints[core->endpoint_count++] = e;
}

void core_endpoint_close(struct core_endpoint *e)
{
    core_timer_clear(&e->core->timers, &e->timer);
    core_timer_clear(&e->core->timers, &e->renewal);
    core_output_reset(e, ERR_CANCELED);
    core_input_reset(e);
    core_requests_reset(e);
}

static void endpoint_start_connect_timer(struct core_endpoint *e)
{
    struct core *core = e->core;

    core_timer_set(&core->timers, &e->timer,
                   core->now + (uint64_t)core->settings.connect_timeout_ms * CORE_MS);
}

static void endpoint_connect(struct core_endpoint *e)
{
    struct core *core = e->core;

    e->state = ENDPOINT_CONNECTING;
    e->wanted = false;
    core->totals.connects++;
    e->first_correlation = e->next_correlation = 1;
    e->resolving = e->has_next_address = e->securing = e->slow = false;
    endpoint_start_connect_timer(e);
    core->io.connect(core->io.data, e->number, e->host, e->port);
}

void core_endpoint_want(struct core_endpoint *e)
{
    if (e->state != ENDPOINT_IDLE || e->core->stopping)
        return;
    if (e->retry_ns <= e->core->now) {
        endpoint_connect(e);
        return;
    }
    e->wanted = true;
    core_timer_set(&e->core->timers, &e->timer, e->retry_ns);
}

bool core_endpoint_may_be_reachable(const struct core_endpoint *e)
{
    return e->state == ENDPOINT_READY ||
           (e->failing_since_ns == 0 && !e->slow && e->state != ENDPOINT_CLOSING);
}

void core_resolving(struct core *core, uint32_t connection)
{
    core->endpoints[connection]->resolving = true;
}

void core_connecting(struct core *core, uint32_t connection, bool has_next_address)
{
    struct core_endpoint *e = core->endpoints[connection];

    if (e->state != ENDPOINT_CONNECTING)
        return;
    e->resolving = false;
    e->has_next_address = has_next_address;
    endpoint_start_connect_timer(e);
}

void core_securing(struct core *core, uint32_t connection)
{
    struct core_endpoint *e = core->endpoints[connection];

    core_connecting(core, connection, false);
    e->securing = true;
    e->slow = false;
}

void core_tls_failed(struct core *core, uint32_t connection, const char *reason)
{
    struct core_endpoint *e = core->endpoints[connection];

    core_endpoint_fail(e, e->state == ENDPOINT_READY ? ERR_CONNECTION_LOST : ERR_TLS, "%s", reason);
    core_run(core);
}

void core_endpoint_await_handshake(struct core_endpoint *e)
{
    struct core *core = e->core;

    core_timer_set(&core->timers, &e->timer,
                   core->now + (uint64_t)core->settings.request_timeout_ms * CORE_MS);
}

void core_connected(struct core *core, uint32_t connection)
{
    struct core_endpoint *e = core->endpoints[connection];
    const struct client_settings *s = &core->settings;
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;

    if (e->state != ENDPOINT_CONNECTING)
        return;
    e->state = ENDPOINT_HANDSHAKE;
    e->received_ns = core->now;
    e->view = 0;
    e->is_in_cluster = false;
    core_input_begin(e);
    core_endpoint_await_handshake(e);
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    hello.client_id = (char *)s->client_id;
    hello.software = (char *)version_of_library;
    hello.cluster_id = (char *)s->cluster_id;
    hello.keepalive_ms = (uint32_t)(s->request_timeout_ms / 3);
    core_endpoint_request(e, &e->hello, FRAME_HELLO, &hello.base, NULL);
    core_run(core);
}

static void on_hello(struct core *core, struct core_request *request, int status,
                     const struct core_frame *frame)
{
    struct core_endpoint *e = container_of(request, struct core_endpoint, hello);

    if (status != 0)
        return;
    Flotilla__HelloResponse *hello = flotilla__hello_response__unpack(
        arena_allocator(&core->arena), frame->head.header_length, frame->header);
    if (hello == NULL) {
        core_endpoint_fail(e, ERR_PROTOCOL, "malformed handshake response");
        return;
    }
    if (hello->status != NULL && hello->status->error != 0) {
        core_endpoint_fail(e, hello->status->error, "handshake rejected: %s", hello->status->message);
        return;
    }
    if (!core_metadata_check_learned(e, hello->cluster_id, hello->founding_id))
        return;
    if (e->node_id != 0 && hello->node_id != e->node_id) {
        core_endpoint_fail(e, ERR_NODE_MISMATCH, "is node %s, not node %s", NODE_LABEL(hello->node_id),
                           NODE_LABEL(e->node_id));
        if (e->is_bootstrap) /* The node may have been replaced, and this may be the only address left. */
            e->node_id = 0;
        return;
    }
    core_log(core, FLOTILLA_LOG_DEBUG, "msg=connected node=%u address=%s:%u", hello->node_id, e->host,
             e->port);
    core_login_begin(e, hello);
}

void core_endpoint_ready(struct core_endpoint *e)
{
    struct core *core = e->core;

    e->state = ENDPOINT_READY;
    e->rejection = 0;
    e->connection = ++core->connections_made;
    e->failing_since_ns = 0;
    core_timer_clear(&core->timers, &e->timer);
    core_endpoint_watch_liveness(e);
    core_metadata_on_ready(core, e);
    core_wake_all(core);
}

static void endpoint_lost(struct core_endpoint *e, int status)
{
    struct core *core = e->core;

    bool is_first = e->failing_since_ns == 0;
    core->totals.connection_losses += is_first;
    if (is_first) {
        e->failing_since_ns = core->now;
        core_metadata_invalidate(core);
    }
    bool is_new_rejection = core_error_is_rejection(status) && status != e->rejection;
    e->retry_ns = core->now + core_access_on_failure(e, status);
    e->was_login_unfinished =
        status == ERR_NOT_READY || (status == ERR_CONNECTION_LOST && e->authenticate.endpoint != NULL);
    e->subscriptions = 0;
    core_timer_clear(&core->timers, &e->renewal);
    core_log(core, is_first || is_new_rejection ? FLOTILLA_LOG_WARNING : FLOTILLA_LOG_DEBUG,
             "msg=\"connection lost\" node=%u address=%s:%u error=%s reason=\"%s\"", e->node_id, e->host,
             e->port, error_name(status), e->reason);
    /* A rejected renewal says nothing about the other requests in flight, which may have taken effect. */
    core_requests_fail(e, e->rejection != 0 ? ERR_CONNECTION_LOST : status);
    core_wake_all(core);
}

void core_endpoint_fail(struct core_endpoint *e, int status, const char *format, ...)
{
    va_list arguments;

    if (e->state == ENDPOINT_IDLE || e->state == ENDPOINT_CLOSING)
        return;
    va_start(arguments, format);
    vsnprintf(e->reason, sizeof(e->reason), format, arguments);
    va_end(arguments);
    e->state = ENDPOINT_CLOSING;
    core_timer_clear(&e->core->timers, &e->timer);
    e->core->io.close(e->core->io.data, e->number);
    endpoint_lost(e, status);
}

void core_disconnected(struct core *core, uint32_t connection, int reason)
{
    struct core_endpoint *e = core->endpoints[connection];
    bool was_closing = e->state == ENDPOINT_CLOSING;
    const char *phase = e->state == ENDPOINT_HANDSHAKE
                            ? " during the handshake (a node's client port is 9192 by default)"
                        : e->state == ENDPOINT_CONNECTING && e->securing
                            ? " during the TLS handshake (check that this port uses TLS)"
                            : "";

    if (reason == 0)
        reason = ERR_CLOSED;
    e->state = ENDPOINT_IDLE;
    core_timer_clear(&core->timers, &e->timer);
    core_output_reset(e, ERR_CONNECTION_LOST);
    core_input_reset(e);
    if (!was_closing) {
        snprintf(e->reason, sizeof(e->reason), "%s%s",
                 reason == ERR_NOT_FOUND ? "cannot resolve the host name" : error_text(reason), phase);
        endpoint_lost(e, reason);
    } else {
        core_wake_all(core);
    }
    core_run(core);
}

/* ---- liveness ---- */

static uint64_t liveness_timeout_ns(const struct core *core)
{
    return (uint64_t)core->settings.request_timeout_ms * CORE_MS;
}

static bool endpoint_is_waiting(const struct core_endpoint *e)
{
    return e->outstanding > 0 || e->subscriptions > 0;
}

void core_endpoint_watch_liveness(struct core_endpoint *e)
{
    struct core *core = e->core;

    if (e->state != ENDPOINT_READY || e->timer.slot.position != 0 || !endpoint_is_waiting(e))
        return;
    e->received_ns = core->now;
    core_timer_set(&core->timers, &e->timer, core->now + liveness_timeout_ns(core) / 2);
}

/* Only another node can report that this one is frozen, so a second connection is kept open. */
static void connect_to_witness(const struct core_endpoint *watched)
{
    struct core *core = watched->core;
    struct core_endpoint *idle = NULL;

    for (uint32_t i = 0; i < core->endpoint_count; i++) {
        struct core_endpoint *e = core->endpoints[i];
        if (e->node_id == 0 || e->node_id == watched->node_id)
            continue;
        if (e->state == ENDPOINT_READY)
            return;
        if (e->state == ENDPOINT_IDLE && e->listed && (idle == NULL || e->retry_ns < idle->retry_ns))
            idle = e;
    }
    if (idle != NULL)
        core_endpoint_want(idle);
}

/* Checks the liveness of a node while a response or push is expected from it. The node is pinged after half
 * of request.timeout.ms without data, and the connection is closed after the full timeout. A frozen process
 * keeps its connections open, so only a timeout can detect it. */
static void endpoint_check_liveness(struct core_endpoint *e, uint64_t due_ns)
{
    struct core *core = e->core;
    uint64_t limit = liveness_timeout_ns(core);

    if (!endpoint_is_waiting(e))
        return;
    connect_to_witness(e);
    /* A very late timer means that this process was suspended, so the node gets another half timeout. */
    if (core->now - due_ns > limit / 2)
        e->received_ns = core->now - limit / 2;
    uint64_t idle_ns = core->now - e->received_ns;
    if (idle_ns >= limit) {
        core_endpoint_fail(e, ERR_CONNECTION_LOST, "no data received for %llu ms",
                           (unsigned long long)(idle_ns / CORE_MS));
        return;
    }
    /* The timer is armed first, because sending the ping would otherwise restart the timeout. */
    core_timer_set(&core->timers, &e->timer, e->received_ns + (idle_ns >= limit / 2 ? limit : limit / 2));
    if (idle_ns >= limit / 2 && e->ping.endpoint == NULL) {
        Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
        core_endpoint_request(e, &e->ping, FRAME_PING, &ping.base, NULL);
    }
}

/* Handles the connect timeout. If the attempt is allowed to continue, it is marked as slow, so waiting
 * requests check whether another node has become the leader. */
static void endpoint_on_connect_timeout(struct core_endpoint *e)
{
    struct core *core = e->core;
    long long timeout_ms = core->settings.connect_timeout_ms;

    if (e->resolving) {
        snprintf(e->reason, sizeof(e->reason), "name resolution takes more than %lld ms", timeout_ms);
    } else if (e->securing && !e->slow) {
        snprintf(e->reason, sizeof(e->reason), "the TLS handshake takes more than %lld ms", timeout_ms);
        core_timer_set(&core->timers, &e->timer, core->now + SLOW_HANDSHAKE_MS * CORE_MS);
    } else if (e->securing) {
        core_endpoint_fail(e, ERR_UNREACHABLE, "no TLS handshake within %lld ms",
                           timeout_ms + SLOW_HANDSHAKE_MS);
        return;
    } else if (e->has_next_address) {
        snprintf(e->reason, sizeof(e->reason), "no connection within %lld ms; trying the next address",
                 timeout_ms);
        core->io.next_address(core->io.data, e->number);
    } else {
        core_endpoint_fail(e, ERR_UNREACHABLE, "no connection within %lld ms", timeout_ms);
        return;
    }
    e->slow = true;
    core_wake_all(core);
}

static void endpoint_on_timer(struct core *core, struct core_timer *timer)
{
    struct core_endpoint *e = container_of(timer, struct core_endpoint, timer);

    switch (e->state) {
    case ENDPOINT_IDLE:
        if (e->wanted && !core->stopping)
            endpoint_connect(e);
        break;
    case ENDPOINT_CONNECTING:
        endpoint_on_connect_timeout(e);
        break;
    case ENDPOINT_HANDSHAKE:
        core_endpoint_fail(e, ERR_CONNECTION_LOST, "no handshake response within %lld ms",
                           (long long)core->settings.request_timeout_ms);
        break;
    case ENDPOINT_READY:
        endpoint_check_liveness(e, timer->slot.deadline_ns);
        break;
    case ENDPOINT_CLOSING:
        break;
    }
}
