/* Implements the model share consumer; see share_member.h. */
#include "tests/sim/kafka/share_member.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/transactions/coordinator_link.h"

enum {
    WORK_MS = 300, /* The application sets max.poll.records to this much work. */
    RECORDS_MAX = 64,
    FETCH_WAIT_MS = 50,
    FETCH_MAX_BYTES = 256 * 1024,
    HEARTBEAT_MAX_MS = 500,
    SLOTS = GROUP_TOPICS * HISTORY_PARTITIONS,
    ACK_ACCEPT = 1,
};

struct model_share_member {
    struct model_client client;
    struct group_history *group;
    const char *name;
    unsigned record_ms;
    bool must_leave;
    int64_t accepted;

    struct coordinator_link coordinator;
    int32_t epoch;
    uint64_t heartbeat_ms; /* UINT64_MAX while one is in flight. */
    bool is_assigned[SLOTS];

    int32_t session_epochs[CLUSTER_MAX_NODES]; /* Indexed by the broker's slot. */
    unsigned topic, partition, broker;         /* Those of the current records. */
    bool in_flight;
    uint64_t next_ms; /* The end of the current record, or of a backoff. */
    int64_t offsets[RECORDS_MAX];
    int32_t count, processed;
};

/* ---- membership ---- */

static void store_assignment(struct model_share_member *m,
                             const struct kafka_consumer_heartbeat_assignment *a)
{
    memset(m->is_assigned, 0, sizeof(m->is_assigned));
    for (int32_t i = 0; i < a->topic_partitions.count; i++) {
        const struct kafka_consumer_heartbeat_topic *t = &a->topic_partitions.items[i];
        unsigned topic = (unsigned)model_client_find_topic(&m->client, kafka_string_null(), t->topic_id);
        for (int32_t k = 0; k < t->partitions.count; k++) {
            unsigned partition = (unsigned)t->partitions.items[k];
            if (topic < GROUP_TOPICS && partition < HISTORY_PARTITIONS)
                m->is_assigned[topic * HISTORY_PARTITIONS + partition] = true;
            else
                model_fail(&m->client, "the coordinator assigns a partition outside the subscription");
        }
    }
}

static void on_heartbeat(void *data, const void *response)
{
    struct model_share_member *m = data;
    const struct kafka_share_heartbeat_response *r = response;
    m->heartbeat_ms = 0;
    if (r == NULL ||
        coordinator_link_must_retry(&m->coordinator, KAFKA_API_SHARE_GROUP_HEARTBEAT, r->error_code))
        return;
    if (r->error_code != KAFKA_ERR_NONE && r->error_code != KAFKA_ERR_UNKNOWN_MEMBER_ID)
        model_fail_on_error(&m->client, KAFKA_API_SHARE_GROUP_HEARTBEAT, r->error_code);
    m->epoch = r->error_code == KAFKA_ERR_NONE ? r->member_epoch : 0;
    m->heartbeat_ms =
        model_now_ms(&m->client) + min_u64((uint64_t)r->heartbeat_interval_ms, HEARTBEAT_MAX_MS);
    if (r->assignment != NULL)
        store_assignment(m, r->assignment);
}

static void send_heartbeat(struct model_share_member *m, int32_t epoch)
{
    struct kafka_string names[GROUP_TOPICS];
    struct model_connection *c = coordinator_link_ensure(&m->coordinator);
    if (c == NULL)
        return;
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        names[t] = kafka_string_of(m->client.topics[t].name);
    const struct kafka_share_heartbeat_request request = {
        .group_id = kafka_string_of(m->group->name),
        .member_id = kafka_string_of(m->name),
        .member_epoch = epoch,
        .rack_id = kafka_string_null(),
        .subscribed_topic_names = {names, epoch == 0 ? GROUP_TOPICS : -1}};
    m->heartbeat_ms = UINT64_MAX;
    model_connection_send(c, KAFKA_API_SHARE_GROUP_HEARTBEAT, &request, 0, on_heartbeat, m);
}

/* ---- records ---- */

static struct model_connection *current_connection(struct model_share_member *m)
{
    return &m->client.brokers[m->broker].connection;
}

