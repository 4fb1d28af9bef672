/* The connection_protocol callbacks of the native protocol. */
#include "node/frontend/native/protocol.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/groups.h"
#include "node/frontend/native/queues/receivers.h"
#include "node/frontend/native/queues/senders.h"
#include "node/frontend/native/subscription.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

static void on_hello_timeout(struct env_timer *timer)
{
    struct connection *c = container_of(timer, struct connection, timer);
    LOG_REJECTION(c, "closed a connection that did not send HELLO", "peer=%s", env_stream_peer(c->stream));
    connection_fail(c, ERR_TIMED_OUT, "the client did not send HELLO in time");
}

static void on_fetch_gate_opened(struct quota_gate *gate)
{
    subscription_resume(container_of(gate, struct native_connection, fetch_gate));
}

static void open(struct connection *base)
{
    struct native_connection *c = native_connection_of(base);
    struct server *s = base->server;
    base->state = CONNECTION_NEW;
    frame_reader_init(&base->input, &s->pool, native_frame_end, NATIVE_HELLO_MAX_SIZE);
    list_init(&c->requests);
    quota_gate_init(&c->produce_gate, base, QUOTA_PRODUCE, NULL);
    quota_gate_init(&c->fetch_gate, base, QUOTA_FETCH, on_fetch_gate_opened);
    list_init(&c->subscriptions);
    list_init(&c->push_waiting);
    list_init(&c->senders);
    list_init(&c->receivers);
    member_channel_init(&c->members, &base->session, native_push_assignment);
    env_timer_start(s->env, &base->timer, NATIVE_HELLO_TIMEOUT_MS * NS_PER_MS, on_hello_timeout);
}

static void on_keepalive(struct env_timer *timer);

static void schedule_keepalive(struct native_connection *c)
{
    bool is_held = quota_gate_holds_requests(&c->produce_gate) || quota_gate_holds_requests(&c->fetch_gate) ||
                   c->pending_sends > 0 || name_wait_is_pending(&c->base.names);
    if (!is_held || c->keepalive_ms == 0 || env_timer_running(&c->keepalive))
        return;
    uint64_t ms = c->keepalive_ms > NATIVE_KEEPALIVE_MIN_MS ? c->keepalive_ms : NATIVE_KEEPALIVE_MIN_MS;
    env_timer_start(c->base.server->env, &c->keepalive, ms * NS_PER_MS, on_keepalive);
}

/* Sends a keepalive while a quota or a queue is delaying requests. Those requests can fill connection-bytes,
 * which stops the node from reading pings. The client would then reconnect and waste its quota on resending
 * the same batches. */
static void on_keepalive(struct env_timer *timer)
{
    struct native_connection *c = container_of(timer, struct native_connection, keepalive);
    const Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    if (c->base.paused && c->base.unsent_bytes == 0 && !connection_is_leaving(&c->base))
        native_send(c, FRAME_PING, 0, 0, &ping.base, NULL, 0);
    schedule_keepalive(c);
}

static void input_delayed(struct connection *base)
{
    schedule_keepalive(native_connection_of(base));
}

/* Only a client that has asked for keepalives expects a PING. */
static void announce_silent_node(struct connection *base, uint32_t node_id)
{
    struct native_connection *c = native_connection_of(base);
    const Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    if (c->keepalive_ms != 0 && !connection_is_leaving(base))
        native_send(c, FRAME_PING, 0, node_id, &ping.base, NULL, 0);
}

static bool uses_queues(struct connection *base)
{
    const struct native_connection *c = native_connection_of(base);
    return c->sender_count > 0 || c->receiver_count > 0;
}

static int next_frame(struct connection *base)
{
    struct frame frame;
    int rv = native_frame_next(&base->input, &frame);
    if (rv != 1)
        return rv;
    dispatch_frame(native_connection_of(base), &frame);
    schedule_keepalive(native_connection_of(base));
    return 1;
}

static void send_error(struct connection *base, int error, const char *message)
{
    quota_gate_reject(&native_connection_of(base)->produce_gate);
    quota_gate_reject(&native_connection_of(base)->fetch_gate);
    request_send_error(native_connection_of(base), 0, error, message);
}

static void output_ready(struct connection *base)
{
    subscription_resume(native_connection_of(base));
    receivers_resume(native_connection_of(base));
}

static void end_streams(struct connection *base, int error)
{
    struct native_connection *c = native_connection_of(base);
    quota_gate_expire(&c->produce_gate);
    quota_gate_expire(&c->fetch_gate);
    subscription_end_all(c, error);
    receivers_end_all(c, error);
    request_end_waits(c);
}

static void end_waits(struct connection *base)
{
    subscription_close_all(native_connection_of(base));
    /* After a failed write, settlements can still arrive. This function runs again when the input ends. */
    if (base->input_ended || base->input_error != 0)
        receivers_end_all(native_connection_of(base), ERR_CLOSED);
    request_end_waits(native_connection_of(base));
}

static void detach(struct connection *base)
{
    subscription_close_all(native_connection_of(base));
    receivers_end_all(native_connection_of(base), ERR_CLOSED);
    senders_close_all(native_connection_of(base));
    member_channel_close(&native_connection_of(base)->members, base->server->service);
    request_detach_all(native_connection_of(base));
    quota_gate_close(&native_connection_of(base)->produce_gate);
    quota_gate_close(&native_connection_of(base)->fetch_gate);
    env_timer_stop(base->server->env, &native_connection_of(base)->keepalive);
}

const struct connection_protocol native_protocol = {
    .name = "native",
    .size = sizeof(struct native_connection),
    .has_handshake = true,
    .has_admin_clients = true,
    .start = native_frontend_start,
    .stop = native_frontend_stop,
    .open = open,
    .next_frame = next_frame,
    .foreign = frame_sniff_foreign,
    .send_error = send_error,
    .send_login_result = native_send_login_result,
    .output_ready = output_ready,
    .announce_silent_node = announce_silent_node,
    .input_delayed = input_delayed,
    .uses_queues = uses_queues,
    .end_streams = end_streams,
    .end_waits = end_waits,
    .detach = detach,
};
