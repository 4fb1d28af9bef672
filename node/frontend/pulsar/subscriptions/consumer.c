/* Opens topic consumers, and translates between their offsets and the leases of a receiver or the position of
 * a reader; see topic_consumer.h. */
#include "node/frontend/pulsar/subscriptions/consumer.h"

#include "node/env/sabotage.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Beyond this, a reader remembers its acknowledgements less exactly, and a redelivery may repeat some. */
enum { READER_RANGES_MAX = 4096 };

static struct lease_range range_at(int64_t offset)
{
    return (struct lease_range){.first = offset, .count = 1};
}

static void unmark(struct topic_consumer *c, int64_t first, int64_t end)
{
    for (struct lease_range range; lease_set_find(&c->marked, first, end, &range);)
        lease_set_remove(&c->marked, range);
}

static bool has_reader(const struct topic_consumer *c)
{
    return c->source != NULL && c->receiver == NULL;
}

/* ---- subscriptions ---- */

enum { CREATION_TIMEOUT_MS = 20000 }; /* Clients give up after 30 seconds. */

struct creation {
    struct session session;
    struct definition_req req;
    struct inspect_req seek;
    struct env_task rejection;
    uint32_t partition;
    int64_t start;
    struct error error;
    char topic[QUEUE_NAME_MAX + 1], name[QUEUE_NAME_MAX + 1];
    struct queue_setting settings[5];
    void (*cb)(void *data, int status, const char *message);
    void *data;
    struct topic_consumer *consumer; /* May be NULL. */
};

static void end_creation(struct creation *n, int status, const char *message)
{
    if (n->consumer != NULL) {
        n->consumer->queue_id = n->req.queue_id;
        n->consumer->subscribing = NULL;
    }
    n->cb(n->data, status, message);
    free(n);
}

static void on_subscribed(struct inspect_req *req, int status)
{
    end_creation(container_of(req, struct creation, seek), status, req->error->message);
}

static void on_declared(struct definition_req *req, int status)
{
    struct creation *n = container_of(req, struct creation, req);
    const struct queue_meta *q = view_opened_queue(n->session.service, req->queue_id);
    error_copy(&n->error, req->error);
    if (status == 0 && q != NULL &&
        (q->storage != QUEUE_ATTACHED || strcmp(q->settings.topic, n->topic) != 0)) {
        status =
            error_set(&n->error, ERR_DEFINITION_DIFFERS,
                      "queue '%s' does not read the topic; delete it, or rename the subscription", n->name);
    }
    if (status != 0 || (n->consumer != NULL && n->consumer->is_finished))
        end_creation(n, status, n->error.message);
    else
        queue_resubscribe(&n->session, &n->seek, req->queue_id, n->partition, n->start, on_subscribed);
}

static void on_rejected(struct env_task *task)
{
    struct creation *n = container_of(task, struct creation, rejection);
    end_creation(n, n->error.code, n->error.message);
}

/* Creates the queue and subscribes the partition, as far as that is needed. The clients implement attempt
 * limits and back-offs. A topic's name has no colon, so the name is unique. */
