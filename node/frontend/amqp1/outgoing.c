/* Links on which the client receives: from a receiver, a browser or a stream reader. */
#include "node/api/values.h"
#include "node/frontend/amqp1/connection.h"
#include "node/frontend/common/describe.h"
#include "node/frontend/common/destinations/address.h"
#include "node/frontend/common/destinations/browser.h"
#include "node/service/queues/consume/stream_reader.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/amqp/arguments.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

#define SELECTOR_FILTER      UINT64_C(0x0000468C00000004)
#define NO_LOCAL_FILTER      UINT64_C(0x0000468C00000003)
#define STREAM_OFFSET_FILTER "rabbitmq:stream-offset-spec"
#define LATE_OUTCOME         "a message was acknowledged after its link had ended; receive it again"

enum { DISPOSITION_ROLE, DISPOSITION_FIRST, DISPOSITION_LAST, DISPOSITION_SETTLED, DISPOSITION_STATE };
enum { ATTACH_PROPERTIES = 13 };
enum { FLOW_CREDIT = 6, FLOW_PROPERTIES = 10 };
enum { FILTERS_MAX = 3, QUEUED_MAX = 64 /* Messages of a link between two writes. */ };

struct amqp1_consumer {
    /* From the attach. */
    char *selector;
    char name[QUEUE_NAME_MAX + 1];
    struct subscription_options options;
    bool is_copy, is_presettled, has_stream_start;
    enum stream_start stream_start;
    int64_t stream_start_at;
    int32_t priority;
    enum message_outcome default_outcome;

    struct destination_subscription *subscription;
    struct message_source *source;
    struct receiver *receiver; /* The same object if its messages are leased, or NULL. */
    bool is_browser;
    bool is_canceled; /* The receiver stays open for a transaction. */
    struct source_req flush_req, cancel_req, close_req;

    struct list deliveries;
    struct list reported; /* The client has reported their outcomes, and waits for the node to settle them. */
    unsigned flushed;     /* The first ones of these, which `flush_req` covers. */
    unsigned planned;     /* The deliveries that belong to transactions. */
    unsigned untracked;   /* Pre-settled deliveries that Proton may still hold. */
    unsigned abandoned;   /* Deliveries of a stopped link, which Proton holds until the client detaches it. */
    uint64_t next_tag;
    size_t unwritten_bytes; /* The link's part of the connection's. */
    size_t chunk_bytes;
    size_t fed_bytes; /* The part of the link's buffer that Proton has got. */
    bool is_stalled;  /* The session's window or the credit holds a message back. */
};

struct receiver *amqp1_outgoing_receiver(const struct amqp1_link *l)
{
    return l->consumer->receiver;
}

bool amqp1_describe(const struct client_entry *entry, json_t *item, size_t *objects)
{
    const struct amqp1_connection *c = container_of(entry, struct amqp1_connection, base.entry);
    if (c->phase != AMQP1_RUNNING || !connection_is_open(&c->base))
        return false;
    if (item != NULL)
        json_object_update_new(item,
                               json_pack("{ss so so si s[]}", "protocol", "AMQP 1-0", "user",
                                         value_of_text(entry->session->user), "vhost",
                                         value_of_text(c->vhost), "frame_max", AMQP1_FRAME_MAX, "consumers"));
    for (const struct list *node = c->links.next; objects != NULL && node != &c->links; node = node->next) {
        const struct amqp1_link *l = LIST_ITEM(node, struct amqp1_link, node);
        const struct amqp1_consumer *k = l->consumer;
        if (k == NULL || !l->is_attached || l->is_stopped || k->is_browser)
            continue;
        ++*objects;
        const struct consumer_facts facts = {pn_link_name(l->pn),
                                             k->subscription->queue,
                                             k->subscription->queue_id,
                                             .acknowledges = !k->is_presettled,
                                             .is_exclusive = k->subscription->is_exclusive,
                                             .has_delivered = k->next_tag > 0};
        if (item != NULL)
            json_array_append_new(json_object_get(item, "consumers"),
                                  describe_consumer(entry->session, &facts));
    }
    return true;
}

/* ---- credit ---- */

static void on_drained(void *data)
{
    struct amqp1_link *l = data;
    pn_link_drained(l->pn);
    amqp1_wake(l->connection);
}

void amqp1_outgoing_update(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    if (k == NULL || !l->is_attached || l->is_stopped)
        return;
    int64_t left = (int64_t)pn_link_credit(l->pn) - (l->buffer.size > 0);
    uint32_t credit = left > 0 ? (uint32_t)left : 0;
    bool paused = l->connection->deliveries_paused || k->is_stalled || l->buffer.size > 0;
    bool drains = pn_link_get_drain(l->pn) && credit > 0 && l->buffer.size == 0;
    source_pause(k->source, paused);
    source_set_credit(k->source, credit);
    source_drain(k->source, drains ? on_drained : NULL);
}

