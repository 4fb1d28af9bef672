/* CONSUMER.CREATE, which also updates a consumer. */
#include "node/env/limit_usage.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/info.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/consumers/wire.h"
#include "node/frontend/nats/jetstream/streams/stream.h"
#include "node/service/data/partition_query.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

struct creation {
    json_t *config; /* Belongs to the request's body. */
    char queue[QUEUE_NAME_MAX + 1];
    struct js_consumer_rules rules;
    struct js_consumer_start start;
    struct js_consumer_settings settings;
    struct partition_query query;
    struct definition_req definition;
};

static void close_creation(void *state)
{
    js_consumer_settings_close(&((struct creation *)state)->settings);
}

static bool has_action(const struct js_request *r, const char *action)
{
    return strcmp(js_string(r->body, "action"), action) == 0;
}

/* ---- an existing consumer ---- */

static void on_changed(struct definition_req *req, int status)
{
    struct js_request *r = req->data;
    bool has_filter = js_consumer_config_filter(((struct creation *)r->state)->config, 0) != NULL;
    if (status == ERR_TOO_LARGE)
        js_request_fail(
            r, JS_CONSUMER_LIMIT,
            "maximum consumers limit reached: a stream allows its max_consumers, and at most %" PRIu64
            " consumers and watchers (topic_queues); delete unused ones",
            limit_value(r->js->service->env, LIMIT_TOPIC_QUEUES));
    else if (status == ERR_IN_USE && has_filter)
        js_request_fail(r, JS_WORK_QUEUE_OVERLAP, "filtered consumer not unique on workqueue stream");
    else if (status == ERR_IN_USE)
        js_request_fail(r, JS_WORK_QUEUE_UNFILTERED,
                        "multiple non-filtered consumers not allowed on workqueue stream");
    else if (status == ERR_INVALID_CONFIG)
        js_request_fail(r, JS_CONSUMER_INVALID, "%s", req->error->message);
    else if (!js_request_failed(r, status, req->error->message))
        js_consumer_respond_with_info(r, req->queue_id, req->created);
}

static void alter(struct js_request *r)
{
    struct creation *c = r->state;
    queue_alter_managed(&r->session, &c->definition, VHOST_DEFAULT, c->queue, c->settings.items,
                        c->settings.count, &c->settings.management, on_changed);
}

static void update(struct js_request *r, const struct queue_meta *q)
{
    struct creation *c = r->state;
    bool must_be_equal = has_action(r, "create");
    struct js_error error;
    js_consumer_settings_close(&c->settings);
    js_consumer_settings_for_update(&c->settings, c->config, q);
    if (js_consumer_name(q) == NULL)
        js_request_fail(r, JS_CONSUMER_NAME_IN_USE, "the queue %s exists and does not read this stream",
                        q->name);
    else if (must_be_equal && !js_consumer_config_equals(c->config, q))
        js_request_fail(r, JS_CONSUMER_EXISTS, "consumer already exists");
    else if (!js_consumer_config_check_update(c->config, q, &error) ||
             !js_push_check(r, c->config, q, &error))
        js_request_reject(r, &error);
    else if (must_be_equal || c->settings.count + c->settings.management.attribute_count == 0)
        js_consumer_respond_with_info(r, q->id, false);
    else
        js_push_prepare_update(r, c->config, q, alter);
}

/* ---- a new consumer ---- */

static void on_declared(struct definition_req *req, int status)
{
    struct js_request *r = req->data;
    struct creation *c = r->state;
    const struct queue_meta *q;
    /* The instances of an application often create the same consumer concurrently. */
    if (status == ERR_EXISTS && r->client != NULL &&
        view_queue_by_name(&r->session, VHOST_DEFAULT, c->queue, &q) && q != NULL)
        update(r, q);
    else
        on_changed(req, status);
}

static void declare(struct js_request *r)
{
    struct creation *c = r->state;
    js_consumer_settings_for_creation(&c->settings, c->config, r->stream, c->start);
    const struct queue_declaration declaration = {VHOST_DEFAULT,       c->queue,
                                                  c->settings.items,   c->settings.count,
                                                  .must_be_new = true, .management = c->settings.management};
    queue_declare(&r->session, &c->definition, &declaration, on_declared);
}

