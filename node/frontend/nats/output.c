/* The output of a NATS connection, and the limits on a client that does not read it. */
#include "node/frontend/common/error_message.h"
#include "node/frontend/nats/nats_connection.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    LARGE_PAYLOAD_BYTES = 4096,
    /* From this many subscribers on, a smaller payload is shared too, as its copies would hold the loop. */
    MANY_SUBSCRIBERS = 1024,
    REPEATED_PAYLOAD_BYTES = 256,
    /* A subscriber is stalled if it has accepted no output for this long. */
    STALLED_SUBSCRIBER_MS = 250,
    BETWEEN_CORES_BYTES = 6 << 20, /* Covers the window and the backlog of a link between two cores. */
};

_Static_assert((int)SUBJECT_MAX < (int)NATS_LINE_MAX_BYTES, "nats_delivery_line needs shorter subjects");

static void send_bytes(struct nats_connection *c, const void *data, size_t size)
{
    memcpy(connection_reserve_output(&c->base, size), data, size);
}

void nats_send_text(struct nats_connection *c, const char *text)
{
    if (!connection_is_open(&c->base))
        return;
    send_bytes(c, text, strlen(text));
    connection_flush_later(&c->base);
}

void nats_send_error(struct nats_connection *c, const char *text)
{
    nats_send_text(c, "-ERR '");
    nats_send_text(c, error_message_or_text(ERR_UNKNOWN, text));
    nats_send_text(c, "'\r\n");
}

void nats_acknowledge(struct nats_connection *c)
{
    if (c->options.verbose)
        nats_send_text(c, "+OK\r\n");
}

void nats_reject(struct nats_connection *c, const char *format, ...)
{
    char text[NATS_LINE_MAX_BYTES - sizeof("-ERR ''\r\n")];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    c->frontend->rejections++;
    nats_send_error(c, text);
}

/* ---- flow control ---- */

void nats_update_flow(struct connection *base)
{
    struct nats_connection *c = nats_connection_of(base);
    bool paused = !connection_admits_deliveries(base, 0);
    if (c->jetstream == NULL || paused == c->pulls_paused)
        return;
    c->pulls_paused = paused;
    jetstream_client_pause(c->jetstream, paused);
    if (!paused)
        subject_resume(&base->session);
}

static void on_close_slow(struct env_task *task)
{
    struct nats_connection *c = container_of(task, struct nats_connection, close_slow);
    c->frontend->failures[NATS_FAILURE_SLOW_CONSUMER]++;
    LOG_REJECTION(&c->base, "closed a NATS connection that reads its messages too slowly",
                  "peer=%s unsent_bytes=%zu", c->base.session.peer, c->base.unsent_bytes);
    connection_close(&c->base);
}

static bool is_stalled(const struct connection *c)
{
    return env_now_ms(c->server->env) >= c->output_progress_ms + STALLED_SUBSCRIBER_MS;
}

/* Fetches routinely fill the node's memory for clients. A subscriber that keeps reading is limited to its
 * fair share only when that memory is exceeded by half. */
static bool is_memory_short(const struct connection *c)
{
    const struct server *s = c->server;
    return connection_is_full(c) &&
           (is_stalled(c) || server_buffered_bytes(s) > s->config->clients_bytes / 2 * 3);
}

static size_t unsent_limit(const struct connection *c)
{
    size_t limit = is_memory_short(c) ? connection_fair_share(c) : c->server->config->clients_bytes / 2;
    return limit < NATS_UNSENT_MAX_BYTES ? limit : NATS_UNSENT_MAX_BYTES;
}

/* A publisher on another core slows down late, so the subscriber needs room for what is already on its way.
 */
static bool is_over_limit(const struct connection *c)
{
    size_t limit = unsent_limit(c);
    bool has_room = c->server->config->cores > 1 && !is_memory_short(c) &&
                    c->unsent_bytes <= limit / 2 + BETWEEN_CORES_BYTES;
    return c->unsent_bytes > limit && !has_room;
}

bool nats_is_lagging(const struct nats_connection *c)
{
    return !c->is_slow && !is_stalled(&c->base) && c->base.unsent_bytes > unsent_limit(&c->base) / 2;
}

/* Returns false if the client is a slow consumer. Closing is deferred, because the caller may be executing an
 * operation of the same connection. */
static bool admit_message(struct nats_connection *c)
{
    if (is_over_limit(&c->base)) {
        c->is_slow = true;
        env_defer(c->base.server->env, &c->close_slow, on_close_slow);
    }
    return !c->is_slow;
}

/* ---- messages ---- */

/* The subscribers of a message get it one after the other, so remembering one payload lets all share a copy.
 */
static void send_large_payload(struct nats_connection *c, const unsigned char *data, size_t size)
{
    struct slice *shared = &c->frontend->large_payload;
    if (shared->size != size || memcmp(shared->data, data, size) != 0) {
        slice_unref(shared);
        *shared = slice_copy(data, size);
    }
    connection_queue_output(&c->base, slice_sub(*shared, 0, size));
}

void nats_send_message(struct nats_connection *c, const char *sid, const struct subject_message *message)
{
    if (!connection_is_open(&c->base) || !admit_message(c))
        return;
    char line[NATS_DELIVERY_LINE_MAX_BYTES];
    size_t skipped = c->options.headers ? 0 : message->headers_size;
    const struct nats_delivery delivery = {.subject = message->subject,
                                           .sid = sid,
                                           .reply = message->reply,
                                           .headers_size = message->headers_size - skipped,
                                           .payload_size = message->size - skipped};
    send_bytes(c, line, nats_delivery_line(&delivery, line));
    struct nats_frontend *f = c->frontend;
    uint64_t now_ns = env_now_ns(c->base.server->env);
    bool repeats = f->last_payload == message->data && f->last_payload_ns == now_ns;
    f->payload_repeats = repeats ? f->payload_repeats + 1 : 0;
    f->last_payload_ns = now_ns;
    f->last_payload = message->data;
    if (delivery.payload_size >=
        (f->payload_repeats < MANY_SUBSCRIBERS ? LARGE_PAYLOAD_BYTES : REPEATED_PAYLOAD_BYTES))
        send_large_payload(c, message->data + skipped, delivery.payload_size);
    else if (delivery.payload_size > 0)
        send_bytes(c, message->data + skipped, delivery.payload_size);
    nats_send_text(c, "\r\n");
    c->frontend->deliveries++;
    if (!c->pulls_paused) /* Resuming could deliver a message from inside this delivery. */
        nats_update_flow(&c->base);
}
