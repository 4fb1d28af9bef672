/* Handles OffsetFetch, which returns the committed offsets of one group or, since version 8, of several. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/monitor/consumer_lag.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { OLDEST_WITH_GROUPS = 8, OLDEST_WITH_ERROR = 2 };

struct fetch_group {
    struct group_read_req req;
    struct request *request;
    const struct kafka_offset_fetch_request_group *requested;
    struct kafka_offset_fetch_response_group *result;

    struct offset_commit
        *found; /* All offsets of the group, in the arena. Used only if the request lists no topics. */
    size_t count, capacity;
    bool full;
    /* True if a requested topic, or a topic with offsets, is missing from the metadata. */
    bool unknown_topic;
};

struct offsets_call {
    struct group_batch batch;
    struct kafka_offset_fetch_request_group
        single_group;                                  /* The single group of a request before version 8. */
    struct kafka_offset_fetch_response_group *results; /* Allocated in the arena. */
    int32_t count;
};

/* Fills one partition of the response; `found` is NULL if no offset is committed. The metadata is copied,
 * because the offset table may change before the response is sent. Returns false if the arena is full. */
static bool fill_offset(struct fetch_group *g, struct kafka_offset_fetch_response_partition *p,
                        uint32_t partition, const struct offset_commit *found)
{
    size_t size = found != NULL ? found->metadata_size : 0;
    const char *metadata = size > 0 ? arena_strndup(&g->request->arena, found->metadata, size) : "";
    if (metadata == NULL)
        return false;
    p->partition_index = (int32_t)partition;
    p->committed_offset = found != NULL ? found->offset : -1;
    p->committed_leader_epoch =
        found != NULL && found->leader_epoch != MIGRATION_COMMIT_EPOCH ? found->leader_epoch : -1;
    p->metadata = (struct kafka_string){metadata, (int32_t)size};
    return true;
}

/* Kafka's tools subtract the offset from the partition's end, so they would count a skip as lag. The commit's
 * epoch ends before the skip, and a consumer would take the difference for a truncation. */
static void pass_skip(const struct fetch_group *g, const struct topic_meta *topic,
                      struct kafka_offset_fetch_response_partition *p)
{
    const struct monitoring *monitoring = g->request->server->monitoring;
    if (p->committed_offset < 0 || monitoring == NULL)
        return;
    int64_t offset = consumer_lag_pass_skip(monitoring->monitor, g->req.base.group, topic,
                                            (uint32_t)p->partition_index, p->committed_offset);
    if (offset != p->committed_offset)
        p->committed_leader_epoch = -1;
    p->committed_offset = offset;
}

/* Withholds an offset that an open transaction may still replace, if the client asks for that (KIP-447). */
static void check_stable(const struct fetch_group *g, const uint8_t *topic_id,
                         struct kafka_offset_fetch_response_partition *p)
{
    const struct kafka_offset_fetch_request *m = g->request->message;
    if (!m->require_stable || !group_offset_is_pending(&g->req, topic_id, (uint32_t)p->partition_index))
        return;
    p->committed_offset = -1;
    p->committed_leader_epoch = -1;
    p->metadata = kafka_string_of("");
    p->error_code = KAFKA_ERR_UNSTABLE_OFFSET_COMMIT;
}

/* ---- requests for specific partitions ---- */

/* Fills one topic of the response. If `with_offsets` is false, it only lists the partitions, so they can
 * carry an error. Returns false if the arena is full. */
static bool fill_topic(struct fetch_group *g, bool with_offsets,
                       const struct kafka_offset_fetch_request_topic *requested,
                       struct kafka_offset_fetch_response_topic *t)
{
    const struct topic_meta *topic = NULL;
    int16_t denial = with_offsets ? kafka_topic_by_name(g->request, ACL_DESCRIBE, requested->name, &topic)
                                  : KAFKA_ERR_NONE;
    int32_t count = requested->partition_indexes.count;
    g->unknown_topic |= topic == NULL && denial == KAFKA_ERR_NONE;
    t->name = requested->name;
    t->partitions.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_partition, (size_t)count);
    if (t->partitions.items == NULL)
        return false;
    t->partitions.count = count;
    for (int32_t i = 0; i < count; i++) {
        uint32_t partition = (uint32_t)requested->partition_indexes.items[i];
        struct offset_commit found;
        bool known = topic != NULL && group_find_offset(&g->req, topic->id, partition, &found);
        if (!fill_offset(g, &t->partitions.items[i], partition, known ? &found : NULL))
            return false;
        t->partitions.items[i].error_code = denial;
        if (topic == NULL)
            continue;
        pass_skip(g, topic, &t->partitions.items[i]);
        check_stable(g, topic->id, &t->partitions.items[i]);
    }
    return true;
}