void amqp1_outgoing_flow(struct amqp1_link *l, const struct amqp1_frame *frame)
{
    struct bytes *copy = &l->connection->frontend->frame;
    const struct amqp1_field *credit = &frame->fields[FLOW_CREDIT];
    bytes_clear(copy);
    bytes_append(copy, frame->bytes.data, frame->bytes.size);
    /* Proton would take a larger credit for a negative one. */
    if (amqp1_field_number(credit) > INT32_MAX)
        store_be32(copy->data + (credit->bytes.data - frame->bytes.data), INT32_MAX);
    if (!amqp1_feed(l->connection, copy->data, copy->size))
        return;
    if (amqp1_field_find(&frame->fields[FLOW_PROPERTIES], "txn-id").code != 0)
        amqp1_link_fail(l, "amqp:not-implemented",
                        "transactional acquisition is not supported; name the transaction in each outcome");
    amqp1_outgoing_update(l);
}

/* ---- transfers ---- */

static void end_transfer(struct amqp1_link *l)
{
    pn_delivery_t *d = pn_link_current(l->pn);
    pn_link_advance(l->pn);
    if (l->consumer->is_presettled)
        pn_delivery_settle(d);
}

static void set_unwritten(struct amqp1_link *l, size_t bytes)
{
    l->connection->unwritten_bytes += bytes - l->consumer->unwritten_bytes;
    l->consumer->unwritten_bytes = bytes;
}

static bool has_written_all(struct amqp1_link *l)
{
    pn_delivery_t *current = pn_link_current(l->pn);
    return pn_link_queued(l->pn) == 0 && (current == NULL || pn_delivery_pending(current) == 0);
}

static void continue_link(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    bool was_paused = k->is_stalled || l->buffer.size > 0;
    while (l->buffer.size > 0 && has_written_all(l)) {
        size_t left = l->buffer.size - k->fed_bytes, size = left < k->chunk_bytes ? left : k->chunk_bytes;
        pn_link_send(l->pn, (const char *)l->buffer.data + k->fed_bytes, size);
        k->fed_bytes += size;
        if (size == left) {
            end_transfer(l);
            amqp1_unbuffer(l);
        }
        amqp1_write(l->connection);
    }
    k->is_stalled = !has_written_all(l);
    if (!k->is_stalled) {
        l->connection->deliveries -= k->untracked;
        k->untracked = 0;
        set_unwritten(l, 0);
        list_remove(&l->busy_node);
    }
    if (was_paused || k->is_stalled)
        amqp1_outgoing_update(l);
}

void amqp1_outgoing_write(struct amqp1_connection *c)
{
    amqp1_write(c);
    for (struct list *node = c->busy_links.next; node != &c->busy_links;) {
        struct amqp1_link *l = LIST_ITEM(node, struct amqp1_link, busy_node);
        node = node->next;
        continue_link(l);
    }
}

static pn_delivery_t *transfer(struct amqp1_link *l, const struct record *record,
                               struct amqp1_export_options *options)
{
    struct amqp1_connection *c = l->connection;
    struct amqp1_consumer *k = l->consumer;
    struct amqp1_export *m = &c->frontend->export;
    options->service = c->base.server->service;
    amqp1_export_message(m, record, options);
    const struct amqp_text parts[] = {
        {(const char *)m->head.data, m->head.size}, m->body, {(const char *)m->tail.data, m->tail.size}};
    size_t size = m->head.size + m->body.size + m->tail.size;
    uint64_t limit = pn_link_remote_max_message_size(l->pn), tag = htobe64(k->next_tag++);
    if (limit > 0 && size > limit) {
        amqp1_link_fail(l, amqp1_condition_of(ERR_TOO_LARGE),
                        "a message of %zu bytes exceeds the link's max-message-size", size);
        return NULL;
    }
    pn_delivery_t *d = pn_delivery(l->pn, pn_dtag((const char *)&tag, sizeof(tag)));
    k->chunk_bytes = amqp1_count_delivery(c, size);
    bool is_chunked = size > k->chunk_bytes;
    if (is_chunked) /* Growing by doubling would take more than is charged. */
        l->buffer = (struct bytes){.data = memory_alloc(size), .capacity = size};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (is_chunked)
            amqp1_buffer(l, parts[i].data, parts[i].size);
        else
            pn_link_send(l->pn, parts[i].data, parts[i].size);
    }
    if (!is_chunked)
        end_transfer(l);
    k->fed_bytes = 0;
    k->untracked += k->is_presettled;
    c->frontend->deliveries++;
    c->unflushed_bytes += size;
    set_unwritten(l, k->unwritten_bytes + size);
    if (list_empty(&l->busy_node))
        list_push(&c->busy_links, &l->busy_node);
    if (is_chunked || c->unflushed_bytes > AMQP1_CHUNK_BYTES || pn_link_queued(l->pn) >= QUEUED_MAX) {
        amqp1_write(c);
        continue_link(l);
    }
    amqp1_update_flow(c);
    amqp1_wake(c);
    return d;
}

