/* OffsetFetch: committed offsets of one group, or (from version 8 on) of several. */
#include "node/base/memory.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/lookup.h"
#include <stdlib.h>
#include <string.h>

enum { OLDEST_WITH_GROUPS = 8, OLDEST_WITH_ERROR = 2 };

struct fetch_group {
    struct group_read_req req;
    struct request *request;
    const struct kafka_offset_fetch_request_group *asked;
    struct kafka_offset_fetch_response_group *answer;

    struct offset_commit
        *found; /* in the arena, when all are asked for; by topic and partition once sorted */
    size_t count, capacity;
    bool full;
    bool unknown_topic; /* one of those that were asked for, or that have offsets */
};

struct offsets_call {
    struct group_batch batch;
    struct kafka_offset_fetch_request_group only;      /* of the versions without groups */
    struct kafka_offset_fetch_response_group *results; /* in the arena */
    int32_t count;
};

/* `found` NULL: nothing is committed. The answer may leave later, when the table has changed. */
static bool fill_offset(struct fetch_group *g, struct kafka_offset_fetch_response_partition *p,
                        uint32_t partition, const struct offset_commit *found)
{
    size_t size = found != NULL ? found->metadata_size : 0;
    const char *metadata = size > 0 ? arena_strndup(&g->request->arena, found->metadata, size) : "";
    if (metadata == NULL)
        return false;
    p->partition_index = (int32_t)partition;
    p->committed_offset = found != NULL ? found->offset : -1;
    p->committed_leader_epoch = found != NULL ? found->leader_epoch : -1;
    p->metadata = (struct kafka_string){metadata, (int32_t)size};
    return true;
}

/* ---- the partitions that were asked for ---- */

/* Without `with_offsets`, only lists the partitions, so that they can carry an error. */
static bool answer_topic(struct fetch_group *g, bool with_offsets,
                         const struct kafka_offset_fetch_request_topic *asked,
                         struct kafka_offset_fetch_response_topic *t)
{
    const struct topic_meta *topic = kafka_topic_by_name(g->request->server, asked->name);
    int32_t count = asked->partition_indexes.count;
    g->unknown_topic |= topic == NULL;
    t->name = asked->name;
    t->partitions.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_partition, (size_t)count);
    if (t->partitions.items == NULL)
        return false;
    t->partitions.count = count;
    for (int32_t i = 0; i < count; i++) {
        uint32_t partition = (uint32_t)asked->partition_indexes.items[i];
        struct offset_commit found;
        bool known =
            topic != NULL && with_offsets && group_find_offset(&g->req, topic->id, partition, &found);
        if (!fill_offset(g, &t->partitions.items[i], partition, known ? &found : NULL))
            return false;
    }
    return true;
}

static bool answer_asked(struct fetch_group *g, bool with_offsets)
{
    int32_t count = g->asked->topics.count;
    g->answer->topics.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_topic, (size_t)count);
    if (g->answer->topics.items == NULL)
        return false;
    g->answer->topics.count = count;
    for (int32_t i = 0; i < count; i++)
        if (!answer_topic(g, with_offsets, &g->asked->topics.items[i], &g->answer->topics.items[i]))
            return false;
    return true;
}

/* ---- all there are ---- */

static bool grow(struct fetch_group *g)
{
    size_t capacity = g->capacity == 0 ? 4 : g->capacity * 2;
    struct offset_commit *found = arena_alloc(&g->request->arena, capacity * sizeof(*found));
    if (found == NULL)
        return false;
    if (g->count > 0)
        memcpy(found, g->found, g->count * sizeof(*found));
    g->found = found;
    g->capacity = capacity;
    return true;
}

static void on_offset(void *data, const struct offset_commit *commit)
{
    struct fetch_group *g = data;
    if (g->full || (g->count == g->capacity && !grow(g)))
        g->full = true;
    else
        g->found[g->count++] = *commit;
}

static int by_place(const void *a, const void *b)
{
    const struct offset_commit *x = a, *y = b;
    int order = memcmp(x->topic_id, y->topic_id, TOPIC_ID_SIZE);
    if (order != 0)
        return order;
    return x->partition < y->partition ? -1 : x->partition > y->partition;
}

static size_t run_length(const struct offset_commit *at, const struct offset_commit *end)
{
    size_t n = 1;
    while (at + n < end && memcmp(at->topic_id, at[n].topic_id, TOPIC_ID_SIZE) == 0)
        n++;
    return n;
}