static void on_last_found(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (js_request_failed(r, status == ERR_NOT_FOUND ? 0 : status, NULL))
        return;
    if (status == 0)
        ((struct creation *)r->state)->start.offset = query->record.offset;
    declare(r);
}

/* Without a match, the consumer starts where the stream ended before this search. */
static void find_last(struct js_request *r)
{
    struct creation *c = r->state;
    struct bytes filters = {0};
    const char *filter;
    for (size_t i = 0; (filter = js_consumer_config_filter(c->config, i)) != NULL; i++)
        bytes_append(&filters, filter, strlen(filter) + 1);
    struct stream_request request = stream_request_of(STREAM_LAST, NULL);
    request.filters = (const char *)filters.data;
    request.filters_size = filters.size;
    partition_query_stream(&r->session, &c->query, &request, on_last_found);
    bytes_close(&filters);
}

static void on_index_checked(struct partition_query *query, int status)
{
    if (!js_request_failed(query->data, status == ERR_NOT_FOUND ? 0 : status, NULL))
        declare(query->data);
}

static void on_stream_described(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    struct creation *c = r->state;
    if (js_request_failed(r, status, NULL))
        return;
    if (strcmp(js_string(c->config, "deliver_policy"), "last") == 0) {
        c->start.offset = query->summary.end_offset;
        find_last(r);
    } else {
        c->start = (struct js_consumer_start){.latest_before = query->summary.end_offset};
        /* This fails if an open transaction hides later messages. A watcher would take old values as current.
         */
        const struct stream_request request = stream_request_of(STREAM_LAST, NULL);
        partition_query_stream(&r->session, &c->query, &request, on_index_checked);
    }
}

static void on_time_located(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    if (js_request_failed(r, status, NULL))
        return;
    ((struct creation *)r->state)->start.offset = query->next_offset;
    declare(r);
}

/* As in NATS, a start beyond the end of the stream selects that end. */
static void create(struct js_request *r, const struct topic_meta *stream)
{
    struct creation *c = r->state;
    const char *policy = js_string(c->config, "deliver_policy");
    struct js_error error;
    int64_t time_us = 0;
    c->start = (struct js_consumer_start){.offset = strcmp(policy, "all") == 0 ? 0 : -1};
    if (js_integer(c->config, "opt_start_seq") > 0)
        c->start.offset = min_i64(js_integer(c->config, "opt_start_seq") - 1, INBOX_FIRST_OFFSET);
    const bool has_time = js_time_parse(js_string(c->config, "opt_start_time"), &time_us);
    if (!js_consumer_config_check_new(c->config, &c->rules, &error) ||
        !js_push_check(r, c->config, NULL, &error))
        js_request_reject(r, &error);
    else if (strcmp(policy, "last") == 0 || strcmp(policy, "last_per_subject") == 0)
        partition_query_describe(&r->session, &c->query, on_stream_described);
    else if (has_time && !topic_config_has_exact_times(&stream->config))
        js_request_fail(r, JS_CONSUMER_INVALID,
                        "opt_start_time could skip or repeat messages, because the stream's topic keeps its "
                        "producers' times; use opt_start_seq, or set message.timestamp.type=LogAppendTime");
    else if (has_time)
        partition_query_locate_exactly(&r->session, &c->query, time_us, on_time_located);
    else
        declare(r);
}

/* ---- the request ---- */

