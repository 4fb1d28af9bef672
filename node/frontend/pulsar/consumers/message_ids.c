/* Translates between offsets and the message ids of a consumer's deliveries, seeks and acknowledgements. */
#include "node/frontend/pulsar/consumers/consumer.h"
#include "proto/error.h"
#include "proto/util/minmax.h"

bool pulsar_is_in_first_batch(const struct consumer *k, int64_t offset)
{
    return offset >= k->first.offset && offset < k->first.end;
}

Pulsar__MessageId pulsar_delivery_id(const struct consumer *k, int64_t offset)
{
    bool is_start = k->start.offset >= 0 && offset == k->start.offset + k->start.index;
    if (!is_start && !pulsar_is_in_first_batch(k, offset))
        return pulsar_message_id(&k->topic, offset);
    int64_t batch = is_start ? k->start.offset : k->first.offset;
    Pulsar__MessageId id = pulsar_batch_id(&k->topic, batch);
    id.has_batch_index = true;
    id.batch_index = (int32_t)(offset - batch);
    return id;
}

void pulsar_find_entry(const struct consumer *k, const Pulsar__MessageId *id, int64_t *first, int64_t *end)
{
    int64_t offset = min_i64(pulsar_message_offset(&k->topic, id), INT64_MAX - 1);
    int64_t batch = pulsar_batch_offset(&k->topic, id);
    *first = batch >= 0 && batch == k->start.offset ? batch + k->start.index : offset;
    *end = k->first.is_sent && batch == k->first.offset && offset == batch ? k->first.end : *first + 1;
}

static bool is_unacknowledged(const Pulsar__MessageId *id, size_t index)
{
    return index / 64 < id->n_ack_set && ((uint64_t)id->ack_set[index / 64] >> index % 64 & 1) != 0;
}

int64_t pulsar_first_offset_of(const struct consumer *k, const Pulsar__MessageId *id)
{
    Pulsar__MessageId first = *id;
    for (size_t i = 0; i < id->n_ack_set && i < IDS_MAX / 64; i++) {
        if (id->ack_set[i] != 0) {
            first.batch_index = (int32_t)i * 64 + __builtin_ctzll((uint64_t)id->ack_set[i]);
            break;
        }
    }
    return pulsar_message_offset(&k->topic, &first);
}

/* Returns 0 or an error. `budget` limits the messages of one command. */
static int acknowledge_id(struct consumer *k, const Pulsar__MessageId *id, bool is_cumulative, size_t *budget)
{
    int64_t offset, end, batch = pulsar_batch_offset(&k->topic, id);
    pulsar_find_entry(k, id, &offset, &end);
    if (batch < 0 && is_unacknowledged(id, 0))
        return 0;
    if (batch < 0 || batch == k->start.offset || (id->n_ack_set == 0 && end == offset + 1))
        return topic_consumer_acknowledge(k->source, offset, is_cumulative);
    size_t size = id->n_ack_set == 0   ? (size_t)(end - offset)
                  : id->batch_size > 0 ? (size_t)id->batch_size
                                       : 0;
    if (size == 0) /* The bits above the highest one need not belong to the batch. */
        for (size_t i = 0; i < id->n_ack_set; i++)
            if (id->ack_set[i] != 0)
                size = i * 64 + 64 - (size_t)__builtin_clzll((uint64_t)id->ack_set[i]);
    if (size > *budget)
        return ERR_TOO_LARGE;
    *budget -= size;
    int status = 0;
    for (size_t i = 0; i < size && status == 0 && !(is_cumulative && is_unacknowledged(id, i)); i++)
        if (!is_unacknowledged(id, i))
            status = topic_consumer_acknowledge(k->source, batch + (int64_t)i, is_cumulative);
    return status;
}

/* Returns NULL, or why the subscription cannot determine which message an acknowledged id names. */
static const char *check_acknowledged_id(const struct consumer *k, const Pulsar__MessageId *id)
{
    int64_t batch = pulsar_batch_offset(&k->topic, id);
    bool is_delivered = batch == k->start.offset || (k->first.is_sent && batch == k->first.offset);
    if (batch >= 0 && id->batch_index < 0 && id->n_ack_set == 0 && !is_delivered)
        return "a producer's id names only a batch; acknowledge the id with which the message has arrived";
    if ((int64_t)id->entry >= 0 && pulsar_message_offset(&k->topic, id) < 0)
        return "the id is from another topic; acknowledge the "
               "message when it arrives again";
    return NULL;
}

const char *pulsar_acknowledge_ids(struct consumer *k, const Pulsar__Ack *ack, Pulsar__Code *code)
{
    size_t budget = IDS_MAX;
    int status = ack->n_ids <= (ack->is_cumulative ? 1 : IDS_MAX) ? 0 : ERR_TOO_LARGE;
    *code = PULSAR__CODE__NOT_ALLOWED;
    if (ack->has_transaction_low || ack->has_transaction_high)
        return "transactions are not supported; acknowledge without one";
    const char *rejection = NULL;
    for (size_t i = 0; i < ack->n_ids && status == 0; i++) {
        const char *fault = k->is_durable ? check_acknowledged_id(k, ack->ids[i]) : NULL;
        if (fault != NULL)
            rejection = fault;
        else
            status = acknowledge_id(k, ack->ids[i], ack->is_cumulative, &budget);
    }
    if (status == 0)
        return rejection;
    *code = pulsar_code_of(status);
    return status == ERR_UNSUPPORTED ? "a shared subscription has no cumulative acknowledgement"
           : status == ERR_TOO_LARGE ? "the acknowledgement names too many messages"
                                     : "the consumer cannot take acknowledgements now; retry later";
}
