/* Implements flotilla_topic_measure and flotilla_group_lags. Both need a request for each topic or group, so
 * they keep CLIENT_REQUESTS_MAX requests in flight. */
#include "client/api/client.h"
#include "proto/util/lag.h"

enum { NODE_TIMEOUT_MS = 1000, RESPONSES_LIMIT_BYTES = 256 * 1024 * 1024 };

/* Returns the timeout of the next request, or 0 after the deadline. */
static uint64_t request_timeout_ns(uint64_t deadline_ns)
{
    uint64_t now = client_now_ns(), limit = client_timeout_ns(NODE_TIMEOUT_MS);

    if (now >= deadline_ns)
        return 0;
    return deadline_ns - now < limit ? deadline_ns - now : limit;
}

/* ---- topics ---- */

int flotilla_topic_measure(struct flotilla_client *client, int timeout_ms, const struct flotilla_topics **out,
                           char *error, size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    int rc = flotilla_topic_list(client, timeout_ms, out, error, error_size);

    for (size_t i = 0; rc == 0 && i < (*out)->count && client_now_ns() < deadline_ns; i++) {
        const struct flotilla_topic_info *listed = (*out)->topics[i], *described = NULL;
        if (flotilla_topic_describe(client, listed->name, NODE_TIMEOUT_MS, &described, NULL, 0) != 0)
            continue;
        for (size_t k = 0; k < listed->partition_count && k < described->partition_count; k++) {
            struct flotilla_partition_info *p = (void *)(uintptr_t)listed->partitions[k];
            p->log_start_offset = described->partitions[k]->log_start_offset;
            p->high_watermark = described->partitions[k]->high_watermark;
        }
        flotilla_result_free(described);
    }
    return rc;
}

/* ---- groups ---- */

/* A group's committed offset in a partition, or -1 for a partition that a member owns. */
struct position {
    const struct flotilla_partition_info *partition;
    int64_t offset;
};

struct lag_survey {
    const struct flotilla_topic_info **topics; /* Sorted by id. */
    size_t topic_count;
    struct bytes positions; /* The array of the current group's struct position. */
};

static int compare_ids(const void *a, const void *b)
{
    return memcmp((*(const struct flotilla_topic_info *const *)a)->id,
                  (*(const struct flotilla_topic_info *const *)b)->id, CORE_TOPIC_ID_SIZE);
}

static int compare_id_with_topic(const void *id, const void *topic)
{
    return memcmp(id, (*(const struct flotilla_topic_info *const *)topic)->id, CORE_TOPIC_ID_SIZE);
}

/* Orders positions by partition, with the highest offset first. */
static int compare_positions(const void *a, const void *b)
{
    const struct position *x = a, *y = b;

    if (x->partition != y->partition)
        return (uintptr_t)x->partition < (uintptr_t)y->partition ? -1 : 1;
    return (x->offset < y->offset) - (x->offset > y->offset);
}

/* Ignores the partitions of deleted topics. */
static void add_position(struct lag_survey *s, const ProtobufCBinaryData *id, uint32_t index, int64_t offset)
{
    if (id->len != CORE_TOPIC_ID_SIZE)
        return;
    const struct flotilla_topic_info *const *topic =
        bsearch(id->data, s->topics, s->topic_count, sizeof(*s->topics), compare_id_with_topic);
    if (topic == NULL || index >= (*topic)->partition_count)
        return;
    struct position position = {(*topic)->partitions[index], offset};
    memcpy(bytes_extend(&s->positions, sizeof(position)), &position, sizeof(position));
}

static void collect_positions(struct lag_survey *s, const Flotilla__DescribeGroupResponse *m)
{
    s->positions.size = 0;
    for (size_t i = 0; i < m->n_offsets; i++)
        add_position(s, &m->offsets[i]->topic_id, m->offsets[i]->partition, m->offsets[i]->offset);
    for (size_t i = 0; i < m->n_members; i++) {
        for (size_t j = 0; j < m->members[i]->n_assigned; j++) {
            const Flotilla__GroupPartitions *owned = m->members[i]->assigned[j];
            for (size_t k = 0; k < owned->n_partitions; k++)
                add_position(s, &owned->topic_id, owned->partitions[k], -1);
        }
    }
}

static int64_t lag_of(struct lag_survey *s, const Flotilla__DescribeGroupResponse *m)
{
    int64_t lag = 0;

    collect_positions(s, m);
    struct position *positions = (void *)s->positions.data;
    size_t count = s->positions.size / sizeof(*positions);
    if (count > 0)
        qsort(positions, count, sizeof(*positions), compare_positions);
    for (size_t i = 0; i < count; i++) {
        const struct flotilla_partition_info *p = positions[i].partition;
        if (p->high_watermark < 0)
            return -1;
        if (i == 0 || p != positions[i - 1].partition)
            lag += lag_offsets(positions[i].offset, p->log_start_offset, p->high_watermark);
    }
    return lag;
}

static void query_coordinators(struct flotilla_client *client, struct lag_survey *s,
                               const struct flotilla_group_info *const *groups, size_t count,
                               uint64_t timeout_ns, int64_t *lags)
{
    Flotilla__DescribeGroupRequest messages[CLIENT_REQUESTS_MAX];
    struct client_request requests[CLIENT_REQUESTS_MAX];
    ProtobufCMessage *responses[CLIENT_REQUESTS_MAX];
    int statuses[CLIENT_REQUESTS_MAX];
    struct arena arena;

    for (size_t i = 0; i < count; i++) {
        flotilla__describe_group_request__init(&messages[i]);
        messages[i].group = (char *)(uintptr_t)groups[i]->group;
        requests[i] = (struct client_request){.call = {.target = CORE_COORDINATOR,
                                                       .group = groups[i]->group,
                                                       .type = FRAME_DESCRIBE_GROUP,
                                                       .timeout_ns = timeout_ns},
                                              .message = &messages[i].base};
    }
    arena_init(&arena, RESPONSES_LIMIT_BYTES);
    client_requests_run(client, requests, count, &arena, &flotilla__describe_group_response__descriptor,
                        responses, statuses);
    for (size_t i = 0; i < count; i++)
        if (statuses[i] == 0)
            lags[i] = lag_of(s, (const Flotilla__DescribeGroupResponse *)responses[i]);
    arena_close(&arena);
}

int flotilla_group_lags(struct flotilla_client *client, const struct flotilla_groups *groups,
                        const struct flotilla_topics *topics, int timeout_ms, int64_t *lags, char *error,
                        size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms), timeout_ns;
    int rc = client_check_may_block(client, error, error_size);

    for (size_t i = 0; i < groups->count; i++)
        lags[i] = -1;
    if (rc != 0)
        return rc;
    struct lag_survey s = {.topics = core_alloc((topics->count + 1) * sizeof(*s.topics)),
                           .topic_count = topics->count};
    memcpy(s.topics, topics->topics, topics->count * sizeof(*s.topics));
    qsort(s.topics, s.topic_count, sizeof(*s.topics), compare_ids);
    for (size_t at = 0; at < groups->count && (timeout_ns = request_timeout_ns(deadline_ns)) > 0;
         at += CLIENT_REQUESTS_MAX) {
        size_t count = groups->count - at < CLIENT_REQUESTS_MAX ? groups->count - at : CLIENT_REQUESTS_MAX;
        query_coordinators(client, &s, groups->groups + at, count, timeout_ns, lags + at);
    }
    bytes_close(&s.positions);
    free(s.topics);
    return 0;
}
