/* Builds the runs of a side index from applied batches and from the log, and keeps their files up to date. */
#include "node/queue/records/side_internal.h"

#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/queue/log/batch_walk.h"
#include "proto/queue/exchange_delay.h"
#include "proto/record.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>

enum { WRITE_RETRY_S = 5, SHORT_SCAN_RECORDS = 2048 };
/* A checkpoint follows 256 KiB of backlog after a delay, in which most records are consumed, and 8 MiB
 * immediately. */
enum { CHECKPOINT_MARKS = 4, CHECKPOINT_DELAY_MS = 1000, CHECKPOINT_URGENT_MARKS = 128 };

static void on_task(struct env_task *task);

static void schedule(struct side_index *index)
{
    env_defer(index->log->env, &index->task, on_task);
}

/* ---- the sequence of runs ---- */

static void discard_file(struct side_index *index, const struct side_run *run)
{
    bytes_append(&index->obsolete, &run->first_offset, sizeof run->first_offset);
    schedule(index);
}

static void remove_runs(struct side_index *index, size_t first, size_t count)
{
    if (count == 0)
        return;
    for (size_t i = first; i < first + count; i++) {
        struct side_run *run = index->runs[i];
        if (run->is_stored)
            discard_file(index, run);
        else
            index->unstored--;
        side_due_remove_run(index, run);
        side_run_unref(run);
    }
    index->run_count -= count;
    memmove(index->runs + first, index->runs + first + count,
            (index->run_count - first) * sizeof *index->runs);
}

