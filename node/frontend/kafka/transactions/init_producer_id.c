/* Handles InitProducerId for idempotent and transactional producers. */
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"
#include "node/service/data/produce.h"

static void respond(struct request *r, int16_t error, int64_t producer_id, int16_t epoch)
{
    struct kafka_init_producer_id_response response = kafka_init_producer_id_response_default;
    response.error_code = error;
    response.producer_id = producer_id;
    response.producer_epoch = epoch;
    kafka_respond(r, &response);
}

static void on_allocated(struct producer_id_call *call, int status)
{
    if (status == 0)
        respond(call->data, KAFKA_ERR_NONE, call->producer_id, 0);
    else /* All clients retry after this error. */
        respond(call->data, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS, -1, -1);
}

/* Always allocates a new producer id. A producer requests a new epoch for its existing id when it has lost
 * track of its sequence numbers. A new id serves that purpose too: batches with the old id count as another
 * producer's. */
static void init_idempotent(struct request *r)
{
    struct producer_id_call *call = request_state(r, sizeof(*call));
    call->data = r;
    int denial = service_new_producer_id(request_session(r), call, on_allocated);
    if (denial != 0)
        respond(r, kafka_error_from(denial), -1, -1);
}

static void on_initialized(struct transaction_req *req, int status)
{
    if (status == 0)
        respond(req->data, KAFKA_ERR_NONE, req->producer_id, req->producer_epoch);
    else if (status == ERR_TOO_MANY_TRANSACTIONS) /* Ids take days to expire, so a retry cannot help. */
        respond(req->data, KAFKA_ERR_POLICY_VIOLATION, -1, -1);
    else
        respond(req->data, kafka_transaction_error(req->data, status), -1, -1);
}

static void init_transactional(struct request *r, const struct kafka_init_producer_id_request *m)
{
    if ((m->producer_id == -1) != (m->producer_epoch == -1)) {
        respond(r, KAFKA_ERR_INVALID_REQUEST, -1, -1);
        return;
    }
    struct transaction_req *req =
        kafka_transaction_call(r, sizeof(*req), m->transactional_id, m->producer_id, m->producer_epoch);
    transaction_init(request_session(r), req, m->transaction_timeout_ms, on_initialized);
}

void kafka_init_producer_id(struct request *r)
{
    const struct kafka_init_producer_id_request *m = r->message;
    if (kafka_string_is_null(m->transactional_id))
        init_idempotent(r);
    else
        init_transactional(r, m);
}
