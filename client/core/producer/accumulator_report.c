/* Reports the results of batches to delivery callbacks, to synchronous producers and to threads that
 * flush. */
#include "client/core/producer/accumulator_internal.h"

enum { MAX_SPARE_BATCHES = 64 };

const char accumulator_awaited[1];

static void batch_recycle(struct accumulator *a, struct core_batch *batch)
{
    if (a->spare_count >= MAX_SPARE_BATCHES || batch->rejections != NULL ||
        batch->builder.bytes.capacity > 4 * (size_t)a->settings.batch_bytes) {
        accumulator_batch_free(batch);
        return;
    }
    batch_builder_reset(&batch->builder);
    TAILQ_INSERT_HEAD(&a->spare, batch, link);
    a->spare_count++;
}

static bool is_rejected(const struct core_batch *batch, int32_t index)
{
    return batch->rejections != NULL && batch->rejections[index] != NULL;
}

const char *core_batch_first_rejection(const struct core_batch *batch)
{
    int32_t index = 0;

    while (!is_rejected(batch, index))
        index++;
    return batch->rejections[index];
}

/* Returns the report of the record at `index`, which follows `skipped` rejected records. */
static struct flotilla_delivery record_report(const struct core_batch *batch, int32_t index, int32_t skipped)
{
    struct flotilla_delivery report = {
        .status = batch->status,
        .message = batch->message,
        .topic = batch->partition->topic->name,
        .partition = (int32_t)batch->partition->index,
        .offset = -1,
        .timestamp_ms = batch->append_time_ms,
        .durability = (enum flotilla_durability)batch->durability,
    };

    if (is_rejected(batch, index)) {
        report.status = ERR_CONTRACT_VIOLATED;
        report.message = batch->rejections[index];
        report.timestamp_ms = -1;
        report.durability = FLOTILLA_DURABLE_NONE;
    } else if (batch->status == 0 && batch->base_offset >= 0) {
        report.offset = batch->base_offset + (index - skipped);
    }
    return report;
}

static void batch_report(const struct accumulator *a, const struct core_batch *batch)
{
    int32_t skipped = 0;

    for (int32_t i = 0; i < core_batch_records(batch); i++) {
        struct flotilla_delivery report = record_report(batch, i, skipped);
        skipped += is_rejected(batch, i);
        report.opaque = batch->opaques[i];
        if (report.opaque != accumulator_awaited)
            a->cb(a->cb_data, &report);
    }
}

static void batch_charge(struct accumulator *a, struct core_batch *batch, size_t bytes)
{
    a->buffered_bytes += bytes - batch->charged_bytes;
    batch->charged_bytes = bytes;
}

static void batch_settle(struct accumulator *a, struct core_batch *batch)
{
    TAILQ_REMOVE(&a->pending_batches, batch, pending_link);
    a->buffered_bytes -= batch->charged_bytes;
    atomic_fetch_sub(&a->pending, (unsigned long long)core_batch_records(batch));
    batch_recycle(a, batch);
}

int accumulator_deliver(struct accumulator *a)
{
    struct core_batch_list done;
    struct core_batch *batch;
    int count = 0;

    TAILQ_INIT(&done);
    TAILQ_CONCAT(&done, &a->done, link);
    if (TAILQ_EMPTY(&done))
        return 0;
    notify_set(&a->notify, false);
    /* Frees the buffer space first, so a callback that produces does not block on its own batch. */
    for (batch = TAILQ_FIRST(&done); batch != NULL; batch = TAILQ_NEXT(batch, link))
        batch_charge(a, batch, (size_t)core_batch_records(batch) * REPORT_CHARGE);
    pthread_mutex_unlock(&a->lock);
    for (batch = TAILQ_FIRST(&done); batch != NULL; batch = TAILQ_NEXT(batch, link)) {
        batch_report(a, batch);
        count += core_batch_records(batch);
    }
    pthread_mutex_lock(&a->lock);
    while ((batch = TAILQ_FIRST(&done)) != NULL) {
        TAILQ_REMOVE(&done, batch, link);
        batch_settle(a, batch);
    }
    broadcast_changed(a);
    return count;
}

static bool is_reported_by_poll(const struct accumulator *a)
{
    return a->cb != NULL && a->settings.delivery_thread != DELIVER_FROM_IO;
}

int accumulator_poll(struct accumulator *a, int timeout_ms)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    int count;

    pthread_mutex_lock(&a->lock);
    while ((count = accumulator_deliver(a)) == 0 && timeout_ms != 0 && is_reported_by_poll(a))
        if (!wait_changed(a, &deadline))
            break;
    pthread_mutex_unlock(&a->lock);
    return count;
}

/* Returns true if the core may be holding back an open batch for linger.ms. Dirty partitions are ignored,
 * because the core is already being woken for them. */
static bool has_lingering(const struct accumulator *a)
{
    const struct accumulator_topic *topic;

    TAILQ_FOREACH(topic, &a->topics, link)
    for (uint32_t i = 0; i < topic->partitions_allocated; i++)
        if (topic->partitions[i]->open != NULL && !topic->partitions[i]->dirty)
            return true;
    return false;
}

static bool has_pending(const struct accumulator *a, uint64_t last_batch)
{
    const struct core_batch *oldest = TAILQ_FIRST(&a->pending_batches);

    return oldest != NULL && oldest->number <= last_batch;
}

