/* Writes batches, transactions and DeleteRecords requests to the compacted topic; see writer.h. */
#include "tests/sim/compaction/writer.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "tests/sim/transactions/producer.h"

#define TRANSACTIONAL_ID "txn-compact"

enum {
    /* Most writes go to a few keys. The others keep their values and tombstones across many passes. */
    HOT_KEYS = 6,
    BATCH_RECORDS_MAX = 8,
    TRANSACTION_BATCHES_MAX = 3,
    TRANSACTION_TIMEOUT_MS = 600000,
    PAUSE_MAX_MS = 160,
    BATCHES_PER_DELETION = 30,
};

struct key_writer {
    struct model_client client;
    struct model_profile profile;
    struct coordinator_link coordinator;
    struct key_writer_options options;
    enum { INITIALIZING, IDLE, PRODUCING, ENDING, STOPPED } state;
    bool in_flight, is_stopping;
    uint64_t due_ms;
    struct batch_options batch_options; /* Those of the next batch. */
    struct batch_builder builder;
    struct bytes batch;
    /* The records of the current transaction, or else of the current batch. */
    struct keyed_record *records[TRANSACTION_BATCHES_MAX * BATCH_RECORDS_MAX];
    unsigned record_count, acknowledged;
    unsigned batches_left;
    bool commits;
};

static unsigned draw(struct key_writer *w, unsigned limit)
{
    return (unsigned)model_random(&w->client, limit);
}

static struct kafka_string transactional_id(const struct key_writer *w)
{
    return w->options.is_transactional ? kafka_string_of(TRANSACTIONAL_ID) : (struct kafka_string){NULL, -1};
}

static void pause_application(struct key_writer *w)
{
    w->due_ms = model_now_ms(&w->client) + draw(w, PAUSE_MAX_MS);
}

static void send_request(struct key_writer *w, struct model_connection *connection, int16_t api_key,
                         const void *request, model_response_cb cb)
{
    w->in_flight = connection != NULL;
    if (connection != NULL)
        model_connection_send(connection, api_key, request, 0, cb, w);
}

/* ---- epochs and transactions ---- */

static void decide(struct key_writer *w, bool is_aborted)
{
    for (unsigned i = 0; i < w->record_count; i++)
        key_history_decided(w->options.history, w->records[i], is_aborted);
}

/* Returns true if a restore explains the error. It has aborted the transaction. */
static bool start_over(struct key_writer *w, int16_t error)
{
    if ((error != KAFKA_ERR_PRODUCER_FENCED && error != KAFKA_ERR_INVALID_PRODUCER_EPOCH) ||
        !w->options.is_transactional ||
        w->batch_options.producer_id >= w->options.history->restored_producer_id)
        return false;
    decide(w, true);
    w->state = INITIALIZING;
    return true;
}

/* Handles the response to a request that starts an epoch. */
static void start_epoch(struct key_writer *w, int16_t api_key, int16_t error, int64_t id, int16_t epoch)
{
    if (coordinator_link_must_retry(&w->coordinator, api_key, error)) {
        w->due_ms = model_backoff_deadline_ms(&w->client);
        return;
    }
    if (error != KAFKA_ERR_NONE)
        model_fail_on_error(&w->client, api_key, error);
    w->batch_options.producer_id = id;
    w->batch_options.producer_epoch = epoch;
    w->batch_options.base_sequence = 0;
    w->state = IDLE;
}

static void on_init(void *data, const void *response)
{
    struct key_writer *w = data;
    const struct kafka_init_producer_id_response *m = response;
    w->in_flight = false;
    if (m != NULL)
        start_epoch(w, KAFKA_API_INIT_PRODUCER_ID, m->error_code, m->producer_id, m->producer_epoch);
}

static void init(struct key_writer *w)
{
    const struct kafka_init_producer_id_request request = {transactional_id(w), TRANSACTION_TIMEOUT_MS, -1,
                                                           -1};
    send_request(w,
                 w->options.is_transactional ? coordinator_link_ensure(&w->coordinator)
                                             : model_client_any_broker(&w->client),
                 KAFKA_API_INIT_PRODUCER_ID, &request, on_init);
}

