/* Sends and retries the batches of a model transactional producer. */
#include "node/base/assert.h"
#include "proto/batch.h"
#include "tests/sim/transactions/producer_internal.h"

enum { MAX_IN_FLIGHT = 5 };

void txn_batches_prepare(struct txn_producer *p)
{
    struct txn *t = p->plan.txn;
    struct txn_batch *b = NULL;
    p->batch_count = 0;
    for (struct txn_record *r = t->records; r < t->records + t->record_count; r++) {
        if (b == NULL || b->partition != r->partition || b->count == (int32_t)p->plan.batch_records) {
            b = &p->batches[p->batch_count++];
            *b = (struct txn_batch){.producer = p,
                                    .records = r,
                                    .partition = r->partition,
                                    .sequence = p->sequences[r->partition]};
        }
        b->count++;
        p->sequences[r->partition]++;
    }
    ASSERT(b != NULL);
    b->due_ms = model_now_ms(p->client) + p->plan.last_batch_pause_ms;
}

/* ---- responses ---- */

static void acknowledge(struct txn_batch *b, int64_t base_offset)
{
    b->state = BATCH_DONE;
    for (int32_t i = 0; i < b->count && base_offset >= 0; i++)
        txn_history_stored(b->producer->history, &b->records[i], base_offset + i);
}

static enum model_reaction reaction_to(const struct txn_batch *b, int16_t error)
{
    enum model_reaction reaction = model_produce_reaction(b->producer->client->profile->family, error);
    if (error == KAFKA_ERR_CONCURRENT_TRANSACTIONS && txn_producer_is_version_2(b->producer))
        return REACTION_RETRY;
    if (reaction == REACTION_OUT_OF_ORDER || reaction == REACTION_UNKNOWN_PRODUCER)
        return b->is_pipelined ? REACTION_RETRY : REACTION_FAIL;
    return reaction;
}

static void on_produce(void *data, const void *response)
{
    struct txn_batch *b = data;
    struct txn_producer *p = b->producer;
    const struct kafka_produce_response *m = response;
    b->state = BATCH_QUEUED;
    b->due_ms = model_backoff_deadline_ms(p->client);
    if (m == NULL)
        return;
    const struct kafka_produce_response_partition *result = m->responses.items[0].partition_responses.items;
    model_count_error(p->client, KAFKA_API_PRODUCE, result->error_code);
    switch (reaction_to(b, result->error_code)) {
    case REACTION_SUCCEED:
        acknowledge(b, result->error_code == KAFKA_ERR_NONE ? result->base_offset : -1);
        break;
    case REACTION_REFRESH_AND_RETRY:
        model_client_refresh_metadata(p->client);
        break;
    case REACTION_RETRY:
        break;
    default:
        txn_producer_check_cause(p, KAFKA_API_PRODUCE, result->error_code);
        p->has_failed = true;
        break;
    }
}

/* ---- requests ---- */

static void encode(const struct txn_batch *b, struct txn_epoch epoch, struct bytes *out)
{
    const struct batch_options options = {.producer_id = epoch.producer_id,
                                          .producer_epoch = epoch.epoch,
                                          .base_sequence = b->sequence,
                                          .attributes = BATCH_TRANSACTIONAL};
    unsigned char value[TXN_VALUE_MAX];
    struct batch_builder builder;
    batch_builder_init(&builder);
    for (const struct txn_record *r = b->records; r < b->records + b->count; r++) {
        txn_record_value(r, value);
        batch_builder_add(&builder, env_wall_ms(b->producer->client->env), NULL, 0, value, r->size, NULL, 0);
    }
    int rv = batch_builder_finish(&builder, &options, out);
    ASSERT(rv == 0);
    batch_builder_close(&builder);
}

bool txn_batch_send(const struct txn_batch *b, struct txn_epoch epoch, model_response_cb cb, void *data)
{
    struct model_client *c = b->producer->client;
    struct txn_partition to = txn_partitions[b->partition];
    struct model_connection *leader = model_client_leader(c, to.topic, (unsigned)to.index);
    if (leader == NULL)
        return false;
    model_trace(c, "sends sequence %d of transaction %u to %s/%d", b->sequence, b->records->txn->number,
                txn_topic_names[to.topic], to.index);
    struct bytes encoded;
    bytes_init(&encoded);
    encode(b, epoch, &encoded);
    struct kafka_produce_request_partition partition = {to.index, {encoded.data, (int32_t)encoded.size}};
    struct kafka_produce_request_topic topic = {kafka_string_of(txn_topic_names[to.topic]), {&partition, 1}};
    const struct kafka_produce_request request = {.transactional_id =
                                                      kafka_string_of(b->producer->identity->name),
                                                  .acks = -1,
                                                  .timeout_ms = (int32_t)c->request_timeout_ms,
                                                  .topic_data = {&topic, 1}};
    model_connection_send(leader, KAFKA_API_PRODUCE, &request, 0, cb, data);
    bytes_close(&encoded);
    return true;
}

static bool is_due(const struct txn_batch *b)
{
    const struct txn_producer *p = b->producer;
    return b->state == BATCH_QUEUED && !p->has_failed && model_now_ms(p->client) >= b->due_ms;
}

unsigned txn_batches_due(const struct txn_producer *p)
{
    unsigned partitions = 0;
    for (const struct txn_batch *b = p->batches; b < p->batches + p->batch_count; b++)
        if (is_due(b))
            partitions |= 1u << b->partition;
    return partitions;
}

/* `earlier` is the number of the partition's earlier batches that are in flight. As in the Java client, only
 * first attempts are pipelined. */
static void attempt(struct txn_producer *p, struct txn_batch *b, unsigned earlier)
{
    if ((p->added >> b->partition & 1) == 0 || earlier >= (b->was_sent ? 1 : MAX_IN_FLIGHT))
        return;
    if (p->plan.delay == TXN_DELAY_BATCH && b == &p->batches[p->batch_count - 1]) {
        p->has_failed = true;
    } else if (txn_batch_send(b, p->epoch, on_produce, b)) {
        b->state = BATCH_IN_FLIGHT;
        b->was_sent = true;
        b->is_pipelined = earlier > 0;
    }
}

bool txn_batches_send(struct txn_producer *p)
{
    unsigned in_flight[TXN_PARTITIONS] = {0}, blocked = 0;
    bool is_waiting = false;
    for (struct txn_batch *b = p->batches; b < p->batches + p->batch_count; b++) {
        if (is_due(b) && (blocked >> b->partition & 1) == 0)
            attempt(p, b, in_flight[b->partition]);
        if (b->state == BATCH_QUEUED)
            blocked |= 1u << b->partition;
        in_flight[b->partition] += b->state == BATCH_IN_FLIGHT;
        is_waiting |= b->state == BATCH_IN_FLIGHT;
    }
    return !is_waiting && (blocked == 0 || p->has_failed);
}
