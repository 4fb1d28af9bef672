/* Carries a partition's question (node/partition/transactions.h) to the coordinator, on this
 * node or another one, and repeats it across elections. A repetition is safe: adding a partition twice has
 * no effect, and after the transaction's end the question's epoch is fenced. The node's own calls
 * (own_call.h) travel in the same way. */
#include "node/transaction/internal.h"

#include "node/transaction/own_call.h"
#include "proto/schema/transaction.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    COORDINATOR_WAIT_MS = 2000, /* Time for which a question waits at the coordinator. */
    VERIFICATION_LIMIT_MS = 3000,
    RETRY_DELAY_MS = 10,
};

static struct transaction_event event_of(const struct transaction_claim *claim, const uint64_t *raft_group_id,
                                         uint32_t own_call, int32_t timeout_ms)
{
    struct transaction_event event = {.kind = TRANSACTION_EVENT_VERIFY,
                                      .producer = {claim->producer_id, claim->producer_epoch}};
    if (own_call == 0) {
        event.kind = claim->adds_partition ? TRANSACTION_EVENT_ADD : TRANSACTION_EVENT_VERIFY;
        event.partitions = raft_group_id;
        event.partition_count = 1;
    } else if (own_call == OWN_CALL_INIT) {
        event.kind = TRANSACTION_EVENT_INIT;
        event.timeout_ms = timeout_ms;
    } else if (own_call != OWN_CALL_AWAIT_MARKERS) {
        event.kind = TRANSACTION_EVENT_END;
        event.commits = own_call == OWN_CALL_COMMIT;
        event.raises_epoch = true;
    }
    return event;
}

/* Submits the request to this node's coordinator of the id. Returns false if there is none. */
static bool submit(struct transaction_runtime *runtime, const struct transaction_claim *claim,
                   struct coordinator_req *req, void (*cb)(struct coordinator_req *req, int status))
{
    const struct partition_meta *meta = transaction_runtime_partition(runtime, claim->transactional_id);
    struct transaction_coordinator *c =
        meta != NULL
            ? transaction_coordinator_of(broker_partition(runtime->options.broker, meta->raft_group_id))
            : NULL;
    if (c == NULL)
        return false;
    transaction_coordinator_submit(c, claim->transactional_id, req, COORDINATOR_WAIT_MS, cb);
    return true;
}

/* ---- the partition's node ---- */

/* It outlives its question if an attempt is in flight when the question ends. */
struct verification {
    struct transaction_runtime *runtime;
    struct transaction_question *question; /* NULL once it has its result. */
    struct own_call *call;                 /* Contains the question, or is NULL. */
    struct list node;
    uint32_t own_call; /* An enum own_call_kind, or 0. */
    int32_t timeout_ms;
    uint64_t raft_group_id;
    uint64_t coordinator_group_id; /* The partition of __transaction_state, or 0 if it is unknown. */
    struct env_timer retry, limit;
    struct coordinator_req local;
    struct rpc_request remote;
    bool in_flight;
};

static void detach(struct verification *v)
{
    v->question = NULL;
    v->call = NULL;
    list_remove(&v->node);
    env_timer_stop(v->runtime->options.env, &v->retry);
    env_timer_stop(v->runtime->options.env, &v->limit);
    if (!v->in_flight || coordinator_req_try_stop(&v->local))
        free(v);
}

static void finish(struct verification *v, int status)
{
    struct transaction_question *question = v->question;
    detach(v);
    question->done(question, status);
}

static void on_retry(struct env_timer *timer);

static void on_result(struct verification *v, int status)
{
    v->in_flight = false;
    if (v->question == NULL)
        free(v);
    else if (status == 0 || status == ERR_INVALID_TRANSACTION_STATE || status == ERR_FENCED_PRODUCER ||
             status == ERR_UNKNOWN_PRODUCER || status == ERR_TOO_LARGE || status == ERR_TOO_MANY_TRANSACTIONS)
        finish(v, status);
    else
        env_timer_start(v->runtime->options.env, &v->retry, RETRY_DELAY_MS * NS_PER_MS, on_retry);
}

