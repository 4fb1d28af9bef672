/* Handles SUBSCRIBE, UNSUBSCRIBE, ACK and NACK, and keeps the deliveries that await one of the last two. */
#include "node/api/values.h"
#include "node/base/hash.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/describe.h"
#include "node/frontend/common/destinations/address.h"
#include "node/frontend/common/destinations/browser.h"
#include "node/frontend/common/destinations/instructions.h"
#include "node/frontend/stomp/stomp_connection.h"
#include "node/selector/jms_fields.h"
#include "node/selector/positioned.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    DEFAULT_PREFETCH = 1000, /* As in ActiveMQ. */
};

enum ack_mode { ACK_AUTO, ACK_CUMULATIVE, ACK_INDIVIDUAL };

struct stomp_subscription {
    struct list node, unflushed_node;
    struct stomp_connection *connection;
    struct fair_hold memory;
    struct destination_subscription *subscribed;
    struct message_source *source;
    struct receiver *receiver; /* The same object if its messages are leased, or NULL. */
    enum ack_mode mode;
    struct list unacked;                 /* In the order of delivery. */
    size_t unacked_count, planned_count; /* The first includes the second. */
    uint32_t prefetch;
    bool is_open, is_failover, has_delivered;
    bool is_global;  /* It is the durable subscription that its id names. */
    bool has_gap;    /* A transaction has been aborted, so unsettled deliveries may precede planned ones. */
    bool is_retired; /* The client has unsubscribed, but a transaction may still settle some deliveries. */
    uint64_t last_transaction; /* With `is_retired`: the number of the last one that began before. */
    char id[STOMP_ID_MAX + 1];
};

struct stomp_delivery {
    UT_hash_handle hh;
    struct list node, planned_node;
    struct stomp_subscription *subscription;
    struct message_ref ref;
    char id[];
};

bool stomp_describe(const struct client_entry *entry, json_t *item, size_t *objects)
{
    const struct stomp_connection *c = container_of(entry, struct stomp_connection, base.entry);
    const struct list *all = &c->subscriptions;
    if (c->destinations == NULL || !connection_is_open(&c->base))
        return false;
    if (item != NULL)
        json_object_update_new(item, json_pack("{so so so s[]}", "protocol",
                                               json_sprintf("STOMP 1.%d", (int)c->version - STOMP_1_0),
                                               "user", value_of_text(entry->session->user), "vhost",
                                               value_of_text(c->vhost), "consumers"));
    for (const struct list *node = all->next; objects != NULL && node != all; node = node->next) {
        const struct stomp_subscription *s = LIST_ITEM(node, struct stomp_subscription, node);
        if (s->receiver == NULL || !s->is_open || s->is_retired)
            continue;
        ++*objects;
        const struct consumer_facts facts = {s->id,
                                             s->subscribed->queue,
                                             s->subscribed->queue_id,
                                             .acknowledges = s->mode != ACK_AUTO,
                                             .is_exclusive = s->subscribed->is_exclusive,
                                             .is_failover = s->is_failover,
                                             .has_delivered = s->has_delivered,
                                             .prefetch = s->mode != ACK_AUTO ? s->prefetch : 0};
        if (item != NULL)
            json_array_append_new(json_object_get(item, "consumers"),
                                  describe_consumer(entry->session, &facts));
    }
    return true;
}

/* ---- flow control ---- */

/* As in ActiveMQ, a delivery that a transaction settles does not count against the prefetch. The transaction
 * could otherwise wait forever for its next message. */
static void grant_credit(struct stomp_subscription *s)
{
    size_t used = s->unacked_count - s->planned_count;
    if (s->source->has_credit && !s->is_retired)
        source_set_credit(s->source, used < s->prefetch ? s->prefetch - (uint32_t)used : 0);
}

void stomp_update_flow(struct connection *base)
{
    struct stomp_connection *c = stomp_connection_of(base);
    bool paused = !connection_admits_deliveries(base, 0) ||
                  !limit_admits(c->base.server->env, LIMIT_STOMP_UNACKED,
                                HASH_COUNT(c->unacked) - c->planned_count + 1) ||
                  (c->waits & STOMP_WAIT_CLOSE) != 0;
    if (paused == c->deliveries_paused)
        return;
    c->deliveries_paused = paused;
    LIST_FOR_EACH (node, &c->subscriptions)
        source_pause(LIST_ITEM(node, struct stomp_subscription, node)->source, paused);
}

