/* Implements ListOffsets, OffsetForLeaderEpoch and Fetch for the model Kafka consumers. */
#include "tests/sim/kafka/fetcher.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>

enum { FETCH_WAIT_MS = 100, FETCH_MAX_BYTES = 256 * 1024, BATCH_MAX_BYTES = 1024 * 1024 };

/* A ListOffsets or OffsetForLeaderEpoch request for one partition. */
struct position_request {
    struct model_fetcher *fetcher;
    unsigned topic, partition;
    int32_t leader_epoch;
    int64_t known_end; /* The history's end offset when the request was sent. */
};

struct fetch_request {
    struct model_fetcher *fetcher;
    unsigned broker;                     /* The broker's slot. */
    unsigned partitions[HISTORY_TOPICS]; /* A bit mask for each topic. */
};

static struct model_leader leader_of(const struct model_fetcher *f, unsigned topic, unsigned partition)
{
    return f->client->topics[topic].leaders[partition];
}

static void retry_with_new_metadata(struct model_fetcher *f, struct model_position *position)
{
    position->read_replica = 0;
    position->retry_ms = model_backoff_deadline_ms(f->client);
    model_client_refresh_metadata(f->client);
}

/* Applies auto.offset.reset=earliest. This is a violation unless retention has deleted the position. */
static void reset_position(struct model_fetcher *f, unsigned topic, unsigned partition, const char *reason)
{
    struct model_position *position = &f->positions[topic][partition];
    if (topic != HISTORY_RETAINED)
        model_fail(f->client, "offset %" PRId64 " of topic%u/%u %s", position->offset, topic, partition,
                   reason);
    position->out_of_range = position->offset;
    position->offset = MODEL_EARLIEST;
    position->last_epoch = -1;
}

/* ---- finding and validating a position ---- */

static struct position_request *begin_position_request(struct model_fetcher *f, unsigned topic,
                                                       unsigned partition)
{
    struct position_request *r = memory_alloc(sizeof(*r));
    *r = (struct position_request){.fetcher = f,
                                   .topic = topic,
                                   .partition = partition,
                                   .leader_epoch = leader_of(f, topic, partition).epoch,
                                   .known_end = history_end(f->client->options.history, topic, partition)};
    f->positions[topic][partition].request = r;
    return r;
}

/* Returns the position if the request has succeeded and the partition is still assigned; otherwise NULL. */
static struct model_position *end_position_request(const struct position_request *r, int16_t api_key,
                                                   const int16_t *error)
{
    struct model_position *position = &r->fetcher->positions[r->topic][r->partition];
    if (position->request != r)
        return NULL;
    position->request = NULL;
    if (error != NULL && *error == KAFKA_ERR_NONE)
        return position;
    if (error != NULL)
        model_count_error(r->fetcher->client, api_key, *error);
    retry_with_new_metadata(r->fetcher, position);
    return NULL;
}

static void on_list_offsets(void *data, const void *response)
{
    struct position_request *r = data;
    struct model_client *c = r->fetcher->client;
    const struct kafka_list_offsets_response *m = response;
    const struct kafka_list_offsets_response_partition *result =
        m != NULL ? m->topics.items[0].partitions.items : NULL;
    struct model_position *position =
        end_position_request(r, KAFKA_API_LIST_OFFSETS, result != NULL ? &result->error_code : NULL);
    if (position != NULL) {
        if (position->offset == MODEL_LATEST)
            history_end_reported(c->options.history, r->topic, r->partition, r->known_end, result->offset);
        else if (r->topic == HISTORY_RETAINED
                     ? result->offset < position->out_of_range
                     : history_rank(c->options.history, r->topic, r->partition, result->offset) != 0)
            model_fail(c, "topic%u/%u starts at offset %" PRId64 ", but it should start at %" PRId64 "%s",
                       r->topic, r->partition, result->offset, position->out_of_range,
                       r->topic == HISTORY_RETAINED ? " or later" : "");
        model_count(c, "model_offsets_listed");
        position->offset = result->offset;
    }
    free(r);
}

static void list_offsets(struct model_fetcher *f, struct model_connection *leader, unsigned topic,
                         unsigned partition)
{
    struct position_request *r = begin_position_request(f, topic, partition);
    struct kafka_list_offsets_request_partition p = {.partition_index = (int32_t)partition,
                                                     .current_leader_epoch = r->leader_epoch,
                                                     .timestamp = f->positions[topic][partition].offset};
    struct kafka_list_offsets_request_topic t = {kafka_string_of(f->client->topics[topic].name), {&p, 1}};
    const struct kafka_list_offsets_request request = {.replica_id = -1, .topics = {&t, 1}};
    model_connection_send(leader, KAFKA_API_LIST_OFFSETS, &request, 0, on_list_offsets, r);
}

