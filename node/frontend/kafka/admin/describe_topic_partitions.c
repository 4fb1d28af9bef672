/* Handles DescribeTopicPartitions. It lists topics in name order with a limited number of partitions per
 * response, and returns a cursor for the next page. */
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/cluster_view.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include <stdlib.h>
#include <string.h>

enum { PARTITIONS_MAX = 2000 };

struct description {
    struct request *request;
    struct kafka_describe_topic_partitions_response response;
    /* The client's cursor; NULL for the first page. */
    const struct kafka_describe_topic_partitions_request_cursor *from;
    struct kafka_string *names; /* Topic names, sorted and without duplicates. */
    size_t name_count;
    int32_t partitions_left; /* Number of partitions that still fit into this response. */
    bool full;               /* True once the arena's limit is reached. */
};

/* ---- selecting the topics ---- */

static int by_name(const void *a, const void *b)
{
    const struct kafka_string *x = a, *y = b;
    return kafka_string_compare(*x, *y);
}

static void add_name(void *data, const struct topic_meta *topic)
{
    struct description *d = data;
    d->names[d->name_count++] = kafka_string_of(topic->name);
}

static void drop_repeats(struct description *d)
{
    size_t kept = 0;
    for (size_t i = 0; i < d->name_count; i++)
        if (kept == 0 || kafka_string_compare(d->names[kept - 1], d->names[i]) != 0)
            d->names[kept++] = d->names[i];
    d->name_count = kept;
}

static bool collect_names(struct description *d, const struct kafka_describe_topic_partitions_request *m)
{
    const struct session *session = request_session(d->request);
    size_t count = m->topics.count > 0 ? (size_t)m->topics.count : view_max_topics(session->service);
    d->names = arena_alloc(&d->request->arena, count * sizeof(*d->names));
    if (d->names == NULL)
        return false;
    if (m->topics.count == 0)
        view_each_topic(session, add_name, d);
    for (int32_t i = 0; i < m->topics.count; i++)
        d->names[d->name_count++] = m->topics.items[i].name;
    qsort(d->names, d->name_count, sizeof(d->names[0]), by_name);
    drop_repeats(d);
    return true;
}

/* ---- describing the topics ---- */

static bool fill_partition(struct description *d, const struct partition_meta *meta,
                           struct kafka_describe_topic_partitions_response_partition *p)
{
    struct kafka_partition_view view;
    if (!kafka_partition_view(d->request, meta, &view))
        return false;
    KAFKA_FILL_PARTITION(p, meta, &view);
    /* Eligible leader replicas do not apply, because Raft elects only complete replicas. Clients expect empty
     * lists rather than nulls. */
    p->eligible_leader_replicas.count = 0;
    p->last_known_elr.count = 0;
    return true;
}

static void set_next(struct description *d, struct kafka_string name, uint32_t index)
{
    d->response.next_cursor = KAFKA_NEW(&d->request->arena, describe_topic_partitions_response_cursor, 1);
    d->full = d->response.next_cursor == NULL;
    if (!d->full)
        *d->response.next_cursor =
            (struct kafka_describe_topic_partitions_response_cursor){name, (int32_t)index};
}

static void fill_partitions(struct description *d, const struct topic_meta *topic, uint32_t first,
                            struct kafka_describe_topic_partitions_response_topic *t)
{
    uint32_t left = first < topic->partition_count ? topic->partition_count - first : 0;
    uint32_t count = left < (uint32_t)d->partitions_left ? left : (uint32_t)d->partitions_left;
    t->partitions.items = KAFKA_NEW(&d->request->arena, describe_topic_partitions_response_partition, count);
    d->full = t->partitions.items == NULL;
    for (uint32_t i = 0; i < count && !d->full; i++)
        d->full =
            !fill_partition(d, &topic->partitions[first + i], &t->partitions.items[t->partitions.count++]);
    d->partitions_left -= (int32_t)count;
    if (!d->full && count < left)
        set_next(d, t->name, first + count);
}

static void fill_topic(struct description *d, struct kafka_string name)
{
    struct request *r = d->request;
    struct kafka_describe_topic_partitions_response_topic *t =
        &d->response.topics.items[d->response.topics.count++];
    const struct topic_meta *topic;
    t->name = name;
    t->error_code = kafka_topic_by_name(r, ACL_DESCRIBE, name, &topic);
    if (t->error_code != KAFKA_ERR_NONE)
        return;
    t->topic_authorized_operations = kafka_topic_operations(r, name);
    if (topic == NULL) {
        t->error_code = kafka_missing_topic(r, name);
        return;
    }
    bool resumes = d->from != NULL && kafka_string_compare(d->from->topic_name, name) == 0 &&
                   d->from->partition_index > 0;
    t->name = kafka_string_of(topic->name);
    t->topic_id = kafka_topic_uuid(topic);
    t->is_internal = topic->internal;
    fill_partitions(d, topic, resumes ? (uint32_t)d->from->partition_index : 0, t);
}

static void fill_topics(struct description *d)
{
    for (size_t i = 0; i < d->name_count && !d->full && d->response.next_cursor == NULL; i++) {
        if (d->from != NULL && kafka_string_compare(d->names[i], d->from->topic_name) < 0)
            continue;
        if (d->partitions_left > 0)
            fill_topic(d, d->names[i]);
        else
            set_next(d, d->names[i], 0);
    }
}

void kafka_describe_topic_partitions(struct request *r)
{
    const struct kafka_describe_topic_partitions_request *m = r->message;
    if (m->topics.count == 0 && view_has_failed(r->server->service)) {
        kafka_reject_all_topics(r);
        return;
    }
    struct description d = {
        .request = r, .response = kafka_describe_topic_partitions_response_default, .from = m->cursor};
    d.partitions_left =
        m->response_partition_limit < PARTITIONS_MAX ? m->response_partition_limit : PARTITIONS_MAX;
    if (d.partitions_left < 1)
        d.partitions_left = 1; /* Every response must make progress. */
    d.full = !collect_names(&d, m);
    if (!d.full) {
        d.response.topics.items =
            KAFKA_NEW(&r->arena, describe_topic_partitions_response_topic, d.name_count);
        d.full = d.response.topics.items == NULL;
    }
    if (!d.full)
        fill_topics(&d);
    if (d.full)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &d.response);
}