/* ---- deliveries ---- */

static struct stomp_delivery *find_delivery(const struct stomp_connection *c, const char *id)
{
    struct stomp_delivery *d;
    HASH_FIND_STR(c->unacked, id, d);
    return d;
}

static void add_delivery(struct stomp_subscription *s, const char *id, struct message_ref ref)
{
    struct stomp_delivery *d = memory_zalloc(sizeof *d + strlen(id) + 1);
    d->subscription = s;
    d->ref = ref;
    strcpy(d->id, id);
    list_init(&d->planned_node);
    list_push(&s->unacked, &d->node);
    s->unacked_count++;
    HASH_ADD_KEYPTR(hh, s->connection->unacked, d->id, strlen(id), d);
}

static void remove_delivery(struct stomp_delivery *d)
{
    d->subscription->unacked_count--;
    HASH_DEL(d->subscription->connection->unacked, d);
    list_remove(&d->node);
    free(d);
}

static void on_delivery(void *data, const struct delivery *delivery)
{
    struct stomp_subscription *s = data;
    struct stomp_connection *c = s->connection;
    char id[JMS_PLAIN_ID_SIZE], ack[24];
    s->has_delivered = true;
    jms_plain_message_id(
        &delivery->record,
        &(struct shown_position){s->subscribed->queue_id, delivery->ref.partition, delivery->ref.offset}, id);
    snprintf(ack, sizeof ack, "%" PRIu64, ++c->delivery_count);
    /* Before version 1.2, the message id names the delivery, so it must be unique. */
    for (unsigned i = 0; c->version < STOMP_1_2 && find_delivery(c, id) != NULL; i++)
        snprintf(id, sizeof id, "ID:flotilla-delivery-%s-%u", ack, i);
    if (s->mode != ACK_AUTO)
        add_delivery(s, c->version < STOMP_1_2 ? id : ack, delivery->ref);
    stomp_begin_frame(c, "MESSAGE");
    stomp_put(c, "subscription", s->id);
    stomp_put(c, "message-id", id);
    stomp_put(c, "ack", s->mode != ACK_AUTO && c->version == STOMP_1_2 ? ack : NULL);
    stomp_put_message(c, s->subscribed->queue, delivery);
    c->frontend->deliveries++;
    stomp_update_flow(&c->base);
}

/* ---- the life of a subscription ---- */

static struct stomp_subscription *find_subscription(const struct stomp_connection *c, const char *id)
{
    LIST_FOR_EACH (node, &c->subscriptions) {
        struct stomp_subscription *s = LIST_ITEM(node, struct stomp_subscription, node);
        if (!s->is_retired && strcmp(s->id, id) == 0)
            return s;
    }
    return NULL;
}

static void destroy(struct stomp_subscription *s, struct request *receipt)
{
    if (receipt != NULL)
        source_close(s->source, stomp_receipt_wait(receipt), stomp_on_receiver_done);
    else
        source_close(s->source, NULL, NULL);
    subscription_release(s->subscribed);
    while (!list_empty(&s->unacked))
        remove_delivery(LIST_ITEM(list_first(&s->unacked), struct stomp_delivery, node));
    limit_report(s->connection->base.server->env, LIMIT_STOMP_SUBSCRIPTIONS, s->connection,
                 --s->connection->subscription_count);
    list_remove(&s->node);
    list_remove(&s->unflushed_node);
    fair_hold_close(&s->memory);
    free(s);
}

void stomp_subscriptions_close(struct stomp_connection *c, struct request *receipt)
{
    while (!list_empty(&c->subscriptions))
        destroy(LIST_ITEM(list_first(&c->subscriptions), struct stomp_subscription, node), receipt);
}

static void on_opened(void *data)
{
    struct stomp_subscription *s = data;
    s->is_open = true;
    stomp_resume(s->connection, 0, NULL);
}