int accumulator_flush(struct accumulator *a, int timeout_ms, struct error *error)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    int rc = 0;

    pthread_mutex_lock(&a->lock);
    /* The flush does not wait for batches that other threads create later. */
    uint64_t last_batch = a->batches;
    a->flushing++;
    unlock_and_wake(a, has_lingering(a));
    pthread_mutex_lock(&a->lock);
    while (has_pending(a, last_batch) && rc == 0) {
        if (accumulator_deliver(a) == 0 && !wait_changed(a, &deadline))
            rc = ERR_TIMED_OUT;
    }
    a->flushing--;
    if (rc != 0)
        (void)error_set(error, rc, "timed out with %llu records not reported yet",
                        (unsigned long long)accumulator_pending(a));
    if (rc == 0 && a->cb == NULL && a->first_failure.code != 0) {
        rc = error_copy(error, &a->first_failure);
        error_clear(&a->first_failure);
    }
    pthread_mutex_unlock(&a->lock);
    return rc;
}

uint64_t accumulator_pending(const struct accumulator *a)
{
    return atomic_load(&a->pending);
}

/* ---- synchronous produce ---- */

int accumulator_append_and_wait(struct accumulator *a, struct accumulator_record *record, int64_t *offset)
{
    struct accumulator_waiter waiter = {.error = record->error};
    struct wait_deadline never = wait_deadline_after(-1);

    record->waiter = &waiter;
    int rc = accumulator_append(a, record);
    if (rc != 0)
        return rc;
    pthread_mutex_lock(&a->lock);
    while (!waiter.is_done)
        wait_changed(a, &never);
    pthread_mutex_unlock(&a->lock);
    *offset = waiter.offset;
    return waiter.status;
}

int accumulator_fd(struct accumulator *a)
{
    pthread_mutex_lock(&a->lock);
    int fd = notify_open(&a->notify);
    notify_set(&a->notify, !TAILQ_EMPTY(&a->done));
    pthread_mutex_unlock(&a->lock);
    return fd;
}

/* ---- functions for the client core ---- */

/* Returns the encoded bytes to the batch's builder for reuse, unless a closing connection still references
 * them. */
static void batch_reclaim(struct core_batch *batch)
{
    if (batch->wire != NULL && batch->wire->references == 1)
        batch_builder_recycle(&batch->builder, &batch->wire->bytes);
    core_wire_unref(batch->wire);
    batch->wire = NULL;
}

/* Returns the memory that a completed batch occupies until the application polls its report. */
static size_t batch_memory(const struct core_batch *batch)
{
    return sizeof(*batch) + batch->opaque_capacity * sizeof(void *) + batch->builder.bytes.capacity +
           (size_t)batch->rejected * CORE_MESSAGE_SIZE;
}

/* Stores the batch's result in its waiters. They resume once the lock is released. */
static void complete_waiters(struct core_batch *batch)
{
    for (struct accumulator_waiter *w = batch->waiters; w != NULL; w = w->next) {
        int32_t skipped = 0;
        for (int32_t i = 0; i < w->index && skipped < batch->rejected; i++)
            skipped += is_rejected(batch, i);
        struct flotilla_delivery report = record_report(batch, w->index, skipped);
        w->status = report.status;
        w->offset = report.offset;
        if (report.status != 0)
            (void)error_set(w->error, report.status, "%s", report.message);
        w->is_done = true;
    }
    batch->waiters = NULL;
}

void accumulator_complete(struct accumulator *a, struct core_batch *batch)
{
    bool is_waited_for;

    batch_reclaim(batch);
    if (a->cb != NULL && !is_reported_by_poll(a))
        batch_report(a, batch);
    pthread_mutex_lock(&a->lock);
    batch->partition->taken--;
    a->completed++;
    complete_waiters(batch);
    if (batch->status != 0 && a->first_failure.code == 0) {
        (void)error_set(&a->first_failure, batch->status, "%s", batch->message);
    } else if (batch->rejected > 0 && a->first_failure.code == 0) {
        (void)error_set(&a->first_failure, ERR_CONTRACT_VIOLATED, "%s", core_batch_first_rejection(batch));
    }
    if (!is_reported_by_poll(a)) {
        batch_settle(a, batch);
    } else {
        batch_charge(a, batch, batch_memory(batch));
        TAILQ_INSERT_TAIL(&a->done, batch, link);
        notify_set(&a->notify, true);
    }
    is_waited_for = a->waiting > 0;
    pthread_mutex_unlock(&a->lock);
    if (is_waited_for) /* Broadcasts after unlocking, so the woken threads do not block on the mutex. */
        pthread_cond_broadcast(&a->changed);
}

bool accumulator_is_complete(struct accumulator *a)
{
    pthread_mutex_lock(&a->lock);
    bool is_complete = a->completed == a->batches;
    pthread_mutex_unlock(&a->lock);
    return is_complete;
}

void accumulator_fail(struct accumulator *a, int status, const char *message)
{
    pthread_mutex_lock(&a->lock);
    a->fatal = status;
    (void)error_set(&a->append_failure, status, "%s", message);
    broadcast_changed(a);
    pthread_mutex_unlock(&a->lock);
}

void accumulator_resume(struct accumulator *a)
{
    pthread_mutex_lock(&a->lock);
    a->fatal = 0;
    error_clear(&a->first_failure);
    error_clear(&a->append_failure);
    pthread_mutex_unlock(&a->lock);
}
