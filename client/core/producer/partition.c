/* Implements the state machine of one producer partition, which decides when to send batches, to which node,
 * and when they expire. */
#include "client/core/producer/producer.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum {
    MIN_LINGER_US = 1250, /* Minimum time for which a batch waits for more records under continuous load. */
    /* Metadata is refreshed at this interval while no acknowledgement arrives, to detect a new leader. */
    STALL_MS = 200,
};

void core_producer_partition_fail_all(struct core *core, struct core_producer_partition *p, int status,
                                      const char *why)
{
    struct accumulator *a = p->producer->accumulator;
    struct core_batch *batch;

    while ((batch = TAILQ_FIRST(&p->in_flight)) != NULL) {
        batch->is_unknown |= batch->is_sent;
        core_producer_batch_fail(core, p, batch, status, why);
    }
    while ((batch = accumulator_take(a, p->shared)) != NULL) {
        batch->status = status;
        snprintf(batch->message, sizeof(batch->message), "%s/%u: %s", p->topic->name, p->index, why);
        core_producer_complete(p->producer, batch);
    }
}

/* Returns the error to report for an expired batch that was certainly not written. */
static int partition_expiry_error(const struct core_producer_partition *p)
{
    return error_class_of(p->last_error) == ERROR_RETRIABLE || p->last_error == ERR_NOT_PRIMARY
               ? p->last_error
               : ERR_LEADER_NOT_AVAILABLE;
}

static void partition_expire(struct core *core, struct core_producer_partition *p)
{
    struct error error;
    struct core_batch *batch;

    while ((batch = TAILQ_FIRST(&p->in_flight)) != NULL &&
           core_producer_batch_deadline(p, batch) <= core->now) {
        (void)error_set(&error, partition_expiry_error(p),
                        "not acknowledged within delivery.timeout.ms=%lld: %s",
                        (long long)p->producer->settings.delivery_timeout_ms,
                        p->last_message[0] != '\0' ? p->last_message : "no leader could be reached");
        batch->is_unknown |= batch->is_sent;
        core_producer_batch_fail(core, p, batch, error.code, error.message);
    }
}

/* Fails the batches that have reached delivery.timeout.ms while still in the accumulator. */
static void partition_expire_waiting(struct core *core, struct core_producer_partition *p)
{
    uint64_t timeout = (uint64_t)p->producer->settings.delivery_timeout_ms * CORE_MS;
    struct error cause;
    uint64_t created;

    while (accumulator_peek(p->producer->accumulator, p->shared, &created) != WAITING_NONE &&
           created + timeout <= core->now) {
        struct core_batch *batch = accumulator_take(p->producer->accumulator, p->shared);
        batch->status = partition_expiry_error(p);
        if (batch->status == ERR_LEADER_NOT_AVAILABLE)
            (void)core_describe_unreachable_leader(core, p->topic, p->index, &cause);
        else
            (void)error_set_code(&cause, batch->status);
        snprintf(batch->message, sizeof(batch->message), "%s/%u: not sent within delivery.timeout.ms: %s",
                 p->topic->name, p->index, error_describe(&cause));
        core_producer_complete(p->producer, batch);
    }
}

static void partition_adopt(struct core_producer_partition *p, struct core_batch *batch)
{
    batch->owner = p;
    batch->request = (struct core_request){.done = core_producer_on_produce};
    batch->sequence = p->next_sequence;
    p->next_sequence = (int32_t)(((uint32_t)p->next_sequence + (uint32_t)batch->builder.count) & INT32_MAX);
    TAILQ_INSERT_TAIL(&p->in_flight, batch, link);
    p->count++;
}

/* Returns the time at which the oldest unsent batch may be sent; 0 means immediately.
 *
 * Each batch costs every replica a sync, and many small syncs increase latency. A batch that is not full
 * therefore waits for more records:
 * - While other batches are in flight, it waits for up to linger.ms.
 * - Otherwise, if it was opened before the last acknowledgement, it waits until it is MIN_LINGER_US old (or
 *   linger.ms, if that is less).
 *
 * The second rule has two exceptions. The batch is sent immediately if a thread is waiting for it. It is also
 * sent immediately if it has only one record and the last response took less than MIN_LINGER_US, because
 * waiting would then add one record at best. */
static uint64_t partition_due(const struct core_producer_partition *p, enum accumulator_waiting waiting,
                              uint64_t created)
{
    uint64_t linger = (uint64_t)p->producer->settings.linger_ms * CORE_MS;
    uint64_t min_linger = MIN_LINGER_US * (CORE_MS / 1000);

    if (waiting == WAITING_FULL)
        return 0;
    if (p->count > 0)
        return created + linger;
    if (waiting == WAITING_AWAITED || created >= p->progress_ns)
        return 0;
    if (waiting == WAITING_SINGLE_RECORD && p->ack_latency_ns < min_linger)
        return 0;
    return created + (linger < min_linger ? linger : min_linger);
}

