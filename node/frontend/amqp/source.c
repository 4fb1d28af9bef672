/* The life cycle of a channel's sources, and the accounting of their deliveries; see source.h. */
#include "node/frontend/amqp/source.h"
#include "node/env/limit_usage.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/amqp/arguments.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

static void update_flow(const struct amqp_source *source)
{
    const struct amqp_channel *ch = source->channel;
    if (source->is_consumer && source->state != AMQP_SOURCE_RETIRED)
        source_pause(source->messages,
                     ch->connection->deliveries_paused || ch->is_closing || ch->error_code != 0);
}

/* After any other cause the queue delivers the message again, and the late acknowledgement is harmless. */
static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    const struct amqp_source *source = data;
    (void)ref;
    if (cause == ERR_TIMED_OUT)
        amqp_channel_fail(
            source->channel, AMQP_PRECONDITION_FAILED, AMQP_NO_METHOD,
            "delivery acknowledgement on channel %u timed out; see the consumer timeout of queue '%s'",
            source->channel->number, source->queue);
}

bool amqp_source_releases_on_nack(const struct amqp_source *source)
{
    const struct queue_meta *q = view_queue(amqp_channel_session(source->channel), source->queue_id);
    return q != NULL && q->settings.amqp_nack == AMQP_NACK_RELEASED;
}

/* Returns NULL if it has failed the call. */
static struct amqp_source *create(struct amqp_call *call, uint64_t queue_id, bool is_consumer)
{
    struct amqp_channel *ch = call->channel;
    struct amqp_connection *c = ch->connection;
    if (!limit_admits(c->base.server->env, LIMIT_AMQP_CONSUMERS, c->source_count + 1)) {
        amqp_call_fail(call, AMQP_NOT_ALLOWED, "%s",
                       limit_message(c->base.server->env, LIMIT_AMQP_CONSUMERS));
        return NULL;
    }
    struct amqp_source *source = memory_zalloc(sizeof(*source));
    source->channel = ch;
    source->queue_id = queue_id;
    source->is_consumer = is_consumer;
    strcpy(source->queue, call->queue);
    list_push(&ch->sources, &source->node);
    limit_report(c->base.server->env, LIMIT_AMQP_CONSUMERS, c, ++c->source_count);
    c->frontend->consumers += source->is_consumer;
    return source;
}

struct amqp_source *amqp_source_open_stream(struct amqp_call *call, struct stream_reader_options *options)
{
    struct amqp_source *source = options->data = create(call, options->queue_id, true);
    if (source != NULL) {
        source->prefetch = options->prefetch;
        source->messages = stream_reader_open(amqp_call_session(call), options);
        update_flow(source);
    }
    return source;
}

struct amqp_source *amqp_source_open(struct amqp_call *call, struct receiver_options *options)
{
    struct amqp_source *source = create(call, options->queue_id, options->is_consumer);
    if (source == NULL)
        return NULL;
    source->is_exclusive = options->is_exclusive;
    source->prefetch = options->prefetch;
    source->timeout_ms = options->lease_ms;
    source->no_ack = options->settles_on_delivery;
    options->data = source;
    options->lease = LEASE_FIXED;
    options->channel = call->channel;
    options->hands_over_on_cancel = true;
    options->retries_unseen = options->is_consumer; /* Pika rejects its prefetched messages when it closes. */
    options->lease_lost = on_lease_lost;
    source->receiver = receiver_open(amqp_call_session(call), options);
    source->messages = receiver_source(source->receiver);
    update_flow(source);
    return source;
}

static void mark_retired(struct amqp_source *source)
{
    source->channel->connection->frontend->consumers -=
        source->is_consumer && source->state != AMQP_SOURCE_RETIRED;
    source->state = AMQP_SOURCE_RETIRED;
    bytes_close(&source->stream_filter);
    bytes_init(&source->stream_filter);
}

static void close_messages(struct amqp_source *source)
{
    if (source->messages != NULL)
        source_close(source->messages, amqp_channel_wait(source->channel, NULL), amqp_channel_on_wait);
    source->messages = NULL;
}

