/* Handles basic.ack, basic.nack, basic.reject and basic.recover. */
#include "node/env/limit_usage.h"
#include "node/frontend/amqp/dispatch.h"
#include "node/frontend/amqp/source.h"
#include <inttypes.h>

static enum message_outcome outcome_of(const struct amqp_method *m, const struct amqp_source *source)
{
    if (m->kind == AMQP_BASIC_ACK)
        return OUTCOME_DONE;
    if (!m->requeue)
        return OUTCOME_DEAD;
    /* basic.recover is a failure too: it is how a JMS session rolls back a message that it cannot process. */
    return m->kind == AMQP_BASIC_NACK && amqp_source_releases_on_nack(source) ? OUTCOME_RELEASE
                                                                              : OUTCOME_RETRY;
}

/* Skips the deliveries that the open transaction has already settled. */
static void settle_range(struct amqp_channel *ch, uint64_t first_tag, uint64_t last_tag,
                         const struct amqp_method *m, bool is_deferred)
{
    for (struct amqp_delivery *d = amqp_unacked_from(&ch->unacked, first_tag);
         d != NULL && d->tag <= last_tag; d = d->tag < last_tag ? amqp_unacked_next(&ch->unacked, d) : NULL) {
        if (d->planned != 0)
            continue;
        if (!is_deferred)
            amqp_source_settle(d, outcome_of(m, d->source));
        else if (!amqp_transaction_settle(d, outcome_of(m, d->source), m->kind))
            return;
    }
}

void amqp_handle_settlement(struct amqp_channel *ch, const struct amqp_method *m)
{
    uint64_t tag = m->delivery_tag;
    bool is_all = m->multiple && tag == 0;
    const struct amqp_delivery *d = amqp_unacked_from(&ch->unacked, tag);
    if (!is_all && (d == NULL || d->tag != tag || d->planned != 0))
        amqp_channel_fail(ch, AMQP_PRECONDITION_FAILED, m->kind, "unknown delivery tag %" PRIu64, tag);
    else
        settle_range(ch, m->multiple ? 0 : tag, is_all ? UINT64_MAX : tag, m,
                     ch->mode == AMQP_MODE_TRANSACTION);
}

void amqp_settle_planned(struct amqp_channel *ch, bool applies)
{
    struct amqp_transaction *t = &ch->transaction;
    for (struct amqp_delivery *d = amqp_unacked_from(&ch->unacked, t->first_tag);
         d != NULL && d->tag <= t->last_tag; d = amqp_unacked_next(&ch->unacked, d)) {
        enum message_outcome outcome = d->planned;
        ch->connection->planned_count -= outcome != 0 && d->source->receiver != NULL;
        d->planned = 0;
        if (applies && outcome != 0)
            amqp_source_settle(d, outcome);
    }
    t->first_tag = t->last_tag = 0;
    if (ch->connection->unacked_count >= limit_value(ch->connection->base.server->env, LIMIT_AMQP_UNACKED))
        amqp_connection_update_flow(ch->connection);
}

/* The response does not wait for the commit, so it precedes the redeliveries. */
void amqp_handle_recover(struct amqp_call *call)
{
    if (!call->method.requeue) {
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED, "requeue=false");
        return;
    }
    settle_range(call->channel, 0, UINT64_MAX, &call->method, false);
    if (call->method.kind == AMQP_BASIC_RECOVER)
        amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_BASIC_RECOVER_OK});
    else
        amqp_call_end(call);
}
