/* Translates the commands of consumers and readers to topic_consumer.h; see consumers.h. */
#include "node/frontend/pulsar/consumers/consumers.h"

#include "node/env/sabotage.h"
#include "node/frontend/pulsar/consumers/consumer.h"
#include "node/frontend/pulsar/format/message.h"
#include "node/service/metadata_view.h"
#include "node/session/pools.h"
#include "proto/error.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    NO_COMMAND = 0,        /* The tag of a call that gets no response. */
    CONSUMER_BYTES = 4096, /* The memory of a consumer, without its receiver or reader. */
};

#define LOST_ID                                                                                              \
    "the message id is from another system or topic, so its place is "                                       \
    "unknown; start at a time, or at the earliest message"

struct pulsar_consumers {
    struct consumer *by_id;
    struct list paused;
    struct pulsar_dismissal dismissal;
};

static const struct {
    const char *name;
    enum topic_sharing sharing;
} types[] = {[PULSAR__SUBSCRIBE__TYPE__EXCLUSIVE] = {"Exclusive", SHARING_EXCLUSIVE},
             [PULSAR__SUBSCRIBE__TYPE__SHARED] = {"Shared", SHARING_ANY},
             [PULSAR__SUBSCRIBE__TYPE__FAILOVER] = {"Failover", SHARING_FAILOVER},
             [PULSAR__SUBSCRIBE__TYPE__KEY_SHARED] = {"Key_Shared", SHARING_BY_KEY}};

static struct consumer *find_consumer(const struct pulsar_connection *c, uint64_t id)
{
    struct consumer *k = NULL;
    if (c->consumers != NULL)
        HASH_FIND(hh, c->consumers->by_id, &id, sizeof id, k);
    return k;
}

static struct env *env_of(const struct consumer *k)
{
    return k->connection->base.server->env;
}

static void destroy(struct consumer *k)
{
    if (k->source != NULL)
        topic_consumer_close(k->source);
    HASH_DEL(k->connection->consumers->by_id, k);
    list_remove(&k->paused);
    topic_watch_stop(&k->growth);
    fair_hold_close(&k->memory);
    env_timer_stop(env_of(k), &k->go.probe_timer);
    free(k);
}

/* Frees an ended consumer once its requests have their responses. */
static void tidy(struct consumer *k)
{
    if (k->state == ENDED && k->calls == 0)
        destroy(k);
}

/* The client then subscribes again. */
static void disconnect(struct consumer *k)
{
    Pulsar__ConsumerRequest close = PULSAR__CONSUMER_REQUEST__INIT;
    close.consumer_id = k->id;
    close.request_id = UINT64_MAX;
    k->connection->frontend->counters[PULSAR_DISCONNECTS]++;
    pulsar_send(k->connection, PULSAR__COMMAND__TYPE__CLOSE_CONSUMER, &close);
    k->state = ENDED;
}

/* The client's next attempt to subscribe fails with the text. It may free the consumer. */
static void dismiss(struct consumer *k, const char *text)
{
    pulsar_note_dismissal(k->connection, &k->connection->consumers->dismissal, k->id, text);
    topic_consumer_pause(k->source, true);
    disconnect(k);
    tidy(k);
}

static bool is_ordered(const struct consumer *k)
{
    return topic_sharing_is_ordered(types[k->type].sharing);
}

/* ---- responses ---- */

static void send_ack_response(struct pulsar_connection *c, uint64_t consumer_id, uint64_t request_id,
                              Pulsar__Code code, const char *text)
{
    Pulsar__AckResponse response = PULSAR__ACK_RESPONSE__INIT;
    response.consumer_id = consumer_id;
    response.has_request_id = true;
    response.request_id = request_id;
    response.has_code = text != NULL;
    response.code = code;
    response.text = text != NULL ? pulsar_error_text(code, text) : NULL;
    pulsar_send(c, PULSAR__COMMAND__TYPE__ACK_RESPONSE, &response);
}

