/* Handles ListOffsets. The start and end offsets of all partitions are requested concurrently, but only a
 * limited number of searches by timestamp run at a time. */
#include "node/frontend/kafka/data/handlers.h"
#include "node/frontend/kafka/data/partitions.h"
#include "node/service/data/fetch_origins.h"
#include "node/service/data/positions.h"
#include "proto/error.h"
#include "proto/util/memory.h"

enum {
    OLDEST_WITH_TIERED = 9,
    OLDEST_WITH_NOT_AVAILABLE = 5,
    /* All timestamp lookups on a node share one queue. This limit per request caps the delay for other
     * clients, and the work that is wasted when a client disconnects. */
    CONCURRENT_SEARCHES = 64,
};

struct list_item {
    struct list_offset_call call;
    struct kafka_list_offsets_response_partition *result; /* NULL if the item is free. */
    struct list_item *next_free;
};

struct kafka_list {
    struct kafka_list_offsets_response response;
    int32_t topic, partition; /* Indexes of the next request entry to start. */
    unsigned pending, searching;
    bool may_search;
    bool has_failed;
    uint32_t bucket_wait_ms;
    struct list_item *free_items;
    unsigned item_count;
    struct list_item items[];
};

/* A version that lacks a special value gets an invalid target. */
static int64_t target_of(const struct request *r,
                         const struct kafka_list_offsets_request_partition *requested)
{
    bool is_known = requested->timestamp != POSITION_LAST_REMOTE || r->version >= OLDEST_WITH_TIERED;
    return is_known ? requested->timestamp : INT64_MIN;
}

static bool is_search(int64_t target_ms)
{
    return target_ms >= 0 || target_ms == POSITION_MAX_TIMESTAMP;
}

static void release_item(struct kafka_list *list, struct list_item *item)
{
    item->result = NULL;
    item->next_free = list->free_items;
    list->free_items = item;
}

static int16_t list_error(const struct request *r, int status, const struct partition_call *call)
{
    /* This node leads, but cannot confirm the end of the log at the moment (KIP-207). */
    if (status == ERR_LEADER_NOT_AVAILABLE && call->route.kind == ROUTE_LOCAL &&
        r->version >= OLDEST_WITH_NOT_AVAILABLE)
        return KAFKA_ERR_OFFSET_NOT_AVAILABLE;
    if (status == ERR_INVALID_ARGUMENT) /* The timestamp is a special value from a later API version. */
        return KAFKA_ERR_UNSUPPORTED_VERSION;
    return kafka_partition_error(status, &call->route, call->expected_epoch);
}

static void advance(struct request *r);

static void on_listed(struct list_offset_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_list *list = r->state;
    struct list_item *item = container_of(call, struct list_item, call);
    struct kafka_list_offsets_response_partition *p = item->result;
    p->error_code = list_error(r, status, &call->partition);
    if (status == 0) {
        p->offset = call->offset;
        p->timestamp = is_search(call->target_ms) ? call->timestamp_ms : -1;
        p->leader_epoch = call->offset >= 0 ? call->leader_epoch : -1;
    }
    if (status == 0 && r->connection != NULL)
        fetch_origins_note_lookup(request_session(r), &call->partition.id, call->offset);
    list->has_failed |= status != 0;
    if (status == ERR_REMOTE_UNAVAILABLE)
        list->bucket_wait_ms = POSITION_SHORT_WAIT_MS;
    list->pending--;
    list->searching -= is_search(call->target_ms);
    release_item(list, item);
    advance(r);
}

