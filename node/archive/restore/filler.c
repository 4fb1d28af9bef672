/* An operation is a series of steps over all logs. Each step begins once the I/O of the previous one is over:
 *
 *     list -> permit -> close -> erase -> open -> compare -> download -> conclude
 *               ^                                    |                      |
 *               +---------------- a log must start over --------------------+
 *
 * A seal takes the same steps, which find nothing to do after a fill. restored_log.h has the rules for one
 * log. */
#include "node/archive/restore/filler.h"
#include "node/archive/catalog/fetch.h"
#include "node/archive/restore/restored_log.h"
#include "node/base/assert.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/format.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    OPENING_MAX = 64,
    /* While logs wait for the flusher, each collects the extents of several objects for one sync. */
    UNSYNCED_MAX_BYTES = 64 << 20,
    DISK_POLL_MS = 200,
};

#define LOG_NAME_FORMAT "%016" PRIx64

struct local_log {
    struct list node;
    struct filler *filler;
    uint64_t id;
    char name[sizeof "0123456789abcdef"];
    struct restored_log restored; /* Its target has no group unless the current operation names the log. */
    bool is_unfit; /* It is intact, but the current operation cannot use it. See step_permit. */
    bool must_erase;
    bool was_erased; /* In the current operation. */
    bool is_skipped; /* In the current or last one. */
    struct log_open_req open_req;
};

struct append {
    struct log_append_req req;
    struct local_log *local;
    uint64_t bytes;
};

enum operation { OPERATION_FILL, OPERATION_SEAL, OPERATION_SEAL_SNAPSHOT };

struct filler {
    struct filler_options options;
    char *directory;
    struct list logs;
    struct id_map logs_by_id;
    bool has_listed;

    enum operation operation;
    bool skips_damage;
    bool (*may_erase)(void *data, uint64_t raft_group_id); /* May be NULL. */
    struct slice state;                                    /* For OPERATION_SEAL_SNAPSHOT. */
    filler_cb cb;                                          /* NULL between operations. */
    void *data;
    struct fill_result result;
    struct fill_progress progress;

    void (*step)(struct filler *f);
    unsigned pending; /* The I/O that the next step awaits, apart from the reader and the journal. */
    struct env_task task;
    struct env_timer poll_timer;
    struct archive_reader *reader;
    uint64_t unsynced_bytes;
    struct journal_wait journal_wait;
    uint64_t sequence; /* The journal sequence that the next step awaits. */

    struct env_work job;
    int job_status;
    uint64_t *job_ids;
    size_t job_id_count;

    void (*closed)(void *data); /* Not NULL while the filler is closing. */
    void *closed_data;
};

/* ---- steps and failures ---- */

static void advance(struct env_task *task);

static void wake(struct filler *f)
{
    env_defer(f->options.env, &f->task, advance);
}

static void end_io(struct filler *f)
{
    if (--f->pending == 0)
        wake(f);
}

static void stop_reading(struct filler *f)
{
    archive_reader_destroy(f->reader);
    f->reader = NULL;
    wake(f);
}

/* Keeps only the first failure. */
static void fail(struct filler *f, uint64_t bad_cut, const struct error *error)
{
    if (f->result.error.code == 0) {
        error_copy(&f->result.error, error);
        f->result.bad_cut = bad_cut;
    }
    stop_reading(f);
}

static void fail_disk(struct filler *f, int status)
{
    struct error error;
    error_set(&error, status, "node %" PRIu32 " cannot write to %.200s: %s", host_of_node(f->options.node_id),
              f->directory,
              status == ERR_NO_SPACE ? "the disk is full; free some space, or use larger disks or more nodes"
                                     : error_text(status));
    fail(f, 0, &error);
}

static void fail_object(struct filler *f, const Flotilla__Archive__Extent *extent)
{
    char name[BUCKET_NAME_SIZE];
    struct error error;
    error_set(&error, ERR_CORRUPT, "the entries in the object %s do not fit the cut that names them",
              archive_object_name(extent, name));
    fail(f, extent->object_cut, &error);
}

