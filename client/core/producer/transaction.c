/* Implements the transactions of a producer, with version 2 of the protocol (KIP-890).
 *
 *            begin           commit             stored              decided
 *     IDLE --------> OPEN ----------> FLUSHING --------> COMMITTING --------> IDLE
 *                     |                  |                   |
 *                     +------------------+---> FAILED <------+ rejected
 *                     |                  |       |
 *                     +------- abort ----+-------+---> ABORTING ------------> IDLE
 *
 * Each end of a transaction gives the producer a new epoch, so an abort need not wait for the requests in
 * flight: the cluster rejects them if they arrive later.
 *
 * A coordinator rejects an epoch both after a timeout and after another producer has taken the id. The
 * producer tells the two apart by asking for the successor of its epoch (KIP-360), which only the second case
 * denies. It then enters the final state FENCED.
 *
 * Requests are sent only during a step (struct core_transaction_step) and end with it. A step that times out
 * leaves the state unchanged, so its repetition continues the work. */
#include "client/core/producer/transaction.h"
#include "client/core/consumer/staged.h"
#include "proto/schema/client_transactions.pb-c.h"
#include "proto/util/memory.h"

enum transaction_phase { IDLE, OPEN, FLUSHING, COMMITTING, FAILED, ABORTING, FENCED };

/* A call in flight. It may outlive the producer. */
struct transaction_call {
    struct core_transaction *transaction; /* NULL after the producer is destroyed. */
    uint16_t type;
    struct bytes header;
};

struct core_transaction {
    struct core_work work;
    struct core_timer timer; /* Fires at the step's deadline. */
    struct core_producer *producer;
    struct core_consumer *consumer; /* The source of the input, or NULL. */
    enum transaction_phase phase;
    bool needs_epoch;     /* The producer has no epoch, or the coordinator has rejected it. */
    bool epoch_is_used;   /* The cluster may have received a batch or offsets with the current epoch. */
    struct bytes offsets; /* The packed COMMIT_OFFSETS request, until it has succeeded. */
    struct error failure; /* The cause of FAILED or FENCED. */
    int permanent_error;  /* See flotilla_transaction_permanent_error. */

    struct core_transaction_step step; /* Its `cb` is NULL between steps. */
    uint64_t deadline_ns;
    struct transaction_call *call;
};

static struct core *core_of(const struct core_transaction *t)
{
    return t->producer->core;
}

static const char *id_of(const struct core_transaction *t)
{
    return t->producer->settings.transactional_id;
}

/* ---- transitions ---- */

static void step_finish(struct core_transaction *t, int status, const char *why)
{
    struct core_transaction_step step = t->step;
    struct error error;

    if (status != 0)
        (void)error_set(&error, status, "transaction %s: %s", id_of(t), why);
    t->step.cb = NULL;
    core_timer_clear(&core_of(t)->timers, &t->timer);
    step.cb(step.data, status, status != 0 ? error.message : "");
}

/* Changes the phase. The accumulator accepts records only while the transaction is open. */
static void enter(struct core_transaction *t, enum transaction_phase phase)
{
    struct accumulator *a = t->producer->accumulator;

    t->phase = phase;
    if (phase == OPEN)
        accumulator_resume(a);
    else if (phase == FAILED)
        accumulator_fail(a, ERR_TRANSACTION_FAILED, t->failure.message);
    else if (phase == FENCED)
        accumulator_fail(a, ERR_FENCED_PRODUCER, t->failure.message);
    else
        accumulator_fail(a, ERR_INVALID_TRANSACTION_STATE,
                         "no transaction is open: call flotilla_transaction_begin first");
    core_work_queue(core_of(t), &t->work);
}

static void transaction_fail(struct core_transaction *t, const char *why)
{
    (void)error_set(&t->failure, ERR_TRANSACTION_FAILED, "%s", why);
    core_log(core_of(t), FLOTILLA_LOG_WARNING, "msg=\"transaction failed\" transactional_id=%s reason=\"%s\"",
             id_of(t), why);
    enter(t, FAILED);
}

/* Fails the transaction because the cluster has rejected its records or offsets with `status`. A wrong state
 * is not the request's fault: it follows a timeout or an operator's abort. */
static void transaction_reject(struct core_transaction *t, int status, const char *why)
{
    if (error_class_of(status) == ERROR_BAD_ARGUMENT && !core_transaction_rejects_epoch(status))
        t->permanent_error = status;
    transaction_fail(t, why);
}

