/* Implements the model of a lag monitor; see lag_monitor.h. */
#include "tests/sim/kafka/lag_monitor.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "tests/sim/cluster.h"
#include "tests/sim/kafka/assignment.h"
#include <inttypes.h>

enum { FETCH_WAIT_MS = 100, FETCH_MAX_BYTES = 16 * 1024 };
enum { KEY_OFFSET = 1, KEY_GROUP = 2, KEY_PARTITION_METADATA = 4, VALUE_VERSION = 3 };

typedef int64_t group_offsets[GROUP_TOPICS][HISTORY_PARTITIONS];

struct lag_monitor {
    struct model_client client;
    const struct group_history *groups;
    unsigned group_count;
    int64_t position;
    bool in_flight;
    bool is_restarted; /* True if the fetch in flight is from before a restart. */
    uint64_t retry_ms;
    group_offsets offsets[]; /* The last commits that the monitor has read, for each group. */
};

/* ---- records ---- */

static struct kafka_string read_string(struct reader *r)
{
    int16_t size = (int16_t)reader_u16(r);
    return size > 0 ? (struct kafka_string){(const char *)reader_bytes(r, (size_t)size), size}
                    : kafka_string_of("");
}

static void skip_strings(struct reader *r, unsigned count)
{
    while (count-- > 0)
        (void)read_string(r);
}

static void read_commit(struct lag_monitor *m, struct kafka_string group, struct reader *key,
                        struct reader *value)
{
    unsigned topic = model_read_group_topic(NULL, key);
    uint32_t partition = reader_u32(key);
    int64_t offset = 0;
    if (value != NULL) {
        offset = (int64_t)reader_u64(value);
        (void)reader_u32(value); /* The leader epoch. */
        skip_strings(value, 1);
        (void)reader_u64(value); /* The time. */
    }
    for (unsigned g = 0; g < m->group_count && topic < GROUP_TOPICS && partition < HISTORY_PARTITIONS; g++) {
        if (!kafka_string_is(group, m->groups[g].name))
            continue;
        if (offset > group_history_prefix(&m->groups[g], topic, partition))
            model_fail(&m->client, "it reads a commit of offset %" PRId64 ", which %s has not processed",
                       offset, m->groups[g].name);
        m->offsets[g][topic][partition] = offset;
        model_count(&m->client, "model_commits_monitored");
    }
}

static void read_group(struct reader *value)
{
    skip_strings(value, 1);
    (void)reader_u32(value); /* The generation. */
    skip_strings(value, 2);
    (void)reader_u64(value); /* The time. */
    for (uint32_t members = reader_u32(value); members > 0 && !value->failed; members--) {
        skip_strings(value, 4);
        (void)reader_u64(value); /* Two timeouts. */
        (void)reader_bytes(value, reader_u32(value));
        (void)reader_bytes(value, reader_u32(value));
    }
}

/* Returns false if the record does not have Kafka's format. */
static bool read_record(struct lag_monitor *m, const struct record *record)
{
    struct reader key, value;
    bool has_value = record->value != NULL;
    reader_init(&key, record->key, record->key_size);
    reader_init(&value, has_value ? record->value : record->key, has_value ? record->value_size : 0);
    uint16_t kind = reader_u16(&key);
    struct kafka_string group = read_string(&key);
    if (key.failed || (has_value && reader_u16(&value) != VALUE_VERSION))
        return false;
    if (kind == KEY_OFFSET)
        read_commit(m, group, &key, has_value ? &value : NULL);
    else if (kind == KEY_GROUP && has_value)
        read_group(&value);
    else if (kind != KEY_GROUP && kind != KEY_PARTITION_METADATA)
        return false;
    return !key.failed && !value.failed && reader_left(&key) == 0 && reader_left(&value) == 0;
}

/* An erasure leaves gaps. The final check shows whether the node has repeated what they held. */
static bool skips_records(const struct lag_monitor *m, const struct batch_header *next)
{
    struct history *h = m->client.options.history;
    return next->base_offset > m->position && !sim_cluster_may_erase(h->ranks.cluster) &&
           rank_of(h, "__consumer_offsets", 0, next->base_offset) >
               rank_of(h, "__consumer_offsets", 0, m->position);
}