static bool answer_run(struct fetch_group *g, const struct offset_commit *run, size_t n)
{
    const struct metadata *tables = view_metadata(g->request->server->service);
    const struct topic_meta *topic = metadata_topic_by_id(tables, run->topic_id);
    if (topic == NULL) {
        g->unknown_topic = true;
        return true;
    }
    struct kafka_offset_fetch_response_topic *t = &g->answer->topics.items[g->answer->topics.count++];
    /* The topic may be deleted while the answer waits for other groups. */
    const char *name = arena_strndup(&g->request->arena, topic->name, strlen(topic->name));
    t->partitions.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_partition, n);
    if (name == NULL || t->partitions.items == NULL)
        return false;
    t->name = kafka_string_of(name);
    t->partitions.count = (int32_t)n;
    for (size_t i = 0; i < n; i++)
        if (!fill_offset(g, &t->partitions.items[i], run[i].partition, &run[i]))
            return false;
    return true;
}

static bool answer_all(struct fetch_group *g)
{
    if (g->request->arena.ran_out) /* for an earlier group: the request will be refused */
        return false;
    group_each_offset(&g->req, NULL, on_offset, g);
    if (g->count == 0)
        return true;
    qsort(g->found, g->count, sizeof(g->found[0]), by_place);
    const struct offset_commit *end = g->found + g->count;
    size_t topics = 0, n;
    for (const struct offset_commit *at = g->found; at < end; at += run_length(at, end))
        topics++;
    g->answer->topics.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_topic, topics);
    if (g->answer->topics.items == NULL)
        return false;
    for (const struct offset_commit *at = g->found; at < end; at += n) {
        n = run_length(at, end);
        if (!answer_run(g, at, n))
            return false;
    }
    return true;
}

/* ---- the request ---- */

static void respond(struct group_batch *batch)
{
    struct offsets_call *call = container_of(batch, struct offsets_call, batch);
    struct kafka_offset_fetch_response response = kafka_offset_fetch_response_default;
    if (batch->request->version < OLDEST_WITH_GROUPS) {
        response.error_code = call->results[0].error_code;
        response.topics.items = call->results[0].topics.items;
        response.topics.count = call->results[0].topics.count;
    } else {
        response.groups.items = call->results;
        response.groups.count = call->count;
    }
    kafka_respond(batch->request, &response);
}

/* The oldest version has no field for the group's error, so each partition carries it. */
static void set_error(struct fetch_group *g, int16_t error)
{
    g->answer->error_code = error;
    if (g->request->version >= OLDEST_WITH_ERROR)
        return;
    g->full |= !answer_asked(g, false);
    for (int32_t i = 0; i < g->answer->topics.count && !g->full; i++)
        for (int32_t k = 0; k < g->answer->topics.items[i].partitions.count; k++)
            g->answer->topics.items[i].partitions.items[k].error_code = error;
}

static void read_offsets(struct fetch_group *g)
{
    bool fits = g->asked->topics.count < 0 ? answer_all(g) : answer_asked(g, true);
    g->full |= !fits;
    /* An unknown topic was deleted, or this node's metadata is behind. In the latter case "no committed
     * offset" would make the consumers reset their positions. */
    if (g->unknown_topic && !view_is_current(g->request->server->service))
        set_error(g, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
}

static void on_fetched(struct group_req *base, int status)
{
    struct fetch_group *g = container_of(base, struct fetch_group, req.base);
    struct group_batch *batch = base->data;
    if (status == 0)
        read_offsets(g);
    else
        set_error(g, kafka_group_error(base, status));
    batch->full |= g->full;
    group_batch_release(batch);
}

void kafka_offset_fetch(struct request *r)
{
    const struct kafka_offset_fetch_request *m = r->message;
    bool is_single = r->version < OLDEST_WITH_GROUPS;
    int32_t count = is_single ? 1 : m->groups.count;
    struct offsets_call *call = group_batch_create(r, sizeof(*call), (size_t)count, respond);
    call->count = count;
    call->results = KAFKA_NEW(&r->arena, offset_fetch_response_group, (size_t)count);
    call->batch.full |= call->results == NULL;
    call->only.group_id = m->group_id;
    call->only.topics.items = m->topics.items;
    call->only.topics.count = m->topics.count;
    for (int32_t i = 0; i < count; i++) {
        const struct kafka_offset_fetch_request_group *asked = is_single ? &call->only : &m->groups.items[i];
        struct fetch_group *g = group_batch_add(&call->batch, sizeof(*g), asked->group_id);
        if (g == NULL)
            break;
        g->request = r;
        g->asked = asked;
        g->answer = &call->results[i];
        g->answer->group_id = asked->group_id;
        group_fetch_offsets(request_session(r), &g->req, on_fetched);
    }
    group_batch_release(&call->batch);
}