/* Returns the index of the first of `count` runs that ends above `offset`, or `count`. */
static size_t find_run(const struct side_index *index, size_t count, int64_t offset)
{
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (index->runs[middle]->end_offset > offset)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

/* Discards the open run. */
static void open_at(struct side_index *index, int64_t offset)
{
    side_run_unref(index->open);
    index->open = side_run_create(offset);
}

static void seal(struct side_index *index)
{
    struct side_run *run = index->open;
    if (run->first_offset == run->end_offset)
        return;
    side_run_seal(run);
    index->runs = memory_realloc(index->runs, (index->run_count + 1) * sizeof *index->runs);
    memmove(index->runs + index->active + 1, index->runs + index->active,
            (index->run_count++ - index->active) * sizeof *index->runs);
    index->runs[index->active++] = run;
    index->unstored++;
    index->open = side_run_create(run->end_offset);
    schedule(index);
}

static bool gap_is_closed(const struct side_index *index)
{
    return index->active < index->run_count &&
           index->runs[index->active]->first_offset <= index->open->end_offset;
}

/* Activates the runs that the open run has reached, and updates the end. */
static void extend(struct side_index *index)
{
    while (gap_is_closed(index)) {
        seal(index);
        struct side_run *run = index->runs[index->active++];
        open_at(index, run->end_offset);
        if (run->is_stored)
            side_due_add_run(index, run);
    }
    if (index->end_offset < index->open->end_offset)
        index->end_offset = index->open->end_offset;
}

/* Continues the indexing at `offset`, after the first `active` runs. The other runs are kept for later. */
static void rewind_to(struct side_index *index, size_t active, int64_t offset)
{
    index->active = active;
    open_at(index, offset);
    side_due_invalidate(index);
    extend(index);
    schedule(index);
}

static void raise_start(struct side_index *index, int64_t offset)
{
    index->start_offset = offset;
    size_t obsolete = find_run(index, index->run_count, offset);
    remove_runs(index, 0, obsolete);
    index->active -= obsolete < index->active ? obsolete : index->active;
    if (offset >= index->open->end_offset)
        open_at(index, offset);
    else
        side_run_trim(index->open, offset);
    extend(index);
}

static void lower_start(struct side_index *index, int64_t offset)
{
    index->start_offset = offset;
    side_due_invalidate(index);
    if (index->active > 0 && index->runs[0]->first_offset <= offset)
        return;
    index->end_offset = index->demanded_end = offset;
    rewind_to(index, 0, offset);
}

/* Removes a run whose file cannot be read, which leaves a gap. */
static void rebuild(struct side_index *index, const struct side_run *run, int status)
{
    size_t i = find_run(index, index->run_count, run->first_offset);
    if (i == index->run_count || index->runs[i] != run)
        return;
    LOG(index->logger, LOG_WARN, "rebuilding part of a side index", "log=%s offset=%" PRId64 " error=%s",
        index->log->name, run->first_offset, error_name(status));
    int64_t offset = run->first_offset > index->start_offset ? run->first_offset : index->start_offset;
    remove_runs(index, i, 1);
    if (i < index->active)
        rewind_to(index, i, offset);
}

/* ---- indexing ---- */

static void finish_addition(struct side_index *index, size_t entries_max)
{
    if (side_run_is_full(index->open, entries_max)) {
        env_threshold_exceeded(index->log->env, THRESHOLD_SIDE_RUN);
        seal(index);
    }
    extend(index);
}

/* Indexes the offsets from the end of the open run to `end`, which have no record. */
static void add_hole(struct side_index *index, int64_t end, size_t entries_max)
{
    while (index->open->end_offset < end) {
        int64_t next_run = index->active < index->run_count ? index->runs[index->active]->first_offset : end;
        side_run_add_hole(index->open, next_run < end ? next_run : end);
        finish_addition(index, entries_max);
    }
}

/* Notes the mark of a delayed exchange, if the next record has one. */
static void add_hold(struct side_index *index, const unsigned char *record, size_t size)
{
    struct reader r;
    struct record_fields fields;
    struct record_header header;
    int64_t until_ms;
    reader_init(&r, record, size);
    if (!record_read(&r, &fields))
        return;
    for (size_t i = 0; i < fields.header_count && record_header_read(&fields.headers, &header); i++)
        if (message_header_has_name(&header, HEADER_DELAYED_UNTIL) &&
            message_header_number(&header, &until_ms))
            side_run_hold(index->open, until_ms);
}

/* Indexes a batch from the end of the open run on, if the batch contains that offset. `skipped_bytes` is as
 * in log_scan.h. */
static void add_batch(struct side_index *index, const struct batch_header *header, const struct slice *batch,
                      size_t skipped_bytes)
{
    if (header->base_offset > index->open->end_offset)
        return;
    struct record_run run = record_run_of_batch(header);
    struct run_reader reader = {0};
    struct reader deltas;
    const unsigned char *records = batch->data + BATCH_HEADER_SIZE;
    size_t size = batch_codec_of(header) == BATCH_NONE ? batch->size - BATCH_HEADER_SIZE : 0;
    run_reader_start(&reader, &run, records, size);
    reader_init(&deltas, records, size);
    int64_t offset = header->base_offset, end = batch_next_offset(header);
    size_t entries_max = env_threshold(index->log->env, THRESHOLD_SIDE_RUN, SIDE_RUN_ENTRIES_MAX, 4);
    for (uint32_t i = 0; i < run.count && index->open->end_offset < end; i++, offset++) {
        int64_t delta = batch_is_thinned(header) ? next_offset_delta(&deltas) : -1;
        if (delta > offset - header->base_offset && delta <= header->last_offset_delta) {
            offset = header->base_offset + delta;
            add_hole(index, offset, entries_max);
        }
        struct message_facts facts;
        const unsigned char *before = run_reader_position(&reader);
        bool is_valid = run_reader_next_facts(&reader, &facts) == 1;
        if (offset < index->open->end_offset)
            continue;
        struct log_fragment record = {.size = (uint32_t)(run_reader_position(&reader) - before)};
        if (is_valid && facts.due_ms != 0) {
            add_hold(index, before, record.size);
            record = log_fragment_of(&(struct record_run){offset, 1, run.base_timestamp_ms,
                                                          run.is_log_append_time, run.time_fraction},
                                     records, (size_t)(before - records), record.size);
        }
        record.position += (uint32_t)skipped_bytes;
        side_run_add(index->open, is_valid ? &facts : NULL, &record);
        finish_addition(index, entries_max);
    }
    add_hole(index, end, entries_max);
}

static void on_scanned_batch(struct log_scan *scan, const struct batch_header *header,
                             const struct slice *batch)
{
    add_batch(container_of(scan, struct side_index, scan), header, batch, scan->skipped_bytes);
}

static void on_scanned(struct log_scan *scan)
{
    struct side_index *index = container_of(scan, struct side_index, scan);
    schedule(index);
    index->progress(index->data);
}

/* ---- jobs ---- */

struct side_job *side_job_create(struct side_index *index, struct side_run *const *runs, size_t count)
{
    ASSERT(index->job == NULL);
    struct queue_log *log = index->log;
    struct side_job *job = memory_alloc(sizeof *job);
    *job = (struct side_job){.index = index,
                             .directory = {log->env, memory_strdup(log->directory), log->id},
                             .runs = count > 0 ? memory_dup(runs, count * sizeof *runs) : NULL,
                             .run_count = count,
                             .obsolete = index->obsolete,
                             .start_offset = index->start_offset,
                             .stable_offset = log->ops->stable_offset(log),
                             .version = index->version};
    for (size_t i = 0; i < count; i++)
        runs[i]->references++;
    bytes_init(&index->obsolete);
    index->job = job;
    return job;
}

static void perform_job(struct env_work *work)
{
    struct side_job *job = container_of(work, struct side_job, work);
    const int64_t *obsolete = (const int64_t *)job->obsolete.data;
    for (size_t i = 0; i < job->obsolete.size / sizeof *obsolete; i++)
        side_file_remove(&job->directory, obsolete[i]);
    if (job->perform != NULL)
        job->perform(job);
}

static void destroy_job(struct side_job *job)
{
    for (size_t i = 0; i < job->run_count; i++)
        side_run_unref(job->runs[i]);
    side_window_destroy(job->window);
    side_list_clear(&job->list);
    bytes_close(&job->obsolete);
    free(job->runs);
    free(job->directory.path);
    free(job);
}

static void update_files(struct side_index *index);

static void on_job_done(struct env_work *work)
{
    struct side_job *job = container_of(work, struct side_job, work);
    struct side_index *index = job->index;
    if (index != NULL && job->unreadable != NULL)
        rebuild(index, job->unreadable, job->status);
    else if (index != NULL && job->finish != NULL)
        job->finish(index, job);
    destroy_job(job);
    if (index == NULL)
        return;
    index->job = NULL;
    update_files(index); /* Writes come before the caller's next read, because they release memory. */
    if (index->is_awaited) {
        index->is_awaited = false;
        index->progress(index->data);
    }
}

void side_job_start(struct side_job *job, void (*perform)(struct side_job *job),
                    void (*finish)(struct side_index *index, struct side_job *job))
{
    job->perform = perform;
    job->finish = finish;
    env_work(job->directory.env, &job->work, perform_job, on_job_done);
}

/* ---- writing files ---- */

static void write_run(struct side_job *job)
{
    job->status = side_file_write(&job->directory, job->runs[0]);
}

static void on_write_retry(struct env_timer *timer)
{
    update_files(container_of(timer, struct side_index, write_retry));
}

static void discard_checkpoint(struct side_index *index)
{
    if (index->checkpoint.end_offset != 0)
        discard_file(index, &(struct side_run){.first_offset = index->checkpoint.first_offset});
    index->checkpoint.end_offset = 0;
}

/* Returns true if the job has written its file, which supersedes the checkpoint. */
static bool finish_write(struct side_index *index, const struct side_job *job)
{
    /* A new log has no directory while it is only in the write-ahead log. */
    const bool has_failed = job->status != 0 && job->status != ERR_NOT_FOUND;
    if (has_failed && !index->write_failed)
        LOG(index->logger, LOG_WARN, "cannot write a side index; keeping it in memory", "log=%s error=%s",
            index->log->name, error_name(job->status));
    index->write_failed = has_failed;
    if (job->status != 0) {
        env_timer_start(index->log->env, &index->write_retry, WRITE_RETRY_S * UINT64_C(1000000000),
                        on_write_retry);
        return false;
    }
    if (index->checkpoint.first_offset == job->runs[0]->first_offset)
        index->checkpoint.end_offset = 0; /* The files have the same name. */
    discard_checkpoint(index);
    return true;
}

static void on_checkpoint_written(struct side_index *index, struct side_job *job)
{
    if (!finish_write(index, job))
        return;
    index->checkpoint.first_offset = job->runs[0]->first_offset;
    index->checkpoint.end_offset = job->runs[0]->end_offset;
}

static void on_checkpoint_due(struct env_timer *timer)
{
    struct side_index *index = container_of(timer, struct side_index, checkpoint.timer);
    index->checkpoint.is_due = true;
    update_files(index);
}

/* Returns true if the open run has at least this many marks that no file has. */
static bool has_unsaved_marks(const struct side_index *index, size_t count)
{
    const struct side_run *run = index->open;
    return run->mark_count >= count &&
           run->marks[run->mark_count - count].offset >= index->checkpoint.end_offset;
}

/* Returns true if a checkpoint should be written now. Otherwise it starts the delay, if one will be needed.
 */
static bool plan_checkpoint_file(struct side_index *index)
{
    struct env *env = index->log->env;
    const bool is_due = index->checkpoint.is_due;
    index->checkpoint.is_due = false;
    if (!has_unsaved_marks(index, env_threshold(env, THRESHOLD_SIDE_RUN, CHECKPOINT_MARKS, 1)))
        return false;
    if (is_due || has_unsaved_marks(index, CHECKPOINT_URGENT_MARKS))
        return true;
    if (!env_timer_running(&index->checkpoint.timer))
        env_timer_start(env, &index->checkpoint.timer, CHECKPOINT_DELAY_MS * UINT64_C(1000000),
                        on_checkpoint_due);
    return false;
}

static void on_run_written(struct side_index *index, struct side_job *job)
{
    if (!finish_write(index, job))
        return;
    struct side_run *run = job->runs[0];
    size_t i = find_run(index, index->run_count, run->first_offset);
    if (i == index->run_count || index->runs[i] != run) {
        discard_file(index, run);
        return;
    }
    run->is_stored = true;
    index->unstored--;
    side_list_clear(&run->list);
    if (i < index->active)
        side_due_add_run(index, run);
}

static void update_files(struct side_index *index)
{
    if (index->job != NULL || index->log->directory == NULL)
        return;
    if (index->checkpoint.end_offset <= index->start_offset ||
        index->checkpoint.end_offset > index->open->end_offset)
        discard_checkpoint(index);
    const bool may_write = !env_timer_running(&index->write_retry);
    if (may_write && index->unstored > 0) {
        struct side_run **run = index->runs;
        while ((*run)->is_stored)
            run++;
        side_job_start(side_job_create(index, run, 1), write_run, on_run_written);
    } else if (may_write && plan_checkpoint_file(index)) {
        struct side_run *copy = side_run_copy(index->open, index->open->end_offset);
        side_job_start(side_job_create(index, &copy, 1), write_run, on_checkpoint_written);
        side_run_unref(copy);
    } else if (index->obsolete.size > 0) {
        side_job_start(side_job_create(index, NULL, 0), NULL, NULL);
    }
}

/* ---- loading files ---- */

static void load_files(struct side_job *job)
{
    job->unreadable_files = side_file_load_all(&job->directory, &job->runs, &job->run_count);
    /* shorten_run probably needs one of the first two runs that end above the stable offset. */
    for (size_t i = 0, loaded = 0; i < job->run_count && loaded < 2; i++)
        if (job->runs[i]->end_offset > job->stable_offset)
            loaded += side_file_read_entries(&job->directory, job->runs[i], &job->runs[i]->list) == 0;
}

/* A replica that starts has not applied its last entries yet. Returns the loaded run, or instead the part of
 * it that is known to be committed. */
static struct side_run *shorten_run(struct side_index *index, struct side_run *run, int64_t stable_offset)
{
    if (stable_offset <= run->first_offset || stable_offset >= run->end_offset ||
        run->list.count < run->entry_count ||
        skips_invalidate(queue_log_skips(index->log), run->end_offset)) {
        side_list_clear(&run->list);
        return run;
    }
    struct side_run *part = side_run_copy(run, stable_offset);
    discard_file(index, run);
    side_run_unref(run);
    return part;
}

/* Leaves the job with the runs that are needed and do not overlap. A run above the stable offset is not
 * trusted, because the log may have lost those records. */
static void keep_usable_runs(struct side_index *index, struct side_job *job)
{
    int64_t stable_offset = index->log->ops->stable_offset(index->log);
    size_t count = 0;
    for (size_t i = 0; i < job->run_count; i++) {
        struct side_run *run = shorten_run(index, job->runs[i], stable_offset);
        if (run->end_offset > index->open->end_offset && run->end_offset <= stable_offset &&
            !skips_invalidate(queue_log_skips(index->log), run->end_offset) &&
            offset_set_count(&queue_log_losses(index->log)->given_up, run->first_offset, run->end_offset) ==
                0 &&
            (count == 0 || run->first_offset >= job->runs[count - 1]->end_offset)) {
            job->runs[count++] = run;
        } else {
            discard_file(index, run);
            side_run_unref(run);
        }
    }
    job->run_count = count;
}

static void on_files_loaded(struct side_index *index, struct side_job *job)
{
    /* The files are not synced, so this is expected after a power loss and does not indicate a bad disk. */
    if (job->unreadable_files > 0)
        LOG(index->logger, LOG_INFO, "discarding incomplete files of a side index", "log=%s files=%zu",
            index->log->name, job->unreadable_files);
    index->is_loading_files = false;
    schedule(index);
    keep_usable_runs(index, job);
    if (job->run_count == 0)
        return;
    /* The files replace the runs that were built from the batches applied in the meantime. */
    remove_runs(index, 0, index->run_count);
    free(index->runs);
    index->runs = job->runs;
    index->run_count = job->run_count;
    for (size_t i = 0; i < index->run_count; i++)
        index->unstored += !index->runs[i]->is_stored;
    job->runs = NULL;
    job->run_count = 0;
    rewind_to(index, 0, index->start_offset);
    index->is_awaited = true;
}

/* ---- the interface ---- */

bool side_index_scan_is_short(const struct queue_log *log, int64_t offset)
{
    const int64_t end = log->ops->stable_offset(log);
    return offset >= end || (uint64_t)queue_log_distance(log, offset, end) <=
                                env_threshold(log->env, THRESHOLD_SIDE_RUN, SHORT_SCAN_RECORDS, 4);
}

void side_index_demand(struct side_index *index, int64_t end)
{
    if (index->demanded_end < end)
        index->demanded_end = end;
}

static bool is_urgent(const struct side_index *index)
{
    const int64_t offset = index->open->end_offset;
    return offset < index->demanded_end ||
           (index->is_queried && side_index_scan_is_short(index->log, offset));
}

/* Follows the log's start, reads what the applied batches did not provide, and updates the files. */
static void on_task(struct env_task *task)
{
    struct side_index *index = container_of(task, struct side_index, task);
    struct queue_log *log = index->log;
    int64_t end_before = index->open->end_offset;
    if (index->start_offset < log->ops->start_offset(log))
        raise_start(index, log->ops->start_offset(log));
    if (!index->is_loading_files && !index->scan.is_running &&
        index->open->end_offset < log->ops->stable_offset(log))
        log_scan_step(&index->scan, index->open->end_offset, !is_urgent(index));
    update_files(index);
    if (index->open->end_offset > end_before)
        index->progress(index->data);
}

struct side_index *side_index_create(struct queue_log *log, struct logger *logger, int64_t from_offset,
                                     void (*progress)(void *data), void *data)
{
    struct side_index *index = memory_alloc(sizeof *index);
    *index = (struct side_index){.log = log,
                                 .logger = logger,
                                 .progress = progress,
                                 .data = data,
                                 .start_offset = from_offset,
                                 .end_offset = from_offset,
                                 .open = side_run_create(from_offset),
                                 .scan = {.log = log, .batch = on_scanned_batch, .done = on_scanned},
                                 .is_loading_files = log->directory != NULL};
    if (index->is_loading_files)
        side_job_start(side_job_create(index, NULL, 0), load_files, on_files_loaded);
    schedule(index);
    return index;
}

void side_index_destroy(struct side_index *index)
{
    if (index->job != NULL)
        index->job->index = NULL;
    log_scan_stop(&index->scan);
    env_task_stop(index->log->env, &index->task);
    env_timer_stop(index->log->env, &index->write_retry);
    env_timer_stop(index->log->env, &index->checkpoint.timer);
    side_due_invalidate(index);
    for (size_t i = 0; i < index->run_count; i++)
        side_run_unref(index->runs[i]);
    side_run_unref(index->open);
    bytes_close(&index->obsolete);
    free(index->runs);
    free(index);
}

void side_index_apply(struct side_index *index, const struct batch_header *header, const struct slice *batch)
{
    enum { INLINE_BYTES_MAX = 2 * 1024 * 1024 }; /* The scan divides a larger batch. */
    const size_t marks = index->open->mark_count;
    if (batch_codec_of(header) == BATCH_NONE && !batch_is_transactional(header) &&
        batch->size <= INLINE_BYTES_MAX)
        add_batch(index, header, batch, 0);
    if (index->open->end_offset < batch_next_offset(header) || index->open->mark_count > marks)
        schedule(index);
}

void side_index_set_start(struct side_index *index, int64_t offset)
{
    int64_t log_start = index->log->ops->start_offset(index->log);
    offset = offset > log_start ? offset : log_start;
    if (offset > index->start_offset)
        raise_start(index, offset);
    else if (offset < index->start_offset)
        lower_start(index, offset);
    if (index->open->end_offset < index->log->ops->stable_offset(index->log) ||
        index->checkpoint.end_offset != 0)
        schedule(index);
}

int64_t side_index_end(struct side_index *index)
{
    /* A snapshot advances the stable offset without applying batches. */
    if (index->end_offset < index->log->ops->stable_offset(index->log))
        schedule(index);
    return index->end_offset;
}

int64_t side_index_skip(struct side_index *index, int64_t offset, uint64_t priorities)
{
    index->is_queried = true;
    if (offset < index->start_offset)
        return offset;
    for (size_t i = find_run(index, index->active, offset); i < index->active; i++) {
        offset = side_run_skip(index->runs[i], offset, priorities);
        if (offset < index->runs[i]->end_offset)
            return offset;
    }
    return offset < index->open->end_offset ? side_run_skip(index->open, offset, priorities) : offset;
}

int64_t side_index_skip_unheld(const struct side_index *index, int64_t offset, int64_t now_ms)
{
    if (offset < index->start_offset)
        return offset;
    for (size_t i = find_run(index, index->active, offset); i <= index->active; i++) {
        const struct side_run *run = i < index->active ? index->runs[i] : index->open;
        if (run->held_until_ms > now_ms || offset >= run->end_offset)
            break;
        offset = run->end_offset;
    }
    return offset;
}
