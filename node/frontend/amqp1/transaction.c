/* The coordinator of local transactions, on service/queues/transactions/queue_transaction.h. */
#include "node/env/limit_usage.h"
#include "node/frontend/amqp1/connection.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { TRANSACTION_BYTES = 2048, ID_SIZE = 8 };

struct amqp1_transaction {
    struct list node;
    struct amqp1_link *controller;
    uint64_t id;
    struct queue_transaction *work;
    struct list deliveries;
    pn_delivery_t *discharge; /* Set during the commit. */
    struct error *failure;    /* If it is not NULL, the transaction cannot commit. */
};

static uint64_t id_of(const struct amqp1_field *field)
{
    struct amqp_text id = amqp1_field_text(field);
    return id.size == ID_SIZE && load_be64(id.data) != 0 ? load_be64(id.data) : UINT64_MAX;
}

uint64_t amqp1_transaction_of_state(struct amqp1_field *state)
{
    struct amqp1_field fields[2];
    if (state->descriptor != AMQP1_TRANSACTIONAL_STATE)
        return 0;
    amqp1_field_split(state, fields, 2);
    *state = fields[1];
    return id_of(&fields[0]);
}

static struct amqp1_transaction *find_open(struct amqp1_connection *c, uint64_t id)
{
    LIST_FOR_EACH (node, &c->transactions) {
        struct amqp1_transaction *t = LIST_ITEM(node, struct amqp1_transaction, node);
        if (t->id == id)
            return t->discharge == NULL ? t : NULL;
    }
    return NULL;
}

/* Sets a state whose first field is the transaction's id. */
static void set_state(pn_delivery_t *d, enum amqp1_kind kind, uint64_t id)
{
    pn_data_t *data = pn_disposition_data(pn_delivery_local(d));
    char bytes[ID_SIZE];
    store_be64(bytes, id);
    pn_data_clear(data);
    if (kind == AMQP1_DECLARED)
        pn_data_fill(data, "[z]", sizeof(bytes), bytes);
    else
        pn_data_fill(data, "[zDL[]]", sizeof(bytes), bytes, (uint64_t)AMQP1_ACCEPTED);
    pn_delivery_update(d, kind);
}

/* ---- work ---- */

void amqp1_transaction_doom(struct amqp1_connection *c, uint64_t id, const char *reason)
{
    struct amqp1_transaction *t = id != 0 ? find_open(c, id) : NULL;
    if (t == NULL || t->failure != NULL)
        return;

    struct error error;
    error_set(&error, ERR_TRANSACTION_FAILED, "%s", reason);
    t->failure = error_clone(&error);
}

void amqp1_transaction_send(struct amqp1_link *l, pn_delivery_t *d, const struct publication *publication)
{
    struct amqp1_transaction *t = find_open(l->connection, l->transaction_id);
    if (t == NULL) {
        amqp1_incoming_reject(l, d, "amqp:transaction:unknown-id", "the message's transaction is not open");
        return;
    }
    int rv = queue_transaction_send(t->work, publication);
    if (rv != 0) {
        amqp1_incoming_reject(l, d, "amqp:resource-limit-exceeded",
                              "the transaction exceeds its memory; roll it back and commit more often");
        return;
    }
    set_state(d, AMQP1_TRANSACTIONAL_STATE, t->id);
    amqp1_incoming_settle(l, d);
}

int amqp1_transaction_settle(struct amqp1_delivery *d, uint64_t id, enum message_outcome outcome)
{
    struct amqp1_transaction *t = find_open(d->link->connection, id);
    if (t == NULL)
        return ERR_UNKNOWN_TRANSACTION;
    int status = queue_transaction_settle(t->work, amqp1_outgoing_receiver(d->link), d->ref, outcome);
    if (status != 0 && queue_transaction_limit_text(status) == NULL)
        amqp1_transaction_doom(d->link->connection, id, "an acknowledged message has returned to its queue");
    d->planned = outcome;
    list_push(&t->deliveries, &d->transaction_node);
    return status;
}

/* ---- declare and discharge ---- */

static void destroy(struct amqp1_transaction *t)
{
    struct amqp1_connection *c = t->controller->connection;
    queue_transaction_destroy(t->work);
    amqp1_refund(c, TRANSACTION_BYTES);
    limit_report(c->base.server->env, LIMIT_AMQP1_TRANSACTIONS, c, --c->transaction_count);
    list_remove(&t->node);
    free(t->failure);
    free(t);
}

static void end(struct amqp1_transaction *t, int status)
{
    if (status != 0)
        queue_transaction_rollback(t->work);
    while (!list_empty(&t->deliveries))
        amqp1_outgoing_discharge(
            LIST_ITEM(list_first(&t->deliveries), struct amqp1_delivery, transaction_node), status);
    destroy(t);
}

/* `failure` is NULL if the discharge has succeeded. */
static void respond(struct amqp1_link *l, pn_delivery_t *d, const char *failure)
{
    if (failure != NULL) {
        /* Qpid JMS reports a commit as in doubt for the standard condition, and as rolled back for any other.
         */
        amqp1_incoming_reject(
            l, d, l->connection->is_qpid_jms ? "amqp:precondition-failed" : "amqp:transaction:rollback",
            failure);
        return;
    }
    pn_delivery_update(d, PN_ACCEPTED);
    amqp1_incoming_settle(l, d);
}

