#include "node/queue/routing/route.h"

#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "proto/amqp/header_types.h"
#include "proto/amqp/x_death.h"
#include "proto/error.h"
#include "proto/partitioner.h"
#include "proto/queue/stream_record.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define X(name, error, obstacle, exempt) [ROUTE_##name] = {error, OBSTACLE_##obstacle, exempt},
const struct route_rule_row route_rules[ROUTE_RULES] = {ROUTE_RULE_TABLE(X)};
#undef X

static bool applies(const struct route_request *r, enum route_rule rule)
{
    return (route_rules[rule].exempt_origins & r->origin) == 0;
}

/* ---- the message that bindings see ---- */

/* Replaces the value of the header, or adds the header with its letter of HEADER_TYPES. */
static void show(struct route_result *route, const char *name, char type, const void *value, size_t size)
{
    const struct record_header shown = {name, strlen(name), value, size};
    struct record_header *headers = (struct record_header *)route->headers.data;
    for (size_t i = 0; i < route->headers.size / sizeof shown; i++) {
        if (message_header_has_name(&headers[i], name)) {
            headers[i] = shown;
            return;
        }
    }
    bytes_append(&route->headers, &shown, sizeof shown);
    if (!message_header_is_reserved(&shown))
        bytes_put_u8(&route->types, (uint8_t)type);
}

static void show_death(struct route_result *route, const struct record_header *h, struct death *death,
                       const char *const names[3])
{
    if (h == NULL || !death_decode(h->value, h->value_size, death))
        return;
    const char *const values[] = {death->exchange, death->queue, death_reason_name(death->reason)};
    for (size_t i = 0; i < 3; i++)
        show(route, names[i], AMQP_STRING, values[i], strlen(values[i]));
}

/* Returns the record with the headers that a consumer derives from its history (proto/amqp/message_export.c).
 * `newest` is its first HEADER_DEATH. */
static struct record with_deaths(struct route_result *route, const struct record *record,
                                 const struct record_header *newest)
{
    static const char *const first[] = {"x-first-death-exchange", "x-first-death-queue",
                                        "x-first-death-reason"},
                             *const last[] = {"x-last-death-exchange", "x-last-death-queue",
                                              "x-last-death-reason"};
    const struct amqp_text types = amqp_header_types(record);
    if (route->deaths == NULL)
        route->deaths = memory_alloc(2 * sizeof *route->deaths);
    bytes_clear(&route->headers);
    bytes_append(&route->headers, record->headers, record->header_count * sizeof *record->headers);
    bytes_clear(&route->types);
    bytes_append(&route->types, types.data, types.size);

    show(route, AMQP_X_DEATH, AMQP_ARRAY, newest->value, newest->value_size);
    show_death(route, message_header(record, HEADER_FIRST_DEATH), &route->deaths[0], first);
    show_death(route, newest, &route->deaths[1], last);
    if (record->key != NULL)
        show(route, HEADER_KEY, 0, record->key, record->key_size);
    if (types.data != NULL)
        show(route, HEADER_TYPES, 0, route->types.data, route->types.size);

    struct record shown = *record;
    shown.headers = (const struct record_header *)route->headers.data;
    shown.header_count = route->headers.size / sizeof *shown.headers;
    return shown;
}

/* ---- one target ---- */

static uint32_t choose_partition(const struct route_request *r, uint32_t partitions, bool drops_duplicates)
{
    if (partitions == 1)
        return 0;
    if (r->record->key != NULL)
        return partition_for_key(r->record->key, r->record->key_size, partitions);
    const struct record_header *id =
        drops_duplicates && applies(r, ROUTE_DEDUP) ? message_dedup_id(r->record) : NULL;
    return id != NULL ? partition_for_key(id->value, id->value_size, partitions)
                      : r->spread(r->data) % partitions;
}

static int64_t dedup_window(const struct route_request *r, int64_t window_ms)
{
    return window_ms > 0 && applies(r, ROUTE_DEDUP) && message_dedup_id(r->record) != NULL ? window_ms : 0;
}