static void send_last_id(const struct consumer *k, const struct topic_call *call)
{
    Pulsar__LastIdResponse response = PULSAR__LAST_ID_RESPONSE__INIT;
    Pulsar__MessageId last = pulsar_entry_id(&k->topic, call->last);
    /* Clients compare the two entries to find out whether a message is left. */
    int64_t position = min_i64(call->offset, call->last.first);
    Pulsar__MessageId acknowledged =
        call->offset > call->last_offset
            ? last
            : pulsar_entry_id(&k->topic, (struct pulsar_entry){.first = position, .end = position});
    last.has_batch_index = call->last.is_batch;
    last.batch_index = (int32_t)(call->last_offset - call->last.first);
    response.request_id = call->id;
    response.last = &last;
    response.acknowledged = &acknowledged;
    pulsar_send(k->connection, PULSAR__COMMAND__TYPE__LAST_ID_RESPONSE, &response);
}

/* It leaves out the rates, which the node does not measure for each consumer. */
static void send_stats(const struct consumer *k, const struct topic_call *call)
{
    Pulsar__StatsResponse response = PULSAR__STATS_RESPONSE__INIT;
    response.request_id = call->id;
    response.consumer_name = pulsar_text(k->name);
    response.address = pulsar_text(k->connection->base.session.peer);
    response.type = pulsar_text(types[k->type].name);
    response.has_permits = response.has_unacknowledged = response.has_backlog = true;
    response.permits = topic_consumer_credit(k->source);
    response.unacknowledged = topic_consumer_unacknowledged(k->source);
    response.backlog = call->backlog;
    pulsar_send(k->connection, PULSAR__COMMAND__TYPE__STATS_RESPONSE, &response);
}

static void fail_call(const struct consumer *k, const struct topic_call *call, int status, const char *text)
{
    Pulsar__Code code = status == ERR_IN_USE ? PULSAR__CODE__CONSUMER_BUSY : pulsar_code_of(status);
    /* After NOT_READY, the client for C++ reconnects, and takes that for the end of a successful seek. */
    if (call->kind == TOPIC_SEEK && code == PULSAR__CODE__NOT_READY)
        code = PULSAR__CODE__UNKNOWN;
    if (call->tag == PULSAR__COMMAND__TYPE__ACK)
        send_ack_response(k->connection, k->id, call->id, code, text);
    else
        pulsar_send_error(k->connection, call->id, code, text);
}

static bool finishes(const struct topic_call *call)
{
    return call->kind == TOPIC_FINISH || call->kind == TOPIC_SEEK || call->kind == TOPIC_UNSUBSCRIBE;
}

/* `call.tag` is the type of the client's command. Returns false if it has sent an error instead. */
static bool start_call(struct consumer *k, struct topic_call call)
{
    int status = topic_consumer_call(k->source, &call);
    if (status != 0) {
        fail_call(k, &call, status,
                  status == ERR_OVERLOADED
                      ? session_pool_message(&k->connection->base.session, POOL_CLIENT_STATE_BYTES)
                      : "the consumer is not ready; retry later");
        return false;
    }
    k->calls++;
    if (finishes(&call))
        k->state = FINISHING;
    return true;
}

static void unsubscribe(struct consumer *k, uint64_t request_id, bool is_forced)
{
    start_call(k, (struct topic_call){is_forced ? TOPIC_UNSUBSCRIBE : TOPIC_CHECK_ALONE, request_id,
                                      .tag = PULSAR__COMMAND__TYPE__UNSUBSCRIBE});
}

/* ---- the probe of go_probe.h ---- */

static void send_padding(struct consumer *k, uint32_t count)
{
    Pulsar__MessageId id = pulsar_entry_id(&k->topic, (struct pulsar_entry){0});
    Pulsar__Delivery delivery = PULSAR__DELIVERY__INIT;
    delivery.consumer_id = k->id;
    delivery.id = &id;
    pulsar_send_entry(k->connection, &k->topic, delivery,
                      (struct pulsar_entry){.end = count, .is_batch = true}, NULL, 0);
}

/* The client is not told, because it would abandon its current consumer as well. If it was only slow, its
 * permits arrive later, and it is disconnected then. */
