/* Handles TRANSACTION_INIT and TRANSACTION_END. */
#include "node/frontend/native/dispatch.h"
#include "node/service/transactions/transactions.h"
#include "proto/error.h"
#include "proto/schema/client_transactions.pb-c.h"

typedef Flotilla__Transactions__Producer Producer;

/* ---- calls ---- */

static void cancel_call(struct request *r)
{
    struct transaction_req *req = r->state;
    async_cancel(&req->async);
}

/* Creates the service request in the request's state. `producer` may be NULL. Returns NULL if the request has
 * been rejected. */
static struct transaction_req *call_create(struct request *r, const char *id, const Producer *producer)
{
    if (producer != NULL && (producer->id < 0 || producer->epoch < 0 || producer->epoch > INT16_MAX)) {
        request_fail(r, ERR_INVALID_ARGUMENT, "a producer needs an id >= 0 and an epoch from 0 to 32767");
        return NULL;
    }
    struct transaction_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->transactional_id = id;
    req->producer_id = producer != NULL ? producer->id : -1;
    req->producer_epoch = (int16_t)(producer != NULL ? producer->epoch : -1);
    r->cancel = cancel_call;
    return req;
}

static bool check_producer(struct request *r, const Producer *producer)
{
    if (producer == NULL)
        request_fail(r, ERR_INVALID_ARGUMENT, "the request names no producer");
    return producer != NULL;
}

static void respond_status(struct transaction_req *req, int error)
{
    request_fail_routed(req->data, error, req->error->message, &req->route);
}

static Producer producer_of(int64_t id, int16_t epoch)
{
    Producer producer = FLOTILLA__TRANSACTIONS__PRODUCER__INIT;
    producer.id = id;
    producer.epoch = epoch;
    return producer;
}

/* ---- init and end ---- */

static void respond_producer(struct transaction_req *req, int error)
{
    if (error != 0) {
        respond_status(req, error);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Producer producer = producer_of(req->producer_id, req->producer_epoch);
    Flotilla__Transactions__ProducerResponse response = FLOTILLA__TRANSACTIONS__PRODUCER_RESPONSE__INIT;
    response.status = &status;
    response.producer = &producer;
    request_respond(req->data, &response.base);
}

void native_transaction_init(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__InitRequest *m = (const Flotilla__Transactions__InitRequest *)message;
    int32_t timeout_ms =
        m->transaction_timeout_ms < INT32_MAX ? (int32_t)m->transaction_timeout_ms : INT32_MAX;
    struct transaction_req *req = call_create(r, m->transactional_id, m->producer);
    if (req != NULL)
        transaction_init(request_session(r), req, timeout_ms, respond_producer);
}

void native_transaction_end(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Transactions__EndRequest *m = (const Flotilla__Transactions__EndRequest *)message;
    if (!check_producer(r, m->producer))
        return;
    struct transaction_req *req = call_create(r, m->transactional_id, m->producer);
    if (req != NULL)
        transaction_end(request_session(r), req, m->commit, TRANSACTION_V2, respond_producer);
}
