#include "node/frontend/nats/jetstream/consumers/info.h"
#include "node/api/values.h"
#include "node/frontend/nats/jetstream/consumers/config.h"
#include "node/frontend/nats/jetstream/consumers/consumers.h"
#include "node/frontend/nats/jetstream/consumers/push.h"
#include "node/frontend/nats/jetstream/streams/stream.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/timestamps.h"
#include "proto/error.h"
#include "proto/queue/subjects.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { LEADER_TIMEOUT_MS = 10000, PAGE_BYTES = 512 * 1024, PAGE_NAMES = 1024, PAGE_CONSUMERS = 256 };

/* ---- one consumer ---- */

static json_t *sequences(uint64_t consumer, int64_t stream)
{
    return json_pack("{s:I, s:I}", "consumer_seq", (json_int_t)consumer, "stream_seq", (json_int_t)stream);
}

/* Without acknowledgements, a message counts as settled as soon as it is delivered. */
static void add_progress(json_t *info, const struct queue_stats *stats, bool has_acks)
{
    uint64_t floor = has_acks ? stats->settled_deliveries : stats->delivered;
    int64_t floor_end = has_acks ? stats->settled_end : stats->delivered_end;
    json_object_set_new(info, "delivered", sequences(stats->delivered, stats->delivered_end));
    json_object_set_new(info, "ack_floor", sequences(floor, floor > 0 ? floor_end : 0));
    json_object_set_new(info, "num_ack_pending", json_integer(has_acks ? (json_int_t)stats->attempted : 0));
    json_object_set_new(info, "num_redelivered", json_integer((json_int_t)stats->redelivered));
    json_object_set_new(info, "num_pending", json_integer((json_int_t)(stats->ready - stats->returned)));
}

/* Returns a new object, or NULL if the consumer has been deleted. */
static json_t *describe(const struct js_request *r, uint64_t queue_id, struct queue_stats stats, bool is_new)
{
    const struct service *s = r->js->service;
    const struct queue_meta *q = view_queue(&r->session, queue_id);
    const struct topic_meta *stream = view_visible_topic(&r->session, r->stream, strlen(r->stream));
    if (q == NULL || stream == NULL)
        return NULL;
    json_t *info = json_pack("{s:s, s:o, s:o}", "stream_name", q->settings.topic, "name",
                             value_of_text(js_consumer_name(q)), "config", js_consumer_config_of(q));
    json_object_set_new(info, "created", js_time(service_timestamp_of(s, q->created_ms)));
    /* The adjustment below cannot count back across the gaps between the first deliveries. */
    if (is_new && js_consumer_is_push(q) && stats.delivered > 0 &&
        strcmp(js_string(json_object_get(info, "config"), "deliver_policy"), "all") == 0)
        stats.delivered_end = 0;
    if (js_consumer_is_push(q) && js_push_adjust_stats(r->js->pushers, queue_id, is_new, &stats))
        json_object_set_new(info, "push_bound", json_true());
    add_progress(info, &stats, js_consumer_needs_acks(q));
    js_pulls_end_abandoned(r->js->pulls, q->id);
    json_object_set_new(info, "num_waiting", json_integer((json_int_t)js_pulls_waiting(r->js->pulls, q->id)));
    json_object_set_new(info, "cluster", js_stream_cluster(s, stream));
    json_object_set_new(info, "ts", js_time(service_wall_ms(s)));
    if (q->settings.paused != QUEUE_RUNNING)
        json_object_set_new(info, "paused", json_true());
    return info;
}

struct description {
    struct inspect_req inspection;
    uint64_t queue_id;
    bool is_new;
    struct queue_stats stats;
    struct partition_query count;
};

static void respond_with_description(struct js_request *r)
{
    const struct description *d = r->state;
    json_t *info = describe(r, d->queue_id, d->stats, d->is_new);
    if (!js_request_failed(r, info != NULL ? 0 : ERR_UNKNOWN_QUEUE, NULL))
        js_request_respond(r, info);
}

static void on_counted(struct partition_query *query, int status)
{
    struct js_request *r = query->data;
    struct description *d = r->state;
    if (js_request_failed(r, status, NULL))
        return;
    d->stats.ready = d->stats.returned + query->count;
    respond_with_description(r);
}

/* The queue reads a long backlog to count it, which takes a while. A watcher would wait for the messages of
 * its estimate forever, so the index counts them instead. */
static void on_described(struct inspect_req *req, int status)
{
    struct js_request *r = req->data;
    struct description *d = r->state;
    if (js_request_failed(r, status, req->error->message))
        return;
    d->stats = req->partitions[0];
    const struct queue_meta *q = view_queue(&r->session, d->queue_id);
    if (!d->stats.is_estimate || q == NULL || q->settings.subjects == NULL || q->settings.filter != NULL ||
        d->stats.position.next_offset < q->settings.latest_before) {
        respond_with_description(r);
        return;
    }
    struct queue_subjects subjects;
    queue_subjects_parse(&subjects, q->settings.subjects);
    struct stream_request request = stream_request_of(STREAM_COUNT, NULL);
    request.filters = subjects.patterns;
    request.filters_size = subjects.size;
    request.offset = d->stats.position.next_offset;
    d->count = (struct partition_query){.data = r, .topic = r->stream};
    partition_query_stream(&r->session, &d->count, &request, on_counted);
}

void js_consumer_respond_with_info(struct js_request *r, uint64_t queue_id, bool is_new)
{
    struct description *d = js_request_state(r, sizeof *d, NULL);
    *d = (struct description){{.data = r, .timeout_ms = LEADER_TIMEOUT_MS}, queue_id, .is_new = is_new};
    queue_describe(&r->session, &d->inspection, queue_id, false, on_described);
}

