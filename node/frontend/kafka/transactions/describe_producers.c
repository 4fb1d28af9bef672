/* Handles DescribeProducers, which lists the producers of partitions and their open transactions. */
#include "node/frontend/kafka/data/partitions.h"
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"

static void count_producer(void *data, const struct producer_view *producer)
{
    (void)producer;
    ++*(size_t *)data;
}

static void add_producer(void *data, const struct producer_view *producer)
{
    struct kafka_describe_producers_response_partition *p = data;
    p->active_producers.items[p->active_producers.count++] =
        (struct kafka_describe_producers_response_producer){
            .producer_id = producer->producer_id,
            .producer_epoch = producer->epoch,
            .last_sequence = producer->last_sequence,
            .last_timestamp = producer->last_timestamp_ms,
            .coordinator_epoch = producer->coordinator_epoch,
            .current_txn_start_offset = producer->first_offset,
        };
}

/* These two functions return false if the arena is full. */
static bool describe_partition(struct request *r, struct kafka_string topic, int32_t index,
                               struct kafka_describe_producers_response_partition *p)
{
    const struct route elsewhere = {.kind = ROUTE_UNKNOWN};
    struct partition_id id = kafka_partition_id(r, ACL_READ, topic, index);
    size_t count = 0;
    int status = transaction_each_replica_producer(request_session(r), &id, count_producer, &count);
    p->partition_index = index;
    p->error_code = kafka_partition_error(status, &elsewhere, LEADER_EPOCH_ANY);
    if (count == 0)
        return true;
    p->active_producers.items = KAFKA_NEW(&r->arena, describe_producers_response_producer, count);
    if (p->active_producers.items == NULL)
        return false;
    (void)transaction_each_replica_producer(request_session(r), &id, add_producer, p);
    return true;
}

static bool describe_topic(struct request *r, const struct kafka_write_txn_markers_request_topic *requested,
                           struct kafka_describe_producers_response_topic *t)
{
    t->name = requested->name;
    t->partitions.count = requested->partition_indexes.count;
    t->partitions.items =
        KAFKA_NEW(&r->arena, describe_producers_response_partition, (size_t)t->partitions.count);
    bool fits = t->partitions.items != NULL;
    for (int32_t i = 0; i < t->partitions.count && fits; i++)
        fits = describe_partition(r, t->name, requested->partition_indexes.items[i], &t->partitions.items[i]);
    return fits;
}

void kafka_describe_producers(struct request *r)
{
    const struct kafka_describe_producers_request *m = r->message;
    struct kafka_describe_producers_response response = kafka_describe_producers_response_default;
    response.topics.count = m->topics.count;
    response.topics.items = KAFKA_NEW(&r->arena, describe_producers_response_topic, (size_t)m->topics.count);
    bool fits = response.topics.items != NULL;
    for (int32_t i = 0; i < m->topics.count && fits; i++)
        fits = describe_topic(r, &m->topics.items[i], &response.topics.items[i]);
    if (fits)
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}