/* ---- the local logs ---- */

static struct local_log *log_of(struct list *node)
{
    return LIST_ITEM(node, struct local_log, node);
}

static struct local_log *find_or_add(struct filler *f, uint64_t id)
{
    struct local_log *l = id_map_find(&f->logs_by_id, id);
    if (l != NULL)
        return l;
    l = memory_alloc(sizeof *l);
    *l = (struct local_log){.filler = f, .id = id, .restored.journal = f->options.journal};
    snprintf(l->name, sizeof l->name, LOG_NAME_FORMAT, id);
    list_push(&f->logs, &l->node);
    id_map_add(&f->logs_by_id, id, l);
    return l;
}

static void drop(struct filler *f, struct local_log *l)
{
    id_map_remove(&f->logs_by_id, l->id);
    list_remove(&l->node);
    free(l);
}

static bool is_target(const struct local_log *l)
{
    return l->restored.target.group != NULL;
}

static bool is_downloaded(const struct local_log *l)
{
    return is_target(l) && !l->restored.target.is_left_out && !l->is_skipped;
}

static void on_log_closed(void *f)
{
    end_io(f);
}

static void close_log(struct local_log *l)
{
    struct log *log = l->restored.log;
    if (log == NULL)
        return;
    l->restored.log = NULL;
    l->filler->pending++;
    log_close(log, !l->must_erase, on_log_closed, l->filler);
}

/* A log retries for ever while the disk is full, and only closing it ends that. After any other failure, its
 * files may differ from the page cache. */
static void check_disk(struct filler *f)
{
    bool journal_is_full = journal_waits_for_space(f->options.journal);
    if (journal_is_full)
        fail_disk(f, ERR_NO_SPACE);
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        int status = l->restored.log != NULL ? log_writable(l->restored.log) : 0;
        if (status != 0)
            fail_disk(f, status);
        l->must_erase |= status != 0 && status != ERR_NO_SPACE;
        if (status != 0 || journal_is_full)
            close_log(l);
    }
}

static void on_poll(struct env_timer *timer)
{
    struct filler *f = container_of(timer, struct filler, poll_timer);
    check_disk(f);
    env_timer_start(f->options.env, timer, DISK_POLL_MS * NS_PER_MS, on_poll);
}

/* ---- listing and erasing, on a worker ---- */

static void add_job_id(struct filler *f, uint64_t id)
{
    if ((f->job_id_count & (f->job_id_count + 1)) == 0)
        f->job_ids = memory_realloc(f->job_ids, (2 * f->job_id_count + 1) * sizeof *f->job_ids);
    f->job_ids[f->job_id_count++] = id;
}

static void start_job(struct filler *f, void (*work)(struct env_work *job),
                      void (*done)(struct env_work *job))
{
    f->pending++;
    env_work(f->options.env, &f->job, work, done);
}

static void end_job(struct filler *f)
{
    if (f->job_status != 0)
        fail_disk(f, f->job_status);
    f->job_id_count = 0;
    end_io(f);
}

static void on_directory_entry(void *f, const char *name)
{
    if (strlen(name) == 16 && strspn(name, "0123456789abcdef") == 16)
        add_job_id(f, strtoull(name, NULL, 16));
}

static void list_directory(struct env_work *job)
{
    struct filler *f = container_of(job, struct filler, job);
    char parent[FORMAT_PATH_MAX];
    format_parent_path(parent, f->directory);
    f->job_status = env_dir_create(f->options.env, f->directory);
    if (f->job_status == 0)
        f->job_status = env_dir_sync(f->options.env, parent);
    if (f->job_status == 0)
        f->job_status = env_dir_list(f->options.env, f->directory, on_directory_entry, f);
}

static void note_log(void *data, uint64_t id)
{
    struct filler *f = data;
    struct journal_group state;
    journal_get(f->options.journal, id, &state);
    find_or_add(f, id)->must_erase |= state.corrupt;
}