static void on_delivery(void *data, const struct delivery *delivery)
{
    struct amqp1_link *l = data;
    struct amqp1_consumer *k = l->consumer;
    pn_delivery_t *pn = transfer(l, &delivery->record,
                                 &(struct amqp1_export_options){.queue = k->subscription->queue,
                                                                .delivery_count = delivery->failures,
                                                                .was_acquired = delivery->ref.delivery > 1});
    if (pn == NULL)
        return;
    if (k->is_presettled) {
        (void)source_settle(k->source, delivery->ref, OUTCOME_DONE);
        return;
    }
    struct amqp1_delivery *d = memory_alloc(sizeof(*d));
    *d = (struct amqp1_delivery){.link = l, .pn = pn, .ref = delivery->ref};
    list_init(&d->transaction_node);
    list_push(&k->deliveries, &d->node);
    pn_delivery_set_context(pn, d);
}

static bool on_stream_record(void *data, const struct record *record, struct buf *owner)
{
    struct amqp1_link *l = data;
    (void)owner;
    transfer(
        l, record,
        &(struct amqp1_export_options){.queue = l->consumer->subscription->queue, .is_from_stream = true});
    return true;
}

/* ---- outcomes ---- */

/* Returns 0 if the state is not an outcome. No queue can exclude one consumer from a message, so one that is
 * undeliverable here is dead-lettered, as in RabbitMQ. */
static enum message_outcome outcome_of(const struct amqp1_field *state)
{
    struct amqp1_field flags[2];
    switch (state->descriptor) {
    case AMQP1_ACCEPTED:
        return OUTCOME_DONE;
    case AMQP1_REJECTED:
        return OUTCOME_DEAD;
    case AMQP1_RELEASED:
        return OUTCOME_RELEASE;
    case AMQP1_MODIFIED:
        amqp1_field_split(state, flags, 2);
        return amqp1_field_number(&flags[1])   ? OUTCOME_DEAD
               : amqp1_field_number(&flags[0]) ? OUTCOME_RETRY
                                               : OUTCOME_RELEASE;
    default:
        return 0;
    }
}

static void settle_endpoint(struct amqp1_delivery *d, enum message_outcome outcome)
{
    if (d->pn == NULL)
        return;
    pn_delivery_set_context(d->pn, NULL);
    if (outcome != 0 && !pn_delivery_settled(d->pn))
        pn_delivery_update(d->pn, outcome == OUTCOME_DONE   ? PN_ACCEPTED
                                  : outcome == OUTCOME_DEAD ? PN_REJECTED
                                                            : PN_RELEASED);
    pn_delivery_settle(d->pn);
    d->pn = NULL;
}

static void destroy_delivery(struct amqp1_delivery *d)
{
    d->link->connection->deliveries -= !d->is_uncounted;
    list_remove(&d->node);
    free(d);
}

static void flush_reported(struct amqp1_link *l);

static void on_flushed(struct source_req *req, int status)
{
    struct amqp1_link *l = req->data;
    struct amqp1_consumer *k = l->consumer;
    if (!amqp1_link_end_wait(l))
        return;
    bool has_failed = status != 0 || pn_condition_is_set(pn_link_condition(l->pn));
    for (; k->flushed > 0; k->flushed--) {
        struct amqp1_delivery *d = LIST_ITEM(list_first(&k->reported), struct amqp1_delivery, node);
        settle_endpoint(d, has_failed ? OUTCOME_RELEASE : d->reported);
        destroy_delivery(d);
    }
    flush_reported(l);
}

static void flush_reported(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    if (k->flushed > 0 || list_empty(&k->reported))
        return;
    LIST_FOR_EACH (node, &k->reported)
        k->flushed++;
    l->waits++;
    receiver_flush(k->receiver, &k->flush_req, on_flushed);
}