static void start_call(struct request *r, struct kafka_string topic,
                       const struct kafka_list_offsets_request_partition *requested,
                       struct kafka_list_offsets_response_partition *result)
{
    const struct kafka_list_offsets_request *m = r->message;
    struct kafka_list *list = r->state;
    result->partition_index = requested->partition_index;
    if (is_search(requested->timestamp) && !list->may_search) {
        result->error_code = kafka_error_from(ERR_OVERLOADED);
        return;
    }
    struct list_item *item = list->free_items;
    struct list_offset_call *call = &item->call;
    list->free_items = item->next_free;
    item->result = result;
    partition_call_init(&call->partition,
                        kafka_partition_id(r, ACL_DESCRIBE, topic, requested->partition_index));
    call->partition.expected_epoch = requested->current_leader_epoch;
    /* After one failure, later partitions do not wait for a leader, so the delays cannot add up. */
    call->partition.may_wait = !list->has_failed;
    call->bucket_wait_ms = list->bucket_wait_ms;
    call->data = r;
    call->target_ms = target_of(r, requested);
    call->isolation = kafka_isolation(m->isolation_level);
    list->pending++;
    list->searching += is_search(call->target_ms);
    service_list_offset(request_session(r), call, on_listed);
}

/* Starts the call for the next partition. Returns false if no partition is left. */
static bool start_next(struct request *r)
{
    const struct kafka_list_offsets_request *m = r->message;
    struct kafka_list *list = r->state;
    while (list->topic < m->topics.count &&
           list->partition >= m->topics.items[list->topic].partitions.count) {
        list->topic++;
        list->partition = 0;
    }
    if (list->topic >= m->topics.count)
        return false;
    const struct kafka_list_offsets_request_topic *topic = &m->topics.items[list->topic];
    int32_t k = list->partition++;
    start_call(r, topic->name, &topic->partitions.items[k],
               &list->response.topics.items[list->topic].partitions.items[k]);
    return true;
}

static void advance(struct request *r)
{
    struct kafka_list *list = r->state;
    while (r->connection != NULL && list->searching < CONCURRENT_SEARCHES && start_next(r))
        ;
    if (list->pending == 0)
        kafka_respond(r, &list->response);
}

/* Allocates the arrays of the response. Returns false if the arena is full. */
static bool allocate_response(struct request *r, struct kafka_list_offsets_response *response)
{
    const struct kafka_list_offsets_request *m = r->message;
    *response = kafka_list_offsets_response_default;
    response->topics.items = KAFKA_NEW(&r->arena, list_offsets_response_topic, (size_t)m->topics.count);
    if (response->topics.items == NULL)
        return false;
    response->topics.count = m->topics.count;
    for (int32_t i = 0; i < m->topics.count; i++) {
        struct kafka_list_offsets_response_topic *t = &response->topics.items[i];
        int32_t count = m->topics.items[i].partitions.count;
        t->name = m->topics.items[i].name;
        t->partitions.items = KAFKA_NEW(&r->arena, list_offsets_response_partition, (size_t)count);
        if (t->partitions.items == NULL)
            return false;
        t->partitions.count = count;
    }
    return true;
}

static unsigned max_concurrent_calls(const struct kafka_list_offsets_request *m)
{
    unsigned searches = 0, others = 0;
    for (int32_t i = 0; i < m->topics.count; i++)
        for (int32_t k = 0; k < m->topics.items[i].partitions.count; k++)
            if (is_search(m->topics.items[i].partitions.items[k].timestamp))
                searches++;
            else
                others++;
    return others + (searches < CONCURRENT_SEARCHES ? searches : CONCURRENT_SEARCHES);
}

/* Starts no more searches, because the client is disconnecting or the node is stopping. Started searches
 * return their results, and the rest get REQUEST_TIMED_OUT. */
static void end_wait(struct request *r)
{
    struct kafka_list *list = r->state;
    list->may_search = false;
}

static void cancel(struct request *r)
{
    struct kafka_list *list = r->state;
    for (unsigned i = 0; i < list->item_count; i++)
        if (list->items[i].result != NULL)
            async_cancel(&list->items[i].call.async);
}

void kafka_list_offsets(struct request *r)
{
    unsigned count = max_concurrent_calls(r->message);
    struct kafka_list *list = request_state(r, sizeof(*list) + count * sizeof(list->items[0]));
    list->item_count = count;
    list->may_search = connection_may_wait(r->connection, r->held_bytes);
    if (!allocate_response(r, &list->response)) {
        kafka_reject_too_large(r);
        return;
    }
    for (unsigned i = 0; i < count; i++)
        release_item(list, &list->items[i]);
    r->end_wait = end_wait;
    r->cancel = cancel;
    advance(r);
}