static void on_epoch_end(void *data, const void *response)
{
    struct position_request *r = data;
    const struct kafka_offset_for_leader_epoch_response *m = response;
    const struct kafka_offset_for_leader_epoch_response_partition *result =
        m != NULL ? m->topics.items[0].partitions.items : NULL;
    struct model_position *position = end_position_request(r, KAFKA_API_OFFSET_FOR_LEADER_EPOCH,
                                                           result != NULL ? &result->error_code : NULL);
    if (position != NULL) {
        model_count(r->fetcher->client, "model_positions_validated");
        position->validated_epoch = r->leader_epoch;
        /* As in KIP-320, a consumer that has read lost records continues where the logs diverge. */
        if (result->leader_epoch >= 0 && result->end_offset < position->offset &&
            (r->fetcher->may_be_ahead || history_is_lost(r->fetcher->client->options.history, r->topic,
                                                         r->partition, position->offset - 1)))
            position->offset = result->end_offset;
        else if (result->leader_epoch < 0 || result->end_offset < position->offset)
            reset_position(r->fetcher, r->topic, r->partition, "appears truncated to OffsetForLeaderEpoch");
    }
    free(r);
}

static void validate_position(struct model_fetcher *f, struct model_connection *leader, unsigned topic,
                              unsigned partition)
{
    struct position_request *r = begin_position_request(f, topic, partition);
    struct kafka_offset_for_leader_epoch_request_partition p = {
        .partition = (int32_t)partition,
        .current_leader_epoch = r->leader_epoch,
        .leader_epoch = f->positions[topic][partition].last_epoch};
    struct kafka_offset_for_leader_epoch_request_topic t = {kafka_string_of(f->client->topics[topic].name),
                                                            {&p, 1}};
    const struct kafka_offset_for_leader_epoch_request request = {.replica_id = -1, .topics = {&t, 1}};
    model_connection_send(leader, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, &request, 0, on_epoch_end, r);
}

/* ---- fetching ---- */

/* Returns false if the batch is corrupt. */
static bool consume_batch(struct model_fetcher *f, unsigned topic, unsigned partition,
                          const unsigned char *data, const struct batch_header *header)
{
    struct model_position *position = &f->positions[topic][partition];
    struct batch_reader reader;
    struct record record;
    int rv;
    if (!batch_crc_ok(data, header) || batch_reader_init(&reader, data, header->size, BATCH_MAX_BYTES) != 0)
        return false;
    while ((rv = batch_reader_next(&reader, &record)) > 0) {
        if (record.offset < position->offset) /* A batch may start before the requested offset. */
            continue;
        if (f->wants_record != NULL && !f->wants_record(f->data))
            break;
        if (!history_is_same_position(f->client->options.history, topic, partition, record.offset,
                                      position->offset))
            model_fail(f->client, "Fetch of topic%u/%u skips from offset %" PRId64 " to %" PRId64, topic,
                       partition, position->offset, record.offset);
        position->offset = record.offset + 1;
        position->last_epoch = header->leader_epoch;
        history_read(f->client->options.history, f->name, topic, partition, record.offset, record.value,
                     record.value_size);
        if (f->on_record != NULL)
            f->on_record(f->data, topic, partition, record.offset);
    }
    batch_reader_close(&reader);
    if (header->record_count == 0 && history_is_same_position(f->client->options.history, topic, partition,
                                                              batch_next_offset(header), position->offset)) {
        position->offset = batch_next_offset(header);
        position->last_epoch = header->leader_epoch;
    }
    model_count(f->client, "model_batches_fetched");
    return rv >= 0;
}

/* The protocol allows the last batch to be cut off. */
static void consume_records(struct model_fetcher *f, unsigned topic, unsigned partition,
                            struct kafka_bytes records)
{
    struct batch_header header;
    for (int32_t at = 0; records.size - at >= BATCH_HEADER_SIZE; at += (int32_t)header.size) {
        size_t left = (size_t)(records.size - at);
        bool is_valid = batch_header_decode(records.data + at, left, BATCH_MAX_BYTES, &header) == 0;
        if (is_valid && header.size > left)
            return;
        if (!is_valid || !consume_batch(f, topic, partition, records.data + at, &header)) {
            model_fail(f->client, "Fetch returns a corrupt batch of topic%u/%u", topic, partition);
            return;
        }
    }
}