/* A client that leaves the delivery unsettled takes the node's settlement for the outcome's commit. */
static void settle(struct amqp1_delivery *d, enum message_outcome outcome, int64_t delay_ms,
                   const char *error)
{
    /* This fails only if the receiver has ended, and the message is then no longer this client's. */
    (void)receiver_settle(d->link->consumer->receiver, d->ref, outcome, delay_ms, error);
    if (d->pn == NULL || pn_delivery_settled(d->pn)) {
        settle_endpoint(d, outcome);
        destroy_delivery(d);
        return;
    }
    pn_delivery_set_context(d->pn, NULL);
    d->reported = outcome;
    list_remove(&d->node);
    list_push(&d->link->consumer->reported, &d->node);
    flush_reported(d->link);
}

/* Settles in the client's place. Unlike after the client's own release, the message keeps its turn. */
static void take_back(struct amqp1_delivery *d, enum message_outcome outcome)
{
    settle(d, outcome, outcome == OUTCOME_RELEASE ? 0 : -1, NULL);
}

void amqp1_outgoing_discharge(struct amqp1_delivery *d, int status)
{
    struct amqp1_link *l = d->link;
    enum message_outcome outcome = d->planned;
    d->planned = 0;
    l->consumer->planned--;
    l->connection->planned -= !d->is_uncounted;
    list_remove(&d->transaction_node);
    if (status == 0) {
        settle_endpoint(d, outcome);
        destroy_delivery(d);
    } else if (d->pn == NULL || l->is_stopped) {
        /* A rollback must never consume the message, whatever the default outcome is. */
        bool releases = l->consumer->default_outcome == OUTCOME_RELEASE ||
                        queue_transaction_excuses(l->consumer->receiver, d->ref, status);
        take_back(d, releases ? OUTCOME_RELEASE : OUTCOME_RETRY);
    }
    amqp1_link_wake(l);
}

/* Qpid JMS releases a message whose listener has thrown with automatic acknowledgement, although JMS requires
 * a counted redelivery. It also releases prefetched messages, but only in a transacted session or behind a
 * message that the application still holds. */
static bool is_listener_failure(const struct amqp1_delivery *d)
{
    struct amqp1_link *l = d->link;
    if (!l->connection->is_qpid_jms || list_first(&l->consumer->deliveries) != &d->node ||
        pn_link_get_drain(l->pn))
        return false;
    LIST_FOR_EACH (node, &l->session->links)
        if (LIST_ITEM(node, struct amqp1_link, session_node)->kind == AMQP1_CONTROL)
            return false;
    return true;
}

static void settle_planned_endpoint(struct amqp1_delivery *d)
{
    settle_endpoint(d, 0);
    d->is_uncounted = true;
    d->link->connection->deliveries--;
    d->link->connection->planned--;
}

static void plan(struct amqp1_delivery *d, uint64_t transaction_id, enum message_outcome outcome)
{
    struct amqp1_link *l = d->link;
    struct amqp1_connection *c = l->connection;
    int status = amqp1_transaction_settle(d, transaction_id, outcome);
    if (status == ERR_UNKNOWN_TRANSACTION) {
        amqp1_link_fail(l, "amqp:transaction:unknown-id", "an outcome names a transaction that is not open");
        return;
    }
    l->consumer->planned++;
    c->planned++;
    if (pn_delivery_settled(d->pn))
        settle_planned_endpoint(d);
    if (queue_transaction_limit_text(status) != NULL)
        amqp1_link_fail(l, "amqp:resource-limit-exceeded", "%s", queue_transaction_limit_text(status));
    else if (c->planned == c->deliveries && !amqp1_has_free_slot(c))
        amqp1_link_fail(l, "amqp:resource-limit-exceeded",
                        "open transactions hold all %u deliveries that this connection may have; settle each "
                        "with its outcome, or commit more often",
                        c->planned);
}

static void apply_state(struct amqp1_delivery *d, uint64_t transaction_id, enum message_outcome outcome,
                        const char *error)
{
    struct amqp1_link *l = d->link;
    bool is_settled = pn_delivery_settled(d->pn);
    if (pn_delivery_current(d->pn)) {
        amqp1_link_fail(l, "amqp:not-implemented", "a message cannot be settled before it is complete");
    } else if (d->planned != 0) {
        if (is_settled)
            settle_planned_endpoint(d);
    } else if (transaction_id == 0) {
        if (outcome == OUTCOME_RELEASE && is_listener_failure(d))
            settle(d, OUTCOME_RETRY, -1, "the JMS listener has thrown an exception");
        else if (outcome == OUTCOME_RELEASE && l->connection->is_qpid_jms) /* It had only prefetched it. */
            take_back(d, OUTCOME_RELEASE);
        else if (outcome != 0 || is_settled)
            settle(d, outcome != 0 ? outcome : l->consumer->default_outcome, -1, error);
    } else if (outcome != 0 || is_settled) {
        plan(d, transaction_id, outcome != 0 ? outcome : l->consumer->default_outcome);
    }
}