static bool end_abandoned(struct consumer *k)
{
    if (topic_consumer_call(k->source, &(struct topic_call){TOPIC_FINISH, .tag = NO_COMMAND}) != 0)
        return false;
    k->calls++;
    k->state = ABANDONED;
    pulsar_note_rejection(
        k->connection, PULSAR__CODE__CONSUMER_NOT_FOUND,
        "a Go client no longer responds for one of its consumers, whose messages are delivered again");
    return true;
}

static void on_probe_tick(struct env_timer *timer)
{
    struct consumer *k = container_of(timer, struct consumer, go.probe_timer);
    if (k->state != OPEN)
        return;
    bool is_stalled = topic_consumer_unacknowledged(k->source) > 0 || topic_consumer_credit(k->source) == 0;
    const struct pulsar_connection *c = k->connection;
    bool is_behind = c->pongs < k->go.probe_ping || c->base.paused ||
                     !connection_admits_deliveries(&k->connection->base, 0);
    enum go_probe_step step = is_behind ? GO_PROBE_WAIT : go_probe_tick(&k->go.probe, is_stalled);
    if (step == GO_PROBE_ABANDONED && end_abandoned(k))
        return;
    if (step == GO_PROBE_SEND) {
        k->advanced_permits += k->go.probe.padding;
        send_padding(k, k->go.probe.padding);
        k->go.probe_ping = pulsar_send_ping(k->connection);
    }
    env_timer_start(env_of(k), timer, GO_PROBE_TICK_MS * NS_PER_MS, on_probe_tick);
}

/* ---- the events of a topic consumer ---- */

/* The client would never look for the new partitions. Its reconnect fails with the reason. */
static void on_topic_grown(struct topic_watch *watch)
{
    struct consumer *k = container_of(watch, struct consumer, growth);
    if (k->state != OPEN)
        return;
    topic_consumer_pause(k->source, true);
    disconnect(k);
    tidy(k);
}

static void on_opened(void *data)
{
    struct consumer *k = data;
    const struct topic_meta *topic;
    view_topic_by_name(&k->connection->base.session, ACL_DESCRIBE, k->topic.name, strlen(k->topic.name),
                       &topic);
    /* This node may have been behind. */
    if (topic != NULL && pulsar_ledger(topic) != k->topic.ledger) {
        pulsar_send_error(k->connection, k->subscribe_request, PULSAR__CODE__NOT_READY,
                          "the topic has been created again or recovered; retry");
        destroy(k);
        return;
    }
    if (k->has_lost_start) { /* With any other code, a running reader would retry for ever. */
        pulsar_send_error(k->connection, k->subscribe_request, PULSAR__CODE__TOPIC_NOT_FOUND, LOST_ID);
        destroy(k);
        return;
    }
    if (k->is_durable && go_probe_applies(k->connection) &&
        !env_sabotaged(env_of(k), SABOTAGE_PULSAR_ABANDONED_CONSUMER_STAYS))
        env_timer_start(env_of(k), &k->go.probe_timer, GO_PROBE_TICK_MS * NS_PER_MS, on_probe_tick);
    k->state = OPEN;
    if (!k->topic.has_suffix)
        topic_watch_growth(k->connection->base.server->service, &k->growth, k->topic.name, 1, on_topic_grown);
    pulsar_send_success(k->connection, k->subscribe_request);
}

/* The message stays, and nothing that follows it may be acknowledged in its place. */
static void reject_oversized(struct consumer *k, int64_t offset)
{
    char text[sizeof k->connection->consumers->dismissal.text];
    snprintf(text, sizeof text,
             "the message at offset %" PRId64
             " of partition %u of topic '%s' exceeds the 16 MiB that Pulsar's "
             "clients can receive; consume it with another protocol, or move the subscription past it",
             offset, k->topic.partition, k->topic.name);
    dismiss(k, text);
}