/* Takes the batches that are due from the accumulator, up to the in.flight limit. During a flush all batches
 * are due. Returns when the next batch is due, or UINT64_MAX. */
static uint64_t partition_pull(struct core *core, struct core_producer_partition *p)
{
    struct core_producer *producer = p->producer;
    uint64_t created = 0;

    while (p->count < (unsigned)producer->settings.in_flight) {
        enum accumulator_waiting waiting = accumulator_peek(producer->accumulator, p->shared, &created);
        if (waiting == WAITING_NONE)
            return UINT64_MAX;
        uint64_t due = partition_due(p, waiting, created);
        if (due > core->now && !core_producer_is_flushing(producer))
            return due;
        partition_adopt(p, accumulator_take(producer->accumulator, p->shared));
    }
    return UINT64_MAX;
}

static bool partition_may_send(const struct core_producer_partition *p, const struct core_batch *batch,
                               const struct core_endpoint *e)
{
    if (batch->is_sent)
        return false;
    /* A leader without state for this producer accepts any sequence number as the first. A leader lacks that
     * state if the sequence is new, or if earlier batches were lost (acks=1) or have expired. To keep the
     * order, only the oldest batch is sent until this leader has acknowledged a batch. */
    return !p->producer->idempotent || p->acked_connection == e->connection ||
           batch == TAILQ_FIRST(&p->in_flight);
}

static void partition_send(struct core *core, struct core_producer_partition *p, struct core_endpoint *e)
{
    struct core_batch *next;

    for (struct core_batch *batch = TAILQ_FIRST(&p->in_flight); batch != NULL; batch = next) {
        next = TAILQ_NEXT(batch, link);
        if (!partition_may_send(p, batch, e))
            continue;
        int rc = core_producer_batch_finish(batch, p);
        if (rc != 0)
            core_producer_batch_fail(core, p, batch, rc, error_text(rc));
        else
            core_producer_batch_send(core, p, batch, e);
        if (p->recovering)
            return;
    }
}

static uint64_t partition_next_leader_check_ns(const struct core_producer_partition *p)
{
    uint64_t since = p->progress_ns > p->leader_checked_ns ? p->progress_ns : p->leader_checked_ns;

    return since + STALL_MS * CORE_MS;
}

static const struct core_batch *partition_oldest_sent(const struct core_producer_partition *p)
{
    const struct core_batch *batch = TAILQ_FIRST(&p->in_flight);

    while (!batch->is_sent)
        batch = TAILQ_NEXT(batch, link);
    return batch;
}

/* Handles a leader that is alive but cut off from its quorum. Once a newer leader is known, the batches in
 * flight to the old leader are abandoned and sent again. This is safe with idempotence, because the old
 * leader can acknowledge only batches that are also in the new leader's log. */
static void partition_leave_old_leader(struct core *core, struct core_producer_partition *p)
{
    const struct core_leader *leader = &p->topic->leaders[p->index];

    if (p->sent == 0 || p->producer->acks == 0)
        return;
    if (core->now >= partition_next_leader_check_ns(p)) {
        p->leader_checked_ns = core->now;
        core_metadata_need(core);
    }
    if (core->now - p->progress_ns >= 2 * PRODUCER_REQUEST_TIMEOUT_MS * CORE_MS) {
        core_endpoint_fail(partition_oldest_sent(p)->sent_to, ERR_CONNECTION_LOST,
                           "no response to a produce request for %s/%u", p->topic->name, p->index);
        return;
    }
    if (!p->producer->idempotent || leader->node_id == 0 || leader->is_stale)
        return;
    for (struct core_batch *batch = TAILQ_FIRST(&p->in_flight); batch != NULL;
         batch = TAILQ_NEXT(batch, link)) {
        if (!batch->is_sent || batch->sent_to->node_id == leader->node_id)
            continue;
        core_request_abandon(&batch->request);
        core_producer_batch_unsend(batch);
        batch->is_unknown = true;
        p->recovering = true;
    }
}