/* Returns the error for a dead letter, or NULL. */
static const char *error_of(const struct amqp1_field *state, char text[MESSAGE_ERROR_MAX])
{
    struct amqp1_field error, fields[2];
    if (state->descriptor == AMQP1_MODIFIED && outcome_of(state) == OUTCOME_DEAD)
        return "undeliverable here; for example, the message has expired in the client";
    if (state->descriptor != AMQP1_REJECTED)
        return NULL;
    amqp1_field_split(state, &error, 1);
    amqp1_field_split(&error, fields, 2);
    struct amqp_text found = amqp1_field_text(&fields[fields[1].code != 0]);
    if (found.size == 0)
        return NULL;
    snprintf(text, MESSAGE_ERROR_MAX, "%.*s", (int)found.size, found.data);
    return text;
}

/* Proton gets the frame without its state, which it would copy for each delivery. */
void amqp1_outgoing_disposition(struct amqp1_session *s, const struct amqp1_frame *frame)
{
    struct amqp1_connection *c = s->connection;
    const struct amqp1_field *fields = frame->fields;
    struct amqp1_field state = fields[DISPOSITION_STATE];
    struct bytes *out = &c->frontend->frame;
    char text[MESSAGE_ERROR_MAX];
    if (amqp1_field_number(&fields[DISPOSITION_ROLE]) == 0)
        return; /* The node settles the client's transfers without waiting for it. */
    unsigned last = fields[DISPOSITION_LAST].code != 0 ? DISPOSITION_LAST : DISPOSITION_FIRST;
    amqp1_frame_begin(out, AMQP1_DISPOSITION, frame->channel, DISPOSITION_STATE);
    amqp1_frame_put_bool(out, true);
    amqp1_frame_put_uint(out, (uint32_t)amqp1_field_number(&fields[DISPOSITION_FIRST]));
    amqp1_frame_put_uint(out, (uint32_t)amqp1_field_number(&fields[last]));
    amqp1_frame_put_bool(out, amqp1_field_number(&fields[DISPOSITION_SETTLED]));
    amqp1_frame_end(out);
    if (!amqp1_feed(c, out->data, out->size))
        return;
    uint64_t transaction_id = amqp1_transaction_of_state(&state);
    enum message_outcome outcome = outcome_of(&state);
    const char *error = error_of(&state, text);
    uint64_t unknown =
        (uint32_t)(amqp1_field_number(&fields[last]) - amqp1_field_number(&fields[DISPOSITION_FIRST])) +
        UINT64_C(1);
    for (pn_event_t *event; (event = amqp1_next_event(c, PN_DELIVERY)) != NULL; unknown--) {
        struct amqp1_delivery *d = pn_delivery_get_context(pn_event_delivery(event));
        if (d != NULL)
            apply_state(d, transaction_id, outcome, error);
        else
            amqp1_transaction_doom(c, transaction_id, LATE_OUTCOME);
    }
    /* Proton forgets the deliveries of a freed link, like those that are settled. Only the latter may be
     * named again without harm. */
    if (unknown > 0 && s->has_abandoned)
        amqp1_transaction_doom(c, transaction_id, LATE_OUTCOME);
}

/* ---- attach ---- */

static void on_opened(void *data)
{
    struct amqp1_link *l = data;
    if (l->is_stopped)
        return;
    if (l->consumer->is_presettled)
        pn_link_set_snd_settle_mode(l->pn, PN_SND_SETTLED);
    pn_link_set_rcv_settle_mode(l->pn, pn_link_remote_rcv_settle_mode(l->pn));
    amqp1_link_accept(l);
    amqp1_outgoing_update(l);
}

static void on_ended(void *data, int status, const char *message)
{
    struct amqp1_link *l = data;
    if (status == ERR_UNKNOWN_QUEUE && l->is_attached)
        amqp1_link_fail(l, "amqp:resource-deleted", "%s", message);
    else if (status != 0) /* The client detects the end of a browser with a drain. */
        amqp1_link_fail(l, amqp1_condition_of(status), "%s", message);
}

/* After any other cause the queue delivers the message again, and the late outcome is harmless. */
static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct amqp1_link *l = data;
    (void)ref;
    if (cause == ERR_TIMED_OUT)
        amqp1_link_fail(l, "amqp:link:detach-forced",
                        "a message was not settled in time; see the consumer timeout of queue '%s'",
                        l->consumer->subscription->queue);
}

