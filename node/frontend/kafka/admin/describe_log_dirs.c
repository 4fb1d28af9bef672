/* Handles DescribeLogDirs, which reports the disk usage of this node's replicas. */
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include <stdlib.h>
#include <string.h>

struct described_replica {
    const char *topic;
    uint32_t index;
    uint64_t size_bytes;
    int64_t lag;
};

struct listing {
    struct request *request;
    const struct metadata *metadata;
    struct described_replica *replicas; /* Allocated in the arena. */
    size_t count;
    size_t capacity;
};

static void add_replica(struct listing *l, const struct topic_meta *topic, uint32_t index)
{
    struct replica_view view;
    if (!view_local_replica(l->request->server->service, &topic->partitions[index], &view))
        return;
    int64_t lag = view.high_watermark - view.end_offset;
    l->replicas[l->count++] = (struct described_replica){
        .topic = topic->name, .index = index, .size_bytes = view.size_bytes, .lag = lag > 0 ? lag : 0};
}

static void add_all_replicas(void *data, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++)
        add_replica(data, topic, i);
}

static int by_topic(const void *a, const void *b)
{
    const struct described_replica *x = a, *y = b;
    int order = strcmp(x->topic, y->topic);
    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

static void add_requested(struct listing *l, const struct kafka_describe_log_dirs_request_topic *requested)
{
    const char *name = kafka_request_text(l->request, requested->topic);
    const struct topic_meta *topic = name != NULL ? metadata_topic(l->metadata, name) : NULL;
    for (int32_t i = 0; i < requested->partitions.count && topic != NULL; i++) {
        int32_t index = requested->partitions.items[i];
        if (index >= 0 && (uint32_t)index < topic->partition_count)
            add_replica(l, topic, (uint32_t)index);
    }
}

static void drop_repeats(struct listing *l)
{
    size_t kept = 0;
    for (size_t i = 0; i < l->count; i++)
        if (kept == 0 || by_topic(&l->replicas[kept - 1], &l->replicas[i]) != 0)
            l->replicas[kept++] = l->replicas[i];
    l->count = kept;
}

static bool collect(struct listing *l)
{
    const struct kafka_describe_log_dirs_request *m = l->request->message;
    bool all = m->topics.count < 0;
    if (all)
        l->capacity = metadata_partition_count(l->metadata);
    for (int32_t i = 0; i < m->topics.count; i++)
        l->capacity += (size_t)m->topics.items[i].partitions.count;
    l->replicas = arena_alloc(&l->request->arena, l->capacity * sizeof(*l->replicas));
    if (l->replicas == NULL)
        return false;
    if (all)
        metadata_each_topic(l->metadata, add_all_replicas, l);
    for (int32_t i = 0; i < m->topics.count; i++)
        add_requested(l, &m->topics.items[i]);
    qsort(l->replicas, l->count, sizeof(l->replicas[0]), by_topic);
    drop_repeats(l);
    return true;
}

static size_t count_topics(const struct listing *l)
{
    size_t count = 0;
    for (size_t i = 0; i < l->count; i++)
        count += i == 0 || strcmp(l->replicas[i - 1].topic, l->replicas[i].topic) != 0;
    return count;
}

/* Fills `t` from the replicas in [from, to), which all belong to one topic. Returns false if the arena is
 * full. */
static bool fill_topic(const struct listing *l, size_t from, size_t to,
                       struct kafka_describe_log_dirs_response_topic *t)
{
    struct arena *arena = &l->request->arena;
    t->name.data = arena_strndup(arena, l->replicas[from].topic, strlen(l->replicas[from].topic));
    t->name.size = (int32_t)strlen(l->replicas[from].topic);
    t->partitions.items = KAFKA_NEW(arena, describe_log_dirs_response_partition, to - from);
    if (t->name.data == NULL || t->partitions.items == NULL)
        return false;
    for (size_t i = from; i < to; i++)
        t->partitions.items[t->partitions.count++] = (struct kafka_describe_log_dirs_response_partition){
            .partition_index = (int32_t)l->replicas[i].index,
            .partition_size = (int64_t)l->replicas[i].size_bytes,
            .offset_lag = l->replicas[i].lag,
        };
    return true;
}

static bool fill(struct listing *l, struct kafka_describe_log_dirs_response_result *result)
{
    const struct server *s = l->request->server;
    struct env_disk_usage disk = service_disk_usage(s->service);
    if (!collect(l))
        return false;
    result->log_dir = kafka_string_of(s->config->data_dir);
    if (disk.size_bytes != 0) {
        result->total_bytes = (int64_t)disk.size_bytes;
        result->usable_bytes = (int64_t)disk.free_bytes;
    }
    result->topics.items = KAFKA_NEW(&l->request->arena, describe_log_dirs_response_topic, count_topics(l));
    bool fits = result->topics.items != NULL;
    for (size_t from = 0, to; from < l->count && fits; from = to) {
        for (to = from + 1; to < l->count && strcmp(l->replicas[from].topic, l->replicas[to].topic) == 0;)
            to++;
        fits = fill_topic(l, from, to, &result->topics.items[result->topics.count++]);
    }
    return fits;
}

void kafka_describe_log_dirs(struct request *r)
{
    struct kafka_describe_log_dirs_response_result result = kafka_describe_log_dirs_response_result_default;
    struct kafka_describe_log_dirs_response response = kafka_describe_log_dirs_response_default;
    struct listing listing = {.request = r};
    response.error_code =
        kafka_error_from(view_whole_cluster(request_session(r), ACL_MONITOR, &listing.metadata));
    if (response.error_code != KAFKA_ERR_NONE) {
        kafka_respond(r, &response);
        return;
    }
    response.results.items = &result;
    response.results.count = 1;
    if (fill(&listing, &result) && !r->arena.ran_out)
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}
