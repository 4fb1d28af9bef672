/* Derives the offsets to commit from the batches that the application has processed; see inbox.h. */
#include "client/core/consumer/inbox_internal.h"
#include "proto/util/minmax.h"

/* ---- holes ---- */

void inbox_pass_hole(struct inbox_partition *p)
{
    int64_t finished = p->released_to > p->start_offset ? p->released_to : p->start_offset;

    if (p->position >= p->hole_start && p->position < p->hole_end)
        p->position = p->hole_end;
    if (TAILQ_EMPTY(&p->handed_out) && TAILQ_EMPTY(&p->unfinished) && finished >= p->hole_start &&
        finished < p->hole_end)
        p->released_to = p->hole_end;
}

/* Only the latest hole is kept, because the batch that follows an earlier one passes it. */
void inbox_push_hole(struct inbox *inbox, struct inbox_partition *p, int64_t start, int64_t end)
{
    pthread_mutex_lock(&inbox->lock);
    if (start != p->hole_end)
        p->hole_start = start;
    p->hole_end = end;
    inbox_pass_hole(p);
    if (inbox->finish_waiters > 0)
        pthread_cond_broadcast(&inbox->changed);
    pthread_mutex_unlock(&inbox->lock);
}

/* ---- offsets of processed records ---- */

/* Returns the offset before which all records are processed, or -1. Batches may be released in any order, so
 * the oldest batch that is held or unfinished determines it. */
static int64_t partition_finished(const struct inbox_partition *p)
{
    const struct flotilla_batch *first = TAILQ_FIRST(&p->handed_out),
                                *unfinished = TAILQ_FIRST(&p->unfinished);

    if (first == NULL || (unfinished != NULL && unfinished->number < first->number))
        first = unfinished;
    return first != NULL ? (int64_t)atomic_load(&first->finished) : p->released_to;
}

static bool partition_has_finished(const struct inbox_partition *p)
{
    int64_t finished = partition_finished(p);

    return finished >= 0 && finished > p->committing && finished != p->committed;
}

void inbox_take_finished(struct inbox *inbox, void (*finished)(void *data, void *owner, int64_t offset),
                         void *data)
{
    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        if (p->owner == NULL || !partition_has_finished(p))
            continue;
        p->committing = partition_finished(p);
        finished(data, p->owner, p->committing);
    }
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_untake_finished(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link))
        p->committing = p->committed;
    pthread_mutex_unlock(&inbox->lock);
}

bool inbox_has_finished(struct inbox *inbox)
{
    bool start_offset = false;

    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL && !start_offset;
         p = TAILQ_NEXT(p, link))
        start_offset = partition_has_finished(p);
    pthread_mutex_unlock(&inbox->lock);
    return start_offset;
}

/* ---- at-most-once ---- */

int64_t inbox_batch_commit_offset(const struct flotilla_batch *batch)
{
    const struct inbox_partition *p = batch->partition;

    pthread_mutex_lock(&batch->inbox->lock);
    int64_t offset = batch->generation == p->generation ? p->position : batch->next_offset;
    pthread_mutex_unlock(&batch->inbox->lock);
    return offset;
}

void inbox_list_unread(struct inbox *inbox, void (*unread)(void *data, void *owner, int64_t offset),
                       void *data)
{
    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        if (p->owner == NULL || !p->is_draining || !TAILQ_EMPTY(&p->handed_out) ||
            TAILQ_EMPTY(&p->unfinished))
            continue;
        /* released_to exceeds the position if offset.reset has moved the partition backwards. */
        unread(data, p->owner, min_i64(max_i64(partition_finished(p), p->released_to), p->position));
    }
    pthread_mutex_unlock(&inbox->lock);
}

/* ---- transactions ---- */

bool inbox_has_batches_out(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    bool any = inbox->batches_out > 0;
    pthread_mutex_unlock(&inbox->lock);
    return any;
}

bool inbox_stage(struct inbox *inbox, void (*finished)(void *data, void *owner, int64_t offset), void *data)
{
    pthread_mutex_lock(&inbox->lock);
    bool has_gap = false;
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        if (p->owner == NULL || !(p->unstaged_batches > 0 || partition_has_finished(p)))
            continue;
        p->unstaged_batches = 0;
        p->staged = partition_finished(p);
        has_gap |= p->staged < p->released_to;
        finished(data, p->owner, p->staged);
    }
    pthread_mutex_unlock(&inbox->lock);
    return !has_gap;
}

bool inbox_has_loss(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    bool has_loss = inbox->loss != LOSS_NONE;
    pthread_mutex_unlock(&inbox->lock);
    return has_loss;
}

void inbox_settle(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    for (struct inbox_partition *p = TAILQ_FIRST(&inbox->partitions); p != NULL; p = TAILQ_NEXT(p, link)) {
        if (p->staged >= 0)
            p->start_offset = p->committed = p->staged;
        p->staged = -1;
    }
    if (inbox->loss == LOSS_STAGED)
        inbox->loss = LOSS_NONE;
    pthread_mutex_unlock(&inbox->lock);
}

void inbox_clear_loss(struct inbox *inbox)
{
    pthread_mutex_lock(&inbox->lock);
    inbox->loss = LOSS_NONE;
    pthread_mutex_unlock(&inbox->lock);
}

int64_t inbox_partition_unsettled_from(struct inbox *inbox, const struct inbox_partition *p)
{
    pthread_mutex_lock(&inbox->lock);
    int64_t offset = p->unstaged_batches > 0 || p->staged >= 0 ? p->start_offset : -1;
    pthread_mutex_unlock(&inbox->lock);
    return offset;
}

/* ---- waiting until records are processed ---- */

bool inbox_wait_finished(struct inbox *inbox, const char *topic, int32_t index, int64_t offset,
                         int timeout_ms)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    bool done;

    pthread_mutex_lock(&inbox->lock);
    inbox->finish_waiters++;
    for (;;) {
        const struct inbox_partition *p = inbox_partition_find(inbox, topic, index);
        done = p != NULL && (partition_finished(p) >= offset || p->start_offset >= offset);
        if (done || timeout_ms == 0 || !wait_until(&inbox->changed, &inbox->lock, &deadline))
            break;
    }
    inbox->finish_waiters--;
    pthread_mutex_unlock(&inbox->lock);
    return done;
}