static void open_receiver(struct amqp1_link *l)
{
    struct amqp1_connection *c = l->connection;
    struct amqp1_consumer *k = l->consumer;
    const char *name = pn_link_name(l->pn);
    k->receiver = receiver_open(&c->base.session,
                                &(struct receiver_options){.queue_id = k->subscription->queue_id,
                                                           .is_consumer = true,
                                                           .is_exclusive = k->subscription->is_exclusive,
                                                           .retries_unseen = true,
                                                           .hands_over_on_cancel = true,
                                                           .affinity = KEY_AFFINITY_STICKY,
                                                           .selector = k->subscription->selector,
                                                           .selector_syntax = SELECTOR_JMS,
                                                           .priority = k->priority,
                                                           .has_credit = true,
                                                           .lease = LEASE_FIXED,
                                                           .data = l,
                                                           .opened = on_opened,
                                                           .deliver = on_delivery,
                                                           .lease_lost = on_lease_lost,
                                                           .ended = on_ended});
    k->source = receiver_source(k->receiver);
    receiver_set_name(k->receiver, name, strnlen(name, QUEUE_NAME_MAX));
}

static void on_subscribed(struct destination_req *req, int status)
{
    struct amqp1_link *l = amqp1_link_resume(req, status);
    if (l == NULL)
        return;
    struct amqp1_consumer *k = l->consumer;
    const struct session *session = &l->connection->base.session;
    const struct destination_subscription *s = k->subscription = req->subscription;
    bool is_stream = queue_is_stream(session, s->queue_id);
    if (k->options.destination == NULL) {
        char address[DESTINATION_TEXT_SIZE];
        pn_terminus_t *source = pn_link_source(l->pn);
        destination_format(&s->destination, address);
        pn_terminus_set_type(source, PN_SOURCE);
        pn_terminus_set_address(source, address);
        pn_terminus_set_durability(source, PN_DELIVERIES);
    }
    if (k->options.is_durable && !l->is_dynamic)
        pn_terminus_set_expiry_policy(pn_link_source(l->pn), PN_EXPIRE_NEVER);
    if (is_stream ? s->selector != NULL : k->has_stream_start) {
        amqp1_link_fail(l, "amqp:not-implemented",
                        is_stream ? "a selector does not apply to a stream"
                                  : "an offset applies only to a stream");
    } else if (is_stream) {
        k->is_presettled = true;
        k->source =
            stream_reader_open(session, &(struct stream_reader_options){.queue_id = s->queue_id,
                                                                        .start = k->stream_start,
                                                                        .start_at = k->stream_start_at,
                                                                        .has_credit = true,
                                                                        .prefetch = AMQP1_CREDIT,
                                                                        .name = k->name,
                                                                        .data = l,
                                                                        .opened = on_opened,
                                                                        .deliver = on_stream_record,
                                                                        .ended = on_ended});
    } else if (k->is_copy && k->options.destination != NULL && destination_is_queue(&l->destination)) {
        k->is_presettled = k->is_browser = true;
        k->source = browser_open(session, &(struct browser_options){s->queue_id, s->selector, l, on_delivery,
                                                                    on_ended, .has_credit = true});
        on_opened(l);
    } else {
        open_receiver(l);
    }
}

static void subscribe(struct amqp1_link *l)
{
    struct subscription_options *o = &l->consumer->options;
    if (o->destination != NULL && destination_is_queue(o->destination)) {
        o->is_durable = o->is_shared = false;
        if (o->is_no_local) {
            amqp1_link_fail(l, "amqp:not-implemented", "the no-local filter applies only to a topic");
            return;
        }
    } else if (!o->is_durable && !amqp1_link_check_expiry(l)) {
        return;
    }
    if ((o->is_durable || o->is_shared) && o->name == NULL)
        amqp1_link_fail(l, "amqp:invalid-field",
                        "the name of a subscription must be a text of at most %d bytes", QUEUE_NAME_MAX);
    else
        subscription_open(l->connection->destinations, amqp1_link_suspend(l), o, on_subscribed);
}

static bool read_stream_start(struct amqp1_consumer *k, const struct amqp1_field *value)
{
    struct amqp_text text = amqp1_field_text(value);
    k->has_stream_start = true;
    k->stream_start = value->code == 0x83 ? STREAM_START_TIME : STREAM_START_OFFSET;
    k->stream_start_at = (int64_t)amqp1_field_number(value);
    if (text.data == NULL)
        return amqp1_field_is_natural(value);
    if (amqp_text_is(text, "first"))
        return true;
    k->stream_start = amqp_text_is(text, "last")   ? STREAM_START_LAST
                      : amqp_text_is(text, "next") ? STREAM_START_NEXT
                                                   : STREAM_START_AGE;
    return k->stream_start != STREAM_START_AGE ||
           (amqp_parse_interval(text, &k->stream_start_at) && k->stream_start_at > 0);
}

