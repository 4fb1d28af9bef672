/* Links on which the client sends. A transfer is accepted when its message has committed. The links of a
 * session share a publisher, which keeps the order of their messages. */
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/frontend/amqp1/connection.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { TRANSFER_ID = 1, TRANSFER_FORMAT = 3, TRANSFER_SETTLED, TRANSFER_MORE, TRANSFER_STATE = 7 };
enum { TRANSFER_RESUME = 8, TRANSFER_ABORTED };
enum { SETTLED_MAX = 64 }; /* Limits `settled_messages`, whose memory is not counted. */

struct pending_message {
    struct list node;
    struct amqp1_link *link;
    pn_delivery_t *pn; /* NULL if it is settled. */
    bool is_for_exchange;
};

/* ---- attach ---- */

static void accept_link(struct amqp1_link *l)
{
    pn_link_set_max_message_size(l->pn, AMQP1_MESSAGE_MAX);
    amqp1_link_accept(l);
    pn_link_flow(l->pn, AMQP1_CREDIT);
}

static void on_prepared(struct destination_req *req, int status)
{
    struct amqp1_link *l = amqp1_link_resume(req, status);
    if (l != NULL)
        accept_link(l);
}

static void prepare(struct amqp1_link *l)
{
    destination_prepare(l->connection->destinations, amqp1_link_suspend(l), &l->destination, on_prepared);
}

void amqp1_incoming_attach(struct amqp1_link *l, const struct amqp1_frame *frame)
{
    static const char *const offered[] = {"amqp:local-transactions", "amqp:multi-txns-per-ssn",
                                          "amqp:multi-ssns-per-txn"};
    struct amqp1_field target[TARGET_CAPABILITIES + 1];
    amqp1_field_split(&frame->fields[ATTACH_TARGET], target, TARGET_CAPABILITIES + 1);
    if (l->kind == AMQP1_CONTROL && amqp1_field_has(&target[0], "amqp:distributed-transactions")) {
        amqp1_link_fail(l, "amqp:not-implemented", AMQP1_NO_XA);
    } else if (l->kind == AMQP1_CONTROL) {
        amqp1_put_symbols(pn_terminus_capabilities(pn_link_target(l->pn)), offered, 3);
        accept_link(l);
    } else if (target[TERMINUS_ADDRESS].code == 0 && amqp1_field_number(&target[TERMINUS_DYNAMIC]) == 0) {
        l->is_anonymous = true;
        pn_terminus_set_type(pn_link_target(l->pn), PN_TARGET);
        accept_link(l);
    } else {
        amqp1_link_resolve(l, target, &target[TARGET_CAPABILITIES], prepare);
    }
}

/* ---- outcomes ---- */

void amqp1_incoming_settle(struct amqp1_link *l, pn_delivery_t *d)
{
    pn_delivery_settle(d);
    l->connection->deliveries--;
    l->connection->settled_messages++;
    int credit = pn_link_credit(l->pn); /* A client's flow can make it any negative number. */
    int missing = AMQP1_CREDIT - (credit > 0 ? credit : 0) - pn_link_unsettled(l->pn);
    if (!l->is_stopped && missing >= AMQP1_CREDIT / 4)
        pn_link_flow(l->pn, missing);
    amqp1_link_wake(l);
}

void amqp1_incoming_reject(struct amqp1_link *l, pn_delivery_t *d, const char *condition, const char *text)
{
    bool is_unseen = pn_delivery_settled(d);
    l->connection->frontend->errors[AMQP1_SCOPE_TRANSFER]++;
    amqp1_set_condition(pn_disposition_condition(pn_delivery_local(d)), condition, text);
    pn_delivery_update(d, PN_REJECTED);
    amqp1_incoming_settle(l, d);
    if (is_unseen)
        amqp1_link_fail(l, condition, "%s", text);
}

static void report(const struct pending_message *m, const struct publish_result *result)
{
    struct amqp1_link *l = m->link;
    pn_delivery_t *d = m->pn;
    /* RabbitMQ's clients take `released` for an unroutable message. */
    if (result->status == 0 || (result->status == ERR_NO_ROUTE && m->is_for_exchange)) {
        pn_delivery_update(d, result->status == 0 ? PN_ACCEPTED : PN_RELEASED);
        amqp1_incoming_settle(l, d);
    } else if (result->status == ERR_TIMED_OUT || result->status == ERR_SHUTTING_DOWN ||
               result->status == ERR_NOT_PRIMARY) {
        /* The message may be stored, which no outcome expresses. */
        amqp1_fail(l->connection, "amqp:connection:forced", "%s", result->message);
    } else {
        amqp1_incoming_reject(l, d, amqp1_condition_of(result->status), result->message);
    }
}

static void on_completed(void *data, const struct publish_result *result)
{
    struct amqp1_session *s = data;
    struct pending_message *m = LIST_ITEM(list_first(&s->pending), struct pending_message, node);
    list_remove(&m->node);
    m->link->pending--;
    s->connection->pending_messages--;
    if (m->pn != NULL)
        report(m, result);
    amqp1_link_wake(m->link);
    free(m);
}

