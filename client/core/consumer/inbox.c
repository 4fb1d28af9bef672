/* Implements the inbox, which passes batches and rebalance events to application threads; see inbox.h. */
#include "client/core/consumer/inbox_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

/* When the application has released all batches of a partition, and at least this many bytes, the core is
 * woken to grant credit. The leader then has enough credit for a large batch. */
enum { WAKE_WHEN_EMPTY_BYTES = 64 * 1024 };

struct inbox *inbox_create(const struct inbox_hooks *hooks)
{
    struct inbox *inbox = memory_zalloc(sizeof(*inbox));

    inbox->hooks = *hooks;
    atomic_init(&inbox->interrupts, 1);
    pthread_mutex_init(&inbox->lock, NULL);
    wait_condition_init(&inbox->changed);
    TAILQ_INIT(&inbox->partitions);
    TAILQ_INIT(&inbox->ready);
    TAILQ_INIT(&inbox->released);
    TAILQ_INIT(&inbox->rebalances);
    return inbox;
}

static void batch_free(struct flotilla_batch *batch)
{
    if (batch->is_reading)
        batch_reader_close(&batch->reader);
    core_buffer_unref(batch->buffer);
    free(batch->message);
    free(batch->headers);
    free(batch);
}

static void batches_free(struct flotilla_batch_list *list)
{
    struct flotilla_batch *batch;

    while ((batch = TAILQ_FIRST(list)) != NULL) {
        TAILQ_REMOVE(list, batch, link);
        batch_free(batch);
    }
}

static void rebalance_free(struct inbox_rebalance *r)
{
    free(r->partitions);
    free(r);
}

void inbox_destroy(struct inbox *inbox)
{
    struct inbox_partition *p;
    struct inbox_rebalance *r;

    while ((r = TAILQ_FIRST(&inbox->rebalances)) != NULL) {
        TAILQ_REMOVE(&inbox->rebalances, r, link);
        rebalance_free(r);
    }
    while ((p = TAILQ_FIRST(&inbox->partitions)) != NULL) {
        TAILQ_REMOVE(&inbox->partitions, p, link);
        batches_free(&p->queued);
        batches_free(&p->unfinished);
        free(p);
    }
    notify_close(&inbox->notify);
    pthread_cond_destroy(&inbox->changed);
    pthread_mutex_destroy(&inbox->lock);
    free(inbox);
}

struct inbox_partition *inbox_partition_find(struct inbox *inbox, const char *topic, int32_t index)
{
    struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions);

    while (p != NULL && (p->index != index || strcmp(p->topic, topic) != 0))
        p = TAILQ_NEXT(p, link);
    return p;
}

static struct inbox_partition *partition_create(struct inbox *inbox, const char *topic, int32_t index)
{
    struct inbox_partition *p = memory_zalloc(sizeof(*p));

    snprintf(p->topic, sizeof(p->topic), "%s", topic);
    p->index = index;
    p->start_offset = p->position = p->high_watermark = p->released_to = p->committing = p->committed = -1;
    p->staged = -1;
    TAILQ_INIT(&p->queued);
    TAILQ_INIT(&p->handed_out);
    TAILQ_INIT(&p->unfinished);
    TAILQ_INSERT_TAIL(&inbox->partitions, p, link);
    return p;
}

struct inbox_partition *inbox_partition_get(struct inbox *inbox, const char *topic, int32_t index)
{
    pthread_mutex_lock(&inbox->lock);
    struct inbox_partition *p = inbox_partition_find(inbox, topic, index);
    if (p == NULL)
        p = partition_create(inbox, topic, index);
    pthread_mutex_unlock(&inbox->lock);
    return p;
}