static void on_ended(void *data, int status, const char *message)
{
    struct stomp_subscription *s = data;
    struct stomp_connection *c = s->connection;
    if (!s->is_open) {
        stomp_resume(c, status, message);
    } else if (status != 0) {
        stomp_fail(c, NULL, message);
    } else { /* ActiveMQ marks the end of a browser in this way. */
        stomp_begin_frame(c, "MESSAGE");
        stomp_put(c, "subscription", s->id);
        stomp_put(c, "message-id", "0");
        stomp_put_destination(c, &s->subscribed->destination);
        stomp_put(c, "browser", "end");
        stomp_end_frame(c, slice_none());
    }
}

static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct stomp_subscription *s = data;
    (void)ref;
    s->connection->has_lost_lease |= s->mode != ACK_AUTO;
    if (cause == ERR_TIMED_OUT)
        stomp_fail(s->connection, NULL,
                   "a message was not acknowledged within the consumer-timeout of its queue");
}

/* ---- SUBSCRIBE ---- */

struct subscribing {
    const char *id;
    enum ack_mode mode;
    bool is_browser;
    int64_t prefetch, priority;
    struct destination destination;
    struct subscription_options options;
    char selector[2048];
};

/* Version 1.0 may identify a subscription by its destination. */
static const char *id_of(const struct stomp_connection *c, const struct stomp_frame *f)
{
    return c->version == STOMP_1_0 ? stomp_any_header(f, "id", "destination") : stomp_header(f, "id");
}

/* Returns the value of the frame's header that has this effect, or NULL. */
static const char *option(const struct stomp_frame *f, enum instruction_effect effect)
{
    const char *value = NULL;
    for (const struct instruction *row = instructions; row->name != NULL && value == NULL; row++)
        if (row->effect == effect && (row->places & IN_SUBSCRIBE) != 0)
            value = stomp_header(f, row->name);
    return value;
}

/* With RabbitMQ's header, the id alone names a durable subscription. Unrelated clients choose equal ids, so
 * one must not replace the subscription of another. */
static void read_durable_name(const struct stomp_frame *f, struct subscription_options *o)
{
    o->name = option(f, EFFECT_SUBSCRIPTION_NAME);
    o->is_global = o->name == NULL && stomp_is_true(option(f, EFFECT_DURABLE));
    if (o->is_global)
        o->name = stomp_header(f, "id");
    o->is_durable = o->name != NULL;
    o->is_shared = o->never_replaces = o->is_global;
}

/* Returns false if it has rejected the frame. */
static bool check_options(struct stomp_connection *c, const struct stomp_frame *f)
{
    struct error error;
    for (const struct stomp_header *h = f->headers; h < f->headers + f->header_count; h++) {
        const struct record_header given = {h->name, strlen(h->name), (const unsigned char *)h->value,
                                            strlen(h->value)};
        const struct instruction *row = instruction_find(IN_SUBSCRIBE, given.key, given.key_size);
        if (row != NULL && instruction_check(row, &given, &error) != 0)
            return stomp_reject(c, "%s", error_describe(&error));
    }
    return true;
}

/* Artemis's window counts bytes. It is a hint, except that 0 allows one message at a time. */
static int64_t default_prefetch(const struct stomp_frame *f)
{
    const char *window = option(f, EFFECT_WINDOW);
    return window != NULL && strcmp(window, "0") == 0 ? 1 : DEFAULT_PREFETCH;
}