static void on_listed(struct env_work *job)
{
    struct filler *f = container_of(job, struct filler, job);
    for (size_t i = 0; i < f->job_id_count; i++)
        note_log(f, f->job_ids[i]);
    journal_each(f->options.journal, note_log, f);
    f->has_listed = f->job_status == 0;
    end_job(f);
}

static void erase_directories(struct env_work *job)
{
    struct filler *f = container_of(job, struct filler, job);
    char path[FORMAT_PATH_MAX];
    f->job_status = 0;
    for (size_t i = 0; i < f->job_id_count && f->job_status == 0; i++) {
        snprintf(path, sizeof path, "%s/" LOG_NAME_FORMAT, f->directory, f->job_ids[i]);
        int status = env_dir_remove(f->options.env, path);
        f->job_status = status == ERR_NOT_FOUND ? 0 : status;
    }
    if (f->job_status == 0)
        f->job_status = env_dir_sync(f->options.env, f->directory);
}

static void on_erased(struct env_work *job)
{
    struct filler *f = container_of(job, struct filler, job);
    for (size_t i = 0; i < f->job_id_count && f->job_status == 0; i++) {
        struct local_log *l = find_or_add(f, f->job_ids[i]);
        f->sequence = journal_delete_group(f->options.journal, l->id);
        l->must_erase = false;
        l->was_erased = true;
        if (!is_target(l))
            drop(f, l);
    }
    end_job(f);
}

/* ---- opening ---- */

static void on_log_open(struct log_open_req *req, int status, struct log *log,
                        const struct log_recovery *recovery)
{
    struct local_log *l = container_of(req, struct local_log, open_req);
    l->restored.log = log;
    l->must_erase = status == ERR_CORRUPT ||
                    (status == 0 && (recovery->corrupt || !restored_log_load(&l->restored, l->id)));
    if (l->must_erase ? l->was_erased : status != 0)
        fail_disk(l->filler, status != 0 ? status : ERR_IO);
    end_io(l->filler);
}

static void open_log(struct filler *f, struct local_log *l)
{
    char path[FORMAT_PATH_MAX];
    format_path(path, f->directory, l->name);
    const struct log_options options = {.env = f->options.env,
                                        .logger = f->options.logger,
                                        .flusher = f->options.flusher,
                                        .journal = f->options.journal,
                                        .reserve = f->options.reserve,
                                        .raft_group_id = l->id,
                                        .name = l->name,
                                        .directory = path,
                                        .segment_bytes = l->restored.target.segment_bytes,
                                        .max_batch_bytes = BATCH_MAX_SIZE};
    int status = log_open(&options, &l->open_req, on_log_open);
    if (status != 0)
        fail_disk(f, status);
    f->pending += status == 0;
}

/* ---- appending ---- */

static struct append *append_create(struct local_log *l, uint64_t bytes)
{
    struct append *a = memory_alloc(sizeof *a);
    *a = (struct append){.local = l, .bytes = bytes};
    l->filler->pending++;
    l->filler->unsynced_bytes += bytes;
    return a;
}

static void on_appended(struct log_append_req *req, int status)
{
    struct append *a = container_of(req, struct append, req);
    struct filler *f = a->local->filler;
    f->unsynced_bytes -= a->bytes;
    if (status != 0)
        fail_disk(f, status);
    else
        f->progress.done_bytes += a->bytes;
    if (f->reader != NULL && f->unsynced_bytes <= UNSYNCED_MAX_BYTES / 2)
        archive_reader_pause(f->reader, false);
    free(a);
    end_io(f);
}

static void on_snapshot(const struct reader_source *source, struct slice record)
{
    struct local_log *l = container_of(source->data, struct local_log, restored);
    restored_log_put_snapshot(&l->restored, source->group->snapshot.last_index, record);
    l->filler->progress.done_bytes += record.size;
}