static void handle_partition(struct model_fetcher *f, unsigned topic,
                             const struct kafka_fetch_response_partition *result)
{
    unsigned partition = (unsigned)result->partition_index;
    struct model_position *position = &f->positions[topic][partition];
    model_count_error(f->client, KAFKA_API_FETCH, result->error_code);
    if (result->current_leader != NULL)
        model_client_apply_hint(
            f->client, topic, partition,
            (struct model_leader){result->current_leader->leader_id, result->current_leader->leader_epoch});
    switch (result->error_code) {
    case KAFKA_ERR_NONE:
        if (position->read_replica != 0 && result->records.size > 0)
            model_count(f->client, "model_follower_fetches");
        if (result->preferred_read_replica > 0)
            position->read_replica = result->preferred_read_replica;
        consume_records(f, topic, partition, result->records);
        break;
    case KAFKA_ERR_OFFSET_OUT_OF_RANGE:
        reset_position(f, topic, partition, "is reported as out of range");
        break;
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_REPLICA_NOT_AVAILABLE:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
    case KAFKA_ERR_FENCED_LEADER_EPOCH:
    case KAFKA_ERR_OFFSET_NOT_AVAILABLE:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case KAFKA_ERR_UNKNOWN_TOPIC_ID:
    case KAFKA_ERR_INCONSISTENT_TOPIC_ID:
        retry_with_new_metadata(f, position);
        break;
    case KAFKA_ERR_UNKNOWN_LEADER_EPOCH:
    case KAFKA_ERR_UNKNOWN_SERVER_ERROR:
        position->retry_ms = model_backoff_deadline_ms(f->client);
        break;
    default:
        /* Java's FetchCollector throws from poll() for any other code, even for a retriable one. */
        model_fail_on_error(f->client, KAFKA_API_FETCH, result->error_code);
        retry_with_new_metadata(f, position);
        break;
    }
}

static void handle_fetch(struct fetch_request *r, const struct kafka_fetch_response *m)
{
    struct model_fetcher *f = r->fetcher;
    if (m->error_code != KAFKA_ERR_NONE)
        model_fail_on_error(f->client, KAFKA_API_FETCH, m->error_code);
    for (int32_t i = 0; i < m->node_endpoints.count; i++) {
        const struct kafka_fetch_response_node_endpoint *e = &m->node_endpoints.items[i];
        model_client_add_broker(f->client, e->node_id, e->host, e->port);
    }
    for (int32_t i = 0; i < m->responses.count; i++) {
        const struct kafka_fetch_response_topic *t = &m->responses.items[i];
        int topic = model_client_find_topic(f->client, t->topic, t->topic_id);
        for (int32_t k = 0; k < t->partitions.count; k++) {
            const struct kafka_fetch_response_partition *result = &t->partitions.items[k];
            if (topic < 0 || result->partition_index < 0 || result->partition_index >= HISTORY_PARTITIONS ||
                (r->partitions[topic] >> result->partition_index & 1) == 0)
                model_fail(f->client, "Fetch returns a partition that was not requested");
            else if (f->positions[topic][result->partition_index].request == r)
                handle_partition(f, (unsigned)topic, result);
        }
    }
}

static bool uses_sessions(const struct model_fetcher *f)
{
    return f->client->profile->family == MODEL_JAVA;
}

static void on_fetch(void *data, const void *response)
{
    struct fetch_request *r = data;
    struct model_fetcher *f = r->fetcher;
    bool lost_session =
        uses_sessions(f) && model_session_handle(&f->sessions[r->broker], f->client, response);
    if (response != NULL && !lost_session)
        handle_fetch(r, response);
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
            struct model_position *position = &f->positions[t][p];
            if (position->request != r)
                continue;
            position->request = NULL;
            if (response == NULL)
                position->read_replica = 0;
        }
    }
    f->fetch_in_flight[r->broker] = false;
    free(r);
}