/* Returns true if the request has succeeded. */
static bool end_request(struct model_share_member *m, int16_t api_key, int16_t error)
{
    m->in_flight = false;
    model_count_error(&m->client, api_key, error);
    if (error == KAFKA_ERR_NONE) {
        m->session_epochs[m->broker]++;
        return true;
    }
    m->session_epochs[m->broker] = m->count = m->processed = 0;
    m->next_ms = model_backoff_deadline_ms(&m->client);
    model_connection_close(current_connection(m));
    return false;
}

static void read_batch(struct model_share_member *m, const unsigned char *data, const struct batch_header *h)
{
    struct batch_reader reader;
    struct record record;
    if (!batch_crc_ok(data, h) || batch_reader_init(&reader, data, h->size, FETCH_MAX_BYTES) != 0) {
        model_fail(&m->client, "ShareFetch returns a corrupt batch");
        return;
    }
    while (batch_reader_next(&reader, &record) > 0) {
        history_read(m->group->history, m->name, m->topic, m->partition, record.offset, record.value,
                     record.value_size);
        if (m->count < RECORDS_MAX)
            m->offsets[m->count++] = record.offset;
        else
            model_fail(&m->client, "ShareFetch returns too many records");
    }
    batch_reader_close(&reader);
}

static void on_fetched(void *data, const void *response)
{
    struct model_share_member *m = data;
    const struct kafka_share_fetch_response *r = response;
    struct kafka_bytes records = {NULL, 0};
    struct batch_header h;
    int16_t error = r != NULL ? r->error_code : KAFKA_ERR_NETWORK_EXCEPTION;
    if (error == KAFKA_ERR_NONE && r->responses.count > 0) { /* The session has one partition. */
        error = r->responses.items[0].partitions.items[0].error_code;
        records = r->responses.items[0].partitions.items[0].records;
    }
    if (!end_request(m, KAFKA_API_SHARE_FETCH, error))
        return;
    for (int32_t at = 0; at < records.size; at += (int32_t)h.size) {
        size_t left = (size_t)(records.size - at);
        if (batch_header_decode(records.data + at, left, left, &h) != 0) {
            model_fail(&m->client, "ShareFetch returns a corrupt batch");
            return;
        }
        read_batch(m, records.data + at, &h);
    }
    m->next_ms = model_now_ms(&m->client) + m->record_ms;
}

/* Fetches the current partition, and removes the others from the session. */
static void send_fetch(struct model_share_member *m)
{
    int32_t others[GROUP_TOPICS][HISTORY_PARTITIONS], epoch = m->session_epochs[m->broker];
    struct kafka_share_forgotten_topic forgotten[GROUP_TOPICS];
    for (unsigned t = 0; t < GROUP_TOPICS; t++) {
        forgotten[t] = (struct kafka_share_forgotten_topic){m->client.topics[t].id, {others[t], 0}};
        for (unsigned p = 0; p < m->client.topics[t].partition_count; p++)
            if (t != m->topic || p != m->partition)
                others[t][forgotten[t].partitions.count++] = (int32_t)p;
    }
    struct kafka_share_ack_partition partition = {.partition_index = (int32_t)m->partition};
    struct kafka_share_ack_topic topic = {m->client.topics[m->topic].id, {&partition, 1}};
    int32_t limit = (int32_t)min_u64(1 + WORK_MS / m->record_ms, RECORDS_MAX);
    const struct kafka_share_fetch_request request = {
        .group_id = kafka_string_of(m->group->name),
        .member_id = kafka_string_of(m->name),
        .share_session_epoch = epoch,
        .max_wait_ms = FETCH_WAIT_MS,
        .min_bytes = 1,
        .max_bytes = FETCH_MAX_BYTES,
        .max_records = limit,
        .batch_size = limit,
        .topics = {&topic, 1},
        .forgotten_topics_data = {forgotten, epoch != 0 ? GROUP_TOPICS : 0}};
    m->in_flight = true;
    model_connection_send(current_connection(m), KAFKA_API_SHARE_FETCH, &request, FETCH_WAIT_MS, on_fetched,
                          m);
}