static void on_ended(void *data, const void *response)
{
    struct key_writer *w = data;
    const struct kafka_end_txn_response *m = response;
    w->in_flight = false;
    if (m != NULL && m->error_code == KAFKA_ERR_NONE)
        decide(w, !w->commits);
    if (m != NULL && !start_over(w, m->error_code))
        start_epoch(w, KAFKA_API_END_TXN, m->error_code, m->producer_id, m->producer_epoch);
}

static void end_transaction(struct key_writer *w)
{
    const struct kafka_end_txn_request request = {transactional_id(w), w->batch_options.producer_id,
                                                  w->batch_options.producer_epoch, w->commits};
    for (unsigned i = 0; i < w->record_count; i++)
        w->records[i]->is_undecided = false;
    send_request(w, coordinator_link_ensure(&w->coordinator), KAFKA_API_END_TXN, &request, on_ended);
}

/* ---- batches ---- */

static void build_batch(struct key_writer *w)
{
    batch_builder_reset(&w->builder);
    for (unsigned left = 1 + draw(w, BATCH_RECORDS_MAX); left > 0; left--) {
        struct keyed_record record = {.timestamp_ms = env_wall_ms(w->client.env),
                                      .is_aborted = !w->commits,
                                      .is_undecided = w->options.is_transactional};
        record.key = draw(w, draw(w, 3) == 0 ? KEY_COUNT : HOT_KEYS);
        /* An empty value deletes nothing. */
        unsigned kind = draw(w, 16);
        record.value_size = kind < 5 ? -1 : kind == 5 ? 0 : (int)draw(w, (unsigned)w->options.value_max);
        w->records[w->record_count++] = key_history_write(w->options.history, &record, &w->builder);
    }
    bytes_clear(&w->batch);
    int rv = batch_builder_finish(&w->builder, &w->batch_options, &w->batch);
    ASSERT(rv == 0);
    w->batch_options.base_sequence += w->builder.count;
    w->batches_left--;
}

static void acknowledge(struct key_writer *w, int64_t offset)
{
    while (w->acknowledged < w->record_count)
        key_history_acknowledged(w->options.history, w->records[w->acknowledged++], offset++);
    if (w->batches_left == 0)
        w->state = w->options.is_transactional ? ENDING : IDLE;
    pause_application(w);
}

static void on_produced(void *data, const void *response)
{
    struct key_writer *w = data;
    const struct kafka_produce_response *m = response;
    w->in_flight = false;
    w->due_ms = model_backoff_deadline_ms(&w->client);
    if (m == NULL)
        return;
    const struct kafka_produce_response_partition *result = m->responses.items[0].partition_responses.items;
    enum model_reaction reaction = model_produce_reaction(w->profile.family, result->error_code);
    model_count_error(&w->client, KAFKA_API_PRODUCE, result->error_code);
    if (result->error_code == KAFKA_ERR_NONE)
        acknowledge(w, result->base_offset);
    else if (reaction == REACTION_REFRESH_AND_RETRY)
        model_client_refresh_metadata(&w->client);
    else if (reaction != REACTION_RETRY && result->error_code != KAFKA_ERR_CONCURRENT_TRANSACTIONS &&
             !start_over(w, result->error_code))
        model_fail_on_error(&w->client, KAFKA_API_PRODUCE, result->error_code);
}

static void produce(struct key_writer *w)
{
    if (w->acknowledged == w->record_count)
        build_batch(w);
    struct kafka_produce_request_partition partition = {0, {w->batch.data, (int32_t)w->batch.size}};
    struct kafka_produce_request_topic topic = {kafka_string_of(COMPACTED_TOPIC), {&partition, 1}};
    const struct kafka_produce_request request = {.transactional_id = transactional_id(w),
                                                  .acks = -1,
                                                  .timeout_ms = (int32_t)w->client.request_timeout_ms,
                                                  .topic_data = {&topic, 1}};
    send_request(w, model_client_leader(&w->client, 0, 0), KAFKA_API_PRODUCE, &request, on_produced);
}