static void on_deliver(void *data, struct pulsar_entry entry, const struct record *const *records,
                       size_t count, uint32_t redeliveries)
{
    struct consumer *k = data;
    struct pulsar_connection *c = k->connection;
    Pulsar__Delivery delivery = PULSAR__DELIVERY__INIT;
    Pulsar__MessageId id = pulsar_entry_id(&k->topic, entry);
    delivery.consumer_id = k->id;
    delivery.id = &id;
    delivery.has_redelivery_count = redeliveries > 0;
    delivery.redelivery_count = redeliveries;
    delivery.has_epoch = k->has_epoch;
    delivery.epoch = k->epoch;
    if (!pulsar_send_entry(c, &k->topic, delivery, entry, records, count)) {
        reject_oversized(k, records[0]->offset);
    } else if (!connection_admits_deliveries(&c->base, 0) && list_empty(&k->paused)) {
        topic_consumer_pause(k->source, true);
        list_push(&c->consumers->paused, &k->paused);
    }
}

static void on_active_changed(void *data, bool is_active)
{
    struct consumer *k = data;
    Pulsar__ActiveChange change = PULSAR__ACTIVE_CHANGE__INIT;
    change.consumer_id = k->id;
    change.has_is_active = true;
    change.is_active = is_active;
    pulsar_send(k->connection, PULSAR__COMMAND__TYPE__ACTIVE_CHANGE, &change);
}

static void complete_call(struct consumer *k, const struct topic_call *call)
{
    if (call->kind == TOPIC_FLUSH) {
        send_ack_response(k->connection, k->id, call->id, PULSAR__CODE__UNKNOWN, NULL);
    } else if (call->kind == TOPIC_CHECK_ALONE) {
        unsubscribe(k, call->id, true);
    } else if (call->tag == PULSAR__COMMAND__TYPE__LAST_ID) {
        send_last_id(k, call);
    } else if (call->tag == PULSAR__COMMAND__TYPE__STATS) {
        send_stats(k, call);
    } else {
        if (call->kind == TOPIC_SEEK) {
            k->connection->frontend->counters[PULSAR_SEEKS]++;
            disconnect(k); /* Clients expect this before the response. */
        }
        pulsar_send_success(k->connection, call->id);
        k->state = ENDED;
    }
}

static void on_completed(void *data, const struct topic_call *call, int status, const char *message)
{
    struct consumer *k = data;
    k->calls--;
    if (call->tag == NO_COMMAND) {
        tidy(k);
        return;
    }
    if (status == 0)
        complete_call(k, call);
    else
        fail_call(k, call, status, message);
    if (status != 0 && finishes(call))
        disconnect(k);
    tidy(k);
}

static void on_ended(void *data, int status, const char *message)
{
    struct consumer *k = data;
    if (status == ERR_EXCLUSIVE_CONSUMER)
        message = "the subscription has an exclusive consumer, or consumers of another type";
    /* The subscription may have been deleted or moved meanwhile, which the next attempt survives. */
    bool is_passing = status == ERR_UNKNOWN_QUEUE || status == ERR_LEASE_LOST;
    if (k->state == OPENING)
        pulsar_send_error(k->connection, k->subscribe_request,
                          is_passing ? PULSAR__CODE__NOT_READY : pulsar_code_of(status), message);
    else
        disconnect(k);
    k->state = ENDED;
    tidy(k);
}

/* ---- subscribing ---- */

static const char *check_subscribe(const Pulsar__Subscribe *s)
{
    if ((size_t)s->type >= sizeof types / sizeof types[0])
        return "the subscription type is unknown";
    if (s->is_replicated)
        return "geo-replication is not supported; do not replicate the subscription's state";
    if (s->key_sharing != NULL && s->key_sharing->has_fixed_ranges)
        return "sticky hash ranges are not supported; use the auto-split policy, or read all keys";
    if (!s->is_durable && s->type != PULSAR__SUBSCRIBE__TYPE__EXCLUSIVE)
        return "a non-durable subscription must be Exclusive; use a durable one to share messages";
    return NULL;
}

