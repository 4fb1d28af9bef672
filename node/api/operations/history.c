/* The operations on the history of one topic, queue or consumer group. */
#include "node/api/operations/history.h"
#include "node/api/operations/figures.h"
#include "node/api/operations/queues.h"
#include "node/api/operations/topics.h"
#include "node/api/times.h"
#include "node/monitor/monitor.h"
#include "node/monitor/objects.h"
#include <math.h>
#include <string.h>

/* ---- samples ---- */

#define TIME_FIELD                                                                                           \
    INTEGER("time_ms", REQUIRED | CLUSTER_TIME, "The time of the sample, in milliseconds since 1970.")
#define TOPIC_SAMPLE_FIELDS                                                                                  \
    NUMBER("appended_per_s", OPTIONAL, "The growth of a topic's end offsets."),                              \
        INTEGER("records", OPTIONAL, "The number of its retained offsets."),                                 \
        INTEGER("size_bytes", OPTIONAL, "The size of its leaders' replicas.")
#define QUEUE_SAMPLE_FIELDS                                                                                  \
    NUMBER("published_per_s", OPTIONAL, "The messages that have entered a queue."),                          \
        NUMBER("acknowledged_per_s", OPTIONAL, "The acknowledged messages."),                                \
        NUMBER("retried_per_s", OPTIONAL, "The retries."),                                                   \
        INTEGER("ready", OPTIONAL, "Messages that wait for a consumer."),                                    \
        INTEGER("in_flight", OPTIONAL, "Messages that a consumer holds."),                                   \
        INTEGER("delayed", OPTIONAL, "Messages that are not due yet, or wait for a retry.")
#define GROUP_SAMPLE_FIELDS                                                                                  \
    NUMBER("committed_per_s", OPTIONAL, "The growth of a group's committed offsets."),                       \
        INTEGER("lag", OPTIONAL, "The number of its unread offsets.")

const struct field object_sample_fields[] = {TIME_FIELD, TOPIC_SAMPLE_FIELDS, QUEUE_SAMPLE_FIELDS,
                                             GROUP_SAMPLE_FIELDS, NAMED("ActivitySample")};

static const char *const topic_members[SERIES_VALUES] = {
    [TOPIC_SERIES_APPENDED] = "appended_per_s",
    [TOPIC_SERIES_RECORDS] = "records",
    [TOPIC_SERIES_SIZE_BYTES] = "size_bytes",
};
static const char *const queue_members[SERIES_VALUES] = {
    [QUEUE_SERIES_PUBLISHED] = "published_per_s", [QUEUE_SERIES_ACKNOWLEDGED] = "acknowledged_per_s",
    [QUEUE_SERIES_RETRIED] = "retried_per_s",     [QUEUE_SERIES_READY] = "ready",
    [QUEUE_SERIES_IN_FLIGHT] = "in_flight",       [QUEUE_SERIES_DELAYED] = "delayed",
};
static const char *const group_members[SERIES_VALUES] = {
    [GROUP_SERIES_COMMITTED] = "committed_per_s",
    [GROUP_SERIES_LAG] = "lag",
};

struct sample_list {
    struct object_reader reader;
    const char *const *members;
    json_t *items;
};

static void add_sample(void *data, const struct series_sample *sample)
{
    const struct sample_list *list = data;
    json_t *item = json_pack("{sI}", "time_ms", (json_int_t)sample->time_ms);
    for (size_t i = 0; i < SERIES_VALUES; i++) {
        double value = sample->values[i];
        if (list->members[i] != NULL && value < (double)INT64_MAX) /* False for NaN, which is unknown. */
            json_object_set_new(item, list->members[i],
                                i < SERIES_COUNTERS ? json_real(value) : json_integer((json_int_t)value));
    }
    json_array_append_new(list->items, item);
}

static const struct object_reader *start_list(struct sample_list *list, const struct api_call *call,
                                              const char *const *members, int64_t since_ms)
{
    *list = (struct sample_list){
        {call->session, since_ms, add_sample, list, call->monitoring->monitor}, members, json_array()};
    return &list->reader;
}

json_t *history_newest_sample(const struct api_call *call, const char *kind, const char *name,
                              const char *topic)
{
    struct sample_list list = {0};
    const struct topic_meta *t;
    const struct queue_meta *q;
    if (strcmp(kind, "topic") == 0 && (t = view_visible_topic(call->session, name, strlen(name))) != NULL)
        objects_read_topic(start_list(&list, call, topic_members, SERIES_NEWEST), t);
    else if (strcmp(kind, "queue") == 0 && view_queue_by_name(call->session, api_vhost(call), name, &q) &&
             q != NULL)
        objects_read_queue(start_list(&list, call, queue_members, SERIES_NEWEST), q->id);
    else if (strcmp(kind, "group") == 0 &&
             (t = view_visible_topic(call->session, topic, strlen(topic))) != NULL)
        objects_read_group_on_topic(start_list(&list, call, group_members, SERIES_NEWEST), name, t);
    json_t *sample = json_incref(json_array_get(list.items, 0));
    json_decref(list.items);
    return sample;
}