static bool is_delayed(const struct route_request *r)
{
    int64_t due_ms;
    return message_header_number(message_header(r->record, HEADER_DUE), &due_ms) &&
           due_ms > (r->time_ms != 0 ? r->time_ms : r->record->timestamp_ms);
}

static int64_t queue_delay_ms(const struct route_request *r, const struct queue_meta *q)
{
    if (q->settings.delay_ms == 0 || r->has_delay || !applies(r, ROUTE_QUEUE_DELAY) ||
        env_sabotaged(r->env, SABOTAGE_QUEUE_DELAY_IGNORED))
        return 0;
    return message_header(r->record, HEADER_DUE) == NULL ? q->settings.delay_ms : 0;
}

/* The stream would reject such a message forever, or remove it together with all its others. */
static bool exceeds_retention(const struct record *record, const struct topic_meta *topic)
{
    struct stream_record stored;
    if (!topic_config_is_indexed(&topic->config) || topic->config.retention_bytes < 0)
        return false;
    stream_record_of(record, topic->name, &stored);
    return stream_record_size(&stored, topic->config.counts_as_memory) >= topic->config.retention_bytes;
}

/* The partition would reject the entire batch, which also has the messages of others. */
static enum route_rule check_topic(const struct route_request *r, const struct topic_meta *topic)
{
    if (applies(r, ROUTE_INTERNAL_TOPIC) && topic->internal)
        return ROUTE_INTERNAL_TOPIC;
    if (applies(r, ROUTE_COMPACTION_KEY) && r->record->key == NULL && topic_config_compacts(&topic->config))
        return ROUTE_COMPACTION_KEY;
    if (applies(r, ROUTE_BATCH_BYTES) && BATCH_HEADER_SIZE + r->size > topic->config.max_message_bytes)
        return ROUTE_BATCH_BYTES;
    if (applies(r, ROUTE_RETENTION_BYTES) && exceeds_retention(r->record, topic))
        return ROUTE_RETENTION_BYTES;
    return ROUTE_NO_RULE;
}

/* `stream` is the topic of a stream queue, or NULL. */
static enum route_rule check_queue(const struct route_request *r, const struct queue_meta *q,
                                   const struct topic_meta *stream, bool is_held)
{
    if (applies(r, ROUTE_POLICY) && r->permits != NULL && !r->permits(r->data, q))
        return ROUTE_POLICY;
    if (applies(r, ROUTE_NO_DELAY) && (q->settings.ordered_by_key || stream != NULL) &&
        (is_held || is_delayed(r)))
        return ROUTE_NO_DELAY;
    if (applies(r, ROUTE_INBOX_ORDER) && queue_inbox_breaks_order(q, r->record))
        return ROUTE_INBOX_ORDER;
    if (applies(r, ROUTE_BODY_BYTES) && q->settings.max_message_bytes != QUEUE_NO_LIMIT &&
        (int64_t)r->record->value_size > q->settings.max_message_bytes)
        return ROUTE_BODY_BYTES;
    return stream != NULL ? check_topic(r, stream) : ROUTE_NO_RULE;
}

struct route_target route_to_topic(const struct route_request *r, const struct topic_meta *topic)
{
    const enum route_rule rule = check_topic(r, topic);
    uint32_t partition = choose_partition(r, topic->partition_count, topic->config.dedup_window_ms > 0);
    return (struct route_target){.verdict = rule != ROUTE_NO_RULE ? ROUTE_REJECT : ROUTE_ACCEPT,
                                 .rule = rule,
                                 .log_id = topic->partitions[partition].raft_group_id,
                                 .partition = partition,
                                 .dedup_window_ms = dedup_window(r, topic->config.dedup_window_ms)};
}

static bool has_job_key(const struct route_request *r)
{
    return r->key_scope == KEY_OF_JOB && message_header(r->record, HEADER_DEDUP_ID) == NULL &&
           metadata_feature_level(r->metadata) >= FEATURE_LEVEL_1_1 &&
           !env_sabotaged(r->env, SABOTAGE_JOB_KEY_COMPARED);
}

