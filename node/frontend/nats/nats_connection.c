/* The connection_protocol callbacks of NATS: the dispatch of operations, pings, and the end of a connection.
 */
#include "node/frontend/nats/nats_connection.h"
#include "node/frontend/common/error_message.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <string.h>

/* Shorter than the limit before a login, which would close the connection without an error. */
enum { HANDSHAKE_TIMEOUT_MS = PRELOGIN_TIMEOUT_MS - 500 };

void nats_connection_begin_wait(struct nats_connection *c, enum nats_wait wait)
{
    c->waits |= wait;
    connection_hold(&c->base);
}

void nats_connection_end_wait(struct nats_connection *c, enum nats_wait wait)
{
    c->waits &= ~(unsigned)wait;
    if (c->waits == 0)
        connection_release(&c->base);
}

/* ---- the end of a connection ---- */

/* A closing connection lingers, and must not take messages from its queue groups meanwhile. */
static void stop_deliveries(struct connection *base)
{
    nats_unsubscribe_all(nats_connection_of(base));
    nats_update_flow(base);
}

void nats_connection_fail(struct nats_connection *c, enum nats_failure failure, const char *text)
{
    char quoted[256];
    if (!connection_is_open(&c->base))
        return;
    c->frontend->failures[failure]++;
    c->base.server->counters.protocol_errors += failure == NATS_FAILURE_PROTOCOL;
    LOG_REJECTION(&c->base, "closed a NATS connection because of an error", "peer=%s detail=%s",
                  c->base.session.peer, logger_quote(quoted, sizeof(quoted), text));
    nats_send_error(c, text);
    connection_finish(&c->base);
    stop_deliveries(&c->base);
}

static void send_error(struct connection *base, int error, const char *message)
{
    if (base->state == CONNECTION_NEW)
        nats_send_error(nats_connection_of(base), error_message_or_text(error, message));
    stop_deliveries(base);
}

static void end_streams(struct connection *base, int error)
{
    struct nats_connection *c = nats_connection_of(base);
    if (error == ERR_SHUTTING_DOWN && c->jetstream != NULL)
        jetstream_client_announce_stop(c->jetstream);
    stop_deliveries(base);
}

static void detach(struct connection *base)
{
    struct nats_connection *c = nats_connection_of(base);
    struct env *env = base->server->env;
    nats_unsubscribe_all(c);
    if (c->jetstream != NULL)
        jetstream_client_destroy(c->jetstream);
    c->jetstream = NULL;
    if (c->waits & NATS_WAIT_METADATA)
        discovery_stop(&c->metadata_wait);
    subject_wait_stop(&c->interest_wait);
    subject_wait_stop(&c->space_wait);
    env_timer_stop(env, &c->delay);
    env_timer_stop(env, &c->ping);
    env_task_stop(env, &c->close_slow);
    list_remove(&c->informed_node);
    if (list_empty(&c->frontend->informed)) /* A node that stops frees its metadata before the frontend. */
        env_timer_stop(env, &c->frontend->info_poll);
}

/* ---- pings ---- */

static void on_ping_timer(struct env_timer *timer)
{
    struct nats_connection *c = container_of(timer, struct nats_connection, ping);
    if (c->waits != 0 || env_timer_running(&c->base.quota_timer)) /* The node is not reading the responses. */
        c->pings_pending = 0;
    if (c->pings_pending++ == NATS_PINGS_PENDING_MAX) {
        nats_connection_fail(c, NATS_FAILURE_STALE, "Stale Connection");
        return;
    }
    nats_send_text(c, "PING\r\n");
    env_timer_start(c->base.server->env, timer, NATS_PING_INTERVAL_MS * NS_PER_MS, on_ping_timer);
}

static void send_pong(struct nats_connection *c)
{
    nats_end_withdrawn(c);
    nats_send_text(c, "PONG\r\n");
    nats_info_start_updates(c);
}

static void on_interest_known(struct subject_wait *wait)
{
    send_pong(wait->data);
    nats_connection_end_wait(wait->data, NATS_WAIT_INTEREST);
}

/* Clients flush with PING, and then expect their subscriptions to get what any other client publishes. They
 * drain with UNSUB and PING, and expect all earlier messages before PONG. */
static void handle_ping(struct nats_connection *c)
{
    c->interest_wait = (struct subject_wait){.data = c, .cb = on_interest_known};
    if ((c->has_new_subscriptions || !list_empty(&c->withdrawn)) &&
        subject_wait_for_interest(c->base.server->service, &c->interest_wait))
        nats_connection_begin_wait(c, NATS_WAIT_INTEREST);
    else
        send_pong(c);
    c->has_new_subscriptions = false;
}