static void on_entries(const struct reader_source *source, const Flotilla__Archive__Extent *extent,
                       const struct log_entry *entries, unsigned count)
{
    struct local_log *l = container_of(source->data, struct local_log, restored);
    struct filler *f = l->filler;
    if (l->must_erase || l->is_unfit)
        return;
    if (f->options.reserve != NULL && disk_reserve_space(f->options.reserve) != DISK_SPACE_OK) {
        fail_disk(f, ERR_NO_SPACE);
        return;
    }
    struct append *a = append_create(l, extent->size);
    if (restored_log_append(&l->restored, entries, count, &a->req, on_appended)) {
        archive_reader_pause(f->reader, f->unsynced_bytes >= UNSYNCED_MAX_BYTES);
        return;
    }
    on_appended(&a->req, 0);
    if (l->restored.is_matched)
        fail_object(f, extent);
    else
        l->is_unfit = true;
}

static void on_damaged(const struct reader_source *source)
{
    container_of(source->data, struct local_log, restored)->is_skipped = true;
}

static void on_read(void *f, const Flotilla__Archive__Extent *object, const struct error *error)
{
    if (error != NULL)
        fail(f, fetch_status_is_damage(error->code) ? object->object_cut : 0, error);
    else
        stop_reading(f);
}

static void start_reading(struct filler *f, const struct reader_source *sources, size_t count,
                          const struct reader_callbacks *callbacks)
{
    f->reader = archive_reader_create(f->options.env, f->options.bucket, sources, count, callbacks, f);
    if (f->skips_damage)
        archive_reader_skip_damage(f->reader, on_damaged);
}

static void ignore_snapshot(const struct reader_source *source, struct slice record)
{
    (void)source, (void)record;
}

static void ignore_entries(const struct reader_source *source, const Flotilla__Archive__Extent *extent,
                           const struct log_entry *entries, unsigned count)
{
    (void)source, (void)extent, (void)entries, (void)count;
}

/* ---- the steps, last one first ---- */

static void step_permit(struct filler *f);

static void step_finish(struct filler *f)
{
    filler_cb cb = f->cb;
    check_disk(f);
    if (f->pending > 0)
        return;
    f->cb = NULL;
    env_timer_stop(f->options.env, &f->poll_timer);
    slice_unref(&f->state);
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        l->restored.target.group = NULL;
        l->was_erased = l->is_unfit = false;
    }
    /* The callback may start the next operation. */
    const struct fill_result result = f->result;
    cb(f->data, &result);
}

static void step_seal(struct filler *f)
{
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        if (!is_target(l))
            continue;
        if (f->operation == OPERATION_SEAL_SNAPSHOT)
            restored_log_replace_state(&l->restored, f->state);
        else if (l->restored.target.is_left_out)
            restored_log_leave_out(&l->restored);
        restored_log_seal(&l->restored, f->options.node_id, &append_create(l, 0)->req, on_appended);
    }
    f->step = step_finish;
}

static void step_conclude(struct filler *f)
{
    f->step = f->operation == OPERATION_FILL ? step_finish : step_seal;
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        const struct catalog_group *g = l->restored.target.group;
        f->sequence = max_u64(f->sequence, l->restored.sequence);
        if (l->must_erase || l->is_unfit) {
            f->step = step_permit;
        } else if (is_downloaded(l) && !restored_log_is_complete(&l->restored)) {
            l->must_erase = true;
            fail_object(f, g->extent_count > 0 ? &g->extents[g->extent_count - 1] : &g->snapshot);
        }
    }
}

static uint64_t missing_bytes(const struct reader_source *s)
{
    uint64_t bytes = s->wants_snapshot ? s->group->snapshot.size : 0;
    for (size_t i = s->group->extent_count; i > 0 && s->group->extents[i - 1].last_index >= s->from_index;
         i--)
        bytes += s->group->extents[i - 1].size;
    return bytes;
}