static void on_committed(void *data, int status, const char *message)
{
    struct amqp1_transaction *t = data;
    struct amqp1_link *l = t->controller;
    if (status == ERR_OUTCOME_UNKNOWN) {
        LIST_FOR_EACH (node, &l->connection->links) {
            const struct amqp1_link *other = LIST_ITEM(node, struct amqp1_link, node);
            if (other->consumer != NULL && amqp1_outgoing_receiver(other) != NULL)
                queue_transaction_excuse(amqp1_outgoing_receiver(other), status);
        }
        /* A client takes every error of a discharge for a rollback. */
        amqp1_fail(l->connection, "amqp:connection:forced", "the outcome of a commit is unknown: %s",
                   message);
        return;
    }
    l->pending--;
    respond(l, t->discharge, status != 0 ? message : NULL);
    end(t, status);
}

static void declare(struct amqp1_link *l, pn_delivery_t *d, const struct amqp1_field *global_id)
{
    struct amqp1_connection *c = l->connection;
    if (global_id->code != 0) {
        amqp1_incoming_reject(l, d, "amqp:not-implemented", AMQP1_NO_XA);
        return;
    }
    if (!limit_admits(c->base.server->env, LIMIT_AMQP1_TRANSACTIONS, c->transaction_count + 1) ||
        !amqp1_charge(c, TRANSACTION_BYTES)) {
        amqp1_incoming_reject(l, d, "amqp:resource-limit-exceeded", limit_last_message(c->base.server->env));
        return;
    }
    struct amqp1_transaction *t = memory_zalloc(sizeof(*t));
    t->controller = l;
    t->id = ++c->last_transaction_id;
    t->work = queue_transaction_create(
        &c->base.session,
        &(struct queue_transaction_options){.vhost = c->vhost, .data = t, .committed = on_committed});
    list_init(&t->deliveries);
    list_push(&c->transactions, &t->node);
    limit_report(c->base.server->env, LIMIT_AMQP1_TRANSACTIONS, c, ++c->transaction_count);
    set_state(d, AMQP1_DECLARED, t->id);
    amqp1_incoming_settle(l, d);
}

static bool has_partial_message(struct amqp1_connection *c, uint64_t id)
{
    LIST_FOR_EACH (node, &c->links) {
        const struct amqp1_link *l = LIST_ITEM(node, struct amqp1_link, node);
        if (l->is_partial && l->transaction_id == id)
            return true;
    }
    return false;
}

static void discharge(struct amqp1_link *l, pn_delivery_t *d, uint64_t id, bool rolls_back)
{
    struct amqp1_transaction *t = find_open(l->connection, id);
    if (t == NULL || t->controller != l) {
        amqp1_incoming_reject(l, d, "amqp:transaction:unknown-id", "this link has no such open transaction");
        return;
    }
    if (has_partial_message(l->connection, id))
        amqp1_transaction_doom(l->connection, id, "a message of the transaction is incomplete");
    if (rolls_back || t->failure != NULL) {
        struct error *failure = t->failure;
        t->failure = NULL;
        end(t, ERR_CANCELED);
        respond(l, d, rolls_back ? NULL : error_describe(failure));
        free(failure);
        return;
    }
    t->discharge = d;
    l->pending++;
    queue_transaction_commit(t->work);
}

void amqp1_transaction_control(struct amqp1_link *l, pn_delivery_t *d, struct amqp_text message)
{
    static const unsigned char value_section[] = {0, 0x53, AMQP1_VALUE_SECTION};
    struct amqp1_field command = {0}, fields[2];
    struct reader r;
    reader_init(&r, message.data, message.size);
    /* The body has two descriptors, its section's and its own. */
    while (reader_left(&r) > sizeof(value_section) &&
           memcmp(r.at, value_section, sizeof(value_section)) != 0 && amqp1_field_read(&r, &command))
        continue;
    const unsigned char *section = reader_bytes(&r, sizeof(value_section));
    if (r.failed || memcmp(section, value_section, sizeof(value_section)) != 0 ||
        !amqp1_field_read(&r, &command))
        command = (struct amqp1_field){0};
    amqp1_field_split(&command, fields, 2);
    if (command.descriptor == AMQP1_DECLARE)
        declare(l, d, &fields[0]);
    else if (command.descriptor == AMQP1_DISCHARGE)
        discharge(l, d, id_of(&fields[0]), amqp1_field_number(&fields[1]) != 0);
    else
        amqp1_incoming_reject(l, d, "amqp:decode-error", "the coordinator expects declare or discharge");
}

void amqp1_transactions_abort(struct amqp1_link *l)
{
    struct list *all = &l->connection->transactions;
    for (struct list *node = all->next; node != all;) {
        struct amqp1_transaction *t = LIST_ITEM(node, struct amqp1_transaction, node);
        node = node->next;
        if (t->controller == l && t->discharge == NULL)
            end(t, ERR_CANCELED);
    }
}

void amqp1_transactions_destroy(struct amqp1_connection *c)
{
    while (!list_empty(&c->transactions))
        destroy(LIST_ITEM(list_first(&c->transactions), struct amqp1_transaction, node));
}
