/* Implements the lifecycle of a core producer. Batches are pipelined to their partition's leader in order,
 * and retried until they are acknowledged or expire.
 *
 * Five rules prevent reordering and duplicates:
 * - Every batch has a sequence number under a producer id. Retries keep that number, so a leader detects
 *   duplicates.
 * - After a failure, nothing is sent until every batch in flight has a response or is lost ("recovering").
 *   All unacknowledged batches are then sent again, oldest first.
 * - On each new connection, only the oldest batch is sent until it is acknowledged, because a leader without
 *   state for the producer accepts any batch as the first.
 * - A batch that fails may leave a gap in the sequence, so the partition starts a new sequence in the next
 *   epoch. Batches that may have been written in the old epoch fail with ERR_OUTCOME_UNKNOWN. A
 *   transactional producer fails its transaction instead (transaction.c).
 * - A batch loses the records that violate a contract only if no attempt may have been written. Its other
 *   records are sent in a new sequence, so a sequence number never stands for two different records. */
#include "client/core/producer/producer.h"
#include "client/core/producer/transaction.h"
#include "proto/util/memory.h"

void core_producer_fail(struct core_producer *producer, int status, const char *message)
{
    struct core_producer_partition *p;

    core_log(producer->core, FLOTILLA_LOG_ERROR, "msg=\"producer failed\" error=%s reason=\"%s\"",
             error_name(status), message);
    producer->closing = true;
    accumulator_fail(producer->accumulator, status, message);
    for (p = TAILQ_FIRST(&producer->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        core_producer_partition_fail_all(producer->core, p, status, message);
        core_timer_clear(&producer->core->timers, &p->timer);
    }
}

struct core_producer *core_producer_create(struct core *core, const struct client_settings *settings,
                                           struct accumulator *accumulator)
{
    struct core_producer *producer = memory_zalloc(sizeof(*producer));

    producer->core = core;
    producer->settings = *settings;
    producer->accumulator = accumulator;
    producer->acks = settings->acks == ACKS_OPTION_ALL ? -1 : settings->acks == ACKS_OPTION_LEADER ? 1 : 0;
    producer->idempotent = settings->idempotence && producer->acks != 0;
    TAILQ_INIT(&producer->partitions);
    TAILQ_INSERT_TAIL(&core->producers, producer, link);
    if (settings->transactional_id[0] != '\0')
        core_transaction_create(producer);
    else if (producer->idempotent)
        /* Requests the id early, so the first record need not wait for it. */
        core_producer_request_id(producer);
    core_run(core);
    return producer;
}

static void want_topic(void *data, const char *name, uint32_t partitions)
{
    struct core_producer *producer = data;
    struct core_topic *topic = core_topic_get(producer->core, name);

    producer->wanted =
        memory_realloc(producer->wanted, (producer->wanted_count + 1) * sizeof(struct core_wanted));
    producer->wanted[producer->wanted_count++] =
        (struct core_wanted){.topic = topic, .partitions = partitions, .since_ns = producer->core->now};
    if (!topic->known && topic->missing_since_ns != 0)
        /* The topic may have just been created, so the grace period restarts. */
        topic->missing_since_ns = producer->core->now;
}

static void wake_partition(void *data, struct accumulator_partition *shared)
{
    struct core_producer *producer = data;

    core_work_queue(producer->core, &core_producer_partition_get(producer, shared)->work);
}

void core_producer_wake_partitions(struct core_producer *producer)
{
    accumulator_collect(producer->accumulator, want_topic, wake_partition, producer);
    for (struct core_producer_partition *p = TAILQ_FIRST(&producer->partitions); p != NULL;
         p = TAILQ_NEXT(p, link))
        core_work_queue(producer->core, &p->work);
}

void core_producer_fail_batches(struct core_producer *producer, int status, const char *message)
{
    core_producer_wake_partitions(producer);
    for (struct core_producer_partition *p = TAILQ_FIRST(&producer->partitions); p != NULL;
         p = TAILQ_NEXT(p, link))
        core_producer_partition_fail_all(producer->core, p, status, message);
}

void core_producer_complete(struct core_producer *producer, struct core_batch *batch)
{
    if (producer->transaction != NULL)
        core_transaction_on_batch(producer->transaction, batch->status, batch->message);
    accumulator_complete(producer->accumulator, batch);
}

bool core_producer_is_flushing(struct core_producer *producer)
{
    return core_transaction_is_flushing(producer->transaction) ||
           accumulator_is_flushing(producer->accumulator);
}

void core_producer_destroy(struct core_producer *producer)
{
    struct core *core = producer->core;
    struct core_producer_partition *p;

    core_transaction_destroy(producer);
    /* Rejects appends first, because a delivery callback may try to produce the canceled records again. */
    accumulator_fail(producer->accumulator, ERR_CANCELED, "the producer was destroyed");
    /* Picks up partitions that the core has not seen yet, so their batches are reported too. */
    accumulator_collect(producer->accumulator, want_topic, wake_partition, producer);
    producer->closing = true;
    while ((p = TAILQ_FIRST(&producer->partitions)) != NULL) {
        core_producer_partition_fail_all(core, p, ERR_CANCELED, "the producer was destroyed");
        core_producer_partition_close(p);
    }
    core_producer_cancel_id_request(producer);
    TAILQ_REMOVE(&core->producers, producer, link);
    free(producer->wanted);
    free(producer);
    core_run(core);
}

/* Returns 0 if the needed partitions exist, ERR_INTERRUPTED while metadata is being fetched, or an error and
 * its `message`. */
static int wanted_check(struct core *core, const struct core_wanted *w, const char **message)
{
    int missing = core_topic_missing(core, w->topic);

    *message = w->topic->missing.message;
    if (missing == 0 && !w->topic->known)
        missing = core_access_error(core, w->topic, NULL, message);
    if (missing != 0)
        return missing;
    if (!w->topic->known) {
        core_metadata_need(core);
        return ERR_INTERRUPTED;
    }
    return w->partitions > 0 ? core_partition_missing(core, w->topic, w->partitions - 1, w->since_ns) : 0;
}

/* Passes the metadata results that are available to the accumulator. */
static void producer_check_wanted(struct core_producer *producer)
{
    struct error cause;
    size_t kept = 0;

    for (size_t i = 0; i < producer->wanted_count; i++) {
        struct core_wanted w = producer->wanted[i];
        const char *message;
        int missing = wanted_check(producer->core, &w, &message);
        if (missing == ERR_INTERRUPTED)
            producer->wanted[kept++] = w;
        else
            accumulator_set_topic(producer->accumulator, w.topic->name, w.topic->partition_count, missing,
                                  message);
    }
    producer->wanted_count = kept;
    if (kept > 0) {
        core_describe_unreachable(producer->core, &cause);
        accumulator_set_unreachable_reason(producer->accumulator, &cause);
    }
}

void core_producer_wake(struct core_producer *producer)
{
    struct core *core = producer->core;
    bool all = accumulator_is_flushing(producer->accumulator);

    accumulator_collect(producer->accumulator, want_topic, wake_partition, producer);
    producer_check_wanted(producer);
    for (struct core_producer_partition *p = TAILQ_FIRST(&producer->partitions); all && p != NULL;
         p = TAILQ_NEXT(p, link))
        core_work_queue(core, &p->work);
    core_run(core);
}

void core_producers_wake(struct core *core)
{
    for (struct core_producer *producer = TAILQ_FIRST(&core->producers); producer != NULL;
         producer = TAILQ_NEXT(producer, link)) {
        if (producer->closing)
            continue;
        producer_check_wanted(producer);
        for (struct core_producer_partition *p = TAILQ_FIRST(&producer->partitions); p != NULL;
             p = TAILQ_NEXT(p, link))
            core_work_queue(core, &p->work);
    }
}

/* Passes a topic's current partition count to the accumulators of all producers. */
static void on_topic(struct core *core, struct core_topic *topic)
{
    for (struct core_producer *producer = TAILQ_FIRST(&core->producers); producer != NULL;
         producer = TAILQ_NEXT(producer, link))
        accumulator_set_topic(producer->accumulator, topic->name, topic->partition_count, 0, "");
}

const struct core_feature core_producers_feature = {.wake = core_producers_wake, .on_topic = on_topic};