static void create(const struct creation *arguments, const struct topic_consumer_options *o)
{
    struct creation *n = memory_dup(arguments, sizeof *n);
    const struct queue_setting settings[] = {{"topic", n->topic},
                                             {"start", o->start == STREAM_START_NEXT ? "latest" : "earliest"},
                                             {"max-attempts", "none"},
                                             {"backoff-on", "none"},
                                             {"consumer-timeout", "none"}};
    /* A client has only prefetched most of its messages, so its loss is no failure. */
    const uint32_t rules = RULE_FORGIVES_DISCONNECTS | RULE_KEEPS_BATCHES | RULE_KEEPS_OVERDUE_IN_PLACE |
                           RULE_AWAITS_BEST_CONSUMER | RULE_RESETS_FAILURES;
    _Static_assert(sizeof settings == sizeof n->settings, "the declaration takes all of them");
    memcpy(n->settings, settings, sizeof settings);
    const struct topic_meta *topic = view_visible_topic(&n->session, o->topic, strlen(o->topic));
    const uint32_t partitions = topic != NULL ? topic->partition_count : 0;
    n->partition = o->partition;
    n->start = o->start == STREAM_START_NEXT ? INT64_MAX : 0;
    if (n->consumer != NULL)
        n->consumer->subscribing = &n->seek;
    snprintf(n->topic, sizeof n->topic, "%s", o->topic);
    int length = snprintf(n->name, sizeof n->name, "pulsar:%s:%s", o->topic, o->subscription);
    int denial = authorize(&n->session, ACL_READ, ACL_TOPIC, n->topic);
    if (denial != 0) {
        error_set(&n->error, denial, "user '%.200s' may not read topic '%s'", n->session.user, n->topic);
    } else if (o->subscription[0] == '\0' || length > QUEUE_NAME_MAX) {
        error_set(&n->error, ERR_INVALID_ARGUMENT,
                  "a subscription needs a name, which may have %zu bytes together with that of its topic",
                  QUEUE_NAME_MAX - strlen("pulsar::"));
    }
    if (n->error.code != 0)
        env_defer(n->session.service->env, &n->rejection, on_rejected);
    else
        queue_declare(&n->session, &n->req,
                      &(struct queue_declaration){VHOST_DEFAULT, n->name, n->settings,
                                                  .setting_count = sizeof settings / sizeof settings[0],
                                                  .unsubscribed_partitions = partitions,
                                                  .management = {"pulsar", .rules = rules}},
                      on_declared);
}

void topic_subscription_create(const struct session *session, const char *topic, uint32_t partition,
                               const char *subscription,
                               void (*cb)(void *data, int status, const char *message), void *data)
{
    create(&(struct creation){*session, .seek.timeout_ms = CREATION_TIMEOUT_MS, .cb = cb, .data = data},
           &(struct topic_consumer_options){topic, subscription, .partition = partition,
                                            .start = STREAM_START_OFFSET});
}

/* ---- the events of receivers and readers ---- */

static void on_saved_cursor_taken(struct saved_cursor *b, int status);

/* Such a start would be at a later offset after a reconnect. */
static bool has_moving_start(const struct topic_consumer *c)
{
    return has_reader(c) && c->options.start != STREAM_START_OFFSET && !c->saved_cursor.record.is_taken;
}

static void on_opened(void *data)
{
    struct topic_consumer *c = data;
    if (c->is_opened) /* A redelivery reopens the reader. */
        return;
    if (has_moving_start(c) && !saved_cursor_is_in_use(c)) {
        int64_t offset = stream_reader_offset(c->source);
        source_close(c->source, NULL, NULL);
        c->source = NULL;
        c->references++;
        saved_cursor_put_start(c, offset, on_saved_cursor_taken);
        return;
    }
    c->is_opened = true;
    c->options.opened(c->options.data);
}

static void on_ended(void *data, int status, const char *message)
{
    struct topic_consumer *c = data;
    topic_consumer_finish(c, NULL, NULL);
    c->options.ended(c->options.data, status, message);
}

static void on_active_changed(void *data, uint32_t partition, bool is_active)
{
    struct topic_consumer *c = data;
    (void)partition;
    if (c->options.sharing != SHARING_FAILOVER)
        return;
    /* The successor waits for these messages, which a client may acknowledge only together with later ones.
     */
    if (!is_active && receiver_unsettled(c->receiver) > 0)
        topic_consumer_redeliver(c, 0, INT64_MAX);
    c->options.active_changed(c->options.data, is_active);
}

/* The client knows no leases, so a lost one must not keep its place. A late acknowledgement still counts. An
 * ordered consumer starts again instead, because a seek may have passed it while it was unreachable. */
