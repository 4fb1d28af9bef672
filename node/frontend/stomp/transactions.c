/* Handles BEGIN, COMMIT and ABORT. */
#include "node/env/limit_usage.h"
#include "node/frontend/stomp/stomp_connection.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { AWAITS_EARLIER, COMMITS, IS_COMMITTED };
enum { TRANSACTION_BYTES = 2048 }; /* The memory of an empty one, here and in the service layer. */

static struct stomp_transaction *find(const struct stomp_connection *c, const char *id)
{
    LIST_FOR_EACH (node, &c->transactions) {
        struct stomp_transaction *t = LIST_ITEM(node, struct stomp_transaction, node);
        if (strcmp(t->id, id) == 0)
            return t;
    }
    return NULL;
}

static void destroy(struct stomp_transaction *t, bool is_committed)
{
    queue_transaction_destroy(t->queued);
    limit_report(t->connection->base.server->env, LIMIT_STOMP_TRANSACTIONS, t->connection,
                 --t->connection->transaction_count);
    list_remove(&t->node);
    stomp_end_planned(t, is_committed);
    fair_hold_close(&t->memory);
    free(t);
}

bool stomp_transaction_of(struct stomp_connection *c, const struct stomp_frame *f,
                          struct stomp_transaction **t)
{
    const char *id = stomp_header(f, "transaction");
    *t = id != NULL ? find(c, id) : NULL;
    return id == NULL || *t != NULL || stomp_reject(c, "no transaction '%.255s'; send BEGIN first", id);
}

static void on_committed(void *data, int status, const char *message)
{
    struct stomp_transaction *t = data;
    struct stomp_connection *c = t->connection;
    char text[600];
    snprintf(text, sizeof text, "the transaction %s: %s",
             status == ERR_OUTCOME_UNKNOWN ? "may or may not have been committed" : "was rolled back",
             message);
    if (status != 0)
        stomp_excuse_deliveries(c, status);
    destroy(t, status == 0);
    stomp_resume(c, status, text);
}

bool stomp_handle_begin(struct stomp_connection *c, const struct stomp_frame *f)
{
    const char *id = stomp_header(f, "transaction");
    if (id == NULL || strlen(id) > STOMP_ID_MAX || find(c, id) != NULL)
        return stomp_reject(c, "BEGIN needs the header transaction, with an unused id of at most %d bytes",
                            STOMP_ID_MAX);
    if (!limit_admits(c->base.server->env, LIMIT_STOMP_TRANSACTIONS, c->transaction_count + 1))
        return stomp_reject(c, "%s", limit_message(c->base.server->env, LIMIT_STOMP_TRANSACTIONS));
    struct fair_hold memory = {0};
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, TRANSACTION_BYTES, &memory))
        return stomp_reject(c, "%s", session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    struct stomp_transaction *t = memory_zalloc(sizeof *t);
    t->memory = memory;
    t->connection = c;
    t->number = ++c->transactions_begun;
    strcpy(t->id, id);
    list_init(&t->planned);
    t->queued = queue_transaction_create(
        &c->base.session,
        &(struct queue_transaction_options){c->vhost, .data = t, .committed = on_committed});
    list_push(&c->transactions, &t->node);
    limit_report(c->base.server->env, LIMIT_STOMP_TRANSACTIONS, c, ++c->transaction_count);
    return true;
}

/* Returns NULL if it has rejected the frame. */
static struct stomp_transaction *require(struct stomp_connection *c, const struct stomp_frame *f)
{
    struct stomp_transaction *t;
    if (stomp_transaction_of(c, f, &t) && t == NULL)
        stomp_reject(c, "%s needs the header transaction", f->command);
    return t;
}

/* The transaction's messages must not overtake the connection's earlier ones. */
bool stomp_handle_commit(struct stomp_connection *c, const struct stomp_frame *f)
{
    struct stomp_transaction *t = c->stage != IS_COMMITTED ? require(c, f) : NULL;
    if (t != NULL && c->stage == AWAITS_EARLIER) {
        stomp_await_earlier(c, COMMITS);
    } else if (t != NULL) {
        queue_transaction_commit(t->queued);
        return stomp_suspend(c, IS_COMMITTED);
    }
    return c->stage == IS_COMMITTED;
}

bool stomp_handle_abort(struct stomp_connection *c, const struct stomp_frame *f)
{
    struct stomp_transaction *t = require(c, f);
    if (t == NULL)
        return false;
    /* This may close a subscription, whose pending settlements must still delay the next receipt. */
    if (!list_empty(&c->unflushed)) {
        stomp_await_earlier(c, c->stage);
        return false;
    }
    queue_transaction_rollback(t->queued);
    destroy(t, false);
    return true;
}

void stomp_transactions_close(struct stomp_connection *c)
{
    while (!list_empty(&c->transactions))
        destroy(LIST_ITEM(list_first(&c->transactions), struct stomp_transaction, node), false);
}