void inbox_partition_set_owner(struct inbox *inbox, struct inbox_partition *p, void *owner)
{
    pthread_mutex_lock(&inbox->lock);
    p->owner = owner;
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_partition_set_window(struct inbox *inbox, struct inbox_partition *p, size_t window)
{
    pthread_mutex_lock(&inbox->lock);
    p->wake_bytes = window / 4;
    pthread_mutex_unlock(&inbox->lock);
}

const char *inbox_partition_topic(const struct inbox_partition *p)
{
    return p->topic;
}

int32_t inbox_partition_index(const struct inbox_partition *p)
{
    return p->index;
}

/* ---- ready list ---- */

static void notify_update(struct inbox *inbox)
{
    notify_set(&inbox->notify, !TAILQ_EMPTY(&inbox->rebalances) ||
                                   (!TAILQ_EMPTY(&inbox->ready) && inbox->pending_callbacks == 0));
}

static void ready_update(struct inbox *inbox, struct inbox_partition *p)
{
    /* A revoked partition keeps its unfinished batches only to limit the offset to commit. */
    bool has_next = TAILQ_EMPTY(&p->unfinished) ? !TAILQ_EMPTY(&p->queued) : !p->is_draining;
    bool is_stopped = p->paused || p->is_blocked || p->is_withheld || (inbox->is_suspended && p->index >= 0);
    bool ready = has_next && !is_stopped && p->cut_batches == 0;

    if (ready == p->is_ready)
        return;
    p->is_ready = ready;
    if (ready)
        TAILQ_INSERT_TAIL(&inbox->ready, p, ready_link);
    else
        TAILQ_REMOVE(&inbox->ready, p, ready_link);
    if (ready)
        pthread_cond_broadcast(&inbox->changed);
    notify_update(inbox);
}

static void drop_queued(struct inbox *inbox, struct inbox_partition *p)
{
    struct flotilla_batch *batch;

    while ((batch = TAILQ_FIRST(&p->queued)) != NULL) {
        TAILQ_REMOVE(&p->queued, batch, link);
        p->held_bytes -= batch->size;
        batch_free(batch);
    }
    ready_update(inbox, p);
}

void inbox_partition_reset(struct inbox *inbox, struct inbox_partition *p, int64_t position)
{
    struct flotilla_batch *batch;

    pthread_mutex_lock(&inbox->lock);
    p->generation++;
    p->cut_batches = 0;
    p->status = 0;
    p->is_draining = p->is_blocked = p->is_withheld = false;
    TAILQ_CONCAT(&p->queued, &p->unfinished, link);
    drop_queued(inbox, p);
    while ((batch = TAILQ_FIRST(&p->handed_out)) != NULL)
        TAILQ_REMOVE(&p->handed_out, batch, link);
    p->start_offset = p->position = position;
    if (p->unstaged_batches > 0)
        inbox->loss = LOSS_UNSTAGED;
    else if (p->staged >= 0 && inbox->loss == LOSS_NONE)
        inbox->loss = LOSS_STAGED;
    p->released_to = p->committing = p->staged = -1;
    p->hole_start = p->hole_end = 0;
    p->unstaged_batches = 0;
    if (inbox->finish_waiters > 0)
        pthread_cond_broadcast(&inbox->changed);
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_partition_finish_before(struct inbox *inbox, struct inbox_partition *p, int64_t offset)
{
    pthread_mutex_lock(&inbox->lock);
    p->released_to = offset;
    /* The group has no committed offset now. An earlier one has expired or belonged to a deleted topic. */
    p->committed = -1;
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_partition_drain(struct inbox *inbox, struct inbox_partition *p)
{
    pthread_mutex_lock(&inbox->lock);
    p->is_draining = true;
    inbox->interrupts++;
    drop_queued(inbox, p);
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_partition_disown(struct inbox *inbox, struct inbox_partition *p)
{
    pthread_mutex_lock(&inbox->lock);
    p->owned_generation = p->generation;
    inbox->interrupts++;
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_suspend(struct inbox *inbox, bool is_suspended)
{
    pthread_mutex_lock(&inbox->lock);
    inbox->is_suspended = is_suspended;
    inbox->interrupts++;
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link))
        ready_update(inbox, p);
    pthread_mutex_unlock(&inbox->lock);
}

bool inbox_drain_unread(struct inbox *inbox, const char *topic, int32_t index)
{
    bool any = false;

    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        if (TAILQ_EMPTY(&p->unfinished) || (topic != NULL && strcmp(p->topic, topic) != 0) ||
            (index >= 0 && p->index != index))
            continue;
        any = p->is_draining = true;
        ready_update(inbox, p);
    }
    pthread_mutex_unlock(&inbox->lock);
    return any;
}

void inbox_partition_withhold(struct inbox *inbox, struct inbox_partition *p, int status)
{
    pthread_mutex_lock(&inbox->lock);
    p->is_withheld = status != 0;
    if (p->is_withheld)
        p->status = status;
    ready_update(inbox, p);
    pthread_mutex_unlock(&inbox->lock);
}

static bool is_drained(const struct inbox_partition *p)
{
    return TAILQ_EMPTY(&p->handed_out) && p->pending_callbacks == 0;
}

bool inbox_partition_is_drained(struct inbox *inbox, const struct inbox_partition *p)
{
    pthread_mutex_lock(&inbox->lock);
    bool drained = is_drained(p);
    pthread_mutex_unlock(&inbox->lock);
    return drained;
}

struct flotilla_batch *inbox_batch_create(enum inbox_kind kind, struct core_buffer *buffer)
{
    struct flotilla_batch *batch = memory_zalloc(sizeof(*batch));

    batch->kind = kind;
    batch->buffer = buffer != NULL ? core_buffer_ref(buffer) : NULL;
    batch->first_offset = batch->next_offset = batch->high_watermark = -1;
    return batch;
}

void inbox_push(struct inbox *inbox, struct inbox_partition *p, struct flotilla_batch *batch)
{
    pthread_mutex_lock(&inbox->lock);
    batch->inbox = inbox;
    batch->partition = p;
    batch->generation = p->generation;
    batch->number = p->batches_pushed++;
    atomic_init(&batch->finished, batch->first_offset);
    p->held_bytes += batch->size;
    TAILQ_INSERT_TAIL(&p->queued, batch, link);
    ready_update(inbox, p);
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_set_high_watermark(struct inbox *inbox, struct inbox_partition *p, int64_t high_watermark)
{
    pthread_mutex_lock(&inbox->lock);
    p->high_watermark = high_watermark;
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_set_committed(struct inbox *inbox, struct inbox_partition *p, int64_t offset)
{
    pthread_mutex_lock(&inbox->lock);
    p->committed = offset;
    pthread_mutex_unlock(&inbox->lock);
}

size_t inbox_held(struct inbox *inbox, struct inbox_partition *p)
{
    pthread_mutex_lock(&inbox->lock);
    size_t held = p->held_bytes;
    pthread_mutex_unlock(&inbox->lock);
    return held;
}

void inbox_collect(struct inbox *inbox, void (*released)(void *data, void *owner), void *data)
{
    struct inbox_partition *p;

    pthread_mutex_lock(&inbox->lock);
    while ((p = TAILQ_FIRST(&inbox->released)) != NULL) {
        TAILQ_REMOVE(&inbox->released, p, released_link);
        p->is_released = false;
        p->released_bytes = 0;
        if (p->owner != NULL)
            released(data, p->owner);
    }
    pthread_mutex_unlock(&inbox->lock);
}

/* ---- application threads ---- */

static void insert_in_order(struct flotilla_batch_list *list, struct flotilla_batch *batch)
{
    struct flotilla_batch *before = TAILQ_LAST(list, flotilla_batch_list);

    while (before != NULL && before->number > batch->number)
        before = TAILQ_PREV(before, flotilla_batch_list, link);
    if (before != NULL)
        TAILQ_INSERT_AFTER(list, before, batch, link);
    else
        TAILQ_INSERT_HEAD(list, batch, link);
}

/* Returns the error event for a corrupt batch. The batch stays unfinished, so that no commit passes it. */
static struct flotilla_batch *block_partition(struct inbox_partition *p, const struct flotilla_batch *corrupt)
{
    struct flotilla_batch *event = inbox_batch_create(INBOX_ERROR, NULL);
    struct error error;

    (void)error_set(&error, corrupt->status,
                    "%s/%d: cannot read offset %lld: %s. To skip its batch, continue at offset %lld",
                    p->topic, p->index, (long long)corrupt->first_offset, error_text(corrupt->status),
                    (long long)corrupt->next_offset);
    event->inbox = corrupt->inbox;
    event->partition = p;
    event->status = corrupt->status;
    event->message = memory_strdup(error.message);
    p->is_blocked = true;
    return event;
}

static struct flotilla_batch *partition_take(struct inbox_partition *p)
{
    struct flotilla_batch *batch = TAILQ_FIRST(&p->unfinished);

    if (batch != NULL && batch->status != 0)
        return block_partition(p, batch);
    if (batch != NULL) {
        TAILQ_REMOVE(&p->unfinished, batch, link);
        return batch;
    }
    batch = TAILQ_FIRST(&p->queued);
    TAILQ_REMOVE(&p->queued, batch, link);
    if (batch->kind == INBOX_RECORDS)
        p->position = batch->next_offset;
    return batch;
}

static struct flotilla_batch *take_next(struct inbox *inbox)
{
    struct inbox_partition *p = TAILQ_FIRST(&inbox->ready);

    /* Batches are withheld during a rebalance event, because its callback may seek. */
    if (p == NULL || !TAILQ_EMPTY(&inbox->rebalances) || inbox->pending_callbacks > 0)
        return NULL;
    struct flotilla_batch *batch = partition_take(p);
    p->status = batch->status;
    if (batch->kind == INBOX_RECORDS) {
        insert_in_order(&p->handed_out, batch);
        batch->interrupts_seen = 0;
        p->unstaged_batches++;
        inbox->batches_out++;
        inbox_pass_hole(p);
    }
    TAILQ_REMOVE(&inbox->ready, p, ready_link);
    p->is_ready = false;
    ready_update(inbox, p);
    notify_update(inbox);
    return batch;
}

struct flotilla_batch *inbox_poll(struct inbox *inbox, int timeout_ms)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    struct flotilla_batch *batch;

    pthread_mutex_lock(&inbox->lock);
    inbox->pollers++;
    if (inbox->wake_on_poll) {
        inbox->wake_on_poll = false;
        pthread_mutex_unlock(&inbox->lock);
        inbox->hooks.wake(inbox->hooks.data);
        pthread_mutex_lock(&inbox->lock);
    }
    while ((batch = take_next(inbox)) == NULL && timeout_ms != 0 && TAILQ_EMPTY(&inbox->rebalances))
        if (!wait_until(&inbox->changed, &inbox->lock, &deadline))
            break;
    inbox->pollers--;
    inbox->was_polled = true;
    pthread_mutex_unlock(&inbox->lock);
    return batch;
}

bool inbox_batch_is_current(struct flotilla_batch *batch)
{
    pthread_mutex_lock(&batch->inbox->lock);
    bool current = batch->generation == batch->partition->generation;
    pthread_mutex_unlock(&batch->inbox->lock);
    return current;
}

static bool has_queued_revocation(const struct inbox *inbox)
{
    const struct inbox_rebalance *r = TAILQ_FIRST(&inbox->rebalances);

    while (r != NULL && r->event != FLOTILLA_REVOKED)
        r = TAILQ_NEXT(r, link);
    return r != NULL;
}

static bool must_cut(const struct flotilla_batch *batch)
{
    const struct inbox_partition *p = batch->partition;

    /* The next owner starts after a batch that at-most-once has committed. */
    if (batch->generation < p->owned_generation)
        return !batch->is_committed;
    /* No offset describes unread records before processed ones, so the next owner would repeat the latter. */
    if (batch->generation == p->generation && batch->number < p->last_started)
        return false;
    if (batch->inbox->is_suspended && !batch->is_committed)
        return true;
    /* Only a poll handles the event, so even the batch of another partition would delay the move. */
    return p->is_draining || has_queued_revocation(batch->inbox);
}

/* Cuts a batch and the later ones that the application holds, which keeps the partition's records in order.
 */
static void cut_from(struct flotilla_batch *batch)
{
    struct inbox_partition *p = batch->partition;

    if (batch->generation != p->generation) {
        batch->is_cut = true;
        return;
    }
    for (struct flotilla_batch *b = batch; b != NULL; b = TAILQ_NEXT(b, link)) {
        p->cut_batches += !b->is_cut;
        b->is_cut = true;
    }
    ready_update(batch->inbox, p);
}

bool inbox_batch_may_continue(struct flotilla_batch *batch)
{
    struct inbox *inbox = batch->inbox;
    struct inbox_partition *p = batch->partition;

    if (batch->interrupts_seen == atomic_load_explicit(&inbox->interrupts, memory_order_relaxed))
        return true;
    pthread_mutex_lock(&inbox->lock);
    if (!batch->is_cut && must_cut(batch))
        cut_from(batch);
    bool may_continue = !batch->is_cut;
    if (may_continue) {
        batch->interrupts_seen = inbox->interrupts;
        p->last_started = max_u64(p->last_started, batch->number);
    }
    pthread_mutex_unlock(&inbox->lock);
    return may_continue;
}

void inbox_note_record(struct inbox *inbox)
{
    /* An unconditional store would move the cache line between the threads that read batches. */
    if (!atomic_load_explicit(&inbox->was_polled, memory_order_relaxed))
        atomic_store_explicit(&inbox->was_polled, true, memory_order_relaxed);
}

/* Records how far the application has processed a batch that it releases. Returns true if the batch is kept,
 * because it has unread records. */
static bool take_back(struct inbox_partition *p, struct flotilla_batch *batch)
{
    /* Releasing also marks the last returned record as processed. Compaction may have removed later ones. */
    if (batch->record.topic != NULL && !batch->is_put_back) {
        atomic_store(&batch->finished,
                     batch->records_left == 0 ? batch->next_offset : batch->record.offset + 1);
        batch->record.topic = NULL;
    }
    int64_t finished = (int64_t)atomic_load(&batch->finished);
    TAILQ_REMOVE(&p->handed_out, batch, link);
    p->cut_batches -= batch->is_cut;
    /* A batch that was cut before its first record is no input, and must not wait for a transaction. */
    if (batch->is_cut && batch->interrupts_seen == 0 && p->unstaged_batches > 0)
        p->unstaged_batches--;
    batch->is_cut = false;
    if (finished > batch->first_offset)
        p->released_to = max_i64(p->released_to, finished);
    if (finished >= batch->next_offset && batch->status == 0) {
        inbox_pass_hole(p);
        ready_update(batch->inbox, p);
        return false;
    }
    batch->first_offset = finished;
    insert_in_order(&p->unfinished, batch);
    p->is_blocked &= batch != TAILQ_FIRST(&p->unfinished);
    ready_update(batch->inbox, p);
    return true;
}

void inbox_release(struct flotilla_batch *batch)
{
    struct inbox *inbox = batch->inbox;
    struct inbox_partition *p = batch->partition;
    bool wake = false;

    pthread_mutex_lock(&inbox->lock);
    inbox->batches_out -= batch->kind == INBOX_RECORDS;
    bool is_kept = batch->kind == INBOX_RECORDS && batch->generation == p->generation && take_back(p, batch);
    if (!is_kept) {
        p->held_bytes -= batch->size;
        p->released_bytes += batch->size;
    }
    if (!p->is_released && (p->released_bytes >= p->wake_bytes ||
                            (p->held_bytes == 0 && p->released_bytes >= WAKE_WHEN_EMPTY_BYTES))) {
        wake = TAILQ_EMPTY(&inbox->released);
        p->is_released = true;
        TAILQ_INSERT_TAIL(&inbox->released, p, released_link);
    }
    wake |= p->is_draining && is_drained(p);
    if (inbox->finish_waiters > 0)
        pthread_cond_broadcast(&inbox->changed);
    pthread_mutex_unlock(&inbox->lock);
    if (wake)
        inbox->hooks.wake(inbox->hooks.data);
    if (!is_kept)
        batch_free(batch);
}

bool inbox_pause(struct inbox *inbox, const char *topic, int32_t index, bool paused)
{
    pthread_mutex_lock(&inbox->lock);
    struct inbox_partition *p = inbox_partition_find(inbox, topic, index);
    if (p != NULL) {
        p->paused = paused;
        ready_update(inbox, p);
    }
    pthread_mutex_unlock(&inbox->lock);
    return p != NULL;
}

void inbox_set_skips(struct inbox *inbox, struct inbox_partition *p, const int64_t *bounds, size_t runs)
{
    size_t kept = min_size(runs, sizeof(p->skips) / sizeof(p->skips[0]));
    pthread_mutex_lock(&inbox->lock);
    memset(p->skips, 0, sizeof(p->skips));
    if (kept > 0)
        memcpy(p->skips, bounds + 2 * (runs - kept), kept * sizeof(p->skips[0]));
    pthread_mutex_unlock(&inbox->lock);
}

static int64_t position_of(const struct inbox_partition *p)
{
    return TAILQ_EMPTY(&p->unfinished) ? p->position : TAILQ_FIRST(&p->unfinished)->first_offset;
}

/* Returns the number of offsets from `from` to before `to` that are not skipped. */
static int64_t distance(const struct inbox_partition *p, int64_t from, int64_t to)
{
    int64_t count = max_i64(to - from, 0);
    for (size_t i = 0; i < sizeof(p->skips) / sizeof(p->skips[0]); i++) {
        int64_t first = max_i64(p->skips[i][0], from), end = min_i64(p->skips[i][1], to);
        if (first < end)
            count -= min_i64(end - first, count);
    }
    return count;
}

static int64_t lag_of(const struct inbox_partition *p)
{
    return p->position < 0 || p->high_watermark < 0 ? -1 : distance(p, position_of(p), p->high_watermark);
}

int64_t inbox_add_missed(struct inbox *inbox, struct inbox_partition *p, int64_t first, int64_t end)
{
    pthread_mutex_lock(&inbox->lock);
    const int64_t count = distance(p, first, end);
    inbox->missed += count;
    pthread_mutex_unlock(&inbox->lock);
    return count;
}

int64_t inbox_missed(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    const int64_t count = inbox->missed;
    pthread_mutex_unlock(&inbox->lock);
    return count;
}

bool inbox_progress(struct inbox *inbox, const char *topic, int32_t index, struct inbox_progress *progress)
{
    pthread_mutex_lock(&inbox->lock);
    const struct inbox_partition *p = inbox_partition_find(inbox, topic, index);
    if (p != NULL)
        *progress =
            (struct inbox_progress){position_of(p), p->high_watermark, p->committed, lag_of(p), p->status};
    pthread_mutex_unlock(&inbox->lock);
    return p != NULL;
}

/* ---- rebalances ---- */

void inbox_push_rebalance(struct inbox *inbox, enum flotilla_rebalance event,
                          struct inbox_partition *const *partitions, size_t count)
{
    struct inbox_rebalance *r = memory_zalloc(sizeof(*r));

    r->event = event;
    r->count = count;
    r->partitions = memory_zalloc((count + 1) * sizeof(struct inbox_partition *));
    pthread_mutex_lock(&inbox->lock);
    for (size_t i = 0; i < count; i++) {
        r->partitions[i] = partitions[i];
        partitions[i]->pending_callbacks += event == FLOTILLA_REVOKED;
    }
    TAILQ_INSERT_TAIL(&inbox->rebalances, r, link);
    inbox->interrupts++;
    pthread_cond_broadcast(&inbox->changed);
    notify_update(inbox);
    pthread_mutex_unlock(&inbox->lock);
}

struct inbox_rebalance *inbox_take_rebalance(struct inbox *inbox, int timeout_ms)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    struct inbox_rebalance *r;

    pthread_mutex_lock(&inbox->lock);
    while ((r = TAILQ_FIRST(&inbox->rebalances)) == NULL && timeout_ms != 0)
        if (!wait_until(&inbox->changed, &inbox->lock, &deadline))
            break;
    if (r != NULL) {
        TAILQ_REMOVE(&inbox->rebalances, r, link);
        inbox->pending_callbacks++;
    }
    notify_update(inbox);
    pthread_mutex_unlock(&inbox->lock);
    return r;
}

void inbox_end_rebalance(struct inbox *inbox, struct inbox_rebalance *r)
{
    bool is_revocation = r->event == FLOTILLA_REVOKED;

    pthread_mutex_lock(&inbox->lock);
    for (size_t i = 0; i < r->count; i++)
        r->partitions[i]->pending_callbacks -= is_revocation;
    if (--inbox->pending_callbacks == 0)
        pthread_cond_broadcast(&inbox->changed);
    notify_update(inbox);
    pthread_mutex_unlock(&inbox->lock);
    rebalance_free(r);
    if (is_revocation)
        inbox->hooks.wake(inbox->hooks.data);
}

bool inbox_was_polled(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    bool polled = atomic_exchange(&inbox->was_polled, false) || inbox->pollers > 0;
    pthread_mutex_unlock(&inbox->lock);
    return polled;
}

void inbox_wake_on_poll(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    inbox->wake_on_poll = true;
    pthread_mutex_unlock(&inbox->lock);
}

int inbox_fd(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    int fd = notify_open(&inbox->notify);
    notify_update(inbox);
    pthread_mutex_unlock(&inbox->lock);
    return fd;
}