static void on_writable(void *data)
{
    struct amqp1_session *s = data;
    amqp1_hold_input(s->connection, &s->is_full, false);
}

void amqp1_incoming_close(struct amqp1_session *s)
{
    if (s->publisher != NULL)
        publisher_destroy(s->publisher);
    on_writable(s);
    while (!list_empty(&s->pending)) {
        struct list *node = list_first(&s->pending);
        list_remove(node);
        free(LIST_ITEM(node, struct pending_message, node));
    }
}

/* ---- complete messages ---- */

static void publish(struct amqp1_link *l, pn_delivery_t *d, struct publication *publication)
{
    struct amqp1_connection *c = l->connection;
    struct amqp1_session *s = l->session;
    if (s->publisher == NULL)
        s->publisher = publisher_create(
            &c->base.session,
            &(struct publisher_options){
                .vhost = c->vhost, .data = s, .completed = on_completed, .writable = on_writable});
    struct pending_message *m = memory_alloc(sizeof(*m));
    *m = (struct pending_message){
        .link = l, .pn = d, .is_for_exchange = l->destination.kind == DESTINATION_EXCHANGE};
    list_push(&s->pending, &m->node);
    l->pending++;
    c->pending_messages++;
    publisher_send(s->publisher, publication);
    if (publisher_is_full(s->publisher))
        amqp1_hold_input(c, &s->is_full, true);
    if (env_sabotaged(c->base.server->env, SABOTAGE_AMQP1_ACCEPTED_EARLY)) {
        report(m, &(struct publish_result){0});
        m->pn = NULL;
    }
    amqp1_update_flow(c);
}

static void reject(struct amqp1_link *l, pn_delivery_t *d, int status, const char *text)
{
    amqp1_transaction_doom(l->connection, l->transaction_id, text);
    amqp1_incoming_reject(l, d, amqp1_condition_of(status), text);
}

/* Returns false if it has rejected the message. */
static bool import_message(struct amqp1_link *l, pn_delivery_t *d, struct amqp_text message)
{
    struct amqp1_import *import = &l->connection->frontend->import;
    struct error error;
    int rv = amqp1_import_message(import, message.data, message.size, &error);
    if (rv == 0 && l->is_anonymous && import->to.data == NULL) {
        reject(l, d, ERR_INVALID_ARGUMENT, "a message on a link without a target needs the property 'to'");
        return false;
    }
    if (rv == 0 && l->is_anonymous)
        rv = destination_parse(import->to.data, import->to.size, import->to_kind, &l->destination, &error);
    if (rv != 0)
        reject(l, d, rv, error_describe(&error));
    return rv == 0;
}

static void send_imported(struct amqp1_link *l, pn_delivery_t *d)
{
    struct amqp1_import *import = &l->connection->frontend->import;
    amqp1_import_add_header(import, destination_origin(l->connection->destinations, &l->destination));
    struct publication publication = {.record = import->record,
                                      .delay_ms = import->delay_ms,
                                      .has_delay = import->has_delay,
                                      .needs_dedup = import->needs_dedup,
                                      .has_user_property = true};
    destination_route(&l->destination, &publication);
    /* The client learns of a missing route from the transfer's outcome or from the commit. */
    publication.is_mandatory |=
        l->destination.kind == DESTINATION_EXCHANGE && (!l->is_presettled || l->transaction_id != 0);
    if (l->transaction_id != 0)
        amqp1_transaction_send(l, d, &publication);
    else
        publish(l, d, &publication);
}

/* The input was held, so the link's last delivery is still the one in its buffer. */
static void on_destination_ready(struct destination_req *req, int status)
{
    struct amqp1_link *l = amqp1_link_resume(req, 0);
    if (status != 0)
        reject(l, l->waiting, status, error_describe(req->error));
    else if (import_message(l, l->waiting, (struct amqp_text){(const char *)l->buffer.data, l->buffer.size}))
        send_imported(l, l->waiting);
    amqp1_unbuffer(l);
}

static void handle_message(struct amqp1_link *l, pn_delivery_t *d, struct amqp_text message)
{
    struct amqp1_connection *c = l->connection;
    c->frontend->transfers += l->kind == AMQP1_INCOMING;
    if (l->message_format != 0) {
        reject(l, d, ERR_UNSUPPORTED, "only the standard message format 0 is supported");
    } else if (l->kind == AMQP1_CONTROL) {
        amqp1_transaction_control(l, d, message);
    } else if (!import_message(l, d, message)) {
        return;
    } else if (destination_is_ready(c->destinations, &l->destination)) {
        send_imported(l, d);
    } else {
        if (l->buffer.size == 0)
            amqp1_buffer(l, message.data, message.size);
        l->waiting = d;
        destination_prepare(c->destinations, amqp1_link_suspend(l), &l->destination, on_destination_ready);
    }
}

/* ---- frames ---- */