/* ---- DeleteRecords ---- */

/* The history allows for the deletion whether or not it succeeds. */
static void on_deleted(void *data, const void *response)
{
    struct key_writer *w = data;
    const struct kafka_delete_records_response *m = response;
    w->in_flight = false;
    if (m != NULL && m->topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE)
        model_count(&w->client, "compaction_prefixes_deleted");
}

static void delete_records(struct key_writer *w)
{
    struct key_history *h = w->options.history;
    h->deleted_offset += (int64_t)model_random(&w->client, 1 + (uint64_t)(h->end_offset - h->deleted_offset));
    struct kafka_delete_records_request_partition partition = {0, h->deleted_offset};
    struct kafka_delete_records_request_topic topic = {kafka_string_of(COMPACTED_TOPIC), {&partition, 1}};
    const struct kafka_delete_records_request request = {{&topic, 1}, (int32_t)w->client.request_timeout_ms};
    send_request(w, model_client_leader(&w->client, 0, 0), KAFKA_API_DELETE_RECORDS, &request, on_deleted);
}

/* ---- the writer ---- */

static void choose_work(struct key_writer *w)
{
    if (w->is_stopping) {
        w->state = STOPPED;
        coordinator_link_close(&w->coordinator);
        model_client_close(&w->client);
    } else if (w->options.deletes_records && draw(w, BATCHES_PER_DELETION) == 0) {
        delete_records(w);
    } else {
        w->state = PRODUCING;
        w->record_count = w->acknowledged = 0;
        w->batches_left = w->options.is_transactional ? 1 + draw(w, TRANSACTION_BATCHES_MAX) : 1;
        w->commits = !w->options.is_transactional || draw(w, 3) != 0;
    }
}

static void on_poll(void *data)
{
    struct key_writer *w = data;
    coordinator_link_tick(&w->coordinator);
    if (w->in_flight || model_now_ms(&w->client) < w->due_ms)
        return;
    if (w->state == IDLE)
        choose_work(w);
    if (w->state == INITIALIZING)
        init(w);
    else if (w->state == PRODUCING)
        produce(w);
    else if (w->state == ENDING)
        end_transaction(w);
}

struct key_writer *key_writer_create(const struct model_options *client_options,
                                     const struct key_writer_options *options)
{
    static const enum batch_codec codecs[] = {BATCH_NONE,   BATCH_NONE, BATCH_NONE, BATCH_SNAPPY,
                                              BATCH_SNAPPY, BATCH_LZ4,  BATCH_GZIP, BATCH_ZSTD};
    struct key_writer *w = memory_zalloc(sizeof(*w));
    w->options = *options;
    w->profile = *model_profile_at(MODEL_PROFILES - 1);
    ASSERT(w->profile.family == MODEL_JAVA);
    txn_profile_use_version_2(&w->profile);
    model_client_init(&w->client, client_options, &w->profile, on_poll, w);
    coordinator_link_init(&w->coordinator, &w->client, LINK_TRANSACTION, TRANSACTIONAL_ID);
    batch_builder_init(&w->builder);
    bytes_init(&w->batch);
    w->batch_options.codec = codecs[draw(w, sizeof(codecs) / sizeof(codecs[0]))];
    w->batch_options.attributes = options->is_transactional ? BATCH_TRANSACTIONAL : 0;
    return w;
}

void key_writer_restored(struct key_writer *w)
{
    if (!w->options.is_transactional || (w->state != PRODUCING && w->state != ENDING))
        return;
    for (unsigned i = 0; i < w->record_count; i++)
        key_history_doubt(w->options.history, w->records[i]);
}

void key_writer_stop(struct key_writer *w)
{
    w->is_stopping = true;
}

bool key_writer_has_stopped(const struct key_writer *w)
{
    return w->state == STOPPED;
}