/* Fails the partition's batches and returns true if the topic was re-created without this partition. */
static bool partition_is_gone(struct core *core, struct core_producer_partition *p)
{
    static const char why[] = "the topic was re-created with fewer partitions";

    if (!p->topic->known || p->index < p->topic->partition_count) {
        p->missing_since_ns = 0;
        return false;
    }
    if (p->missing_since_ns == 0)
        p->missing_since_ns = core->now;
    if (core_partition_missing(core, p->topic, p->index, p->missing_since_ns) != ERR_UNKNOWN_PARTITION)
        return false;
    core_producer_partition_fail_all(core, p, ERR_UNKNOWN_PARTITION, why);
    return true;
}

static bool partition_topic_is_gone(struct core *core, struct core_producer_partition *p)
{
    int missing = core_topic_missing(core, p->topic);

    if (missing == 0) {
        if (p->topic->missing_since_ns != 0)
            core_metadata_need(core);
        return false;
    }
    core_producer_partition_fail_all(core, p, missing, "the topic no longer exists");
    accumulator_set_topic(p->producer->accumulator, p->topic->name, 0, missing, p->topic->missing.message);
    return true;
}

/* Fails the batches if an access error is why the leader cannot be used. Responses that are due arrive first,
 * because they report the outcome of their batches. */
static void partition_check_access(struct core *core, struct core_producer_partition *p)
{
    const char *message;
    int status = core_access_error(core, p->topic, core_last_leader(core, p->topic, p->index), &message);

    if (status != 0 && p->sent == 0)
        core_producer_partition_fail_all(core, p, status, message);
}

/* Sends all batches that may be sent now. Returns the time at which to try again, or UINT64_MAX to wait for
 * an event. */
static uint64_t partition_proceed(struct core *core, struct core_producer_partition *p)
{
    if (p->index < p->topic->partition_count)
        partition_leave_old_leader(core, p);
    if (p->recovering && p->sent > 0)
        return UINT64_MAX;
    p->recovering = false;
    if (core->now < p->retry_ns)
        return p->retry_ns;

    struct core_endpoint *e = NULL;
    uint64_t created;
    bool has_work = p->count > p->sent || (p->count < (unsigned)p->producer->settings.in_flight &&
                                           accumulator_peek(p->producer->accumulator, p->shared, &created));
    if (has_work)
        e = core_leader_endpoint(core, p->topic, p->index);
    if (has_work && e == NULL)
        partition_check_access(core, p);
    if (e == NULL || !core_producer_partition_has_id(core, p))
        return UINT64_MAX;
    uint64_t next = partition_pull(core, p);
    partition_send(core, p, e);
    return next;
}

static void partition_run(struct core *core, struct core_work *work)
{
    struct core_producer_partition *p = container_of(work, struct core_producer_partition, work);
    struct accumulator *a = p->producer->accumulator;
    uint64_t created = 0;

    partition_expire(core, p);
    partition_expire_waiting(core, p);
    if (partition_topic_is_gone(core, p) || partition_is_gone(core, p))
        return;
    uint64_t next = partition_proceed(core, p);
    const struct core_batch *oldest = TAILQ_FIRST(&p->in_flight);
    if (oldest != NULL)
        next = min_u64(next, core_producer_batch_deadline(p, oldest));
    else if (accumulator_peek(a, p->shared, &created) != WAITING_NONE)
        next = min_u64(next, created + (uint64_t)p->producer->settings.delivery_timeout_ms * CORE_MS);
    if (p->sent > 0) {
        next = min_u64(next, partition_next_leader_check_ns(p));
    }
    if (next == UINT64_MAX)
        core_timer_clear(&core->timers, &p->timer);
    else
        core_timer_set(&core->timers, &p->timer, next);
}

static void partition_on_timer(struct core *core, struct core_timer *timer)
{
    struct core_producer_partition *p = container_of(timer, struct core_producer_partition, timer);

    core_work_queue(core, &p->work);
}

struct core_producer_partition *core_producer_partition_get(struct core_producer *producer,
                                                            struct accumulator_partition *shared)
{
    struct core_producer_partition *p = shared->owner;

    if (p != NULL)
        return p;
    p = memory_zalloc(sizeof(*p));
    p->work.run = partition_run;
    p->timer.cb = partition_on_timer;
    p->producer = producer;
    p->shared = shared;
    p->topic = core_topic_get(producer->core, accumulator_topic_name(shared->topic));
    p->index = shared->index;
    p->producer_id = -1;
    TAILQ_INIT(&p->in_flight);
    TAILQ_INSERT_TAIL(&producer->partitions, p, link);
    shared->owner = p;
    return p;
}

void core_producer_partition_close(struct core_producer_partition *p)
{
    struct core *core = p->producer->core;

    core_timer_clear(&core->timers, &p->timer);
    core_work_cancel(core, &p->work);
    TAILQ_REMOVE(&p->producer->partitions, p, link);
    free(p);
}
