/* Decides when the WAL's files are created, recycled and removed.
 *
 * The journal names the files in use, so recovery notices a missing one. A file receives frames only while
 * the journal durably includes it, and is renamed or removed only while the journal durably excludes it. */
#include "node/base/assert.h"
#include "node/env/core_count.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    DISK_PART = 16,
    FILE_COUNT = 16, /* A small WAL has this many files. */
    FILE_MIN_BYTES = 16 * 1024,
};

void wal_files_init(struct wal *w)
{
    struct wal_files *f = &w->files;
    struct env_disk_usage disk;
    uint64_t limit = w->options.bytes;

    if (env_disk_usage(w->options.env, data_dir_path(w->options.data_dir), &disk) == 0 &&
        limit > disk.size_bytes / DISK_PART)
        limit = disk.size_bytes / DISK_PART;
    limit /= env_core_count(w->options.env);
    f->bytes = limit / FILE_COUNT / FILE_PAGE_BYTES * FILE_PAGE_BYTES;
    if (f->bytes > WAL_FILE_MAX_BYTES)
        f->bytes = WAL_FILE_MAX_BYTES;
    f->count_max = f->bytes < FILE_MIN_BYTES ? 0 : limit / f->bytes;
    if (f->count_max > WAL_FILES_MAX)
        f->count_max = WAL_FILES_MAX;
    f->first_frames = memory_zalloc((f->count_max + 1) * sizeof(f->first_frames[0]));
    f->first_spare = w->state.first_file;
    w->stats.limit_bytes = f->count_max * f->bytes;
}

void wal_files_close(struct wal *w)
{
    journal_wait_stop(&w->files.wait);
    wal_file_close(w->options.env, &w->files.next);
    free(w->files.first_frames);
}

void wal_store_state(struct wal *w)
{
    w->state_sequence = journal_put_wal(w->options.journal, &w->state);
    w->stats.used_bytes = (w->state.end_file - w->state.first_file) * w->state.file_bytes;
}

/* ---- scheduling chores ---- */

static void run_chore(struct env_work *job)
{
    struct wal *w = container_of(job, struct wal, files.job);

    w->files.chore_status = wal_run_chore(w);
}

static void await_state(struct wal *w, void (*cb)(struct journal_wait *wait, int status))
{
    w->files.waits = true;
    journal_wait(w->options.journal, &w->files.wait, w->state_sequence, cb);
}

/* A failed journal stops the node, and reports that itself. */
static void end_chore(struct journal_wait *wait, int status)
{
    struct wal *w = container_of(wait, struct wal, files.wait);

    if (status != 0)
        w->status = status;
    w->files.waits = false;
    w->files.chore = WAL_CHORE_NONE;
    wal_wake(w);
}

/* The files of an earlier process are gone, so the frame numbers can start again under a new id. */
static void begin_new_wal(struct wal *w)
{
    w->state = (struct journal_wal){.file_bytes = w->files.bytes,
                                    .first_file = w->state.end_file,
                                    .end_file = w->state.end_file,
                                    .first_frame = 1};
    env_random_bytes(w->options.env, &w->state.id, sizeof(w->state.id));
}

static void on_chore_done(struct env_work *job)
{
    struct wal *w = container_of(job, struct wal, files.job);
    struct wal_files *f = &w->files;

    if (f->chore_status != 0) {
        wal_pause(w, f->chore_status);
        if (f->chore == WAL_CHORE_SHRINK && f->chore_spare < f->retired_end)
            f->first_spare = f->chore_spare; /* The removal is repeated. */
    } else if (f->chore == WAL_CHORE_CLEAR) {
        f->needs_clearing = false;
    } else if (f->chore == WAL_CHORE_PREPARE) {
        if (f->is_first)
            begin_new_wal(w);
        w->state.end_file++;
        wal_store_state(w);
    }
    await_state(w, end_chore);
}

static void on_state_durable(struct journal_wait *wait, int status)
{
    struct wal *w = container_of(wait, struct wal, files.wait);

    w->files.waits = false;
    if (status != 0) {
        end_chore(wait, status);
        return;
    }

    /* A file is renamed or removed only while the journal excludes it. check_frame has the converse. */
    ASSERT(w->files.chore_spare == 0 ||
           w->files.chore_spare < journal_get_wal(w->options.journal).first_file);
    env_work(w->options.env, &w->files.job, run_chore, on_chore_done);
}

static void start_chore(struct wal *w, enum wal_chore chore)
{
    struct wal_files *f = &w->files;

    f->chore = chore;
    f->chore_file = w->state.end_file;
    f->chore_spare = f->first_spare < w->state.first_file ? f->first_spare++ : 0;
    f->is_first = w->state.first_file == w->state.end_file;
    f->keeps_damaged = w->state.is_damaged;
    await_state(w, on_state_durable);
}