/* The subject, `durable_name` and `name` can each name the consumer. */
static bool choose_name(struct js_request *r, struct js_error *error)
{
    struct creation *c = r->state;
    const char *durable = js_string(c->config, "durable_name"), *name = js_string(c->config, "name");
    bool is_legacy_durable = strcmp(r->operation->name, "CONSUMER.DURABLE.CREATE") == 0;
    if (strpbrk(r->consumer, "/\\") != NULL)
        return js_error_set(error, JS_CONSUMER_NAME_HAS_SLASH,
                            "Consumer name can not contain path separators");
    if (*durable != '\0' && *r->consumer == '\0')
        return js_error_set(error, JS_CONSUMER_UNEXPECTED_DURABLE,
                            "consumer expected to be ephemeral but a durable name was set in request");
    if (*durable != '\0' && strcmp(durable, r->consumer) != 0)
        return js_error_set(error, JS_CONSUMER_NAME_MISMATCH,
                            "consumer name in subject does not match durable name in request");
    if (is_legacy_durable && *name != '\0' && strcmp(durable, name) != 0)
        return js_error_set(error, JS_CONSUMER_TWO_NAMES,
                            "Consumer Durable and Name have to be equal if both are provided");
    if (*r->consumer != '\0')
        name = r->consumer;
    char generated[17];
    snprintf(generated, sizeof generated, "%016" PRIx64, env_random(r->js->service->env));
    return js_consumer_queue_name(r->stream, *name != '\0' ? name : generated, c->queue) ||
           js_error_set(error, JS_CONSUMER_INVALID_NAME,
                        "a consumer's name can not contain '.', '*', '>', slashes or spaces, and "
                        "STREAM:CONSUMER has at most %d bytes",
                        QUEUE_NAME_MAX);
}

static bool check_request(struct js_request *r, struct js_error *error)
{
    struct creation *c = r->state;
    json_t *config = c->config;
    if (strcmp(js_string(r->body, "stream_name"), r->stream) != 0)
        return js_error_set(error, JS_STREAM_NAME_MISMATCH, "stream name in subject does not match request");
    if (!has_action(r, "") && !has_action(r, "create") && !has_action(r, "update"))
        return js_error_set(error, JS_INVALID_JSON, "action must be create, update or empty");
    if (!choose_name(r, error))
        return false;
    if (*r->filter != '\0' && json_array_size(json_object_get(config, "filter_subjects")) > 0)
        return js_error_set(error, JS_CONSUMER_FILTERS_IN_SUBJECT,
                            "consumer with multiple subject filters cannot use subject based API");
    if (*r->filter != '\0' && strcmp(r->filter, js_string(config, "filter_subject")) != 0)
        return js_error_set(error, JS_CONSUMER_FILTER_MISMATCH,
                            "Consumer create request did not match filtered subject from create subject");
    int64_t ack_wait_ns = js_integer(config, "ack_wait");
    if (!js_consumer_config_check(config, &c->rules, error))
        return false;
    return !js_boolean(r->body, "pedantic") || ack_wait_ns == js_integer(config, "ack_wait") ||
           js_error_set(error, JS_CONSUMER_INVALID,
                        "pedantic mode: the first backoff value must equal ack_wait");
}

void js_handle_consumer_create(struct js_request *r)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_DESCRIBE);
    if (stream == NULL)
        return;
    struct creation *c = js_request_state(r, sizeof *c, close_creation);
    c->config = json_object_get(r->body, "config");
    c->definition.data = c->query.data = r;
    c->query.topic = r->stream;
    c->rules = js_consumer_rules_of(stream);
    struct js_error error;
    const struct queue_meta *q;
    if (!check_request(r, &error))
        js_request_reject(r, &error);
    else if (!view_queue_by_name(&r->session, VHOST_DEFAULT, c->queue, &q))
        js_request_fail(r, JS_DENIED, "the user may not describe the queue %s", c->queue);
    else if (q != NULL)
        update(r, q);
    else if (has_action(r, "update"))
        js_request_fail(r, JS_CONSUMER_MISSING, "consumer does not exist");
    else
        create(r, stream);
}

void js_handle_consumer_create_durable(struct js_request *r)
{
    if (js_is_empty(json_object_get(json_object_get(r->body, "config"), "durable_name")))
        js_request_fail(r, JS_CONSUMER_NOT_DURABLE,
                        "consumer expected to be durable but a durable name was not set");
    else
        js_handle_consumer_create(r);
}

const struct js_field js_consumer_create_fields[] = {{"stream_name", .type = JS_STRING},
                                                     {"config", .type = JS_OBJECT},
                                                     {"action", .type = JS_STRING},
                                                     {"pedantic", .type = JS_BOOLEAN},
                                                     {0}};