static void step_download(struct filler *f)
{
    static const struct reader_callbacks callbacks = {on_snapshot, on_entries, on_read};
    struct reader_source *sources = memory_alloc((f->logs_by_id.count + 1) * sizeof *sources);
    size_t count = 0;
    f->progress.done_bytes = f->progress.total_bytes = 0;
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        if (!is_downloaded(l))
            continue;
        sources[count] = restored_log_prepare(&l->restored);
        uint64_t total = catalog_group_bytes(l->restored.target.group),
                 missing = missing_bytes(&sources[count]);
        f->progress.total_bytes += total;
        f->progress.done_bytes += total - missing;
        count += missing > 0;
    }
    start_reading(f, sources, count, &callbacks);
    free(sources);
    f->step = step_conclude;
}

static void step_compare(struct filler *f)
{
    f->step = step_download;
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        if (!is_target(l))
            continue;
        if (!l->must_erase && !l->is_skipped)
            l->is_unfit =
                l->restored.target.is_left_out ? !l->was_erased : !restored_log_compare(&l->restored);
        if (l->must_erase || l->is_unfit)
            f->step = step_permit;
    }
}

static void step_open(struct filler *f)
{
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        if (is_target(l) && l->restored.log == NULL && !l->must_erase && f->pending < OPENING_MAX)
            open_log(f, l);
    }
    if (f->pending == 0)
        f->step = f->operation == OPERATION_SEAL_SNAPSHOT ? step_seal : step_compare;
}

static void step_erase(struct filler *f)
{
    LIST_FOR_EACH (node, &f->logs)
        if (log_of(node)->must_erase)
            add_job_id(f, log_of(node)->id);
    if (f->job_id_count > 0)
        start_job(f, erase_directories, on_erased);
    f->step = step_open;
}

/* An interrupted erasure can leave files that look like an intact log, so the journal marks the log first. */
static void step_close(struct filler *f)
{
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        l->must_erase |= l->is_unfit && !l->is_skipped;
        l->is_unfit = false;
        if (!l->must_erase)
            continue;
        LOG(f->options.logger, LOG_DEBUG, "erasing a log that does not fit the archive", "group=%s", l->name);
        close_log(l);
        f->sequence = journal_put_corrupt(f->options.journal, l->id, true);
    }
    f->step = step_erase;
}

/* Every erasure of an intact log passes this step. */
static void step_permit(struct filler *f)
{
    static const struct reader_callbacks callbacks = {ignore_snapshot, ignore_entries, on_read};
    struct reader_source *sources = memory_alloc((f->logs_by_id.count + 1) * sizeof *sources);
    size_t count = 0;
    LIST_FOR_EACH (node, &f->logs) {
        struct local_log *l = log_of(node);
        l->is_unfit |= f->operation == (is_target(l) ? OPERATION_SEAL_SNAPSHOT : OPERATION_FILL);
        if (!l->is_unfit || l->must_erase || f->may_erase == NULL ||
            (l->restored.log != NULL && !log_has_records(l->restored.log)))
            continue;
        if (f->result.error.code == 0 && !f->may_erase(f->data, l->id))
            fail(f, 0, &(struct error){.code = ERR_IN_USE});
        else if (is_downloaded(l))
            sources[count++] = (struct reader_source){l->restored.target.group, true, 0, &l->restored};
    }
    if (f->result.error.code == 0 && count > 0)
        start_reading(f, sources, count, &callbacks);
    free(sources);
    f->step = step_close;
}

static void step_list(struct filler *f)
{
    if (!f->has_listed)
        start_job(f, list_directory, on_listed);
    f->step = step_permit;
}

static void on_journal_durable(struct journal_wait *wait, int status)
{
    struct filler *f = container_of(wait, struct filler, journal_wait);
    if (status != 0)
        fail_disk(f, status);
    wake(f);
}

static void destroy(struct filler *f)
{
    void (*closed)(void *data) = f->closed;
    void *data = f->closed_data;
    while (!list_empty(&f->logs))
        drop(f, log_of(list_first(&f->logs)));
    env_task_stop(f->options.env, &f->task);
    id_map_close(&f->logs_by_id);
    slice_unref(&f->state);
    free(f->job_ids);
    free(f->directory);
    free(f);
    closed(data);
}