struct lookup {
    struct definition_req definition;
    enum acl_operation operation;
    char queue[QUEUE_NAME_MAX + 1];
};

static void on_deleted(struct definition_req *req, int status)
{
    if (!js_request_failed(req->data, status, req->error->message))
        js_request_respond(req->data, json_pack("{s:b}", "success", true));
}

static void on_found(struct definition_req *req, int status)
{
    struct js_request *r = req->data;
    struct lookup *l = r->state;
    if (js_request_failed(r, status, req->error->message))
        return;
    const struct queue_meta *q = view_queue(&r->session, req->queue_id);
    if (q == NULL || js_consumer_name(q) == NULL)
        js_request_failed(r, ERR_UNKNOWN_QUEUE, NULL);
    else if (l->operation == ACL_DELETE)
        queue_delete(&r->session, req, VHOST_DEFAULT, l->queue, on_deleted);
    else
        js_consumer_respond_with_info(r, q->id, false);
}

static void find_consumer(struct js_request *r, enum acl_operation operation)
{
    if (js_stream_require(r, ACL_DESCRIBE) == NULL)
        return;
    struct lookup *l = js_request_state(r, sizeof *l, NULL);
    l->definition.data = r;
    l->operation = operation;
    if (js_consumer_queue_name(r->stream, r->consumer, l->queue))
        queue_find(&r->session, &l->definition, VHOST_DEFAULT, l->queue, operation, on_found);
    else
        js_request_failed(r, ERR_UNKNOWN_QUEUE, NULL);
}

void js_handle_consumer_info(struct js_request *r)
{
    find_consumer(r, ACL_DESCRIBE);
}

void js_handle_consumer_delete(struct js_request *r)
{
    find_consumer(r, ACL_DELETE);
}

/* ---- lists ---- */

struct listing {
    struct inspect_req inspection;
    size_t total, offset, limit;
    size_t count, next; /* Of `queue_ids`. */
    json_t *page;
    size_t page_bytes;
    uint64_t queue_ids[]; /* Those of the page, in name order. */
};

static void close_listing(void *state)
{
    json_decref(((struct listing *)state)->page);
}

static void collect(void *found, const struct queue_meta *q)
{
    if (js_consumer_name(q) != NULL)
        bytes_append(found, &q, sizeof q);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp((*(const struct queue_meta *const *)a)->name, (*(const struct queue_meta *const *)b)->name);
}

/* Returns NULL after ending the request. */
static struct listing *begin_listing(struct js_request *r, size_t limit)
{
    const struct topic_meta *stream = js_stream_require(r, ACL_DESCRIBE);
    if (stream == NULL)
        return NULL;
    struct bytes found = {0};
    view_each_queue_of_topic(&r->session, stream->id, collect, &found);
    const struct queue_meta **queues = (const struct queue_meta **)(void *)found.data;
    size_t total = found.size / sizeof *queues;
    if (total > 1)
        qsort(queues, total, sizeof *queues, compare_names);
    size_t offset = min_u64((uint64_t)js_integer(r->body, "offset"), total),
           count = min_u64(total - offset, limit);
    struct listing *l = js_request_state(r, sizeof *l + count * sizeof *l->queue_ids, close_listing);
    *l = (struct listing){
        .total = total, .offset = offset, .limit = limit, .count = count, .page = json_array()};
    for (size_t i = 0; i < count; i++)
        l->queue_ids[i] = queues[offset + i]->id;
    bytes_close(&found);
    return l;
}

/* Some clients continue at offset + limit, so a page that ends early reports its length as the limit. */
static void respond_with_page(struct js_request *r)
{
    const struct listing *l = r->state;
    size_t count = json_array_size(l->page), rest = l->total - l->offset - l->next;
    js_request_respond(r, json_pack("{s:i, s:i, s:i, s:O}", "total", (int)(l->offset + count + rest),
                                    "offset", (int)l->offset, "limit", (int)(rest > 0 ? count : l->limit),
                                    "consumers", l->page));
}

void js_handle_consumer_names(struct js_request *r)
{
    struct listing *l = begin_listing(r, PAGE_NAMES);
    if (l == NULL)
        return;
    for (; l->next < l->count; l->next++)
        json_array_append_new(
            l->page, value_of_text(js_consumer_name(view_queue(&r->session, l->queue_ids[l->next]))));
    respond_with_page(r);
}

static void on_listed(struct inspect_req *req, int status);

static void list_next(struct js_request *r)
{
    struct listing *l = r->state;
    l->inspection = (struct inspect_req){.data = r, .timeout_ms = LEADER_TIMEOUT_MS};
    if (l->next < l->count && l->page_bytes < PAGE_BYTES)
        queue_describe(&r->session, &l->inspection, l->queue_ids[l->next], false, on_listed);
    else
        respond_with_page(r);
}

static void on_listed(struct inspect_req *req, int status)
{
    struct js_request *r = req->data;
    struct listing *l = r->state;
    if (js_request_failed(r, status == ERR_UNKNOWN_QUEUE ? 0 : status, req->error->message))
        return;
    json_t *info = status == 0 ? describe(r, l->queue_ids[l->next], req->partitions[0], false) : NULL;
    if (info != NULL) {
        l->page_bytes += json_dumpb(info, NULL, 0, JSON_COMPACT);
        json_array_append_new(l->page, info);
    }
    l->next++;
    list_next(r);
}

void js_handle_consumer_list(struct js_request *r)
{
    if (begin_listing(r, PAGE_CONSUMERS) != NULL)
        list_next(r);
}

const struct js_field js_consumer_list_fields[] = {{"offset", .type = JS_INTEGER}, {0}};