static bool read_batch(struct lag_monitor *m, const unsigned char *data, const struct batch_header *header)
{
    struct batch_reader reader;
    struct record record;
    bool is_valid = true;
    if (!batch_crc_ok(data, header) || skips_records(m, header))
        return false;
    if (!batch_is_marker(header)) {
        if (batch_reader_init(&reader, data, header->size, BATCH_MAX_SIZE) != 0)
            return false;
        while (is_valid && batch_reader_next(&reader, &record) == 1)
            is_valid = record.offset < m->position || read_record(m, &record);
        batch_reader_close(&reader);
    }
    m->position = batch_next_offset(header);
    return is_valid;
}

/* ---- fetching ---- */

static void read_records(struct lag_monitor *m, struct kafka_bytes records)
{
    struct batch_header header;
    for (int32_t at = 0; at < records.size; at += (int32_t)header.size) {
        size_t left = (size_t)(records.size - at);
        if (batch_header_decode(records.data + at, left, left, &header) != 0 ||
            !read_batch(m, records.data + at, &header)) {
            model_fail(&m->client, "it cannot decode __consumer_offsets near offset %" PRId64, m->position);
            return;
        }
    }
}

static void on_fetch(void *data, const void *response)
{
    struct lag_monitor *m = data;
    const struct kafka_fetch_response *r = response;
    const struct kafka_fetch_response_partition *p = r != NULL && r->responses.count > 0 && !m->is_restarted
                                                         ? r->responses.items[0].partitions.items
                                                         : NULL;
    m->in_flight = false;
    if (p != NULL && p->error_code == KAFKA_ERR_NONE) {
        read_records(m, p->records);
    } else if (p != NULL && p->error_code == KAFKA_ERR_OFFSET_OUT_OF_RANGE && p->log_start_offset >= 0) {
        m->position = p->log_start_offset;
        model_count(&m->client, "model_monitor_resets");
    } else {
        m->retry_ms = model_backoff_deadline_ms(&m->client);
        model_client_refresh_metadata(&m->client);
    }
}

static void on_poll(void *data)
{
    struct lag_monitor *m = data;
    const struct model_topic *topic = &m->client.topics[0];
    if (m->in_flight || model_now_ms(&m->client) < m->retry_ms)
        return;
    struct model_connection *leader =
        topic->partition_count > 0 ? model_client_leader(&m->client, 0, 0) : NULL;
    if (leader == NULL)
        return;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_topic t = kafka_fetch_request_topic_default;
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    p.fetch_offset = m->position;
    p.partition_max_bytes = request.max_bytes = FETCH_MAX_BYTES;
    t.topic = kafka_string_of(topic->name);
    t.topic_id = topic->id;
    t.partitions.items = &p;
    request.topics.items = &t;
    request.topics.count = t.partitions.count = 1;
    request.max_wait_ms = FETCH_WAIT_MS;
    request.min_bytes = 1;
    m->in_flight = true;
    m->is_restarted = false;
    model_connection_send(leader, KAFKA_API_FETCH, &request, FETCH_WAIT_MS, on_fetch, m);
}

struct lag_monitor *lag_monitor_create(struct model_options options, const struct group_history *groups,
                                       unsigned count)
{
    static const char *const topics[] = {"__consumer_offsets", NULL};
    struct lag_monitor *m = memory_zalloc(sizeof(*m) + count * sizeof(group_offsets));
    options.topics = topics;
    m->groups = groups;
    m->group_count = count;
    model_client_init(&m->client, &options,
                      model_profile_at((unsigned)sim_random(options.sim, MODEL_PROFILES)), on_poll, m);
    return m;
}

void lag_monitor_restart(struct lag_monitor *m)
{
    memset(m->offsets, 0, m->group_count * sizeof(group_offsets));
    m->position = 0;
    m->is_restarted = true;
}

bool lag_monitor_is_current(const struct lag_monitor *m, char *why, size_t why_size)
{
    for (unsigned g = 0; g < m->group_count; g++) {
        for (unsigned t = 0; t < GROUP_TOPICS; t++) {
            for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
                int64_t committed = m->groups[g].partitions[t][p].committed;
                if (m->offsets[g][t][p] >= committed)
                    continue;
                snprintf(why, why_size,
                         "the lag monitor has read offset %" PRId64
                         " for topic%u/%u of %s, which has committed %" PRId64,
                         m->offsets[g][t][p], t, p, m->groups[g].name, committed);
                return false;
            }
        }
    }
    return true;
}