/* Proton gets only what it needs to count the transfer, because it would keep the rest. */
static bool feed_transfer(struct amqp1_link *l, const struct amqp1_frame *frame, bool has_more)
{
    struct bytes *out = &l->connection->frontend->frame;
    amqp1_frame_begin(out, AMQP1_TRANSFER, frame->channel, TRANSFER_MORE + 1);
    amqp1_frame_put_uint(out, l->handle);
    amqp1_frame_put_uint(out, l->delivery_id);
    amqp1_frame_put_binary(out, "", 0);
    amqp1_frame_put_uint(out, 0);
    amqp1_frame_put_bool(out, l->is_presettled);
    amqp1_frame_put_bool(out, has_more);
    amqp1_frame_end(out);
    return amqp1_feed(l->connection, out->data, out->size);
}

/* Returns false if it has failed the connection. */
static bool check_transfer(struct amqp1_link *l, const struct amqp1_field *fields)
{
    uint32_t id = (uint32_t)amqp1_field_number(&fields[TRANSFER_ID]);
    bool has_id = fields[TRANSFER_ID].code != 0;
    if (l->kind == AMQP1_OUTGOING || (l->is_partial ? has_id && id != l->delivery_id : !has_id)) {
        amqp1_fail(l->connection, "amqp:invalid-field", "a transfer has the wrong link or delivery id");
        return false;
    }
    if (l->is_partial)
        return true;
    l->delivery_id = id;
    l->message_format = (uint32_t)amqp1_field_number(&fields[TRANSFER_FORMAT]);
    l->transaction_id = 0;
    l->is_presettled = false;
    (void)amqp1_count_delivery(l->connection, 0);
    if (!l->is_stopped && pn_link_credit(l->pn) <= 0)
        amqp1_link_fail(l, "amqp:link:transfer-limit-exceeded", "the client sent a message without credit");
    return true;
}

static void buffer_part(struct amqp1_link *l, struct amqp_text part)
{
    struct amqp1_connection *c = l->connection;
    size_t total = c->buffered_bytes + part.size;
    /* Waiting for memory could deadlock, because only more input frees it. */
    if (l->buffer.size + part.size > AMQP1_MESSAGE_MAX)
        amqp1_link_fail(l, amqp1_condition_of(ERR_TOO_LARGE), "a message exceeds %d bytes",
                        AMQP1_MESSAGE_MAX);
    else if (!limit_admits(c->base.server->env, LIMIT_AMQP_BUFFERED_BYTES, total))
        amqp1_link_fail(l, amqp1_condition_of(ERR_OVERLOADED), "%s",
                        limit_message(c->base.server->env, LIMIT_AMQP_BUFFERED_BYTES));
    else if (!connection_may_wait(&c->base, total))
        amqp1_link_fail(l, amqp1_condition_of(ERR_OVERLOADED), "%s",
                        limit_message(c->base.server->env, LIMIT_REQUEST_BYTES));
    else
        amqp1_buffer(l, part.data, part.size);
}

void amqp1_incoming_transfer(struct amqp1_link *l, const struct amqp1_frame *frame)
{
    const struct amqp1_field *fields = frame->fields;
    struct amqp1_field state = fields[TRANSFER_STATE];
    struct amqp_text message = frame->payload;
    bool is_aborted = amqp1_field_number(&fields[TRANSFER_ABORTED]) != 0;
    bool has_more = amqp1_field_number(&fields[TRANSFER_MORE]) != 0 && !is_aborted;
    if (l->connection->settled_messages >= SETTLED_MAX)
        amqp1_write(l->connection);
    if (!check_transfer(l, fields))
        return;
    l->is_presettled |= is_aborted || amqp1_field_number(&fields[TRANSFER_SETTLED]) != 0;
    if (l->transaction_id == 0)
        l->transaction_id = amqp1_transaction_of_state(&state);
    if (!feed_transfer(l, frame, has_more))
        return;
    pn_event_t *event = amqp1_next_event(l->connection, PN_DELIVERY);
    if (event == NULL) {
        amqp1_fail(l->connection, "amqp:invalid-field", "a transfer repeats the id of an earlier delivery");
        return;
    }
    pn_delivery_t *d = pn_event_delivery(event);
    if (amqp1_field_number(&fields[TRANSFER_RESUME]) != 0)
        amqp1_link_fail(l, "amqp:not-implemented", "a delivery cannot be resumed; send it again");
    if (!l->is_stopped && !is_aborted && (has_more || l->is_partial)) {
        buffer_part(l, message);
        message = (struct amqp_text){(const char *)l->buffer.data, l->buffer.size};
    }
    if (l->is_stopped)
        amqp1_transaction_doom(l->connection, l->transaction_id,
                               "a message was sent on a link that had failed");
    l->is_partial = has_more;
    if (has_more)
        return;
    pn_link_advance(l->pn);
    if (l->is_stopped || is_aborted) {
        pn_delivery_update(d, PN_RELEASED);
        amqp1_incoming_settle(l, d);
    } else {
        handle_message(l, d, message);
    }
    if (!l->has_req)
        amqp1_unbuffer(l);
}
