/* Queries each partition once, however many groups own it; see missing_offsets.h. */
#include "node/coordinator/missing_offsets.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/coordinator/group/topics.h"
#include "node/env/limit_usage.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { QUERIES_MAX = 32, BATCH_BYTES = 256 * 1024 };

struct start_query {
    struct missing_offsets *missing;
    int64_t offset; /* -1 unless the partition is known to have been empty. */
};

struct group_gap {
    char *group;
    uint64_t creator;
    struct partition_set partitions;
};

struct missing_offsets {
    struct group_state *state; /* NULL once it is destroyed. The last query then frees it. */
    struct group_gap *gaps;
    size_t gap_count;
    struct partition_set partitions; /* Those of all gaps. */
    struct start_query *queries;     /* One for each of `partitions`. */
    size_t next, pending;
    bool is_interrupted; /* The node is stopping, so the next leader must query again. */
    bool has_warned;
};

static bool has_offset(const struct missing_offsets *m, const char *group, const struct topic_partition *p)
{
    struct offset_commit found;
    return (offsets_find(m->state->partition, group, p->topic_id, p->partition, &found) &&
            found.offset >= 0) ||
           offsets_is_pending(m->state->partition, group, p->topic_id, p->partition);
}

/* Closes `owned`. */
static void add_gap(struct missing_offsets *m, const char *group, uint64_t creator,
                    struct partition_set *owned)
{
    struct partition_set lacking = {0};
    partition_set_sort(owned);
    for (size_t i = 0; i < owned->count; i++) {
        const struct topic_partition *p = &owned->items[i];
        if (has_offset(m, group, p))
            continue;
        partition_set_append(&lacking, p->topic_id, p->partition);
        partition_set_append(&m->partitions, p->topic_id, p->partition);
    }
    partition_set_close(owned);
    if (lacking.count > 0)
        m->gaps[m->gap_count++] = (struct group_gap){memory_strdup(group), creator, lacking};
}

static void find_gaps(struct missing_offsets *m, const struct engine_topics *topics)
{
    const struct group_state *s = m->state;
    struct partition_set owned = {0};
    m->gaps =
        memory_alloc((HASH_COUNT(s->groups.groups) + HASH_COUNT(s->classic.entries) + 1) * sizeof *m->gaps);
    for (const struct consumer_group *g = s->groups.groups; g != NULL; g = g->hh.next) {
        /* The targets include the partitions that are between two owners. */
        for (const struct consumer_member *member = g->members; member != NULL; member = member->hh.next)
            for (size_t i = 0; i < member->share.target.count; i++)
                partition_set_append(&owned, member->share.target.items[i].topic_id,
                                     member->share.target.items[i].partition);
        add_gap(m, g->name, g->creator, &owned);
    }
    for (const struct classic_entry *e = s->classic.entries; e != NULL; e = e->hh.next) {
        if (strcmp(e->value->protocol_type, CONSUMER_PROTOCOL_TYPE) != 0)
            continue;
        for (size_t i = 0; i < e->value->n_members; i++) {
            const ProtobufCBinaryData *assignment = &e->value->members[i]->assignment;
            (void)classic_add_assigned(topics, assignment->data, assignment->len, &owned);
        }
        add_gap(m, e->group, e->value->creator, &owned);
    }
    partition_set_sort(&m->partitions);
}

static void on_found(void *data, int status, int64_t offset);

static void start_queries(struct missing_offsets *m)
{
    const struct groups_options *o = &m->state->service->options;
    while (!m->is_interrupted && m->pending < QUERIES_MAX && m->next < m->partitions.count &&
           o->find_empty_start(o->data, &m->partitions.items[m->next], on_found, &m->queries[m->next])) {
        m->next++;
        m->pending++;
    }
}

static void on_found(void *data, int status, int64_t offset)
{
    struct start_query *query = data;
    struct missing_offsets *m = query->missing;
    query->offset = offset;
    m->pending--;
    m->is_interrupted |= status == ERR_SHUTTING_DOWN;
    if (status == ERR_TIMED_OUT) /* All groups are waiting, so the timeouts must not add up. */
        m->next = m->partitions.count;
    if (m->state != NULL)
        start_queries(m);
    else
        missing_offsets_destroy(m);
}

struct missing_offsets *missing_offsets_create(struct group_state *state)
{
    const struct groups_options *o = &state->service->options;
    uint64_t version;
    const struct engine_topics *topics = o->topics(o->data, &version);
    if (topics == NULL)
        return NULL;
    struct missing_offsets *m = memory_zalloc(sizeof *m);
    m->state = state;
    find_gaps(m, topics);
    m->queries = memory_alloc((m->partitions.count + 1) * sizeof *m->queries);
    for (size_t i = 0; i < m->partitions.count; i++)
        m->queries[i] = (struct start_query){m, -1};
    return m;
}

void missing_offsets_destroy(struct missing_offsets *m)
{
    if (m == NULL)
        return;
    m->state = NULL;
    if (m->pending > 0)
        return;
    for (size_t i = 0; i < m->gap_count; i++) {
        free(m->gaps[i].group);
        partition_set_close(&m->gaps[i].partitions);
    }
    partition_set_close(&m->partitions);
    free(m->gaps);
    free(m->queries);
    free(m);
}

static void fill_gap(const struct missing_offsets *m, const struct group_gap *gap,
                     struct group_records *records)
{
    Flotilla__OffsetValue value = FLOTILLA__OFFSET_VALUE__INIT;
    value.leader_epoch = -1;
    value.commit_time_ms = partition_time_ms(m->state->partition);
    value.creator = gap->creator;
    for (size_t i = 0; i < gap->partitions.count && records->bytes.size < BATCH_BYTES; i++) {
        const struct topic_partition *p = &gap->partitions.items[i];
        const Flotilla__GroupKey key = offsets_key(gap->group, p->topic_id, p->partition);
        value.offset = m->queries[partition_set_find(&m->partitions, p) - m->partitions.items].offset;
        if (value.offset >= 0 && !has_offset(m, gap->group, p))
            group_records_add(records, &key, &value.base);
    }
}

static void warn_about_gap(const struct missing_offsets *m, const struct group_gap *gap)
{
    char name[GROUP_NAME_MAX * 4 + 3];
    size_t count = 0;
    for (size_t i = 0; i < gap->partitions.count; i++)
        count += !has_offset(m, gap->group, &gap->partitions.items[i]);
    if (count > 0)
        LOG(m->state->service->options.logger, LOG_WARN,
            "a restored consumer group lacks offsets and may miss new records",
            "consumer_group=%s partitions=%zu", logger_quote(name, sizeof name, gap->group), count);
}

bool missing_offsets_add(struct missing_offsets *m, struct group_records *records)
{
    start_queries(m);
    if (m->is_interrupted || m->pending > 0 || m->next < m->partitions.count)
        return false;
    bool fits = offsets_table_bytes(m->state->offsets) + m->state->pending.bytes <
                limit_value(partition_env(m->state->partition), LIMIT_OFFSET_BYTES);
    for (size_t i = 0; i < m->gap_count && fits; i++)
        fill_gap(m, &m->gaps[i], records);
    if (records->count > 0)
        return false;
    for (size_t i = 0; i < m->gap_count && !m->has_warned; i++)
        warn_about_gap(m, &m->gaps[i]);
    m->has_warned = true;
    return true;
}
