/* The life cycle of a link:
 *
 *    attach -> its destination -> accepted -> stopped -> its work is committed -> detach -> freed */
#include "node/env/limit_usage.h"
#include "node/frontend/amqp1/connection.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- attach ---- */

static pn_terminus_t *own_terminus(struct amqp1_link *l)
{
    return l->kind == AMQP1_OUTGOING ? pn_link_source(l->pn) : pn_link_target(l->pn);
}

void amqp1_link_attach(struct amqp1_session *s, const struct amqp1_frame *frame)
{
    struct amqp1_connection *c = s->connection;
    size_t bytes = sizeof(struct amqp1_link) + 2 * AMQP1_ENDPOINT_BYTES + amqp1_frame_cost(frame);
    /* A rejected link takes memory too, until the client detaches it, so these errors end the connection. */
    if (!limit_admits(c->base.server->env, LIMIT_AMQP1_LINKS, c->link_count + 1)) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "%s",
                   limit_message(c->base.server->env, LIMIT_AMQP1_LINKS));
        return;
    }
    if (!amqp1_charge_endpoint(c, bytes)) {
        amqp1_fail(c, "amqp:resource-limit-exceeded", "%s",
                   session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return;
    }
    if (!amqp1_feed(c, frame->bytes.data, frame->bytes.size))
        return;
    pn_event_t *event = amqp1_next_event(c, PN_LINK_REMOTE_OPEN);
    bool is_outgoing = amqp1_field_number(&frame->fields[ATTACH_ROLE]) != 0;
    if (event == NULL || pn_link_get_context(pn_event_link(event)) != NULL ||
        pn_link_is_sender(pn_event_link(event)) != is_outgoing) {
        amqp1_fail(c, "amqp:invalid-field", "attach is malformed, or its link is attached already");
        return;
    }
    struct amqp1_link *l = memory_zalloc(sizeof(*l));
    l->connection = c;
    l->session = s;
    l->pn = pn_event_link(event);
    l->kind = is_outgoing                                                    ? AMQP1_OUTGOING
              : frame->fields[ATTACH_TARGET].descriptor == AMQP1_COORDINATOR ? AMQP1_CONTROL
                                                                             : AMQP1_INCOMING;
    l->handle = (uint32_t)amqp1_field_number(&frame->fields[ATTACH_HANDLE]);
    l->charged_bytes = bytes;
    l->req.data = l;
    list_init(&l->woken_node);
    list_init(&l->busy_node);
    list_push(&c->links, &l->node);
    list_push(&s->links, &l->session_node);
    limit_report(c->base.server->env, LIMIT_AMQP1_LINKS, c, ++c->link_count);
    c->frontend->links++;
    pn_link_set_context(l->pn, l);
    pn_terminus_copy(pn_link_source(l->pn), pn_link_remote_source(l->pn));
    pn_terminus_copy(pn_link_target(l->pn), pn_link_remote_target(l->pn));
    /* Proton takes a terminus without an address for a missing one. */
    if (frame->fields[ATTACH_SOURCE].code != 0)
        pn_terminus_set_type(pn_link_source(l->pn), PN_SOURCE);
    /* Links cannot be resumed, so only a durable subscription outlives its link. */
    pn_terminus_set_expiry_policy(own_terminus(l), PN_EXPIRE_WITH_LINK);
    pn_terminus_set_timeout(own_terminus(l), 0);
    pn_link_set_snd_settle_mode(l->pn, pn_link_remote_snd_settle_mode(l->pn));
    if (is_outgoing)
        amqp1_outgoing_attach(l, frame);
    else
        amqp1_incoming_attach(l, frame);
}