static void choose_start(struct consumer *k, const Pulsar__Subscribe *s, struct topic_consumer_options *o)
{
    const Pulsar__MessageId *id = s->is_durable ? NULL : s->start;
    int64_t offset = id != NULL              ? pulsar_entry_of_id(&k->topic, id).first
                     : s->starts_at_earliest ? 0
                                             : INT64_MAX;
    /* The client compares each id with its start, which is above the id of the start's own batch. */
    o->divided_offset = id != NULL ? pulsar_record_near_id(&k->topic, id) : -1;
    k->has_lost_start = id != NULL && pulsar_id_is_foreign(&k->topic, id, true);
    if (!s->is_durable && s->rollback_s > 0) {
        o->start = STREAM_START_AGE;
        o->start_at = (int64_t)min_u64(s->rollback_s, UINT32_MAX) * 1000;
        return;
    }
    o->start = offset == INT64_MAX ? STREAM_START_NEXT : STREAM_START_OFFSET;
    o->start_at = offset;
}

/* Java's consumer of several partitions discards messages that arrive before its last seek has returned. */
static bool drops_messages_during_seeks(const struct pulsar_connection *c)
{
    return strstr(c->base.session.client_id, "Pulsar-Java") != NULL;
}

void pulsar_subscribe(struct pulsar_connection *c, const Pulsar__Subscribe *s,
                      const struct pulsar_topic *topic)
{
    struct consumer *before = find_consumer(c, s->consumer_id);
    const char *rejection = check_subscribe(s);
    bool is_same = before != NULL && before->topic.partition == topic->partition &&
                   strcmp(before->topic.name, topic->name) == 0 &&
                   before->is_durable == (s->is_durable != 0) &&
                   (!s->is_durable || strcmp(before->subscription, s->subscription) == 0);
    if (rejection == NULL && before != NULL && before->state != ENDED && !is_same)
        rejection = "the consumer id is in use";
    struct fair_hold memory = {0};
    if (rejection != NULL) {
        pulsar_send_error(c, s->request_id, PULSAR__CODE__NOT_ALLOWED, rejection);
        return;
    }
    if (c->consumers != NULL && pulsar_report_dismissal(c, &c->consumers->dismissal, s->consumer_id,
                                                        s->request_id, PULSAR__CODE__NOT_ALLOWED))
        return;
    /* An open consumer is replaced, because clients discard their prefetched messages before each subscribe.
     */
    if (before != NULL && (before->state == OPENING || before->state == FINISHING)) {
        pulsar_send_error(c, s->request_id, PULSAR__CODE__NOT_READY,
                          "the consumer is not ready; retry later");
        return;
    }
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, CONSUMER_BYTES, &memory)) {
        pulsar_send_error(c, s->request_id, PULSAR__CODE__NOT_READY,
                          session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
        return;
    }
    if (c->consumers == NULL) {
        c->consumers = memory_zalloc(sizeof *c->consumers);
        list_init(&c->consumers->paused);
    }
    struct consumer *k = memory_alloc(sizeof *k);
    *k = (struct consumer){.id = s->consumer_id,
                           .connection = c,
                           .memory = memory,
                           .topic = *topic,
                           .type = s->type,
                           .is_durable = s->is_durable,
                           .has_epoch = s->has_epoch,
                           .epoch = s->epoch,
                           .subscribe_request = s->request_id};
    list_init(&k->paused);
    snprintf(k->subscription, sizeof k->subscription, "%s", s->subscription);
    snprintf(k->name, sizeof k->name, "%s", s->consumer_name != NULL ? s->consumer_name : "");
    struct topic_consumer_options options = {.topic = topic->name,
                                             .subscription = s->is_durable ? k->subscription : NULL,
                                             .name = k->name,
                                             .reader_name = s->subscription,
                                             /* A seek must not apply to another ledger. */
                                             .reader_id = s->consumer_id + topic->ledger,
                                             .request_id = s->request_id,
                                             .awaits_seeks = drops_messages_during_seeks(c),
                                             .partition = topic->partition,
                                             .is_partitioned = topic->has_suffix,
                                             .sharing = types[s->type].sharing,
                                             .priority = s->priority_level > 0 ? -s->priority_level : 0,
                                             .data = k,
                                             .opened = on_opened,
                                             .deliver = on_deliver,
                                             .active_changed = on_active_changed,
                                             .completed = on_completed,
                                             .ended = on_ended};
    choose_start(k, s, &options);
    if (before != NULL)
        destroy(before);
    HASH_ADD(hh, c->consumers->by_id, id, sizeof k->id, k);
    k->source = topic_consumer_open(&c->base.session, &options);
}