/* Returns false if it has suspended or rejected the frame. */
static bool read_subscribe(struct stomp_connection *c, const struct stomp_frame *f, struct subscribing *s)
{
    const char *ack = stomp_header(f, "ack"), *selector = option(f, EFFECT_SELECTOR),
               *prefetch = option(f, EFFECT_PREFETCH), *priority = option(f, EFFECT_PRIORITY);
    *s = (struct subscribing){id_of(c, f), .is_browser = stomp_is_true(option(f, EFFECT_BROWSER)),
                              .prefetch = default_prefetch(f)};
    if (s->id == NULL || strlen(s->id) > STOMP_ID_MAX || utf8_span(s->id, strlen(s->id)) < strlen(s->id) ||
        find_subscription(c, s->id) != NULL)
        return stomp_reject(c, "SUBSCRIBE needs the header id, with an unused text of at most %d bytes",
                            STOMP_ID_MAX);
    if (!limit_admits(c->base.server->env, LIMIT_STOMP_SUBSCRIPTIONS, c->subscription_count + 1))
        return stomp_reject(c, "%s", limit_message(c->base.server->env, LIMIT_STOMP_SUBSCRIPTIONS));
    if (!check_options(c, f))
        return false;
    if (ack != NULL && strcmp(ack, "client") == 0)
        s->mode = ACK_CUMULATIVE;
    else if (ack != NULL && strcmp(ack, "client-individual") == 0)
        s->mode = ACK_INDIVIDUAL;
    else if (ack != NULL && strcmp(ack, "auto") != 0)
        return stomp_reject(c, "the header ack must be auto, client or client-individual");
    if (prefetch != NULL && (!stomp_parse_number(prefetch, &s->prefetch) || s->prefetch == 0))
        return stomp_reject(c, "the prefetch size must be a positive number");
    if (priority != NULL && (!stomp_parse_number(priority, &s->priority) || s->priority > INT32_MAX))
        return stomp_reject(c, "a consumer's priority must be a number that is not negative");
    if (selector != NULL && selector[strspn(selector, " ")] != '\0')
        snprintf(s->selector, sizeof s->selector, SELECTOR_PLAIN_PREFIX "%s", selector);
    s->options = (struct subscription_options){&s->destination, s->selector,
                                               .is_no_local = stomp_is_true(option(f, EFFECT_NO_LOCAL))};
    read_durable_name(f, &s->options);
    if (!stomp_resolve(c, stomp_header(f, "destination"), stomp_header(f, "subscription-type"),
                       &s->destination))
        return false;
    bool is_queue = destination_is_queue(&s->destination);
    if (is_queue && (s->options.is_no_local || (s->options.is_durable && !s->options.is_global)))
        return stomp_reject(c, "only a topic can have a subscription name or no-local");
    return is_queue || !s->is_browser || stomp_reject(c, "only a queue can be browsed");
}

static void open_receiver(struct stomp_subscription *s, const struct stomp_frame *f,
                          const struct subscribing *wanted)
{
    struct stomp_connection *c = s->connection;
    s->prefetch = wanted->prefetch < PREFETCH_MAX ? (uint32_t)wanted->prefetch : PREFETCH_MAX;
    s->is_failover = stomp_is_true(option(f, EFFECT_EXCLUSIVE));
    const struct receiver_options options = {.queue_id = s->subscribed->queue_id,
                                             .is_consumer = true,
                                             .is_exclusive = s->subscribed->is_exclusive,
                                             .is_failover = s->is_failover,
                                             .affinity = KEY_AFFINITY_STICKY,
                                             .selector = s->subscribed->selector,
                                             .selector_syntax = SELECTOR_JMS,
                                             .priority = (int32_t)wanted->priority,
                                             .retries_unseen = s->mode == ACK_CUMULATIVE,
                                             .has_credit = s->mode != ACK_AUTO,
                                             .prefetch = s->prefetch,
                                             .settles_on_delivery = s->mode == ACK_AUTO,
                                             .lease = LEASE_FIXED,
                                             .data = s,
                                             .opened = on_opened,
                                             .deliver = on_delivery,
                                             .lease_lost = on_lease_lost,
                                             .ended = on_ended};
    s->receiver = receiver_open(&c->base.session, &options);
    s->source = receiver_source(s->receiver);
    receiver_set_name(s->receiver, s->id, strlen(s->id));
    grant_credit(s);
}