static void note_identity(struct verification *v, int status, int64_t producer_id, int16_t epoch)
{
    if (status == 0 && v->call != NULL) {
        v->question->claim.producer_id = producer_id;
        v->question->claim.producer_epoch = epoch;
    }
}

static void on_local_result(struct coordinator_req *req, int status)
{
    struct verification *v = container_of(req, struct verification, local);
    note_identity(v, status, req->result.producer.id, req->result.producer.epoch);
    on_result(v, status);
}

static void on_remote_result(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct verification *v = container_of(req, struct verification, remote);
    if (status == 0 && v->call != NULL) {
        Flotilla__ProducerIdentity *m =
            flotilla__producer_identity__unpack(NULL, response->header_size, response->header);
        status = m != NULL ? 0 : ERR_PROTOCOL;
        if (m != NULL) {
            note_identity(v, status, m->id, (int16_t)m->epoch);
            flotilla__producer_identity__free_unpacked(m, NULL);
        }
    }
    on_result(v, status);
}

static bool send_question(struct verification *v, uint32_t node_id)
{
    const struct transaction_claim *claim = &v->question->claim;
    Flotilla__VerifyRequest request = FLOTILLA__VERIFY_REQUEST__INIT;
    request.transactional_id = (char *)(uintptr_t)claim->transactional_id;
    request.producer_id = claim->producer_id;
    request.producer_epoch = claim->producer_epoch;
    request.raft_group_id = v->raft_group_id;
    request.adds_partition = claim->adds_partition;
    request.own_call = v->own_call;
    request.timeout_ms = v->timeout_ms;
    return rpc_request_send(v->runtime->options.rpc, &v->remote, node_id, RPC_REQUEST_VERIFY_TRANSACTION,
                            &(struct rpc_body){.header = &request.base}, VERIFICATION_LIMIT_MS,
                            on_remote_result) == 0;
}

static void attempt(struct verification *v)
{
    struct transaction_runtime *runtime = v->runtime;
    const struct transaction_claim *claim = &v->question->claim;
    if (v->call != NULL)
        (void)transaction_runtime_require_topic(runtime);
    const struct partition_meta *meta = transaction_runtime_partition(runtime, claim->transactional_id);
    v->local.event = event_of(claim, &v->raft_group_id, v->own_call, v->timeout_ms);
    v->coordinator_group_id = meta != NULL ? meta->raft_group_id : 0;
    uint32_t leader = meta != NULL ? cluster_leader(runtime->cluster, meta->raft_group_id, NULL) : 0;
    if (leader == cluster_self(runtime->cluster))
        v->in_flight = submit(runtime, claim, &v->local, on_local_result);
    else
        v->in_flight = leader != 0 && send_question(v, leader);
    if (v->call != NULL)
        v->call->attempts += v->in_flight;
    if (!v->in_flight)
        on_result(v, ERR_LEADER_NOT_AVAILABLE);
}

static void on_retry(struct env_timer *timer)
{
    attempt(container_of(timer, struct verification, retry));
}

static void on_limit(struct env_timer *timer)
{
    struct verification *v = container_of(timer, struct verification, limit);
    finish(v, transactional_id_is_valid(v->question->claim.transactional_id) ? ERR_TRANSACTION_UNVERIFIED
                                                                             : ERR_UNKNOWN_PRODUCER);
}

static void start(struct transaction_runtime *runtime, struct transaction_question *question,
                  struct own_call *call)
{
    struct verification *v = memory_zalloc(sizeof(*v));
    bool is_valid = transactional_id_is_valid(question->claim.transactional_id);
    if (call != NULL) {
        *v = (struct verification){.call = call, .own_call = call->kind, .timeout_ms = call->timeout_ms};
        call->private_ = v;
    }
    v->runtime = runtime;
    v->question = question;
    v->raft_group_id = question->raft_group_id;
    list_push(&v->runtime->verifications, &v->node);
    env_timer_start(v->runtime->options.env, &v->limit, is_valid ? VERIFICATION_LIMIT_MS * NS_PER_MS : 0,
                    on_limit);
    if (is_valid)
        attempt(v);
}

