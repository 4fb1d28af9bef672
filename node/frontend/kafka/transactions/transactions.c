/* Call tracking and error translation for Kafka's transaction requests. */
#include "node/frontend/kafka/transactions/transactions.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"

static void cancel_call(struct request *r)
{
    struct transaction_req *req = r->state;
    async_cancel(&req->async);
}

void *kafka_transaction_call(struct request *r, size_t size, struct kafka_string transactional_id,
                             int64_t producer_id, int16_t producer_epoch)
{
    struct transaction_req *req = request_state(r, size);
    req->data = r;
    req->transactional_id = kafka_request_text(r, transactional_id);
    req->producer_id = producer_id;
    req->producer_epoch = producer_epoch;
    r->cancel = cancel_call;
    return req;
}

/* Returns true if the client knows PRODUCER_FENCED (KIP-588). Older ones treat INVALID_PRODUCER_EPOCH so. */
static bool knows_producer_fenced(const struct request *r)
{
    return r->version >= (kafka_request_key(r) == KAFKA_API_INIT_PRODUCER_ID ? 4 : 2);
}

int16_t kafka_transaction_error(const struct request *r, int status)
{
    switch (status) {
    case ERR_FENCED_PRODUCER:
        return knows_producer_fenced(r) ? KAFKA_ERR_PRODUCER_FENCED : KAFKA_ERR_INVALID_PRODUCER_EPOCH;
    case ERR_TOO_LARGE:
        return KAFKA_ERR_POLICY_VIOLATION;
    default:
        return kafka_coordinator_error(status);
    }
}