static void transaction_complete(struct core_transaction *t)
{
    if (t->consumer != NULL && t->phase == COMMITTING)
        core_consumer_settle(t->consumer);
    else if (t->consumer != NULL)
        core_consumer_rewind(t->consumer);
    t->consumer = NULL;
    bytes_close(&t->offsets);
    bytes_init(&t->offsets);
    enter(t, IDLE);
    step_finish(t, 0, "");
}

/* ---- responses ---- */

/* Adopts the identity in a response. Returns false if the response is malformed. */
static bool adopt_epoch(struct core_transaction *t, const uint8_t *header, size_t size)
{
    const Flotilla__Transactions__ProducerResponse *m =
        flotilla__transactions__producer_response__unpack(arena_allocator(&core_of(t)->arena), size, header);

    if (m == NULL || m->producer == NULL || m->producer->id < 0 || m->producer->epoch < 0 ||
        m->producer->epoch > INT16_MAX)
        return false;
    t->producer->producer_id = m->producer->id;
    t->producer->producer_epoch = (int16_t)m->producer->epoch;
    t->producer->id_known = true;
    t->needs_epoch = t->epoch_is_used = false;
    return true;
}

bool core_transaction_rejects_epoch(int status)
{
    return status == ERR_FENCED_PRODUCER || status == ERR_UNKNOWN_PRODUCER ||
           status == ERR_INVALID_TRANSACTION_STATE;
}

static void on_init_failed(struct core_transaction *t, int status, const char *message)
{
    if (!core_transaction_rejects_epoch(status)) {
        step_finish(t, status, message);
        return;
    }
    (void)error_set(&t->failure, ERR_FENCED_PRODUCER, "another producer has taken the transactional id: %s",
                    message);
    enter(t, FENCED);
}

static void on_end_failed(struct core_transaction *t, int status, const char *message)
{
    if (!core_transaction_rejects_epoch(status)) {
        step_finish(t, status, message);
        return;
    }
    t->needs_epoch = true;
    if (t->phase == COMMITTING)
        transaction_fail(t, "the coordinator has aborted it, after transaction.timeout.ms or on request");
}

static void on_offsets(struct core_transaction *t, int status, const char *message)
{
    struct error error;

    t->offsets.size = 0;
    if (status == 0 || t->phase != FLUSHING)
        return;
    (void)error_set(&error, status, "cannot add the consumer's offsets: %s", message);
    transaction_reject(t, status, error.message);
}

static void on_response(void *data, int status, const char *message, const uint8_t *header, size_t size,
                        bool maybe_applied)
{
    struct transaction_call *call = data;
    struct core_transaction *t = call->transaction;
    uint16_t type = call->type;

    (void)maybe_applied;
    bytes_close(&call->header);
    free(call);
    if (t == NULL)
        return;
    t->call = NULL;
    core_work_queue(core_of(t), &t->work);
    if (status != 0 && status != ERR_CANCELED && core_response_is_retriable(status))
        step_finish(t, ERR_TIMED_OUT, message);
    else if (type == FRAME_COMMIT_OFFSETS)
        on_offsets(t, status, message);
    else if (status != 0)
        (type == FRAME_TRANSACTION_INIT ? on_init_failed : on_end_failed)(t, status, message);
    else if (!adopt_epoch(t, header, size))
        step_finish(t, ERR_PROTOCOL, "the coordinator's response is malformed");
}

/* ---- requests ---- */

static void pack_header(void *data, const uint8_t *topic_id, struct bytes *out)
{
    const struct transaction_call *call = data;

    (void)topic_id;
    bytes_append(out, call->header.data, call->header.size);
}

static struct bytes *call_create(struct core_transaction *t, uint16_t type)
{
    t->call = memory_zalloc(sizeof(*t->call));
    t->call->transaction = t;
    t->call->type = type;
    bytes_init(&t->call->header);
    return &t->call->header;
}

static void call_start(struct core_transaction *t, enum core_target target, const char *key)
{
    uint64_t now = core_of(t)->now;
    struct core_call_options options = {
        .target = target,
        .group = target == CORE_COORDINATOR ? key : NULL,
        .transactional_id = target == CORE_COORDINATOR ? NULL : key,
        .type = t->call->type,
        .timeout_ns = t->deadline_ns > now ? t->deadline_ns - now : 0,
        .pack = pack_header,
        .cb = on_response,
        .data = t->call,
    };

    core_call_start(core_of(t), &options);
}

static void call_coordinator(struct core_transaction *t, uint16_t type, const ProtobufCMessage *m)
{
    protobuf_c_message_pack(m, bytes_extend(call_create(t, type), protobuf_c_message_get_packed_size(m)));
    call_start(t, CORE_TRANSACTION_COORDINATOR, id_of(t));
}