/* ---- input ---- */

static void execute(struct nats_connection *c, const struct nats_operation *op)
{
    c->frontend->operations[op->verb]++;
    if (c->base.state == CONNECTION_NEW && op->verb != NATS_CONNECT)
        nats_handshake_complete(c);
    if (!connection_is_open(&c->base))
        return;
    switch (op->verb) {
    case NATS_PUB:
    case NATS_HPUB:
        nats_publish(c, op);
        break;
    case NATS_SUB:
        nats_subscribe(c, op);
        break;
    case NATS_UNSUB:
        nats_unsubscribe(c, op);
        break;
    case NATS_PING:
        handle_ping(c);
        break;
    case NATS_CONNECT:
        nats_handshake_connect(c, op);
        break;
    case NATS_PONG:
    case NATS_VERBS:
        break;
    }
}

/* Returns true if the next operation is complete, and may be PUB or HPUB. */
static bool publishes_next(struct connection *base)
{
    const char *frame = (const char *)frame_reader_peek(&base->input);
    return frame != NULL && strchr("CSUcsu", frame[0]) == NULL && strncasecmp(frame, "PI", 2) != 0 &&
           strncasecmp(frame, "PO", 2) != 0;
}

static int next_frame(struct connection *base)
{
    struct nats_connection *c = nats_connection_of(base);
    struct nats_operation op;
    unsigned char *data;
    size_t size;
    c->pings_pending = 0; /* Any input shows that the client is alive. */
    if (publishes_next(base) && connection_awaits_quota(base))
        return 0;
    int rv = frame_reader_next(&base->input, &data, &size);
    if (rv != 1)
        return rv;
    const char *fault = nats_operation_parse(data, size, &op);
    if (fault != NULL)
        nats_connection_fail(c, NATS_FAILURE_PROTOCOL, fault);
    else
        execute(c, &op);
    return 1;
}

static ssize_t find_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                        size_t scanned)
{
    (void)reader;
    return (ssize_t)nats_operation_size(data, available, scanned);
}

static const char *detect_foreign(const void *first)
{
    if (memcmp(first, "CONNECT", 7) == 0) /* This is also a method of HTTP. */
        return NULL;
    if (memcmp(first, "AMQP", 4) == 0)
        return "AMQP";
    const char *protocol = frame_sniff_foreign(first);
    return protocol != NULL ? protocol : frame_sniff_foreign_to_kafka(first);
}

/* ---- the start of a connection ---- */

static void on_jetstream_writable(void *data)
{
    nats_connection_end_wait(data, NATS_WAIT_JETSTREAM);
}

void nats_connection_establish(struct nats_connection *c)
{
    struct env *env = c->base.server->env;
    c->jetstream =
        jetstream_client_create(c->frontend->jetstream, &c->base.session, on_jetstream_writable, c);
    env_timer_start(env, &c->ping, NATS_PING_INTERVAL_MS * NS_PER_MS, on_ping_timer);
}

static void on_handshake_timeout(struct env_timer *timer)
{
    struct connection *base = container_of(timer, struct connection, timer);
    nats_connection_fail(nats_connection_of(base), NATS_FAILURE_STALE, "Authentication Timeout");
}

static void open(struct connection *base)
{
    struct nats_connection *c = nats_connection_of(base);
    struct server *s = base->server;
    base->state = CONNECTION_NEW;
    c->frontend = server_connection_state(s, &nats_protocol);
    c->options = (struct nats_options){.verbose = true, .pedantic = true, .echo = true};
    list_init(&c->informed_node);
    list_init(&c->withdrawn);
    frame_reader_init(&base->input, &s->pool, find_end, NATS_OPERATION_MAX_BYTES);
    env_timer_start(s->env, &base->timer, HANDSHAKE_TIMEOUT_MS * NS_PER_MS, on_handshake_timeout);
}

const struct connection_protocol nats_protocol = {
    .name = "NATS",
    .size = sizeof(struct nats_connection),
    .has_handshake = true,
    .needs_routing = true,
    .unrequested_bytes = NATS_UNSENT_MAX_BYTES,
    .start = nats_frontend_start,
    .stop = nats_frontend_stop,
    .greeting = nats_info_encode,
    .open = open,
    .next_frame = next_frame,
    .foreign = detect_foreign,
    .send_error = send_error,
    .send_login_result = nats_handshake_login_result,
    .output_ready = nats_update_flow,
    .announce_stop = nats_info_announce_stop,
    .end_streams = end_streams,
    .end_waits = stop_deliveries,
    .detach = detach,
};
