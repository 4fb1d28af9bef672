/* Opens and closes the WAL, decides whether it is available, and drives its background work. */
#include "node/base/assert.h"
#include "node/env/flush_task.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

static const uint64_t tick_ns = 250 * NS_PER_MS;
static const uint64_t pause_ns = NS_PER_S;

/* ---- availability ---- */

bool wal_disk_is_low(const struct wal *w)
{
    return w->options.reserve != NULL && disk_reserve_space(w->options.reserve) != DISK_SPACE_OK;
}

bool wal_is_enabled(const struct wal *w)
{
    return w->files.count_max > 0 && w->status == 0 && w->closed == NULL && !w->awaits_replay;
}

void wal_pause(struct wal *w, int status)
{
    if (!w->is_bypassed)
        LOG(w->options.logger, LOG_WARN, "the WAL is unavailable: each partition syncs its own files",
            "cause=%s", error_name(status));
    w->is_bypassed = true;
    w->resume_ns = env_now_ns(w->options.env) + pause_ns;
}

/* On a nearly full disk, only appends that have space in their segments may be acknowledged. */
static bool is_available(const struct wal *w)
{
    return wal_is_enabled(w) && env_now_ns(w->options.env) >= w->resume_ns && !wal_disk_is_low(w) &&
           !journal_waits_for_space(w->options.journal) && (wal_writer_has_room(w) || wal_files_have_next(w));
}

size_t wal_record_max(struct wal *w)
{
    return is_available(w) ? wal_writer_record_max(w) : 0;
}

const struct wal_stats *wal_stats(const struct wal *w)
{
    return &w->stats;
}

/* ---- background work ---- */

static void destroy(struct wal *w)
{
    while (!list_empty(&w->orphans))
        wal_drop_orphan(w, LIST_ITEM(list_first(&w->orphans), struct wal_orphan, node));
    /* All logs have closed, and a failed one has left its pin to an orphan. */
    ASSERT(!wal_has_pins(w) && w->release.pin_count == 0 && !w->writer.is_running);

    env_task_stop(w->options.env, &w->task);
    env_timer_stop(w->options.env, &w->timer);
    env_timer_stop(w->options.env, &w->release.timer);
    wal_writer_close(w);
    wal_files_close(w);
    free(w);
}

/* Returns true if the WAL can be freed. A journal without space could delay that indefinitely. */
static bool advance_close(struct wal *w)
{
    if (w->files.chore == WAL_CHORE_NONE && !wal_has_pins(w) && w->state.first_file < w->state.end_file) {
        wal_writer_close(w);
        wal_files_discard(w);
        wal_files_advance(w);
    }
    return w->files.chore == WAL_CHORE_NONE ||
           (w->files.waits && journal_waits_for_space(w->options.journal));
}

/* The journal's frame numbers let recovery tell a lost frame from a torn one, and skip obsolete frames. */
static void on_tick(struct env_timer *timer)
{
    struct wal *w = container_of(timer, struct wal, timer);
    struct journal_wal recorded = journal_get_wal(w->options.journal);

    if (recorded.synced_frame != w->state.synced_frame || recorded.first_frame != w->state.first_frame)
        journal_put_wal_lazy(w->options.journal, &w->state);
    wal_drop_deleted_orphans(w);
    wal_wake(w);
}

static bool needs_ticks(const struct wal *w)
{
    return wal_has_pins(w) || !list_empty(&w->queue) || w->files.chore != WAL_CHORE_NONE ||
           w->files.first_spare < w->state.first_file || wal_files_is_retiring(w) ||
           journal_get_wal(w->options.journal).first_frame != w->state.first_frame;
}

static void advance(struct env_task *task)
{
    struct wal *w = container_of(task, struct wal, task);

    if (w->awaits_replay && list_empty(&w->orphans)) {
        w->awaits_replay = false;
        wal_files_discard(w);
    }
    wal_writer_advance(w);
    wal_pins_advance(w);
    wal_files_advance(w);
    if (w->closed != NULL && advance_close(w)) {
        void (*closed)(void *data) = w->closed;
        void *data = w->closed_data;
        destroy(w);
        closed(data);
    } else if (!env_timer_running(&w->timer) && needs_ticks(w)) {
        env_timer_start(w->options.env, &w->timer, tick_ns, on_tick);
    }
}

void wal_wake(struct wal *w)
{
    env_defer_flush(w->options.env, &w->task, advance);
}

/* ---- open and close ---- */

int wal_open(const struct wal_options *options, struct wal **wal, struct error *error)
{
    struct wal *w = memory_zalloc(sizeof(*w));

    w->options = *options;
    format_path(w->directory, data_dir_path(options->data_dir), "wal");
    w->state = journal_get_wal(options->journal);
    list_init(&w->queue);
    list_init(&w->pins);
    list_init(&w->due_pins);
    list_init(&w->release.by_age);
    list_init(&w->orphans);
    wal_writer_init(w);
    wal_files_init(w);
    int status = wal_recover(w, error);
    if (status != 0) {
        destroy(w);
        return status;
    }
    wal_wake(w);
    *wal = w;
    return 0;
}

void wal_close(struct wal *w, void (*cb)(void *data), void *data)
{
    ASSERT(list_empty(&w->queue) && !w->writer.is_running && !w->writer.awaits_sync);
    w->closed = cb;
    w->closed_data = data;
    wal_drop_deleted_orphans(w);
    wal_wake(w);
}