static Flotilla__Transactions__Producer identity_of(const struct core_transaction *t)
{
    Flotilla__Transactions__Producer producer = FLOTILLA__TRANSACTIONS__PRODUCER__INIT;

    producer.id = t->producer->producer_id;
    producer.epoch = t->producer->producer_epoch;
    return producer;
}

static void send_init(struct core_transaction *t)
{
    Flotilla__Transactions__InitRequest m = FLOTILLA__TRANSACTIONS__INIT_REQUEST__INIT;
    Flotilla__Transactions__Producer producer = identity_of(t);

    m.transactional_id = t->producer->settings.transactional_id;
    m.transaction_timeout_ms = (uint32_t)t->producer->settings.transaction_timeout_ms;
    m.producer = t->producer->id_known ? &producer : NULL;
    call_coordinator(t, FRAME_TRANSACTION_INIT, &m.base);
}

static void send_end(struct core_transaction *t)
{
    Flotilla__Transactions__EndRequest m = FLOTILLA__TRANSACTIONS__END_REQUEST__INIT;
    Flotilla__Transactions__Producer producer = identity_of(t);

    m.transactional_id = t->producer->settings.transactional_id;
    m.producer = &producer;
    m.commit = t->phase == COMMITTING;
    call_coordinator(t, FRAME_TRANSACTION_END, &m.base);
}

static void send_offsets(struct core_transaction *t)
{
    t->epoch_is_used = true;
    bytes_append(call_create(t, FRAME_COMMIT_OFFSETS), t->offsets.data, t->offsets.size);
    call_start(t, CORE_COORDINATOR, core_consumer_group(t->consumer));
}

/* ---- state machine ---- */

/* The offsets travel while the records are being delivered. */
static void flush(struct core_transaction *t)
{
    if (t->consumer != NULL && core_consumer_has_loss(t->consumer))
        transaction_fail(t, "the consumer has lost or repositioned a partition that it has read from");
    else if (t->offsets.size > 0)
        send_offsets(t);
    else if (accumulator_is_complete(t->producer->accumulator))
        enter(t, COMMITTING);
    else if (core_of(t)->now >= t->deadline_ns)
        step_finish(t, ERR_TIMED_OUT, "some records are not acknowledged yet");
    else
        core_timer_set(&core_of(t)->timers, &t->timer, t->deadline_ns);
}

/* Detaches a consumer that is being destroyed from its transaction, which fails. */
static void on_consumer_destroyed(struct core *core, const struct core_consumer *consumer)
{
    for (struct core_producer *p = TAILQ_FIRST(&core->producers); p != NULL; p = TAILQ_NEXT(p, link)) {
        struct core_transaction *t = p->transaction;
        if (t == NULL || t->consumer != consumer)
            continue;
        t->consumer = NULL;
        if (t->phase == OPEN || t->phase == FLUSHING)
            transaction_fail(t, "the consumer was destroyed");
    }
}

static void step_continue(struct core_transaction *t)
{
    switch (t->phase) {
    case IDLE:
        t->consumer = t->step.consumer;
        if (t->consumer != NULL)
            core_consumer_watch_destruction(t->consumer, on_consumer_destroyed);
        t->permanent_error = 0;
        enter(t, OPEN);
        step_finish(t, 0, "");
        break;
    case FLUSHING:
        flush(t);
        break;
    case COMMITTING:
    case ABORTING:
        (t->epoch_is_used ? send_end : transaction_complete)(t);
        break;
    case FAILED:
        step_finish(t, ERR_TRANSACTION_FAILED, t->failure.message);
        break;
    case FENCED:
        step_finish(t, ERR_FENCED_PRODUCER, t->failure.message);
        break;
    case OPEN: /* A commit or abort has left this phase. */
        break;
    }
}

static void transaction_run(struct core *core, struct core_work *work)
{
    struct core_transaction *t = container_of(work, struct core_transaction, work);

    (void)core;
    if (t->phase == FAILED || t->phase == ABORTING)
        core_producer_fail_batches(t->producer, ERR_TRANSACTION_FAILED, "the transaction will not commit");
    if (t->step.cb == NULL || t->call != NULL)
        return;
    if (t->needs_epoch && t->phase != FENCED)
        send_init(t);
    else
        step_continue(t);
}

static void transaction_on_timer(struct core *core, struct core_timer *timer)
{
    core_work_queue(core, &container_of(timer, struct core_transaction, timer)->work);
}

/* ---- steps ---- */