static bool fill_requested(struct fetch_group *g, bool with_offsets)
{
    int32_t count = g->requested->topics.count;
    g->result->topics.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_topic, (size_t)count);
    if (g->result->topics.items == NULL)
        return false;
    g->result->topics.count = count;
    for (int32_t i = 0; i < count; i++)
        if (!fill_topic(g, with_offsets, &g->requested->topics.items[i], &g->result->topics.items[i]))
            return false;
    return true;
}

/* ---- requests for all offsets ---- */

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

static int by_topic_and_partition(const void *a, const void *b)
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

static bool fill_topic_from_offsets(struct fetch_group *g, const struct offset_commit *run, size_t n)
{
    const struct topic_meta *topic = view_visible_topic_by_id(request_session(g->request), run->topic_id);
    if (topic == NULL) {
        g->unknown_topic = true;
        return true;
    }
    struct kafka_offset_fetch_response_topic *t = &g->result->topics.items[g->result->topics.count++];
    /* Copy the name, because the topic may be deleted while the response waits for other groups. */
    const char *name = arena_strndup(&g->request->arena, topic->name, strlen(topic->name));
    t->partitions.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_partition, n);
    if (name == NULL || t->partitions.items == NULL)
        return false;
    t->name = kafka_string_of(name);
    t->partitions.count = (int32_t)n;
    for (size_t i = 0; i < n; i++) {
        if (!fill_offset(g, &t->partitions.items[i], run[i].partition, &run[i]))
            return false;
        pass_skip(g, topic, &t->partitions.items[i]);
        check_stable(g, topic->id, &t->partitions.items[i]);
    }
    return true;
}

static bool fill_all(struct fetch_group *g)
{
    /* An earlier group filled the arena, so the request will be rejected. */
    if (g->request->arena.ran_out)
        return false;
    group_each_offset(&g->req, on_offset, g);
    if (g->count == 0)
        return true;
    qsort(g->found, g->count, sizeof(g->found[0]), by_topic_and_partition);
    const struct offset_commit *end = g->found + g->count;
    size_t topics = 0, n;
    for (const struct offset_commit *at = g->found; at < end; at += run_length(at, end))
        topics++;
    g->result->topics.items = KAFKA_NEW(&g->request->arena, offset_fetch_response_topic, topics);
    if (g->result->topics.items == NULL)
        return false;
    for (const struct offset_commit *at = g->found; at < end; at += n) {
        n = run_length(at, end);
        if (!fill_topic_from_offsets(g, at, n))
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
    g->result->error_code = error;
    if (g->request->version >= OLDEST_WITH_ERROR)
        return;
    g->full |= !fill_requested(g, false);
    for (int32_t i = 0; i < g->result->topics.count && !g->full; i++)
        for (int32_t k = 0; k < g->result->topics.items[i].partitions.count; k++)
            g->result->topics.items[i].partitions.items[k].error_code = error;
}

static void read_offsets(struct fetch_group *g)
{
    bool fits = g->requested->topics.count < 0 ? fill_all(g) : fill_requested(g, true);
    g->full |= !fits;
    /* A topic is unknown either because it was deleted or because this node's metadata is stale. With stale
     * metadata, return a retriable error: "no committed offset" would make the consumers reset their
     * positions. */
    if (g->unknown_topic && !view_is_complete(g->request->server->service))
        set_error(g, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
}

static void on_fetched(struct group_req *base, int status)
{
    struct fetch_group *g = container_of(base, struct fetch_group, req.base);
    struct group_batch *batch = base->data;
    if (status == 0)
        read_offsets(g);
    else
        set_error(g, status == ERR_FENCED_EPOCH ? KAFKA_ERR_STALE_MEMBER_EPOCH
                                                : kafka_group_error(base, status));
    batch->full |= g->full;
    group_batch_release(batch);
}

/* Only the consumers of KIP-848 identify themselves. */
static void name_member(struct fetch_group *g)
{
    struct kafka_string id = g->requested->member_id;
    if (kafka_string_is_empty(id) && g->requested->member_epoch < 0)
        return;
    const char *text = kafka_string_is_empty(id) ? NULL : kafka_request_text(g->request, id);
    g->req.member_id = text != NULL ? text : "";
    g->req.member_epoch = g->requested->member_epoch;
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
    call->single_group.group_id = m->group_id;
    call->single_group.topics.items = m->topics.items;
    call->single_group.topics.count = m->topics.count;
    for (int32_t i = 0; i < count; i++) {
        const struct kafka_offset_fetch_request_group *requested =
            is_single ? &call->single_group : &m->groups.items[i];
        struct fetch_group *g = group_batch_add(&call->batch, sizeof(*g), requested->group_id);
        if (g == NULL)
            break;
        g->request = r;
        g->requested = requested;
        g->result = &call->results[i];
        g->result->group_id = requested->group_id;
        if (!is_single)
            name_member(g);
        group_fetch_offsets(request_session(r), &g->req, on_fetched);
    }
    group_batch_release(&call->batch);
}
