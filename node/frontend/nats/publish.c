/* PUB and HPUB. The protocol has no flow control, so the node slows a publisher down by not reading. */
#include "node/frontend/nats/jetstream/streams/publish.h"
#include "node/frontend/nats/jetstream/requests/request.h"
#include "node/frontend/nats/nats_connection.h"
#include "node/service/data/admission.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/reserved_headers.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <string.h>

enum { LAGGING_SUBSCRIBER_DELAY_MS = 2 };

/* ---- backpressure ---- */

static void on_delay_ended(struct env_timer *timer);

static void delay_reading(struct nats_connection *c, uint32_t min_delay_ms)
{
    uint32_t delay_ms = session_charge(&c->base.session, QUOTA_PRODUCE, 0);
    if (delay_ms < min_delay_ms)
        delay_ms = min_delay_ms;
    if (delay_ms == 0)
        return;
    env_timer_start(c->base.server->env, &c->delay, delay_ms * NS_PER_MS, on_delay_ended);
    nats_connection_begin_wait(c, NATS_WAIT_DELAY);
    connection_keep_alive(&c->base);
}

static void on_delay_ended(struct env_timer *timer)
{
    struct nats_connection *c = container_of(timer, struct nats_connection, delay);
    nats_connection_end_wait(c, NATS_WAIT_DELAY);
    delay_reading(c, 0); /* A quota reports a long delay in parts. */
}

static void on_space(struct subject_wait *wait)
{
    nats_connection_end_wait(wait->data, NATS_WAIT_SPACE);
}

static void apply_backpressure(struct nats_connection *c)
{
    c->space_wait = (struct subject_wait){.data = c, .cb = on_space};
    if (subject_wait_for_space(c->base.server->service, &c->space_wait))
        nats_connection_begin_wait(c, NATS_WAIT_SPACE);
    if (jetstream_client_is_full(c->jetstream))
        nats_connection_begin_wait(c, NATS_WAIT_JETSTREAM);
    delay_reading(c, subject_take_lag(c->base.server->service) ? LAGGING_SUBSCRIBER_DELAY_MS : 0);
}

/* ---- publishing ---- */

static void report_no_responders(struct nats_connection *c, const struct subject_message *request)
{
    char headers[SUBJECT_MAX + 64];
    c->frontend->no_responders++;
    if (!c->options.no_responders)
        return;
    size_t size = (size_t)snprintf(headers, sizeof(headers), "NATS/1.0 503\r\nNats-Subject: %s\r\n\r\n",
                                   request->subject);
    nats_deliver_to_self(c, &(struct subject_message){.subject = request->reply,
                                                      .data = (const unsigned char *)headers,
                                                      .headers_size = size,
                                                      .size = size});
}

/* Returns the same results as subject_publish. See jetstream_capture for `warning`. */
static int route(struct nats_connection *c, const struct subject_message *message, bool is_cut_off,
                 const char **warning)
{
    /* JetStream comes first, because the subject of its requests can end in a filter with wildcards. */
    if (jetstream_owns_subject(message->subject) && strlen(message->subject) <= SUBJECT_MAX) {
        jetstream_show(c->jetstream, message, is_cut_off);
        if (jetstream_execute(c->jetstream, message))
            return 0;
    }
    if (c->options.pedantic && !subject_is_valid(message->subject))
        return ERR_INVALID_ARGUMENT;
    int rv = subject_publish(&c->base.session, message);
    if ((rv == 0 || rv == ERR_NO_ROUTE) && jetstream_capture(c->jetstream, message, is_cut_off, warning))
        return 0;
    return rv;
}

/* A response to one of JetStream's subjects would be executed with the responder's rights. */
static bool accepts_reply(const struct nats_connection *c, const char *reply)
{
    return reply == NULL || (subject_is_valid(reply) && !jetstream_owns_subject(reply) &&
                             subject_authorize_publish(&c->base.session, NULL, reply) == 0);
}

/* Returns true if a subscriber could take this line of a header block for a verified identity, which it is
 * not. In NATS, only the server sets Nats-Request-Info. */