/* A log that was still opening is closed when that has completed. */
static void advance_closing(struct filler *f)
{
    LIST_FOR_EACH (node, &f->logs)
        close_log(log_of(node));
    if (f->pending == 0)
        destroy(f);
}

static void advance(struct env_task *task)
{
    struct filler *f = container_of(task, struct filler, task);
    journal_wait_stop(&f->journal_wait);
    if (f->closed != NULL) {
        advance_closing(f);
    } else if (f->cb == NULL || f->pending > 0 || f->reader != NULL) {
        return;
    } else if (f->result.error.code == 0 && journal_durable(f->options.journal) < f->sequence) {
        journal_wait(f->options.journal, &f->journal_wait, f->sequence, on_journal_durable);
    } else {
        wake(f);
        (f->result.error.code == 0 ? f->step : step_finish)(f);
    }
}

/* ---- the interface ---- */

struct filler *filler_create(const struct filler_options *options)
{
    struct filler *f = memory_zalloc(sizeof *f);
    f->options = *options;
    f->options.directory = f->directory = memory_strdup(options->directory);
    list_init(&f->logs);
    list_init(&f->journal_wait.node);
    return f;
}

void filler_close(struct filler *f, void (*closed)(void *data), void *data)
{
    f->closed = closed;
    f->closed_data = data;
    env_timer_stop(f->options.env, &f->poll_timer);
    stop_reading(f);
}

static void begin(struct filler *f, enum operation operation, const struct fill_target *targets, size_t count,
                  filler_cb cb, void *data)
{
    ASSERT(f->cb == NULL && f->closed == NULL);
    f->operation = operation;
    f->cb = cb;
    f->data = data;
    f->result = (struct fill_result){0};

    f->step = step_list;
    f->skips_damage = false;
    f->may_erase = NULL;
    LIST_FOR_EACH (node, &f->logs)
        log_of(node)->is_skipped = false;
    for (size_t i = 0; i < count; i++) {
        struct error error;
        struct local_log *l = find_or_add(f, targets[i].group->id);
        l->restored.target = targets[i];
        if (operation == OPERATION_SEAL_SNAPSHOT || catalog_group_is_whole(targets[i].group))
            continue;
        error_set(&error, ERR_CORRUPT, "the cut lacks a part of Raft group %" PRIu64, l->id);
        fail(f, 0, &error);
    }
    env_timer_start(f->options.env, &f->poll_timer, DISK_POLL_MS * NS_PER_MS, on_poll);
    wake(f);
}

void filler_fill(struct filler *f, const struct fill_target *targets, size_t count, filler_cb cb, void *data)
{
    begin(f, OPERATION_FILL, targets, count, cb, data);
}

void filler_seal(struct filler *f, const struct fill_target *targets, size_t count, filler_cb cb, void *data)
{
    begin(f, OPERATION_SEAL, targets, count, cb, data);
}

void filler_seal_snapshot(struct filler *f, const struct fill_target *target, const void *state, size_t size,
                          filler_cb cb, void *data)
{
    begin(f, OPERATION_SEAL_SNAPSHOT, target, 1, cb, data);
    f->state = slice_copy(state, size);
}

void filler_skip_damage(struct filler *f)
{
    ASSERT(f->cb != NULL && f->step == step_list);
    f->skips_damage = true;
}

void filler_protect(struct filler *f, bool (*may_erase)(void *data, uint64_t raft_group_id))
{
    ASSERT(f->cb != NULL && f->step == step_list); /* No log has been erased yet. */
    f->may_erase = may_erase;
}

size_t filler_skipped(const struct filler *f, uint64_t *ids, size_t capacity)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &f->logs)
        if (log_of(node)->is_skipped && count < capacity)
            ids[count++] = log_of(node)->id;
    return count;
}

struct fill_progress filler_progress(const struct filler *f)
{
    return f->progress;
}