/* Makes a queue check the id of a message that needs it, if it has no window or the id is that of a job. */
static void imply_window(const struct route_request *r, struct route_target *t)
{
    const enum queue_storage storage = t->queue->storage;
    if (r->needs_dedup) {
        t->id_check = ID_CHECK_DEMANDED;
        t->dedup_window_ms = storage == QUEUE_TRANSIENT ? IMPLIED_TRANSIENT_WINDOW_MS : IMPLIED_WINDOW_MS;
        if (storage == QUEUE_STREAM && t->rule == ROUTE_NO_RULE)
            t->rule = ROUTE_DEDUP;
    } else if (has_job_key(r)) {
        t->id_check = ID_CHECK_JOB;
        t->dedup_window_ms = JOB_KEY_WINDOW_MS;
    } else if (r->has_idempotency_key) {
        t->id_check = ID_CHECK_KEY;
        t->dedup_window_ms = storage == QUEUE_STREAM ? TOPIC_KEY_WINDOW_MS : QUEUE_KEY_WINDOW_MS;
    }
}

struct route_target route_to_queue(const struct route_request *r, const struct queue_meta *q,
                                   int64_t exchange_delay_ms)
{
    const bool is_held = exchange_delay_ms > 0 && !env_sabotaged(r->env, SABOTAGE_EXCHANGE_DELAY_SKIPPED);
    const struct topic_meta *stream =
        q->storage == QUEUE_STREAM ? metadata_topic_by_id(r->metadata, q->topic_id) : NULL;
    const int64_t window_ms = stream != NULL ? stream->config.dedup_window_ms : q->settings.dedup_window_ms;
    const bool drops_duplicates = window_ms > 0 || r->needs_dedup ||
                                  (r->has_idempotency_key && !env_sabotaged(r->env, SABOTAGE_KEY_SPREAD));
    struct route_target t = {.queue = q,
                             .rule = check_queue(r, q, stream, is_held),
                             .partition =
                                 choose_partition(r, queue_partition_count(r->metadata, q), drops_duplicates),
                             .delay_ms = is_held ? exchange_delay_ms : queue_delay_ms(r, q),
                             .is_exchange_delay = is_held,
                             .checks_contract = applies(r, ROUTE_CONTRACT),
                             .dedup_window_ms = dedup_window(r, window_ms)};
    if ((t.dedup_window_ms == 0 || has_job_key(r)) && applies(r, ROUTE_DEDUP))
        imply_window(r, &t);
    t.log_id = env_sabotaged(r->env, SABOTAGE_REDRIVEN_TO_TOPIC)
                   ? queue_log_id(r->metadata, q, t.partition)
                   : queue_input_log_id(r->metadata, q, t.partition);
    if (t.rule != ROUTE_NO_RULE)
        t.verdict = ROUTE_REJECT;
    else if (t.log_id == 0)
        t.verdict = ROUTE_WAIT;
    else
        t.verdict = ROUTE_ACCEPT;
    if (t.verdict == ROUTE_WAIT)
        t.rule = ROUTE_INBOX;
    return t;
}

/* ---- all targets ---- */

bool route_is_publish_subscribe(enum exchange_type type)
{
    return type == EXCHANGE_FANOUT || type == EXCHANGE_TOPIC || type == EXCHANGE_SELECTOR ||
           type == EXCHANGE_NOTIFICATION;
}

static int walk(struct route_result *route, const struct route_request *r)
{
    const struct record_header *death =
        r->input.exchange[0] != '\0' ? message_header(r->input.record, HEADER_DEATH) : NULL;
    if (death == NULL || env_sabotaged(r->env, SABOTAGE_ROUTED_WITHOUT_DEATHS))
        return metadata_route(r->metadata, &r->input, &route->walk);
    const struct record shown = with_deaths(route, r->input.record, death);
    struct routing_input input = r->input;
    input.record = &shown;
    return metadata_route(r->metadata, &input, &route->walk);
}