static bool forges_identity(const struct nats_connection *c, const unsigned char *line, size_t size)
{
    const unsigned char *colon = memchr(line, ':', size);
    if (colon == NULL)
        return false;
    struct record_header h = {(const char *)line, (size_t)(colon - line), NULL, 0};
    if (!header_resembles(&h, HEADER_USER))
        return header_resembles(&h, "Nats-Request-Info");

    const struct record_header value =
        header_trimmed(&(struct record_header){(const char *)colon + 1, size - h.key_size - 1, NULL, 0});
    const struct header_rights rights = header_rights_of(&c->base.session);
    h = (struct record_header){HEADER_USER, strlen(HEADER_USER), (const unsigned char *)value.key,
                               value.key_size};
    return !admission_accepts_user(&rights, &(struct record){.headers = &h, .header_count = 1});
}

/* Subscribers get the header block as it is, without the admission that precedes a log. If this function
 * changes the message, that points into `copy`. */
static void remove_forged_headers(const struct nats_connection *c, struct subject_message *m,
                                  struct bytes *copy)
{
    const unsigned char *const end = m->data + m->headers_size, *kept = m->data;
    for (const unsigned char *line = m->data, *next; line < end; line = next) {
        next = memchr(line, '\n', (size_t)(end - line));
        next = next != NULL ? next + 1 : end;
        if (line > m->data && forges_identity(c, line, (size_t)(next - line))) {
            bytes_append(copy, kept, (size_t)(line - kept));
            kept = next;
        }
    }
    if (kept == m->data)
        return;
    bytes_append(copy, kept, (size_t)(m->data + m->size - kept));
    m->headers_size -= m->size - copy->size;
    m->size = copy->size;
    m->data = copy->data;
}

void nats_publish(struct nats_connection *c, const struct nats_operation *op)
{
    if (op->verb == NATS_HPUB && !c->options.headers) {
        nats_connection_fail(c, NATS_FAILURE_PROTOCOL, "message headers not supported");
        return;
    }
    if (!accepts_reply(c, op->reply)) {
        nats_reject(c, "Permissions Violation for Publish with Reply of \"%s\"", op->reply);
        return;
    }
    struct bytes copy = {0};
    struct subject_message message = {.subject = op->subject,
                                      .reply = op->reply,
                                      .data = op->payload,
                                      .headers_size = op->headers_size,
                                      .size = op->payload_size};
    remove_forged_headers(c, &message, &copy);
    (void)subject_take_lag(c->base.server->service); /* Only this message's subscribers count. */
    const char *warning = NULL;
    /* Subscribers need no majority, so the message reaches them although it is reported as failed. */
    bool is_cut_off = c->base.has_stale_names && !names_are_current(c->base.server->service);
    int rv = route(c, &message, is_cut_off, &warning);
    bool is_routed = rv == 0 || rv == ERR_NO_ROUTE;
    const char *rejection = view_write_rejection(c->base.server->service);
    /* Clients report a permissions violation without closing their connection, unlike other errors. */
    if (is_routed && rejection != NULL && jetstream_is_unconfirmed_write(c->jetstream, &message))
        nats_reject(c, "Permissions Violation for Publish to \"%s\": %s", op->subject, rejection);
    else if (is_routed && is_cut_off && !jetstream_owns_subject(op->subject))
        nats_reject(c,
                    "Permissions Violation for Publish to \"%s\": streams may miss this message, because the "
                    "node cannot reach a majority",
                    op->subject);
    else if (warning != NULL)
        nats_reject(c, "Permissions Violation for Publish to \"%s\": %s", op->subject, warning);
    else if (is_routed)
        nats_acknowledge(c);
    else if (rv == ERR_SUBJECT_DENIED)
        nats_reject(c, "Permissions Violation for Publish to \"%s\"", op->subject);
    else if (c->options.pedantic)
        nats_reject(c, "Invalid Publish Subject");
    else
        nats_reject(c, "Permissions Violation for Publish to \"%s\": invalid subject", op->subject);
    if (rv == ERR_NO_ROUTE && message.reply != NULL)
        report_no_responders(c, &message);
    bytes_close(&copy);
    apply_backpressure(c);
}