static bool is_at_limit(const struct wal *w)
{
    return w->state.end_file - w->state.first_file >= w->files.count_max;
}

/* The next file is prepared once a quarter of the current one is used, so a node with little traffic needs
 * only one. */
static bool needs_next(const struct wal *w)
{
    const struct wal_frame *at = &w->writer.frame;

    return w->files.next.file == NULL &&
           (at->file == 0 || at->position >= w->files.bytes / 4 || wal_files_is_retiring(w)) &&
           wal_is_enabled(w) && !is_at_limit(w) && !wal_disk_is_low(w);
}

/* Spare files stay while there is space, so that the next burst need not compete with new zeros. */
static bool has_excess_spare(const struct wal *w)
{
    return w->files.first_spare < w->state.first_file && w->closed == NULL && wal_disk_is_low(w);
}

static bool has_retired_spare(const struct wal *w)
{
    return w->files.first_spare < min_u64(w->state.first_file, w->files.retired_end) && w->closed == NULL;
}

static uint64_t first_frame_of(const struct wal *w, uint64_t file)
{
    return w->files.first_frames[file % w->files.count_max];
}

uint64_t wal_files_find(const struct wal *w, uint64_t frame)
{
    uint64_t file = w->state.first_file;

    while (file < w->writer.frame.file && first_frame_of(w, file + 1) <= frame)
        file++;
    return file;
}

static void free_files(struct wal *w)
{
    uint64_t first = wal_files_find(w, w->state.first_frame);

    if (first == w->state.first_file)
        return;
    w->state.first_file = first;
    wal_store_state(w);
}

void wal_files_advance(struct wal *w)
{
    free_files(w);
    if (w->files.chore != WAL_CHORE_NONE || w->status != 0 || env_now_ns(w->options.env) < w->resume_ns)
        return;
    if (w->files.needs_clearing)
        start_chore(w, WAL_CHORE_CLEAR);
    else if (has_retired_spare(w))
        start_chore(w, WAL_CHORE_SHRINK);
    else if (needs_next(w))
        start_chore(w, WAL_CHORE_PREPARE);
    else if (has_excess_spare(w))
        start_chore(w, WAL_CHORE_SHRINK);
}

void wal_files_discard(struct wal *w)
{
    bool was_in_use = w->state.first_file < w->state.end_file;

    wal_file_close(w->options.env, &w->files.next);
    if (w->state.end_file == 0)
        w->state.end_file = 1;
    w->files.first_spare = w->state.first_file = w->state.end_file;
    w->files.needs_clearing = true;
    if (was_in_use)
        wal_store_state(w);
}

/* ---- the writer's view ---- */

bool wal_files_have_next(const struct wal *w)
{
    return w->writer.frame.file + 1 < w->state.end_file || !is_at_limit(w);
}

bool wal_files_take_next(struct wal *w, uint64_t first_frame, struct wal_file *next)
{
    struct wal_files *f = &w->files;

    if (f->chore == WAL_CHORE_PREPARE || f->next.file == NULL || w->status != 0)
        return false;

    /* Two files in use would otherwise share a slot. */
    ASSERT(w->state.end_file - w->state.first_file <= f->count_max);
    *next = f->next;
    f->next.file = NULL;
    f->first_frames[(w->state.end_file - 1) % f->count_max] = first_frame;
    return true;
}

uint64_t wal_files_first_of_newest(const struct wal *w, uint64_t count)
{
    uint64_t current = w->writer.frame.file;

    return current >= w->state.first_file + count ? first_frame_of(w, current - count + 1) : 0;
}

/* ---- erasure ---- */

void wal_erase(struct wal *w)
{
    struct wal_files *f = &w->files;

    if (w->stats.bytes == f->retired_bytes)
        return;
    f->retired_bytes = w->stats.bytes;
    f->retired_end =
        w->state.end_file + (f->chore == WAL_CHORE_PREPARE && f->chore_file == w->state.end_file);
    wal_wake(w);
}

bool wal_files_is_retiring(const struct wal *w)
{
    return w->writer.frame.file < w->files.retired_end && wal_is_enabled(w);
}

bool wal_is_erased(const struct wal *w)
{
    return w->files.first_spare >= w->files.retired_end && w->files.chore != WAL_CHORE_SHRINK &&
           !wal_may_set_aside(w);
}

/* ---- files that are set aside ---- */

const char *wal_directory(const struct wal *w)
{
    return w->directory;
}

bool wal_was_damaged(const struct wal *w)
{
    return w->inherited.is_damaged;
}

bool wal_may_set_aside(const struct wal *w)
{
    return w->awaits_replay || w->files.needs_clearing;
}
