/* Handles PRODUCE and INIT_PRODUCER. */
#include "node/frontend/native/dispatch.h"
#include "node/service/data/produce.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

struct native_produce {
    struct produce_call call;
    struct env_timer timeout;
};

static void respond_produced(struct request *r, const struct produce_call *call)
{
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ProduceResponse response = FLOTILLA__PRODUCE_RESPONSE__INIT;
    response.status = &status;
    response.base_offset = call->base_offset;
    response.durability = call->durability;
    response.log_append_time_ms = call->log_append_time_ms;
    response.log_start_offset = call->log_start_offset;
    histogram_record(&native_frontend(r->server)->produce_ns, env_clock_ns(r->server->env) - r->started_ns);
    request_respond(r, &response.base);
}

static void respond_violated(struct request *r, const struct produce_call *call)
{
    Flotilla__Status status = status_make(ERR_CONTRACT_VIOLATED, call->error->message);
    Flotilla__ProduceResponse response = FLOTILLA__PRODUCE_RESPONSE__INIT;
    Flotilla__RecordError errors[RECORD_ERRORS_MAX], *pointers[RECORD_ERRORS_MAX];
    for (size_t i = 0; i < call->record_error_count; i++) {
        flotilla__record_error__init(&errors[i]);
        errors[i].index = call->record_errors[i].index;
        errors[i].message = call->record_errors[i].message;
        pointers[i] = &errors[i];
    }
    response.status = &status;
    response.record_errors = pointers;
    response.n_record_errors = call->record_error_count;
    request_respond(r, &response.base);
}

static void on_produced(struct produce_call *call, int status)
{
    struct request *r = call->data;
    struct native_produce *produce = r->state;
    env_timer_stop(r->server->env, &produce->timeout);
    if (r->responded) {
        request_finish(r);
    } else if (status == 0) {
        respond_produced(r, call);
    } else if (status == ERR_CONTRACT_VIOLATED) {
        respond_violated(r, call);
    } else {
        LOG(r->server->logger, LOG_DEBUG, "produce failed", "error=%s acks=%d", error_name(status),
            call->acks);
        /* The native protocol reports a write to an internal topic as an invalid argument. */
        request_fail_routed(r, status == ERR_INVALID_TOPIC ? ERR_INVALID_ARGUMENT : status,
                            call->error->message, &call->partition.route);
    }
}

/* Handles the client's timeout. A batch that was still queued fails with a definite error. If the partition
 * already has the batch, the outcome is unknown. */
static void on_timeout(struct env_timer *timer)
{
    struct native_produce *produce = container_of(timer, struct native_produce, timeout);
    bool was_waiting = partition_call_is_waiting(&produce->call.partition);
    async_cancel(&produce->call.async);
    if (!was_waiting)
        request_fail_early(produce->call.data, ERR_TIMED_OUT,
                           "no quorum stored the batch in time; it may still be committed");
}

static void cancel(struct request *r)
{
    struct native_produce *produce = r->state;
    async_cancel(&produce->call.async);
}

static void start(struct request *r)
{
    const Flotilla__ProduceRequest *m = r->message;
    struct native_produce *produce = request_state(r, sizeof(*produce));
    struct produce_call *call = &produce->call;
    partition_call_init(&call->partition, partition_id_of(m->topic_id.data, m->partition));
    call->data = r;
    call->batch = r->payload;
    call->acks = m->acks;
    call->transactional_id = m->transactional_id[0] != '\0' ? m->transactional_id : NULL;
    call->adds_partition = true;
    call->is_copy = m->is_copy;
    call->quota_bytes = r->payload.size;
    r->cancel = cancel;
    if (m->timeout_ms > 0 && m->acks != ACKS_NONE)
        env_timer_start(r->server->env, &produce->timeout, m->timeout_ms * NS_PER_MS, on_timeout);
    uint32_t throttle_ms = service_produce(request_session(r), call, on_produced);
    quota_gate_block(&native_connection_of(r->connection)->produce_gate, throttle_ms);
}

void native_produce(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ProduceRequest *m = (const Flotilla__ProduceRequest *)message;
    if (m->acks < ACKS_ALL || m->acks > ACKS_LEADER) {
        request_fail(r, ERR_INVALID_ARGUMENT,
                     "acks must be -1 (a quorum's disks), 1 (the leader's disk) or 0");
        return;
    }
    r->silent = m->acks == ACKS_NONE;
    if (request_check_topic_id(r, &m->topic_id))
        quota_gate_enter(&native_connection_of(r->connection)->produce_gate, r, start);
}

static void on_producer_id(struct producer_id_call *call, int status)
{
    if (status != 0) {
        request_fail(call->data, status, call->error->message);
        return;
    }
    Flotilla__Status ok = status_make(0, NULL);
    Flotilla__InitProducerResponse response = FLOTILLA__INIT_PRODUCER_RESPONSE__INIT;
    response.status = &ok;
    response.producer_id = call->producer_id;
    response.producer_epoch = 0;
    request_respond(call->data, &response.base);
}

void native_init_producer(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    struct producer_id_call *call = request_state(r, sizeof(*call));
    call->data = r;
    int denial = service_new_producer_id(request_session(r), call, on_producer_id);
    if (denial != 0)
        request_fail(r, denial, "an idempotent producer needs the right to write to at least one topic");
}