static void check_backlog(void *has_backlog, const struct series_sample *sample)
{
    *(bool *)has_backlog = sample->values[QUEUE_SERIES_READY] > 0;
}

bool history_has_backlog(const struct api_call *call, uint64_t queue_id)
{
    bool has_backlog = false;
    const struct object_reader reader = {call->session, SERIES_NEWEST, check_backlog, &has_backlog,
                                         call->monitoring->monitor};
    objects_read_queue(&reader, queue_id);
    return has_backlog;
}

/* ---- the operations ---- */

static void on_older_history(void *data, unsigned status, json_t *body)
{
    struct api_call *call = data;
    api_respond(call, json_incref(status == 200 ? body : call->state));
}

/* Responds with the history of a node that has run longer, if there is one that responds. */
static void respond(struct api_call *call, struct sample_list *list)
{
    bool is_omitted =
        json_array_size(list->items) == 0 && series_table_omits(monitor_series(call->monitoring->monitor));
    uint32_t older = call->is_relayed
                         ? 0
                         : monitor_node_with_older_series(call->monitoring->monitor, list->reader.since_ms);
    call->state = api_keep(call, json_pack("{si so sb}", "interval_ms", HISTORY_INTERVAL_MS, "samples",
                                           list->items, "omitted", is_omitted));
    if (older != 0)
        api_run_on(call, older, call->operation, json_incref(call->arguments), on_older_history, call);
    else
        api_respond(call, json_incref(call->state));
}

static void get_topic_history(struct api_call *call)
{
    struct sample_list list;
    const struct topic_meta *topic = api_find_topic(call, ACL_DESCRIBE);
    if (topic == NULL)
        return;
    objects_read_topic(start_list(&list, call, topic_members, api_history_since_ms(call)), topic);
    respond(call, &list);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct sample_list list;
    if (api_definition_failed(req, status))
        return;
    objects_read_queue(start_list(&list, call, queue_members, api_history_since_ms(call)), req->queue_id);
    respond(call, &list);
}

static void get_queue_history(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE, on_queue_found);
}

static void get_group_history(struct api_call *call)
{
    struct sample_list list;
    int denial = objects_read_group(start_list(&list, call, group_members, api_history_since_ms(call)),
                                    api_string(call, "group", ""));
    if (denial != 0) {
        json_decref(list.items);
        api_fail(call, denial, NULL);
        return;
    }
    respond(call, &list);
}

#define SINCE_PARAMETER                                                                                      \
    INTEGER_IN("since_ms", OPTIONAL, 0, INT64_MAX, "Returns only the samples after this time.")
#define HISTORY_RESULT(members)                                                                              \
    INTEGER("interval_ms", REQUIRED, "The time between samples."),                                           \
        OBJECT("samples", REQUIRED | LIST, members,                                                          \
               "Up to an hour of samples, oldest first. A rate is the average over two intervals. A value "  \
               "is absent if it is unknown, as while a leader is missing."),                                 \
        BOOLEAN("omitted", REQUIRED, "True if there is no sample, and the limit history_series is reached.")

static const struct field topic_sample[] = {TIME_FIELD, TOPIC_SAMPLE_FIELDS, NAMED("TopicSample")};
static const struct field queue_sample[] = {TIME_FIELD, QUEUE_SAMPLE_FIELDS, NAMED("QueueSample")};
static const struct field group_sample[] = {TIME_FIELD, GROUP_SAMPLE_FIELDS, NAMED("GroupSample")};

const struct api_operation history_operations[] = {
    {"getTopicHistory", "GET", "/v1/topics/{topic}/history", "Get a topic's rate and size over the last hour",
     "describe on the topic", (const struct field[]){TOPIC_PARAMETER, SINCE_PARAMETER, {0}},
     .result = (const struct field[]){HISTORY_RESULT(topic_sample), {0}},
     .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = get_topic_history},
    {"getQueueHistory", "GET", "/v1/queues/{queue}/history",
     "Get a queue's rates and depth over the last hour", "describe on the queue",
     (const struct field[]){QUEUE_PARAMETER, VHOST_PARAMETER, SINCE_PARAMETER, {0}},
     .result = (const struct field[]){HISTORY_RESULT(queue_sample), {0}},
     .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = get_queue_history},
    {"getGroupHistory", "GET", "/v1/groups/{group}/history", "Get a group's rate and lag over the last hour",
     "describe on the group; it covers the topics that the client may describe",
     (const struct field[]){STRING("group", REQUIRED, "The group's name."), SINCE_PARAMETER, {0}},
     .result = (const struct field[]){HISTORY_RESULT(group_sample), {0}},
     .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = get_group_history},
    {0},
};