void pulsar_subscription_create(struct pulsar_connection *c, const struct pulsar_topic *topic,
                                const char *name, void (*cb)(void *data, int status, const char *text),
                                void *data)
{
    topic_subscription_create(&c->base.session, topic->name, topic->partition, name, cb, data);
}

/* ---- acknowledgements ---- */

static void acknowledge(struct pulsar_connection *c, const Pulsar__Ack *ack)
{
    struct consumer *k = find_consumer(c, ack->consumer_id);
    Pulsar__Code code = PULSAR__CODE__NOT_READY;
    if (k != NULL && k->go.probe.ticks > 0) /* An earlier one may precede the second subscribe. */
        env_timer_stop(env_of(k), &k->go.probe_timer);
    const char *rejection =
        k != NULL ? pulsar_acknowledge_ids(k, ack, &code) : "the consumer is not connected";
    if (rejection != NULL)
        pulsar_note_rejection(c, code, rejection);
    if (ack->has_request_id && rejection != NULL)
        send_ack_response(c, ack->consumer_id, ack->request_id, code, rejection);
    else if (ack->has_request_id)
        start_call(k, (struct topic_call){TOPIC_FLUSH, ack->request_id, .tag = PULSAR__COMMAND__TYPE__ACK});
    else if (rejection != NULL && k != NULL && k->state == OPEN && code == PULSAR__CODE__NOT_READY)
        pulsar_fail(c, "too many acknowledgements wait for their partition's leader");
}

static void redeliver(struct consumer *k, const Pulsar__Redeliver *command)
{
    k->connection->frontend->counters[PULSAR_REDELIVERY_REQUESTS]++;
    if (command->has_epoch && k->has_epoch && command->epoch > k->epoch)
        k->epoch = command->epoch;
    if (command->n_ids == 0 || command->n_ids > IDS_MAX || is_ordered(k)) {
        topic_consumer_redeliver(k->source, 0, INT64_MAX);
        return;
    }
    for (size_t i = 0; i < command->n_ids; i++) {
        const struct pulsar_entry entry = pulsar_entry_of_id(&k->topic, command->ids[i]);
        topic_consumer_redeliver(k->source, entry.first, entry.end);
    }
}

/* ---- other commands ---- */

/* It may free the consumer. */
static void add_permits(struct consumer *k, uint32_t permits)
{
    if (k->state == ABANDONED) {
        disconnect(k);
        tidy(k);
        return;
    }
    /* These permits are for a replaced consumer, and the client would drop a message that they bring. */
    if (k->state != OPEN && pulsar_is_go_client(k->connection))
        return;
    go_probe_add_permits(&k->go.probe, permits);
    uint32_t repaid = (uint32_t)min_u64(permits, k->advanced_permits);
    k->advanced_permits -= repaid;
    topic_consumer_add_credit(k->source, permits - repaid);
}

static void seek(struct consumer *k, const Pulsar__Seek *command)
{
    struct topic_call call = {TOPIC_SEEK, command->request_id, PULSAR__COMMAND__TYPE__SEEK,
                              .is_time = command->id == NULL};
    call.position = call.is_time ? (int64_t)min_u64(command->publish_time_ms, INT64_MAX)
                                 : pulsar_first_offset_of(k, command->id);
    if (call.is_time && !command->has_publish_time_ms)
        pulsar_send_error(k->connection, call.id, PULSAR__CODE__NOT_ALLOWED, "a seek needs an id or a time");
    else if (!call.is_time && pulsar_id_is_foreign(&k->topic, command->id, true))
        pulsar_send_error(k->connection, call.id, PULSAR__CODE__NOT_ALLOWED, LOST_ID);
    else
        start_call(k, call);
}