static void verify(void *runtime, struct transaction_question *question)
{
    start(runtime, question, NULL);
}

void own_call_start(struct transaction_runtime *runtime, struct own_call *call)
{
    start(runtime, &call->question, call);
}

void own_call_stop(struct own_call *call)
{
    detach(call->private_);
}

bool transaction_runtime_is_stopped(const struct transaction_runtime *runtime)
{
    return runtime->cluster == NULL;
}

void verifier_leader_changed(struct transaction_runtime *runtime, uint64_t raft_group_id)
{
    LIST_FOR_EACH (node, &runtime->verifications) {
        struct verification *v = LIST_ITEM(node, struct verification, node);
        if (v->coordinator_group_id == raft_group_id && env_timer_running(&v->retry))
            env_timer_start(runtime->options.env, &v->retry, 0, on_retry);
    }
}

/* ---- the coordinator's node ---- */

struct received_question {
    struct coordinator_req req;
    struct rpc_call *call;
    uint64_t raft_group_id;
};

static void respond(struct coordinator_req *req, int status)
{
    struct received_question *q = container_of(req, struct received_question, req);
    Flotilla__ProducerIdentity next = FLOTILLA__PRODUCER_IDENTITY__INIT;
    next.id = req->result.producer.id;
    next.epoch = req->result.producer.epoch;
    rpc_respond(q->call, status, status == 0 ? &(struct rpc_body){.header = &next.base} : NULL);
    free(q);
}

static void serve(struct transaction_runtime *runtime, struct rpc_call *call,
                  const Flotilla__VerifyRequest *m)
{
    const struct transaction_claim claim = {.transactional_id = m->transactional_id,
                                            .producer_id = m->producer_id,
                                            .producer_epoch = (int16_t)m->producer_epoch,
                                            .adds_partition = m->adds_partition};
    struct received_question *q = memory_zalloc(sizeof(*q));
    q->call = call;
    q->raft_group_id = m->raft_group_id;
    q->req.event = event_of(&claim, &q->raft_group_id, m->own_call, m->timeout_ms);
    if (!submit(runtime, &claim, &q->req, respond))
        respond(&q->req, ERR_NOT_LEADER);
}

static bool request_is_valid(const Flotilla__VerifyRequest *m)
{
    if (!transactional_id_is_valid(m->transactional_id) || m->producer_epoch != (int16_t)m->producer_epoch)
        return false;
    if (m->own_call == 0)
        return m->raft_group_id != METADATA_GROUP_ID;
    return m->own_call <= OWN_CALL_AWAIT_MARKERS && m->timeout_ms > 0 &&
           transactional_id_is_own(m->transactional_id);
}

static void on_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    Flotilla__VerifyRequest *m =
        flotilla__verify_request__unpack(NULL, request->header_size, request->header);
    if (m != NULL && request_is_valid(m))
        serve(data, call, m);
    else
        rpc_respond(call, ERR_PROTOCOL, NULL);
    if (m != NULL)
        flotilla__verify_request__free_unpacked(m, NULL);
}

/* ---- start, stop ---- */

void verifier_start(struct transaction_runtime *runtime)
{
    broker_set_verifier(runtime->options.broker, verify, runtime);
    rpc_set_request_handler(runtime->options.rpc, RPC_REQUEST_VERIFY_TRANSACTION, on_request, runtime);
}

void verifier_stop(struct transaction_runtime *runtime)
{
    broker_set_verifier(runtime->options.broker, NULL, NULL);
    rpc_set_request_handler(runtime->options.rpc, RPC_REQUEST_VERIFY_TRANSACTION, NULL, NULL);
    while (!list_empty(&runtime->verifications))
        finish(LIST_ITEM(list_first(&runtime->verifications), struct verification, node),
               ERR_TRANSACTION_UNVERIFIED);
}