/* Returns true if the consumer belongs to a transaction that is beginning or has not ended. */
static bool is_in_transaction(const struct core *core, const struct core_consumer *consumer)
{
    for (struct core_producer *p = TAILQ_FIRST(&core->producers); p != NULL; p = TAILQ_NEXT(p, link)) {
        const struct core_transaction *t = p->transaction;
        if (t != NULL && (t->consumer == consumer || (t->step.cb != NULL && t->step.consumer == consumer)))
            return true;
    }
    return false;
}

/* Returns NULL if the step is possible now, and otherwise the reason. */
static const char *step_check(const struct core_transaction *t, const struct core_transaction_step *step)
{
    if (t->step.cb != NULL)
        return "another call for this transaction is in progress";
    if (t->phase == FENCED)
        return NULL;
    if (step->kind == CORE_BEGIN && t->phase != IDLE)
        return "the previous transaction has not ended: commit or abort it";
    if (step->kind == CORE_BEGIN)
        return step->consumer != NULL && is_in_transaction(core_of(t), step->consumer)
                   ? "the consumer is in another producer's transaction: end it or destroy that producer"
                   : NULL;
    if (t->phase == IDLE)
        return "no transaction is open";
    if (step->kind == CORE_COMMIT && t->phase == ABORTING)
        return "the transaction is being aborted: repeat the abort";
    if (step->kind == CORE_ABORT && t->phase == COMMITTING)
        return "the transaction may have committed: repeat the commit";
    if (t->consumer != NULL && core_consumer_has_batches_out(t->consumer))
        return "release the consumer's batches first";
    return NULL;
}

static void commit_start(struct core_transaction *t)
{
    Flotilla__CommitOffsetsRequest m = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;

    m.transactional_id = t->producer->settings.transactional_id;
    m.producer_id = t->producer->producer_id;
    m.producer_epoch = t->producer->producer_epoch;
    if (t->consumer != NULL && !core_consumer_stage(t->consumer, &m, &t->offsets)) {
        transaction_fail(t, "a batch has unread records, but a later batch of its partition was processed");
        return;
    }
    enter(t, FLUSHING);
    core_producer_wake_partitions(t->producer);
}

void core_transaction_step(struct core_producer *producer, const struct core_transaction_step *step)
{
    struct core_transaction *t = producer->transaction;
    const char *problem = step_check(t, step);

    if (problem != NULL) {
        step->cb(step->data, ERR_INVALID_TRANSACTION_STATE, problem);
        return;
    }
    t->step = *step;
    t->deadline_ns = producer->core->now + step->timeout_ns;
    if (step->kind == CORE_COMMIT && t->phase == OPEN)
        commit_start(t);
    else if (step->kind == CORE_ABORT && t->phase != FENCED)
        enter(t, ABORTING);
    core_work_queue(producer->core, &t->work);
    core_run(producer->core);
}

int core_transaction_permanent_error(const struct core_producer *producer)
{
    return producer->transaction->permanent_error;
}

/* ---- events ---- */

bool core_transaction_is_flushing(const struct core_transaction *t)
{
    return t != NULL && t->phase == FLUSHING;
}

void core_transaction_on_batch(struct core_transaction *t, int status, const char *message)
{
    t->epoch_is_used = true;
    if (status != 0 && (t->phase == OPEN || t->phase == FLUSHING))
        transaction_reject(t, status, message);
    else if (t->phase == FLUSHING)
        core_work_queue(core_of(t), &t->work);
}

/* ---- lifecycle ---- */

void core_transaction_create(struct core_producer *producer)
{
    struct core_transaction *t = producer->transaction = memory_zalloc(sizeof(*t));

    t->work.run = transaction_run;
    t->timer.cb = transaction_on_timer;
    t->producer = producer;
    t->needs_epoch = true;
    bytes_init(&t->offsets);
    enter(t, IDLE);
}

void core_transaction_destroy(struct core_producer *producer)
{
    struct core_transaction *t = producer->transaction;

    if (t == NULL)
        return;
    if (t->step.cb != NULL)
        step_finish(t, ERR_CANCELED, "the producer was destroyed");
    if (t->call != NULL)
        t->call->transaction = NULL;
    /* A rejected epoch hides the outcome of an earlier commit, unless its successor shows a timeout. */
    if (t->consumer != NULL)
        core_consumer_abandon(t->consumer, t->phase == COMMITTING || t->needs_epoch);
    core_work_cancel(producer->core, &t->work);
    bytes_close(&t->offsets);
    free(t);
    producer->transaction = NULL;
}
