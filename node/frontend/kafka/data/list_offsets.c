/* ListOffsets: where a partition begins and ends, and which record is the first of a time. */
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/lookup.h"
#include "proto/error.h"

enum {
    EARLIEST_LOCAL = -4, /* without tiered storage the same as the earliest */
    OLDEST_WITH_NOT_AVAILABLE = 5,
    /* Of one request. All searches of a node stand in one line: nobody waits behind more than these, and no
     * more are done for a client that has gone. */
    SEARCHES_UNDER_WAY = 64,
};

struct list_item {
    struct list_call *call;
    struct kafka_list_offsets_response_partition *answer;
    struct list_offset_req list;
    bool is_search;
    struct list_item *next_spare;
};

struct list_call {
    struct kafka_request *request;
    struct kafka_list_offsets_response response;
    int32_t topic, partition; /* the place in the request of what begins next */
    unsigned pending, searching;
    bool may_search;
    struct list_item *spare;
    struct list_item items[];
};

static int64_t target(const struct kafka_list_offsets_request_partition *asked)
{
    return asked->timestamp == EARLIEST_LOCAL ? OFFSET_START : asked->timestamp;
}

static bool is_search(const struct kafka_list_offsets_request_partition *asked)
{
    return target(asked) != OFFSET_START && target(asked) != OFFSET_END;
}

static void put_spare(struct list_call *call, struct list_item *item)
{
    item->next_spare = call->spare;
    call->spare = item;
}

static struct list_item *take_spare(struct list_call *call)
{
    struct list_item *item = call->spare;
    call->spare = item->next_spare;
    return item;
}

/* A new leader that has not committed anything of its own cannot say where the end is. */
static int16_t list_error(const struct kafka_request *r, int status)
{
    if (status == ERR_LEADER_NOT_AVAILABLE && r->header.api_version >= OLDEST_WITH_NOT_AVAILABLE)
        return KAFKA_ERR_OFFSET_NOT_AVAILABLE;
    return status == ERR_LEADER_NOT_AVAILABLE ? KAFKA_ERR_NOT_LEADER_OR_FOLLOWER : kafka_error_from(status);
}

static void go_on(struct list_call *call);

static void on_listed(struct list_offset_req *req, int status)
{
    struct list_item *item = req->data;
    struct list_call *call = item->call;
    struct kafka_list_offsets_response_partition *p = item->answer;
    p->error_code = list_error(call->request, status);
    if (status == 0) {
        p->offset = req->offset;
        p->timestamp = item->is_search ? req->timestamp_ms : -1;
        p->leader_epoch = req->offset >= 0 ? req->leader_epoch : -1;
    }
    call->pending--;
    call->searching -= item->is_search;
    put_spare(call, item);
    go_on(call);
}

static int16_t begin(struct list_call *call, struct kafka_string topic,
                     const struct kafka_list_offsets_request_partition *asked,
                     struct kafka_list_offsets_response_partition *answer)
{
    struct partition *partition = NULL;
    uint64_t group_id;
    const struct server *s = call->request->server;
    int16_t error = kafka_find_leader(s, kafka_topic_by_name(s, topic), asked->partition_index,
                                      asked->current_leader_epoch, &partition, &group_id);
    if (error != KAFKA_ERR_NONE)
        return error;
    if (target(asked) < OFFSET_MAX_TIMESTAMP)
        return KAFKA_ERR_UNSUPPORTED_VERSION;
    if (is_search(asked) && !call->may_search)
        return kafka_error_from(ERR_OVERLOADED);
    struct list_item *item = take_spare(call);
    *item =
        (struct list_item){.call = call, .answer = answer, .list.data = item, .is_search = is_search(asked)};
    call->pending++;
    call->searching += item->is_search;
    partition_list_offset(partition, &item->list, target(asked), on_listed);
    return KAFKA_ERR_NONE;
}

/* False: all have begun. */
static bool begin_next(struct list_call *call)
{
    const struct kafka_list_offsets_request *m = call->request->message;
    while (call->topic < m->topics.count &&
           call->partition >= m->topics.items[call->topic].partitions.count) {
        call->topic++;
        call->partition = 0;
    }
    if (call->topic >= m->topics.count)
        return false;
    const struct kafka_list_offsets_request_topic *topic = &m->topics.items[call->topic];
    int32_t k = call->partition++;
    struct kafka_list_offsets_response_partition *answer =
        &call->response.topics.items[call->topic].partitions.items[k];
    answer->partition_index = topic->partitions.items[k].partition_index;
    answer->error_code = begin(call, topic->name, &topic->partitions.items[k], answer);
    return true;
}

static void go_on(struct list_call *call)
{
    while (call->request->connection != NULL && call->searching < SEARCHES_UNDER_WAY && begin_next(call))
        ;
    if (call->pending == 0)
        kafka_respond(call->request, &call->response);
}

static bool prepare(struct list_call *call, const struct kafka_list_offsets_request *m)
{
    struct arena *arena = &call->request->arena;
    call->response = kafka_list_offsets_response_default;
    call->response.topics.items = KAFKA_NEW(arena, list_offsets_response_topic, (size_t)m->topics.count);
    if (call->response.topics.items == NULL)
        return false;
    call->response.topics.count = m->topics.count;
    for (int32_t i = 0; i < m->topics.count; i++) {
        struct kafka_list_offsets_response_topic *t = &call->response.topics.items[i];
        int32_t count = m->topics.items[i].partitions.count;
        t->name = m->topics.items[i].name;
        t->partitions.items = KAFKA_NEW(arena, list_offsets_response_partition, (size_t)count);
        if (t->partitions.items == NULL)
            return false;
        t->partitions.count = count;
    }
    return true;
}

/* That can be under way at once. */
static unsigned count_items(const struct kafka_list_offsets_request *m)
{
    unsigned searches = 0, others = 0;
    for (int32_t i = 0; i < m->topics.count; i++)
        for (int32_t k = 0; k < m->topics.items[i].partitions.count; k++)
            if (is_search(&m->topics.items[i].partitions.items[k]))
                searches++;
            else
                others++;
    return others + (searches < SEARCHES_UNDER_WAY ? searches : SEARCHES_UNDER_WAY);
}

/* A leaving client gets the searches that have begun, and REQUEST_TIMED_OUT for the rest of a long list. */
static void end_wait(struct kafka_request *r)
{
    struct list_call *call = r->state;
    call->may_search = false;
}

void kafka_list_offsets(struct kafka_request *r)
{
    const struct kafka_list_offsets_request *m = r->message;
    unsigned count = count_items(m);
    struct list_call *call = kafka_request_state(r, sizeof(*call) + count * sizeof(call->items[0]));
    call->request = r;
    call->may_search = server_may_wait(r->server, r->held_bytes);
    if (!prepare(call, m)) {
        kafka_refuse_too_large(r);
        return;
    }
    for (unsigned i = 0; i < count; i++)
        put_spare(call, &call->items[i]);
    r->end_wait = end_wait;
    go_on(call);
}