/* Fetches partitions from one broker. `due` holds a bit mask of partitions for each topic. */
static void fetch(struct model_fetcher *f, unsigned broker, const unsigned due[HISTORY_TOPICS])
{
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_request_topic topics[HISTORY_TOPICS];
    struct kafka_fetch_request_partition partitions[HISTORY_TOPICS][HISTORY_PARTITIONS];
    struct fetch_request *r = memory_alloc(sizeof(*r));
    *r = (struct fetch_request){.fetcher = f, .broker = broker};
    memcpy(r->partitions, due, sizeof(r->partitions));
    request.rack_id = kafka_string_of(f->rack);
    request.max_wait_ms = FETCH_WAIT_MS;
    request.min_bytes = 1;
    request.max_bytes = FETCH_MAX_BYTES;
    /* librdkafka defaults to read_committed, and Java to read_uncommitted. */
    request.isolation_level = f->client->profile->family == MODEL_LIBRDKAFKA;
    request.topics.items = topics;
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        if (due[t] == 0)
            continue;
        struct kafka_fetch_request_topic *topic = &topics[request.topics.count++];
        *topic = (struct kafka_fetch_request_topic){.topic = kafka_string_of(f->client->topics[t].name),
                                                    .topic_id = f->client->topics[t].id,
                                                    .partitions = {partitions[t], 0}};
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
            if ((due[t] >> p & 1) == 0)
                continue;
            struct kafka_fetch_request_partition *item = &partitions[t][topic->partitions.count++];
            *item = kafka_fetch_request_partition_default;
            item->partition = (int32_t)p;
            item->current_leader_epoch = leader_of(f, t, p).epoch;
            item->fetch_offset = f->positions[t][p].offset;
            item->partition_max_bytes = f->partition_max_bytes;
            f->positions[t][p].request = r;
        }
    }
    if (uses_sessions(f))
        model_session_prepare(&f->sessions[broker], f->client, &request);
    f->fetch_in_flight[broker] = true;
    model_connection_send(&f->client->brokers[broker].connection, KAFKA_API_FETCH, &request, FETCH_WAIT_MS,
                          on_fetch, r);
}

/* Sends the request that must precede a fetch, if any. Returns true if the partition can be fetched now. */
static bool prepare_position(struct model_fetcher *f, unsigned topic, unsigned partition)
{
    const struct model_position *position = &f->positions[topic][partition];
    if (!position->is_assigned || position->request != NULL || model_now_ms(f->client) < position->retry_ms)
        return false;
    struct model_connection *leader = model_client_leader(f->client, topic, partition);
    if (leader == NULL)
        return false;
    if (position->offset < 0)
        list_offsets(f, leader, topic, partition);
    else if (position->last_epoch >= 0 && position->validated_epoch < leader_of(f, topic, partition).epoch)
        validate_position(f, leader, topic, partition);
    return position->request == NULL;
}

/* Returns the node from which to fetch the partition, or 0 while the client is connecting to it. */
static int32_t choose_broker(struct model_fetcher *f, unsigned topic, unsigned partition)
{
    struct model_position *position = &f->positions[topic][partition];
    int32_t follower = position->read_replica;
    if (follower == 0)
        return leader_of(f, topic, partition).id;
    if (model_client_broker(f->client, follower) != NULL)
        return follower;
    position->read_replica = 0; /* The leader redirects again if the follower is alive. */
    position->retry_ms = model_backoff_deadline_ms(f->client);
    return 0;
}

void model_fetcher_poll(struct model_fetcher *f)
{
    unsigned due[CLUSTER_MAX_NODES][HISTORY_TOPICS] = {{0}};
    bool any_due[CLUSTER_MAX_NODES] = {false};
    for (unsigned t = 0; t < HISTORY_TOPICS; t++) {
        for (unsigned p = 0; p < HISTORY_PARTITIONS; p++) {
            int32_t id = prepare_position(f, t, p) ? choose_broker(f, t, p) : 0;
            if (id <= 0)
                continue;
            unsigned broker = slot_of_node((uint32_t)id);
            due[broker][t] |= 1u << p;
            any_due[broker] = true;
        }
    }
    for (unsigned broker = 0; broker < f->client->broker_slots; broker++)
        if (any_due[broker] && !f->fetch_in_flight[broker])
            fetch(f, broker, due[broker]);
}

/* ---- assignment ---- */

void model_fetcher_assign(struct model_fetcher *f, unsigned topic, unsigned partition, int64_t offset,
                          int32_t last_epoch)
{
    f->positions[topic][partition] = (struct model_position){
        .is_assigned = true, .offset = offset, .last_epoch = last_epoch, .validated_epoch = -1};
}

void model_fetcher_unassign(struct model_fetcher *f, unsigned topic, unsigned partition)
{
    f->positions[topic][partition] = (struct model_position){0};
}

void model_fetcher_unassign_all(struct model_fetcher *f)
{
    memset(f->positions, 0, sizeof(f->positions));
}

void model_fetcher_init(struct model_fetcher *f, struct model_client *client, model_record_cb on_record,
                        void *data)
{
    *f = (struct model_fetcher){.client = client, .on_record = on_record, .data = data};
    /* The limit is sometimes smaller than a batch. */
    f->partition_max_bytes = 4096 << model_random(client, 6);
    if (model_random(client, 2) == 0)
        snprintf(f->rack, sizeof(f->rack), CLUSTER_RACK_FORMAT,
                 1 + (unsigned)model_random(client, client->options.nodes));
    snprintf(f->name, sizeof(f->name), "%s on %s", client->profile->name,
             sim_host_name(client->options.host));
}