int route_message(struct route_result *route, const struct route_request *r)
{
    struct routing *w = &route->walk;
    int status = 0;
    if (r->queue == NULL)
        status = walk(route, r);
    else
        w->cost = w->subscription_count = w->undecided_subscriptions = w->filtered_count = 0;
    if (status != 0)
        route->count = 0;
    else if (r->queue != NULL)
        route->count = 1;
    else
        route->count = w->count + w->undecided_count;
    bytes_clear(&route->memory);
    route->targets = (void *)bytes_extend(&route->memory, route->count * sizeof *route->targets);
    for (size_t i = 0; i < route->count; i++) {
        struct route_target *t = &route->targets[i];
        *t = r->queue != NULL ? route_to_queue(r, r->queue, 0)
                              : route_to_queue(r, w->queues[i], routing_queue_delay_ms(w, i));
        if (r->queue == NULL && i >= w->count) {
            t->verdict = ROUTE_REJECT;
            t->rule = ROUTE_DECIDED;
        }
    }
    return status;
}

void route_close(struct route_result *route)
{
    routing_close(&route->walk);
    bytes_close(&route->memory);
    bytes_close(&route->headers);
    bytes_close(&route->types);
    free(route->deaths);
    *route = (struct route_result){0};
}

/* ---- reasons ---- */

int route_explain(const struct route_request *r, const struct route_target *target,
                  const struct topic_meta *topic, struct error *error)
{
    const int code = route_rules[target->rule].error;
    const struct queue_meta *q = target->queue;
    if (q != NULL && q->storage == QUEUE_STREAM)
        topic = metadata_topic_by_id(r->metadata, q->topic_id);

    switch (target->rule) {
    case ROUTE_DECIDED:
        return error_set(
            error, code,
            "the subscriber's filters and bindings cost too much for this message; use fewer or simpler "
            "ones");
    case ROUTE_POLICY:
        return error_set(error, code, "the Policy %sof queue '%s' denies the right to write",
                         r->origin == FROM_PUBLISHER ? "" : "or RedriveAllowPolicy ", q->name);
    case ROUTE_INBOX:
        return error_set(error, code, "queue '%s' has no inbox yet", q->name);
    case ROUTE_INBOX_ORDER:
        return error_set(
            error, code,
            "queue '%s' keeps the order of keys in its topic '%s'; publish messages with a key to that topic",
            q->name, q->settings.topic);
    case ROUTE_INTERNAL_TOPIC:
        return error_set(error, code, "only the nodes write to the internal topic '%s'", topic->name);
    case ROUTE_COMPACTION_KEY:
        return error_set(error, code, "the message needs a key for the compacted topic '%s'", topic->name);
    case ROUTE_NO_DELAY:
        return error_set(error, code, "queue '%s' is %s, so it does not accept delayed messages", q->name,
                         q->storage == QUEUE_STREAM ? "a stream" : "ordered by key");
    case ROUTE_BODY_BYTES:
        return error_set(error, code,
                         "a body of %zu bytes is over max-message-bytes=%" PRId64 " of queue '%s'",
                         r->record->value_size, q->settings.max_message_bytes, q->name);
    case ROUTE_BATCH_BYTES:
        return error_set(error, code, "a message of %zu bytes is over max.message.bytes=%zu of topic '%s'",
                         BATCH_HEADER_SIZE + r->size, (size_t)topic->config.max_message_bytes, topic->name);
    case ROUTE_RETENTION_BYTES:
        return error_set(error, code, "the message exceeds retention.bytes of topic '%s'", topic->name);
    case ROUTE_DEDUP:
        return error_set(
            error, code,
            "stream '%s' cannot check the message's duplicate id; set dedup.window.ms on its topic", q->name);
    case ROUTE_NO_RULE:
    case ROUTE_QUEUE_DELAY:
    case ROUTE_CONTRACT:
    case ROUTE_RULES:
        break;
    }
    ASSERT(false); /* No target has these as its reason. */
    return code;
}