/* Returns false if the filter would be ignored. */
static bool read_filter(struct amqp1_consumer *k, const struct amqp1_field *filter)
{
    struct amqp_text text = amqp1_field_text(filter);
    if (filter->descriptor == NO_LOCAL_FILTER ||
        amqp_text_is(filter->name, "apache.org:no-local-filter:list"))
        return k->options.is_no_local = true;
    if (amqp_text_is(filter->name, STREAM_OFFSET_FILTER))
        return !k->has_stream_start && read_stream_start(k, filter);
    if (filter->descriptor != SELECTOR_FILTER &&
        !amqp_text_is(filter->name, "apache.org:selector-filter:string"))
        return filter->code == 0 && filter->descriptor == 0 && filter->name.data == NULL;
    if (k->selector != NULL || text.data == NULL || memchr(text.data, 0, text.size) != NULL)
        return false;
    if (text.size > 0)
        k->options.selector = k->selector = memcpy(memory_zalloc(text.size + 1), text.data, text.size);
    return true;
}

static bool read_filters(struct amqp1_consumer *k, const struct amqp1_field *set)
{
    struct amqp1_field entries[2 * FILTERS_MAX];
    amqp1_field_split(set, entries, 2 * FILTERS_MAX);
    for (unsigned i = 0; i < FILTERS_MAX; i++)
        if (!read_filter(k, &entries[2 * i + 1]))
            return false;
    return set->code == 0 || ((set->code == 0xc1 || set->code == 0xd1) && set->count <= 2 * FILTERS_MAX);
}

/* The links of a shared or global subscription add a suffix after '|' to its name. */
static void read_name(struct amqp1_consumer *k, struct amqp_text name, bool has_suffix)
{
    const char *end = has_suffix ? memchr(name.data, '|', name.size) : NULL;
    if (end != NULL)
        name.size = (size_t)(end - name.data);
    if (name.size <= QUEUE_NAME_MAX && amqp_text_to_string(name, k->name))
        k->options.name = k->name;
}

/* Returns false if the priority is not an integer of 32 bits. */
static bool read_priority(struct amqp1_consumer *k, const struct amqp1_field *properties)
{
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        if ((row->places & IN_ATTACH) == 0)
            continue;
        const struct amqp1_field value = amqp1_field_find(properties, row->name);
        if (value.code == 0)
            continue;
        int64_t number = (int64_t)amqp1_field_number(&value);
        if (!amqp1_field_is_natural(&value)) {
            if (number <= 1 && number >= 0) /* It is no integer at all. */
                return false;
            number -= value.bytes.size < sizeof number ? INT64_C(1) << 8 * value.bytes.size : 0;
        }
        k->priority = (int32_t)number;
        return k->priority == number;
    }
    return true;
}

void amqp1_outgoing_attach(struct amqp1_link *l, const struct amqp1_frame *frame)
{
    struct amqp1_consumer *k = l->consumer = memory_zalloc(sizeof(*k));
    struct subscription_options *o = &k->options;
    struct amqp1_field source[SOURCE_FIELDS];
    bool has_source = frame->fields[ATTACH_SOURCE].code != 0;
    amqp1_field_split(&frame->fields[ATTACH_SOURCE], source, SOURCE_FIELDS);
    const struct amqp1_field *capabilities =
        has_source ? &source[SOURCE_CAPABILITIES] : &frame->fields[ATTACH_DESIRED];
    list_init(&k->deliveries);
    list_init(&k->reported);
    k->flush_req.data = k->cancel_req.data = k->close_req.data = l;
    k->is_copy = amqp1_field_has(&source[SOURCE_MODE], "copy");
    k->is_presettled = pn_link_remote_snd_settle_mode(l->pn) == PN_SND_SETTLED;
    k->default_outcome = outcome_of(&source[SOURCE_DEFAULT_OUTCOME]);
    if (k->default_outcome == 0)
        k->default_outcome = OUTCOME_RETRY;
    o->destination = has_source ? &l->destination : NULL;
    o->is_durable = !has_source || amqp1_field_number(&source[TERMINUS_DURABLE]) != 0;
    o->reads_streams = true;
    o->is_shared = amqp1_field_has(capabilities, "shared");
    o->is_global = amqp1_field_has(capabilities, "global");
    read_name(k, amqp1_field_text(&frame->fields[ATTACH_NAME]), o->is_shared || o->is_global || !has_source);
    if (!read_filters(k, &source[SOURCE_FILTER]))
        amqp1_link_fail(l, "amqp:not-implemented",
                        "a filter is malformed, repeated or unknown; the supported ones are a JMS selector, "
                        "no-local and " STREAM_OFFSET_FILTER);
    else if (!read_priority(k, &frame->fields[ATTACH_PROPERTIES]))
        amqp1_link_fail(l, "amqp:invalid-field", "a consumer's priority must be an integer of 32 bits");
    else if (has_source)
        amqp1_link_resolve(l, source, capabilities, subscribe);
    else
        subscribe(l);
}