bool stomp_handle_subscribe(struct stomp_connection *c, const struct stomp_frame *f)
{
    enum { AWAITS_EARLIER, FINDS_QUEUE, OPENS, IS_OPEN };
    struct subscribing wanted;
    struct fair_hold memory = {0};
    if (c->stage == AWAITS_EARLIER) {
        stomp_await_earlier(c, FINDS_QUEUE);
        return false;
    }
    if (c->stage == IS_OPEN || !read_subscribe(c, f, &wanted))
        return c->stage == IS_OPEN;
    if (c->stage == FINDS_QUEUE) {
        subscription_open(c->destinations, stomp_destination_req(c), &wanted.options, stomp_on_destination);
        return stomp_suspend(c, OPENS);
    }
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES,
                      sizeof(struct stomp_subscription) + sizeof(struct destination_subscription), &memory))
        return stomp_reject(c, "%s", session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    struct stomp_subscription *s = memory_alloc(sizeof *s);
    *s = (struct stomp_subscription){
        .connection = c, memory, c->req.subscription, .mode = wanted.mode, .is_open = wanted.is_browser};
    s->is_global = wanted.options.is_global && !destination_is_queue(&wanted.destination);
    strcpy(s->id, wanted.id);
    list_init(&s->unacked);
    list_init(&s->unflushed_node);
    list_push(&c->subscriptions, &s->node);
    limit_report(c->base.server->env, LIMIT_STOMP_SUBSCRIPTIONS, c, ++c->subscription_count);
    if (wanted.is_browser)
        s->source = browser_open(&c->base.session,
                                 &(struct browser_options){s->subscribed->queue_id, s->subscribed->selector,
                                                           s, on_delivery, .ended = on_ended,
                                                           .awaits_settlements = s->mode != ACK_AUTO});
    else
        open_receiver(s, f, &wanted);
    source_pause(s->source, c->deliveries_paused);
    return wanted.is_browser || stomp_suspend(c, IS_OPEN);
}

/* ---- UNSUBSCRIBE ---- */

bool stomp_handle_unsubscribe(struct stomp_connection *c, const struct stomp_frame *f)
{
    enum { AWAITS_EARLIER, CLOSES, DELETES, IS_DELETED };
    struct subscription_options durable;
    struct stomp_subscription *s = id_of(c, f) != NULL ? find_subscription(c, id_of(c, f)) : NULL;
    read_durable_name(f, &durable);
    unsigned next = s != NULL && durable.is_global && !s->is_global ? IS_DELETED : DELETES;
    if (c->stage == AWAITS_EARLIER) {
        stomp_await_earlier(c, CLOSES);
    } else if (s != NULL && s->receiver != NULL && s->unacked_count > 0 && c->transaction_count > 0) {
        s->is_retired = true;
        s->last_transaction = c->transactions_begun;
        receiver_end_deliveries(s->receiver, stomp_receipt_wait(stomp_await_earlier(c, next)),
                                stomp_on_receiver_done);
    } else if (s != NULL) {
        destroy(s, stomp_await_earlier(c, next));
        stomp_update_flow(&c->base);
    } else if (durable.is_durable && c->stage != IS_DELETED) {
        subscription_delete(c->destinations, stomp_destination_req(c), durable.name, durable.is_global,
                            durable.is_shared, stomp_on_destination);
        stomp_suspend(c, IS_DELETED);
    } else {
        return c->stage != CLOSES ||
               stomp_reject(c, "UNSUBSCRIBE needs the id of a subscription of this connection");
    }
    return false;
}

/* ---- ACK and NACK ---- */

static bool is_planned(const struct stomp_delivery *d)
{
    return !list_empty(&d->planned_node);
}

static void settle(struct stomp_delivery *d, struct stomp_transaction *t, enum message_outcome outcome)
{
    struct stomp_subscription *s = d->subscription;
    if (s->receiver != NULL && t != NULL) {
        /* After an error, the commit fails too. */
        int status = queue_transaction_settle(t->queued, s->receiver, d->ref, outcome);
        if (t->limit_text == NULL && (t->limit_text = queue_transaction_limit_text(status)) != NULL)
            stomp_excuse_deliveries(s->connection, status);
        s->connection->planned_count++;
        list_push(&t->planned, &d->planned_node);
        s->planned_count++;
        return;
    }
    s->connection->has_lost_lease |= source_settle(s->source, d->ref, outcome) != 0;
    if (s->receiver != NULL && list_empty(&s->unflushed_node))
        list_push(&s->connection->unflushed, &s->unflushed_node);
    remove_delivery(d);
}