static void close_consumer(struct pulsar_connection *c, const Pulsar__ConsumerRequest *request)
{
    struct consumer *k = find_consumer(c, request->consumer_id);
    if (k != NULL && k->state == OPEN &&
        topic_consumer_call(k->source, &(struct topic_call){TOPIC_FINISH, request->request_id,
                                                            .tag = PULSAR__COMMAND__TYPE__CLOSE_CONSUMER}) ==
            0) {
        k->calls++;
        k->state = FINISHING;
        return;
    }
    if (k != NULL && k->state == OPENING)
        pulsar_send_error(c, k->subscribe_request, PULSAR__CODE__NOT_READY, "the consumer has been closed");
    if (k != NULL)
        destroy(k);
    pulsar_send_success(c, request->request_id);
}

/* Returns the consumer, or sends an error and returns NULL. */
static struct consumer *require_consumer(struct pulsar_connection *c, uint64_t id, uint64_t request_id)
{
    struct consumer *k = find_consumer(c, id);
    if (k == NULL)
        pulsar_send_error(c, request_id, PULSAR__CODE__CONSUMER_NOT_FOUND, "the consumer is not connected");
    return k;
}

void pulsar_consumers_execute(struct pulsar_connection *c, const Pulsar__Command *command)
{
    struct consumer *k;
    switch (command->type) {
    case PULSAR__COMMAND__TYPE__FLOW:
        if ((k = find_consumer(c, command->flow->consumer_id)) != NULL)
            add_permits(k, command->flow->permits);
        break;
    case PULSAR__COMMAND__TYPE__ACK:
        acknowledge(c, command->ack);
        break;
    case PULSAR__COMMAND__TYPE__REDELIVER:
        if ((k = find_consumer(c, command->redeliver->consumer_id)) != NULL)
            redeliver(k, command->redeliver);
        break;
    case PULSAR__COMMAND__TYPE__SEEK:
        if ((k = require_consumer(c, command->seek->consumer_id, command->seek->request_id)) != NULL)
            seek(k, command->seek);
        break;
    case PULSAR__COMMAND__TYPE__UNSUBSCRIBE:
        if ((k = require_consumer(c, command->unsubscribe->consumer_id, command->unsubscribe->request_id)) !=
            NULL)
            unsubscribe(k, command->unsubscribe->request_id, command->unsubscribe->force);
        break;
    case PULSAR__COMMAND__TYPE__CLOSE_CONSUMER:
        close_consumer(c, command->close_consumer);
        break;
    case PULSAR__COMMAND__TYPE__LAST_ID:
        if ((k = require_consumer(c, command->last_id->consumer_id, command->last_id->request_id)) != NULL)
            start_call(k, (struct topic_call){TOPIC_DESCRIBE, command->last_id->request_id,
                                              .tag = (int)command->type});
        break;
    case PULSAR__COMMAND__TYPE__STATS:
        if ((k = require_consumer(c, command->stats->consumer_id, command->stats->request_id)) != NULL)
            start_call(k, (struct topic_call){TOPIC_DESCRIBE, command->stats->request_id,
                                              .tag = (int)command->type});
        break;
    default:
        break;
    }
}

void pulsar_consumers_output_ready(struct pulsar_connection *c)
{
    while (connection_admits_deliveries(&c->base, 0) && c->consumers != NULL &&
           !list_empty(&c->consumers->paused)) {
        struct consumer *k = LIST_ITEM(list_first(&c->consumers->paused), struct consumer, paused);
        list_remove(&k->paused);
        topic_consumer_pause(k->source, false);
    }
}

void pulsar_consumers_close(struct pulsar_connection *c)
{
    if (c->consumers == NULL)
        return;
    while (c->consumers->by_id != NULL)
        destroy(c->consumers->by_id);
    free(c->consumers);
    c->consumers = NULL;
}