static void destroy(struct amqp_source *source)
{
    struct amqp_channel *ch = source->channel;
    mark_retired(source);
    close_messages(source);
    limit_report(ch->connection->base.server->env, LIMIT_AMQP_CONSUMERS, ch->connection,
                 --ch->connection->source_count);
    list_remove(&source->node);
    free(source);
}

void amqp_source_retire(struct amqp_source *source)
{
    mark_retired(source);
    if (source->unacked_count == 0)
        destroy(source);
    else if (source->receiver == NULL)
        close_messages(source);
}

void amqp_source_check_end(const struct amqp_source *source, int status, const char *message)
{
    if (source->unacked_count > 0 && status != ERR_UNKNOWN_QUEUE)
        amqp_channel_fail(source->channel, amqp_reply_of(status), AMQP_NO_METHOD, "%s", message);
}

uint64_t amqp_source_record(struct amqp_source *source, struct message_ref ref, bool needs_ack)
{
    struct amqp_channel *ch = source->channel;
    uint64_t tag = ++ch->last_delivery_tag;
    ch->connection->frontend->deliveries++;
    source->has_delivered = true;
    if (needs_ack) {
        amqp_unacked_add(&ch->unacked, &(struct amqp_delivery){.tag = tag, .ref = ref, .source = source});
        source->unacked_count++;
        ch->connection->unacked_count++;
        ch->connection->frontend->unacked++;
    }
    return tag;
}

static void count_settled(struct amqp_connection *c, size_t count)
{
    bool was_at_limit = c->unacked_count >= limit_value(c->base.server->env, LIMIT_AMQP_UNACKED);
    c->unacked_count -= count;
    c->frontend->unacked -= count;
    if (was_at_limit)
        amqp_connection_update_flow(c);
}

void amqp_source_settle(struct amqp_delivery *delivery, enum message_outcome outcome)
{
    struct amqp_source *source = delivery->source;
    /* This fails only if the receiver has ended, and the message is then no longer this client's. */
    if (source->messages != NULL)
        (void)source_settle(source->messages, delivery->ref, outcome);
    source->has_unflushed = source->receiver != NULL;
    amqp_unacked_remove(&source->channel->unacked, delivery);
    count_settled(source->channel->connection, 1);
    if (--source->unacked_count == 0 && source->state == AMQP_SOURCE_RETIRED)
        destroy(source);
}

void amqp_sources_update_flow(struct amqp_channel *ch)
{
    LIST_FOR_EACH (node, &ch->sources)
        update_flow(LIST_ITEM(node, struct amqp_source, node));
}

/* A poll follows its own receiver's settlements to the leader, so basic.get need not wait for those. They
 * commit together with its lease. */
static bool will_poll(const struct amqp_source *source, const struct amqp_method *m)
{
    return m->kind == AMQP_BASIC_GET && !source->is_consumer && source->state == AMQP_SOURCE_READY &&
           amqp_text_is(m->queue, source->queue);
}

void amqp_sources_flush(struct amqp_channel *ch, const struct amqp_method *m)
{
    LIST_FOR_EACH (node, &ch->sources) {
        struct amqp_source *source = LIST_ITEM(node, struct amqp_source, node);
        if (will_poll(source, m))
            continue;
        if (source->has_unflushed)
            receiver_flush(source->receiver, amqp_channel_wait(ch, NULL), amqp_channel_on_wait);
        source->has_unflushed = false;
    }
}

void amqp_sources_close(struct amqp_channel *ch)
{
    while (!list_empty(&ch->sources))
        destroy(LIST_ITEM(list_first(&ch->sources), struct amqp_source, node));
    if (ch->pool != NULL)
        prefetch_pool_destroy(ch->pool);
    ch->pool = NULL;
    count_settled(ch->connection, ch->unacked.count);
    amqp_unacked_close(&ch->unacked);
}

struct amqp_counts amqp_source_counts(const struct amqp_source *source, const struct delivery *d)
{
    const struct queue_meta *q =
        d->ref.delivery > 1 ? view_queue(&source->channel->connection->base.session, source->queue_id) : NULL;
    return amqp_counts_of(q != NULL ? &q->settings : NULL, d->ref.delivery, d->failures);
}