/* ---- detach ---- */

static void on_waited(struct source_req *req, int status)
{
    (void)status;
    amqp1_link_end_wait(req->data);
}

/* Clients prefetch messages that their applications never see, and an orderly client has reported those that
 * failed. The others therefore use up an attempt only if the link has ended in another way. */
void amqp1_outgoing_stop(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    bool is_blameless = l->is_orderly || l->connection->base.server->draining;
    if (k->source != NULL) {
        source_pause(k->source, true);
        source_drain(k->source, NULL);
    }
    /* Proton would send the start of a message as if it were complete. */
    pn_delivery_t *partial = pn_link_current(l->pn);
    for (struct list *node = k->deliveries.next; node != &k->deliveries;) {
        struct amqp1_delivery *d = LIST_ITEM(node, struct amqp1_delivery, node);
        node = node->next;
        bool was_sent = d->pn == NULL || d->pn != partial;
        bool was_written = d->pn == NULL || !pn_delivery_buffered(d->pn);
        if (d->pn != NULL) {
            pn_delivery_set_context(d->pn, NULL);
            k->abandoned++;
            l->session->has_abandoned = true;
            l->connection->deliveries++;
        }
        d->pn = NULL;
        if (d->planned != 0)
            continue;
        if (!was_sent)
            take_back(d, OUTCOME_UNSENT);
        else if (!was_written) /* It may still precede the detach. */
            take_back(d, OUTCOME_RELEASE);
        else if (l->is_orderly && k->default_outcome != OUTCOME_RETRY)
            take_back(d, k->default_outcome);
        else
            take_back(d, is_blameless ? OUTCOME_RELEASE : OUTCOME_RETRY);
    }
    if (partial != NULL)
        pn_delivery_abort(partial);
}

static void close_source(struct amqp1_consumer *k, struct source_req *req)
{
    source_close(k->source, req, req != NULL ? on_waited : NULL);
    k->source = NULL;
    k->receiver = NULL;
}

static void on_unsubscribed(struct destination_req *req, int status)
{
    amqp1_link_resume(req, status == ERR_UNKNOWN_QUEUE ? 0 : status);
}

bool amqp1_outgoing_advance(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    if (k->planned > 0) {
        if (!k->is_canceled) {
            l->waits += 2;
            receiver_end_deliveries(k->receiver, &k->cancel_req, on_waited);
            receiver_flush(k->receiver, &k->close_req, on_waited);
        }
        k->is_canceled = true;
        return false;
    }
    if (k->source != NULL) {
        l->waits++;
        close_source(k, &k->close_req);
        return false;
    }
    if (k->subscription == NULL)
        return true;
    subscription_release(k->subscription);
    k->subscription = NULL;
    /* Closing the link of a durable subscription, unlike detaching it, unsubscribes. */
    if (!k->options.is_durable || !l->has_remote_close || !l->is_orderly)
        return true;
    subscription_delete(l->connection->destinations, amqp1_link_suspend(l), k->name, k->options.is_global,
                        k->options.is_shared, on_unsubscribed);
    return false;
}

void amqp1_outgoing_detach(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    amqp1_write(l->connection);
    /* Proton keeps a message that it could not send, and its link, until the connection closes. */
    if (!has_written_all(l)) {
        size_t bytes = l->charged_bytes + (size_t)pn_link_queued(l->pn) * l->connection->slot_bytes;
        fair_hold_set(&l->connection->memory, l->connection->memory.amount + bytes);
    }
    l->connection->deliveries -= k->untracked + k->abandoned;
    set_unwritten(l, 0);
    list_remove(&l->busy_node);
}

void amqp1_outgoing_destroy(struct amqp1_link *l)
{
    struct amqp1_consumer *k = l->consumer;
    while (!list_empty(&k->deliveries))
        destroy_delivery(LIST_ITEM(list_first(&k->deliveries), struct amqp1_delivery, node));
    while (!list_empty(&k->reported))
        destroy_delivery(LIST_ITEM(list_first(&k->reported), struct amqp1_delivery, node));
    if (k->source != NULL)
        close_source(k, NULL);
    if (k->subscription != NULL)
        subscription_release(k->subscription);
    free(k->selector);
}