bool amqp1_link_check_expiry(struct amqp1_link *l)
{
    pn_terminus_t *wanted =
        l->kind == AMQP1_OUTGOING ? pn_link_remote_source(l->pn) : pn_link_remote_target(l->pn);
    pn_expiry_policy_t policy = pn_terminus_get_expiry_policy(wanted);
    /* Clients send session-end, the protocol's default, without meaning it. */
    if ((policy == PN_EXPIRE_WITH_LINK || policy == PN_EXPIRE_WITH_SESSION) &&
        pn_terminus_get_timeout(wanted) == 0)
        return true;
    amqp1_link_fail(l, "amqp:not-implemented",
                    "this terminus and its messages end with the link; use the expiry-policy link-detach "
                    "without a timeout, a named queue, or a durable subscription");
    return false;
}

struct destination_req *amqp1_link_suspend(struct amqp1_link *l)
{
    l->has_req = true;
    amqp1_hold_input(l->connection, &l->holds_input, !l->is_stopped);
    return &l->req;
}

static void end_request(struct amqp1_link *l)
{
    l->has_req = false;
    amqp1_hold_input(l->connection, &l->holds_input, false);
}

struct amqp1_link *amqp1_link_resume(struct destination_req *req, int status)
{
    struct amqp1_link *l = req->data;
    end_request(l);
    amqp1_link_wake(l);
    if (status == 0)
        return l;
    amqp1_link_fail(l, amqp1_condition_of(status), "%s", error_describe(req->error));
    return NULL;
}

static void on_temporary(struct destination_req *req, int status)
{
    char address[DESTINATION_TEXT_SIZE];
    struct amqp1_link *l = amqp1_link_resume(req, status);
    if (l == NULL)
        return;
    l->is_dynamic = true;
    l->destination = req->destination;
    destination_format(&l->destination, address);
    pn_terminus_set_address(own_terminus(l), address);
    l->resolved(l);
}

void amqp1_link_resolve(struct amqp1_link *l, const struct amqp1_field *terminus,
                        const struct amqp1_field *capabilities, void (*resolved)(struct amqp1_link *l))
{
    struct amqp_text address = amqp1_field_text(&terminus[TERMINUS_ADDRESS]);
    bool is_topic =
        amqp1_field_has(capabilities, "topic") || amqp1_field_has(capabilities, "temporary-topic");
    if (amqp1_field_number(&terminus[TERMINUS_DYNAMIC]) != 0) {
        if (!amqp1_link_check_expiry(l))
            return;
        l->resolved = resolved;
        destination_create_temporary(l->connection->destinations, amqp1_link_suspend(l),
                                     is_topic ? DESTINATION_TEMPORARY_TOPIC : DESTINATION_TEMPORARY_QUEUE,
                                     on_temporary);
        return;
    }

    struct error error;
    int rv = destination_parse(address.data != NULL ? address.data : "", address.size,
                               is_topic ? DESTINATION_TOPIC : DESTINATION_QUEUE, &l->destination, &error);
    if (rv != 0)
        amqp1_link_fail(l, rv == ERR_UNSUPPORTED ? "amqp:not-implemented" : "amqp:invalid-field", "%s",
                        error_describe(&error));
    else
        resolved(l);
}

void amqp1_link_accept(struct amqp1_link *l)
{
    l->is_attached = true;
    pn_link_open(l->pn);
    amqp1_wake(l->connection);
}

/* ---- detach ---- */

void amqp1_link_wake(struct amqp1_link *l)
{
    if (l->is_stopped && list_empty(&l->woken_node))
        list_push(&l->connection->woken_links, &l->woken_node);
    amqp1_wake(l->connection);
}

void amqp1_link_stop(struct amqp1_link *l)
{
    if (!l->is_stopped) {
        l->is_stopped = true;
        if (l->has_req)
            amqp1_transaction_doom(l->connection, l->transaction_id, "a link failed during a message");
        destination_req_stop(&l->req);
        end_request(l);
        if (l->kind == AMQP1_OUTGOING)
            amqp1_outgoing_stop(l);
        else if (l->kind == AMQP1_CONTROL)
            amqp1_transactions_abort(l);
        amqp1_unbuffer(l);
    }
    amqp1_link_wake(l);
}