static void fetch_next_partition(struct model_share_member *m)
{
    for (unsigned i = 1; i <= SLOTS; i++) {
        unsigned slot = (m->topic * HISTORY_PARTITIONS + m->partition + i) % SLOTS;
        unsigned topic = slot / HISTORY_PARTITIONS, partition = slot % HISTORY_PARTITIONS;
        if (!m->is_assigned[slot] || partition >= m->client.topics[topic].partition_count ||
            model_client_leader(&m->client, topic, partition) == NULL)
            continue;
        m->topic = topic;
        m->partition = partition;
        m->broker = slot_of_node((uint32_t)m->client.topics[topic].leaders[partition].id);
        send_fetch(m);
        return;
    }
}

static void on_accepted(void *data, const void *response)
{
    struct model_share_member *m = data;
    const struct kafka_share_acknowledge_response *r = response;
    int16_t error = r != NULL ? r->error_code : KAFKA_ERR_NETWORK_EXCEPTION;
    if (error == KAFKA_ERR_NONE)
        error = r->responses.items[0].partitions.items[0].error_code;
    if (!end_request(m, KAFKA_API_SHARE_ACKNOWLEDGE, error))
        return;
    model_count(&m->client, "model_share_acknowledgements");
    m->accepted += m->count;
    m->count = m->processed = 0;
}

static void accept_records(struct model_share_member *m)
{
    int8_t type = ACK_ACCEPT;
    struct kafka_share_ack_batch batches[RECORDS_MAX];
    if (!current_connection(m)->is_ready) {
        end_request(m, KAFKA_API_SHARE_ACKNOWLEDGE, KAFKA_ERR_NETWORK_EXCEPTION);
        return;
    }
    for (int32_t i = 0; i < m->count; i++)
        batches[i] = (struct kafka_share_ack_batch){m->offsets[i], m->offsets[i], {&type, 1}};
    struct kafka_share_ack_partition partition = {(int32_t)m->partition, {batches, m->count}};
    struct kafka_share_ack_topic topic = {m->client.topics[m->topic].id, {&partition, 1}};
    const struct kafka_share_acknowledge_request request = {.group_id = kafka_string_of(m->group->name),
                                                            .member_id = kafka_string_of(m->name),
                                                            .share_session_epoch =
                                                                m->session_epochs[m->broker],
                                                            .topics = {&topic, 1}};
    m->in_flight = true;
    model_connection_send(current_connection(m), KAFKA_API_SHARE_ACKNOWLEDGE, &request, 0, on_accepted, m);
}

/* ---- the poll loop ---- */

static void on_poll(void *data)
{
    struct model_share_member *m = data;
    uint64_t now_ms = model_now_ms(&m->client);
    bool is_leaving = m->must_leave && !m->in_flight && m->count == 0;
    coordinator_link_tick(&m->coordinator);
    for (unsigned t = 0; t < GROUP_TOPICS; t++)
        if (m->client.topics[t].partition_count == 0)
            return;
    if (m->epoch < 0) {
        coordinator_link_close(&m->coordinator);
        model_client_close(&m->client);
        return;
    }
    if (now_ms >= m->heartbeat_ms)
        send_heartbeat(m, is_leaving ? -1 : m->epoch);
    for (; m->processed < m->count && now_ms >= m->next_ms; m->next_ms += m->record_ms)
        group_history_processed(m->group, m->name, m->topic, m->partition, m->offsets[m->processed++]);
    if (m->in_flight || is_leaving)
        return;
    if (m->count > 0 && m->processed == m->count)
        accept_records(m);
    else if (m->count == 0 && now_ms >= m->next_ms)
        fetch_next_partition(m);
}

struct model_share_member *model_share_member_create(const struct model_options *options,
                                                     struct group_history *group, unsigned record_ms)
{
    struct model_share_member *m = memory_zalloc(sizeof(*m));
    m->group = group;
    m->name = sim_host_name(options->host);
    m->record_ms = record_ms;
    model_client_init(&m->client, options, model_profile_at(MODEL_PROFILES - 1), on_poll, m);
    coordinator_link_init(&m->coordinator, &m->client, LINK_GROUP, group->name);
    return m;
}

void model_share_member_leave(struct model_share_member *m)
{
    m->must_leave = true;
}

int64_t model_share_member_accepted(const struct model_share_member *m)
{
    return m->accepted;
}
