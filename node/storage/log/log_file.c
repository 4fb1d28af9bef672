/* Code shared by all file reads: waiting for writes, and handling failed reads. */
#include "node/base/assert.h"
#include "node/env/corruption.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

/* ---- waiting for entries to be written ---- */

static void log_wake(struct env_task *task)
{
    struct log *log = container_of(task, struct log, wake_task);

    log_wake_waiting(log);
    log_schedule(log);
}

void log_wake_waiting_later(struct log *log)
{
    env_defer(log->options.env, &log->wake_task, log_wake);
}

void log_wait_written(struct log *log, struct log_wait *wait, uint64_t index)
{
    wait->index = index;
    list_push(&log->waiting, &wait->node);
    log_wake_waiting_later(log);
}

bool log_wait_patched(struct log *log, struct log_wait *wait)
{
    if (!log_expects_patch(log))
        return false;
    log_wait_written(log, wait, 0);
    return true;
}

static int log_wait_status(const struct log *log, const struct log_wait *wait)
{
    if (log->closing)
        return ERR_CANCELED;
    return wait->index <= log->written_index ? 0 : log->status;
}

void log_wake_waiting(struct log *log)
{
    struct list all;

    log_abort_logged_swap(log);
    list_move(&log->waiting, &all);
    while (!list_empty(&all)) {
        struct log_wait *wait = LIST_ITEM(list_first(&all), struct log_wait, node);
        int status = log_wait_status(log, wait);
        /* An entry that was truncated in the meantime will never be written, so the read must be
         * re-evaluated. */
        bool ready = status != 0 || wait->index <= log->written_index || wait->index >= log->end.index;
        if (status == 0 && wait->index == 0)
            ready = !log_expects_patch(log);
        list_remove(&wait->node);
        if (ready)
            wait->ready(wait, status);
        else
            list_push(&log->waiting, &wait->node);
    }
}

/* ---- read jobs ---- */

void log_read_begun(struct log *log)
{
    log->reads++;
}

void log_read_ended(struct log *log)
{
    ASSERT(log->reads > 0);
    log->reads--;
    log_close_progress(log);
}

struct log_position log_position_after(const struct log *log, uint64_t index)
{
    /* A trim can drop entries that are not written yet. */
    const struct tail_entry *next = tail_find(&log->tail, max_u64(index + 1, log_first_index(log)));

    return next != NULL ? next->at : log->end;
}

static void log_report_corruption(struct log *log, const struct segment *s, const struct log_position *at)
{
    const struct log_position end = log_position_after(log, log->durable_index);

    LOG(log->options.logger, LOG_ERROR, "corrupt segment: a batch failed validation",
        "group=%s file=%s/%020" PRIu64 ".log position=%" PRIu64 " index=%" PRIu64, log->options.name,
        log->directory, s->header.base_index, at->position, at->index);
    corruption_note(log->options.env, CORRUPTION_FOUND, "a log", log->options.name);
    if (log->options.journal != NULL && log->options.needs_patch == NULL)
        (void)journal_put_corrupt_frozen(log->options.journal, log->options.raft_group_id, end.term,
                                         end.index - 1);
    log_fail(log, ERR_CORRUPT, "read");
}

void log_read_failed(struct log *log, const struct segment *s, const struct log_position *at, int status)
{
    if (log->closing)
        return;
    if (status == ERR_CORRUPT || status == ERR_NOT_FOUND)
        log_report_corruption(log, s, at);
    else if (status == ERR_IO)
        log_fail(log, status, "read");
}

bool log_read_should_retry(const struct read_plan *plan, const struct log_position *at)
{
    if (plan->log->closing)
        return false;
    /* During a swap the worker may have opened another segment's file, so even a success means nothing. */
    if (plan->place != plan->segment->place ||
        (plan->status != 0 && plan->generation != plan->log->generation))
        return true;
    if (plan->status == 0)
        return false;
    if (plan->holes == PLAN_IN_HOLE ||
        (plan->holes == PLAN_IGNORES_HOLES && log_has_hole_near(plan->log, plan->segment, at->index)))
        return log_expects_patch(plan->log);
    if (log_search_hole(plan->log, plan->segment, at, plan->status))
        return true;
    log_read_failed(plan->log, plan->segment, at, plan->status);
    return false;
}