static void on_lease_lost(void *data, struct message_ref ref, int cause)
{
    struct topic_consumer *c = data;
    (void)cause;
    if (ref.delivery != 0)
        entries_drop(c, ref.offset, ref.offset + 1);
    if (ref.delivery == 0)
        c->has_rejected_ack = true;
    else if (topic_sharing_is_ordered(c->options.sharing))
        on_ended(c, ERR_LEASE_LOST, "the consumer has lost its messages; subscribe again");
    else
        receiver_settle(c->receiver, ref, OUTCOME_RELEASE, 0, NULL);
}

/* Clients drop a message below their cumulative acknowledgement as a duplicate. A later one must therefore
 * not cover a message that is out of order, as after another protocol's consumer has returned it. */
static void note_order(struct topic_consumer *c, int64_t offset)
{
    if (offset < c->delivered_end)
        lease_set_add(&c->marked, range_at(offset));
    if (offset >= INBOX_FIRST_OFFSET)
        return;
    if (offset < c->delivered_end)
        c->dropped_end = max_i64(c->dropped_end, offset + 1);
    c->delivered_end = max_i64(c->delivered_end, offset + 1);
}

static void on_delivery(void *data, const struct delivery *d)
{
    struct topic_consumer *c = data;
    bool ordered = topic_sharing_is_ordered(c->options.sharing);
    if (ordered)
        note_order(c, d->ref.offset);
    entries_add(c, &d->record, ordered ? 0 : d->failures, d->ref.delivery > 1);
}

static bool on_record(void *data, const struct record *record, struct buf *owner)
{
    struct topic_consumer *c = data;
    struct lease_range range = range_at(record->offset);
    (void)owner;
    bool is_repeated = record->offset < c->delivered_end;
    if (!is_repeated) {
        if (c->marked.range_count >= READER_RANGES_MAX) {
            struct lease_range last = c->marked.ranges[c->marked.range_count - 1];
            range.first = max_i64(last.first + last.count, record->offset - INT32_MAX);
            range.count = (uint32_t)(record->offset + 1 - range.first);
        }
        lease_set_add(&c->marked, range);
        c->delivered_end = record->offset + 1;
    } else if (!lease_set_overlaps(&c->marked, range)) {
        return false;
    }
    entries_add(c, record, 0, is_repeated);
    return true;
}

/* ---- opening and closing ---- */

static void open_reader(struct topic_consumer *c, enum stream_start start, int64_t start_at)
{
    c->source =
        stream_reader_open(&c->session, &(struct stream_reader_options){.topic = c->options.topic,
                                                                        .partition = c->options.partition,
                                                                        .start = start,
                                                                        .start_at = start_at,
                                                                        .has_credit = true,
                                                                        .name = c->options.name,
                                                                        .data = c,
                                                                        .opened = on_opened,
                                                                        .deliver = on_record,
                                                                        .ended = on_ended});
    entries_update_flow(c);
}

static void open_receiver(struct topic_consumer *c)
{
    const struct topic_consumer_options *o = &c->options;
    const struct receiver_options options = {
        .queue_id = c->queue_id,
        .has_partition = true,
        .partition = o->partition,
        .is_consumer = true,
        .is_exclusive = o->sharing == SHARING_EXCLUSIVE,
        /* The next exclusive consumer must also wait until the messages of its predecessor have returned. */
        .is_failover = topic_sharing_is_ordered(o->sharing),
        .ignores_delays = topic_sharing_is_ordered(o->sharing),
        .affinity = o->sharing == SHARING_BY_KEY ? KEY_AFFINITY_BALANCED : KEY_AFFINITY_NONE,
        .is_topic_consumer = true,
        .has_credit = true,
        .priority = o->priority,
        .spread_name = o->sharing == SHARING_FAILOVER && o->is_partitioned ? o->name : NULL,
        .lease = LEASE_FIXED,
        .data = c,
        .opened = on_opened,
        .deliver = on_delivery,
        .lease_lost = on_lease_lost,
        .active_changed = on_active_changed,
        .ended = on_ended};
    c->receiver = receiver_open(&c->session, &options);
    receiver_set_name(c->receiver, o->name, strlen(o->name));
    c->source = receiver_source(c->receiver);
    entries_update_flow(c);
}

