/* Handles the class `tx` with a queue transaction. Until the commit, an acknowledgement is only a planned
 * outcome in the table of unsettled deliveries. */
#include "node/env/limit_usage.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/publish.h"
#include "node/frontend/amqp/source.h"
#include "node/service/queues/transactions/queue_transaction.h"

/* Call it before the transaction's error closes the channel. */
static void excuse(struct amqp_channel *ch, int status)
{
    LIST_FOR_EACH (node, &ch->sources) {
        const struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
        if (source->receiver != NULL)
            queue_transaction_excuse(source->receiver, status);
    }
}

void amqp_transaction_add(struct amqp_channel *ch, const struct publication *publication, size_t size)
{
    if (!amqp_connection_buffer(ch->connection, size))
        return;
    ch->transaction.bytes += size;
    int status = queue_transaction_send(ch->transaction.service, publication);
    if (status == 0)
        return;
    excuse(ch, status);
    amqp_channel_fail(ch, AMQP_RESOURCE_ERROR, AMQP_BASIC_PUBLISH,
                      "the open transactions use too much memory (%s); commit more often",
                      error_text(status));
}

bool amqp_transaction_settle(struct amqp_delivery *d, enum message_outcome outcome,
                             enum amqp_method_kind cause)
{
    struct amqp_channel *ch = d->source->channel;
    struct amqp_transaction *t = &ch->transaction;
    struct receiver *receiver = d->source->receiver;
    /* The commit reports the other errors. */
    int status = receiver != NULL ? queue_transaction_settle(t->service, receiver, d->ref, outcome) : 0;
    if (queue_transaction_limit_text(status) != NULL) {
        excuse(ch, status);
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, cause, "%s", queue_transaction_limit_text(status));
        return false;
    }
    d->planned = outcome;
    if (t->first_tag == 0 || d->tag < t->first_tag)
        t->first_tag = d->tag;
    if (d->tag > t->last_tag)
        t->last_tag = d->tag;
    ch->connection->planned_count += receiver != NULL;
    if (ch->connection->unacked_count >= limit_value(ch->connection->base.server->env, LIMIT_AMQP_UNACKED))
        amqp_connection_update_flow(ch->connection);
    return true;
}

static void end(struct amqp_channel *ch, bool is_committed)
{
    amqp_connection_unbuffer(ch->connection, ch->transaction.bytes);
    ch->transaction.bytes = 0;
    amqp_settle_planned(ch, is_committed);
}

void amqp_transaction_close(struct amqp_channel *ch)
{
    if (ch->transaction.service != NULL)
        queue_transaction_destroy(ch->transaction.service);
    ch->transaction.service = NULL;
    end(ch, false);
}

static void respond_committed(struct amqp_call *call)
{
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_TX_COMMIT_OK});
}

/* Only the end of the connection tells a client that the outcome is unknown. */
static void on_committed(void *data, int status, const char *message)
{
    struct amqp_channel *ch = data;
    struct amqp_call *call = ch->call;
    bool is_invalid = error_class_of(status) == ERROR_BAD_ARGUMENT && status != ERR_LEASE_LOST &&
                      status != ERR_TRANSACTION_FAILED;
    if (status != 0)
        excuse(ch, status);
    end(ch, status == 0);
    if (status == 0)
        amqp_sources_flush(ch, &call->method); /* For the outcomes that follow the commit. */
    else if (status == ERR_OUTCOME_UNKNOWN)
        amqp_channel_fail(ch, AMQP_INTERNAL_ERROR, AMQP_TX_COMMIT, "the outcome of the commit is unknown: %s",
                          message);
    else if (is_invalid)
        amqp_channel_fail(ch, amqp_reply_of(status), AMQP_BASIC_PUBLISH, "%s", message);
    else
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, AMQP_TX_COMMIT, "the transaction was rolled back: %s",
                          message);
    if (status == 0)
        amqp_call_continue(call, respond_committed);
    else
        amqp_call_end(call);
}

static void on_returned(void *channel, const struct publication *publication)
{
    amqp_publish_send_return(channel, publication);
}

/* ---- methods ---- */

void amqp_handle_tx_select(struct amqp_call *call)
{
    if (call->channel->mode == AMQP_MODE_CONFIRM) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "cannot switch from confirm to tx mode");
        return;
    }
    struct amqp_channel *ch = call->channel;
    const struct queue_transaction_options options = {ch->connection->vhost, ch, on_committed, on_returned,
                                                      .channel = ch};
    if (ch->transaction.service == NULL)
        ch->transaction.service = queue_transaction_create(amqp_channel_session(ch), &options);
    ch->mode = AMQP_MODE_TRANSACTION;
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_TX_SELECT_OK});
}

/* Returns false if it has failed the call. */
static bool check_mode(struct amqp_call *call)
{
    if (call->channel->mode == AMQP_MODE_TRANSACTION)
        return true;
    amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "channel is not transactional");
    return false;
}

void amqp_handle_tx_commit(struct amqp_call *call)
{
    if (check_mode(call))
        queue_transaction_commit(call->channel->transaction.service);
}

void amqp_handle_tx_rollback(struct amqp_call *call)
{
    if (!check_mode(call))
        return;
    queue_transaction_rollback(call->channel->transaction.service);
    end(call->channel, false);
    amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_TX_ROLLBACK_OK});
}