void amqp1_link_fail(struct amqp1_link *l, const char *condition, const char *format, ...)
{
    struct amqp1_connection *c = l->connection;
    char text[512], quoted[512];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (strcmp(condition, "amqp:connection:forced") == 0) {
        if (c->phase != AMQP1_CLOSING)
            amqp1_fail(c, condition, "%s", text);
    } else if (l->pn != NULL && !pn_condition_is_set(pn_link_condition(l->pn))) {
        c->frontend->errors[AMQP1_SCOPE_LINK]++;
        LOG_REJECTION(&c->base, "detached an AMQP 1.0 link because of an error",
                      "peer=%s condition=%s detail=%s", c->base.session.peer, condition,
                      logger_quote(quoted, sizeof(quoted), text));
        amqp1_set_condition(pn_link_condition(l->pn), condition, text);
    }
    amqp1_link_stop(l);
}

/* A link that the node has not accepted is attached without a terminus first. */
static void send_detach(struct amqp1_link *l)
{
    bool has_error = pn_condition_is_set(pn_link_condition(l->pn));
    if (l->is_detached || !(has_error || l->has_remote_detach))
        return;
    l->is_detached = true;
    if (!l->is_attached) {
        pn_terminus_set_type(own_terminus(l), PN_UNSPECIFIED);
        pn_link_open(l->pn);
    }
    if (has_error || l->has_remote_close)
        pn_link_close(l->pn);
    else
        pn_link_detach(l->pn);
}

static void free_endpoint(struct amqp1_link *l)
{
    struct amqp1_connection *c = l->connection;
    if (l->kind == AMQP1_OUTGOING)
        amqp1_outgoing_detach(l);
    else
        c->deliveries -= (unsigned)pn_link_unsettled(l->pn);
    if (l->is_dynamic)
        destination_delete_temporary(c->destinations, &l->destination);
    /* Proton frees the other links with their session or connection. */
    if (l->is_detached) {
        amqp1_write(c);
        pn_link_free(l->pn);
    }
    list_remove(&l->session_node);
    l->session = NULL;
    l->pn = NULL;
}

static void destroy(struct amqp1_link *l)
{
    struct amqp1_connection *c = l->connection;
    destination_req_stop(&l->req);
    if (l->kind == AMQP1_OUTGOING)
        amqp1_outgoing_destroy(l);
    amqp1_unbuffer(l);
    amqp1_refund(c, l->charged_bytes);
    limit_report(c->base.server->env, LIMIT_AMQP1_LINKS, c, --c->link_count);
    c->frontend->links--;
    list_remove(&l->node);
    list_remove(&l->session_node);
    list_remove(&l->woken_node);
    list_remove(&l->busy_node);
    l->connection = NULL;
    l->waits++;
    amqp1_link_end_wait(l);
}

bool amqp1_link_end_wait(struct amqp1_link *l)
{
    l->waits--;
    if (l->connection != NULL) {
        amqp1_link_wake(l);
        return true;
    }
    if (l->waits == 0) {
        free(l->consumer);
        free(l);
    }
    return false;
}

static bool is_waiting(const struct amqp1_link *l)
{
    return l->waits > 0 || l->pending > 0 || l->has_req;
}

static void advance(struct amqp1_link *l)
{
    if (is_waiting(l))
        return;
    bool is_done = l->kind != AMQP1_OUTGOING || amqp1_outgoing_advance(l);
    if (is_waiting(l))
        return;
    if (l->pn != NULL) {
        send_detach(l);
        if (!l->has_remote_detach && !l->session->is_ending)
            return;
        free_endpoint(l);
    }
    if (is_done)
        destroy(l);
}

void amqp1_links_advance(struct amqp1_connection *c)
{
    while (!list_empty(&c->woken_links)) {
        struct amqp1_link *l = LIST_ITEM(list_first(&c->woken_links), struct amqp1_link, woken_node);
        list_remove(&l->woken_node);
        advance(l);
    }
}

void amqp1_links_destroy(struct amqp1_connection *c)
{
    while (!list_empty(&c->links))
        destroy(LIST_ITEM(list_first(&c->links), struct amqp1_link, node));
}