static void on_saved_cursor_taken(struct saved_cursor *b, int status)
{
    struct topic_consumer *c = container_of(b, struct topic_consumer, saved_cursor);
    const struct topic_consumer_options *o = &c->options;
    const Flotilla__SavedCursor *seek = &b->record;
    bool keeps_start = !seek->is_taken;
    if (c->is_finished)
        saved_cursor_release(c, true);
    else if (status != 0)
        on_ended(c, status, b->op.error->message);
    else
        open_reader(c, keeps_start ? o->start : STREAM_START_OFFSET,
                    keeps_start ? o->start_at : seek->offset);
    topic_consumer_unref(c);
}

static void on_created(void *data, int status, const char *message)
{
    struct topic_consumer *c = data;
    if (!c->is_finished && status == 0)
        open_receiver(c);
    else if (!c->is_finished)
        on_ended(c, status, message);
    topic_consumer_unref(c);
}

void topic_consumer_start(struct topic_consumer *c)
{
    c->references++;
    if (c->options.subscription == NULL)
        saved_cursor_take(c, on_saved_cursor_taken);
    else
        create(&(struct creation){c->session, .cb = on_created, .data = c, .consumer = c}, &c->options);
}

struct topic_consumer *topic_consumer_open(const struct session *session,
                                           const struct topic_consumer_options *options)
{
    struct topic_consumer *c = memory_alloc(sizeof *c);
    *c = (struct topic_consumer){*session, *options, .references = 1};
    list_init(&c->calls);
    c->options.topic = memory_strdup(options->topic);
    c->options.name = memory_strdup(options->name);
    saved_cursor_init(c);
    if (options->subscription != NULL)
        c->options.subscription = memory_strdup(options->subscription);
    if (options->awaits_seeks)
        pending_seeks_await(c);
    else
        topic_consumer_start(c);
    return c;
}

void topic_consumer_finish(struct topic_consumer *c, struct source_req *req, source_cb cb)
{
    if (c->source != NULL)
        source_close(c->source, req, cb);
    c->receiver = NULL;
    c->source = NULL;
    c->is_finished = true;
    entries_drop(c, 0, INT64_MAX);
}

void topic_consumer_unref(struct topic_consumer *c)
{
    if (--c->references > 0)
        return;
    lease_set_clear(&c->marked);
    lease_set_clear(&c->entries.intact);
    free((void *)c->options.topic);
    free((void *)c->options.subscription);
    free((void *)c->options.name);
    free(c);
}

void topic_consumer_close(struct topic_consumer *c)
{
    c->is_closed = true;
    env_timer_stop(c->session.service->env, &c->siblings.timer);
    topic_consumer_finish(c, NULL, NULL);
    topic_calls_abort(c);
    saved_cursor_release(c, true);
    if (c->subscribing != NULL)
        async_cancel(&c->subscribing->async);
    topic_consumer_unref(c);
}

/* ---- credit and acknowledgements ---- */

void topic_consumer_add_credit(struct topic_consumer *c, uint32_t messages)
{
    c->credit = min_i64(c->credit + messages, INT32_MAX);
    entries_update_flow(c);
}

uint32_t topic_consumer_credit(const struct topic_consumer *c)
{
    return (uint32_t)max_i64(c->credit, 0);
}

uint64_t topic_consumer_unacknowledged(const struct topic_consumer *c)
{
    return c->receiver != NULL ? receiver_unsettled(c->receiver) : c->marked.size;
}

void topic_consumer_pause(struct topic_consumer *c, bool paused)
{
    c->is_paused = paused;
    entries_update_flow(c);
}

/* Acknowledges the held messages in [first, end) that are not marked. */
static void acknowledge_held(struct topic_consumer *c, int64_t first, int64_t end)
{
    for (struct lease_range skipped; first < end; first = skipped.first + skipped.count) {
        lease_set_find(&c->marked, first, end, &skipped);
        entries_drop(c, first, skipped.first);
        if (first < skipped.first)
            receiver_settle_range(c->receiver, c->options.partition, first, skipped.first, OUTCOME_DONE,
                                  NULL);
    }
}