bool stomp_handle_settlement(struct stomp_connection *c, const struct stomp_frame *f)
{
    const char *name = c->version == STOMP_1_2 ? "id" : "message-id", *id = stomp_header(f, name);
    struct stomp_delivery *last = id != NULL ? find_delivery(c, id) : NULL;
    struct stomp_transaction *t;
    if (!stomp_transaction_of(c, f, &t))
        return false;
    if (t != NULL && t->limit_text != NULL) /* The rejection has waited for earlier receipts. */
        return stomp_reject(c, "%s", t->limit_text);
    if (last == NULL || is_planned(last))
        return stomp_reject(c,
                            "the header %s of %s must name an unacknowledged message of a subscription whose "
                            "ack is not auto, "
                            "and precede its UNSUBSCRIBE unless a transaction is open from then on",
                            name, f->command);
    enum message_outcome outcome = f->command[0] == 'A'                        ? OUTCOME_DONE
                                   : stomp_is_true(stomp_header(f, "requeue")) ? OUTCOME_RETRY
                                                                               : OUTCOME_DEAD;
    struct stomp_subscription *s = last->subscription;
    struct list *node = &last->node, *end = node->next;
    size_t planned = s->planned_count;
    /* Without a gap, the search need not pass the planned deliveries, of which there can be many. */
    while (s->mode == ACK_CUMULATIVE && node->prev != &s->unacked &&
           (s->has_gap || !is_planned(LIST_ITEM(node->prev, struct stomp_delivery, node))))
        node = node->prev;
    while (node != end) {
        struct stomp_delivery *d = LIST_ITEM(node, struct stomp_delivery, node);
        node = node->next;
        s->has_gap &= !is_planned(d) || --planned > 0;
        if (!is_planned(d))
            settle(d, t, outcome);
    }
    if (t != NULL && t->limit_text != NULL)
        return stomp_reject(c, "%s", t->limit_text);
    grant_credit(s);
    stomp_update_flow(&c->base);
    return true;
}

void stomp_flush_settlements(struct stomp_connection *c, struct request *receipt)
{
    while (!list_empty(&c->unflushed)) {
        struct stomp_subscription *s =
            LIST_ITEM(list_first(&c->unflushed), struct stomp_subscription, unflushed_node);
        list_remove(&s->unflushed_node);
        receiver_flush(s->receiver, stomp_receipt_wait(receipt), stomp_on_receiver_done);
    }
}

void stomp_excuse_deliveries(struct stomp_connection *c, int status)
{
    LIST_FOR_EACH (node, &c->subscriptions) {
        const struct stomp_subscription *s = LIST_ITEM(node, struct stomp_subscription, node);
        if (s->receiver != NULL)
            queue_transaction_excuse(s->receiver, status);
    }
}

void stomp_end_planned(struct stomp_transaction *t, bool is_committed)
{
    while (!list_empty(&t->planned)) {
        struct stomp_delivery *d = LIST_ITEM(list_first(&t->planned), struct stomp_delivery, planned_node);
        struct stomp_subscription *s = d->subscription;
        list_remove(&d->planned_node);
        t->connection->planned_count--;
        if (is_committed)
            remove_delivery(d);
        s->has_gap = --s->planned_count > 0 && (s->has_gap || !is_committed);
        grant_credit(s);
    }
    const struct list *open = &t->connection->transactions, *all = &t->connection->subscriptions;
    uint64_t oldest =
        list_empty(open) ? UINT64_MAX : LIST_ITEM(open->next, struct stomp_transaction, node)->number;
    for (struct list *node = all->next; node != all;) {
        struct stomp_subscription *s = LIST_ITEM(node, struct stomp_subscription, node);
        node = node->next;
        if (s->is_retired && s->planned_count == 0 && s->last_transaction < oldest)
            destroy(s, NULL);
    }
    if (is_committed || HASH_COUNT(t->connection->unacked) >=
                            limit_value(t->connection->base.server->env, LIMIT_STOMP_UNACKED))
        stomp_update_flow(&t->connection->base);
}