bool topic_consumer_holds(const struct topic_consumer *c, int64_t offset)
{
    return c->receiver != NULL && entries_next_waiting(c, offset) != offset &&
           receiver_holds(c->receiver, c->options.partition, offset, offset + 1);
}

/* Settles the messages in [first, end) that the client has got. */
static void settle_sent(struct topic_consumer *c, int64_t first, int64_t end, enum message_outcome outcome)
{
    for (int64_t stop; first < end; first = entries_skip_waiting(c, stop)) {
        stop = min_i64(entries_next_waiting(c, first), end);
        if (first < stop)
            receiver_settle_range(c->receiver, c->options.partition, first, stop, outcome, NULL);
    }
}

int topic_consumer_acknowledge(struct topic_consumer *c, int64_t named, int64_t end, enum topic_ack kind)
{
    const bool is_cumulative = kind == TOPIC_ACK_CUMULATIVE;
    if (is_cumulative && !topic_sharing_is_ordered(c->options.sharing))
        return ERR_UNSUPPORTED;
    if (c->source == NULL)
        return ERR_OVERLOADED;
    if (end == 0 || (named == end && !is_cumulative))
        return 0;
    if (c->is_opened && has_reader(c) && c->delivered_end > 0)
        saved_cursor_release(c, false);
    end = min_i64(end, 2 * INBOX_FIRST_OFFSET - 1);
    named = min_i64(named, end);
    const int64_t offset = end - 1;
    int64_t first = !is_cumulative ? named : offset >= INBOX_FIRST_OFFSET ? INBOX_FIRST_OFFSET : 0;
    if (has_reader(c)) {
        if (is_cumulative || c->marked.range_count < READER_RANGES_MAX)
            unmark(c, first, offset + 1);
        return 0;
    }
    uint32_t partition = c->options.partition;
    bool is_held = receiver_holds(c->receiver, partition, is_cumulative ? offset : named, end);
    unmark(c, named, end);
    if (kind == TOPIC_ACK_OWN || kind == TOPIC_ACK_DELIVERED) {
        settle_sent(c, named, end, OUTCOME_DONE);
        if (kind == TOPIC_ACK_OWN || is_held)
            return 0;
        return receiver_acknowledge_any(c->receiver, partition, offset, (uint32_t)(end - named),
                                        ACK_SCOPE_DELIVERED);
    }
    acknowledge_held(
        c, first,
        offset + 1 + (is_cumulative && env_sabotaged(c->session.service->env, SABOTAGE_PULSAR_ACK_TOO_FAR)));
    /* The leader does not know which messages to skip. */
    bool covers_others = c->marked.size == 0 && offset >= c->dropped_end;
    if (is_cumulative && offset < INBOX_FIRST_OFFSET)
        c->dropped_end = max_i64(c->dropped_end, min_i64(offset + 1, c->delivered_end));
    if (is_held || (named == end && !covers_others))
        return 0;
    return receiver_acknowledge_any(c->receiver, partition, offset, (uint32_t)max_i64(end - named, 1),
                                    is_cumulative && covers_others ? ACK_SCOPE_CUMULATIVE : ACK_SCOPE_RANGE);
}

void topic_consumer_redeliver(struct topic_consumer *c, int64_t first, int64_t end)
{
    if (topic_sharing_is_ordered(c->options.sharing))
        entries_drop(c, 0, INT64_MAX);
    if (has_reader(c) && c->marked.size > 0) {
        source_close(c->source, NULL, NULL);
        open_reader(c, STREAM_START_OFFSET, c->marked.ranges[0].first);
    } else if (c->receiver != NULL && topic_sharing_is_ordered(c->options.sharing)) {
        lease_set_clear(&c->marked);
        c->delivered_end = c->dropped_end;
        receiver_rewind(c->receiver);
    } else if (c->receiver != NULL) {
        settle_sent(c, first, end, OUTCOME_RETRY);
    }
}
