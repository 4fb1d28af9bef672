/* Finds the end of a closed log, and removes its deleted segments; see log_unopened.h. */
#include "node/storage/log/log_unopened.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/oldest.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>

struct freeing {
    struct log_options options;
    struct deleted_prefix deleted;
    void (*cb)(void *data);
    void *data;

    struct wal_restore_req restore;
    struct recovery recovery;
    uint64_t recorded_index; /* The durable index in the journal. */
    unsigned removed_count;  /* Of the leading files in `recovery`. */
    struct journal_wait wait;
    struct env_work job;
};

static void finish(struct freeing *f)
{
    void (*cb)(void *data) = f->cb;
    void *data = f->data;

    recovery_close(&f->recovery);
    free(f);
    cb(data);
}

/* The order leaves a contiguous log after a crash, as that of a reset or of retention does. */
static void remove_segments(struct env_work *job)
{
    const struct freeing *f = container_of(job, struct freeing, job);
    const struct recovery *r = &f->recovery;
    const bool removes_all = f->removed_count == r->file_count;
    int status = oldest_remove(r->env, r->directory, &(bool){false});

    for (unsigned i = 0; i < f->removed_count && status == 0; i++) {
        const struct recovery_file *file = &r->files[removes_all ? r->file_count - 1 - i : i];
        struct segment *s = segment_create(r->env, &(struct segment_header){.base_index = file->base_index});
        status = segment_file_remove(s, r->directory);
        segment_unref(s);
    }
}

static void on_removed(struct env_work *job)
{
    finish(container_of(job, struct freeing, job));
}

static void on_recorded(struct journal_wait *wait, int status)
{
    struct freeing *f = container_of(wait, struct freeing, wait);

    if (status == 0)
        env_work(f->options.env, &f->job, remove_segments, on_removed);
    else
        finish(f);
}

/* Returns an index after which neither the segments nor the WAL have an entry, or UINT64_MAX. */
static uint64_t highest_index(const struct freeing *f)
{
    const struct recovery *r = &f->recovery;

    if (r->status != 0 || (r->report.corrupt && r->report.known_end_index == 0))
        return UINT64_MAX;

    const uint64_t stored = r->report.corrupt ? r->report.known_end_index : r->end.index - 1;
    return max_u64(max_u64(stored, r->doubtful_index), max_u64(f->restore.last_index, f->recorded_index));
}

/* The replica has acknowledged no committed entry after the deleted ones, and none of a later term than
 * its own, so that position limits its votes. */
static uint64_t record_discard(const struct freeing *f)
{
    struct journal *journal = f->options.journal;
    const uint64_t id = f->options.raft_group_id;
    struct journal_group state;

    journal_get(journal, id, &state);
    const uint64_t end_term = min_u64(f->deleted.last_term, state.term);
    journal_put_corrupt_with_end(journal, id, end_term, end_term != 0 ? f->deleted.end_index - 1 : 0);
    journal_put_incarnation(journal, id, 0);
    journal_put_fetched(journal, id, 0, 0);
    return journal_put_durable_index(journal, id, 0);
}

static unsigned count_covered_segments(const struct freeing *f)
{
    const struct recovery *r = &f->recovery;
    const uint64_t end_index = min_u64(f->deleted.end_index, log_snapshot_end(&f->options).index + 1);
    unsigned count = 0;

    while (count + 1 < r->file_count && r->files[count + 1].base_index <= end_index)
        count++;
    return count;
}

static void on_inspected(struct env_work *job)
{
    struct freeing *f = container_of(job, struct freeing, job);
    const struct log_options *o = &f->options;
    const uint64_t last_index = highest_index(f);
    const bool discards_all = last_index != 0 && last_index < f->deleted.end_index;

    f->removed_count = discards_all ? f->recovery.file_count : count_covered_segments(f);
    if ((!discards_all && f->removed_count == 0) || journal_waits_for_space(o->journal)) {
        finish(f);
        return;
    }

    LOG(o->logger, LOG_INFO, "disk full: discarding entries that the leader has deleted",
        "group=%s segments=%u leader_first=%" PRIu64, o->name, f->removed_count, f->deleted.end_index);
    /* The repeated record shows when the snapshot is durable. */
    const uint64_t sequence =
        discards_all ? record_discard(f)
                     : journal_put_durable_index(o->journal, o->raft_group_id, f->recorded_index);
    journal_wait(o->journal, &f->wait, sequence, on_recorded);
}

static void inspect(struct env_work *job)
{
    struct recovery *r = &container_of(job, struct freeing, job)->recovery;

    recovery_prepare(r);
    if (r->status == 0)
        recovery_inspect(r);
}

static void on_restored(struct wal_restore_req *restore, int status)
{
    struct freeing *f = container_of(restore, struct freeing, restore);
    const struct log_options *o = &f->options;
    struct journal_group state;
    (void)status; /* `last_index` is valid in any case. */

    /* With the recorded index, entries that are only in the WAL would look like corruption. */
    journal_get(o->journal, o->raft_group_id, &state);
    f->recorded_index = state.recorded_durable_index;
    recovery_init(&f->recovery, o->env, o->directory, max_size(o->max_batch_bytes, FORMAT_BATCH_LIMIT_MIN),
                  0);
    f->recovery.raft_group_id = o->raft_group_id;
    f->recovery.may_be_patched = true;
    env_work(o->env, &f->job, inspect, on_inspected);
}

void log_free_unopened(const struct log_options *options, struct deleted_prefix deleted,
                       void (*cb)(void *data), void *data)
{
    struct freeing *f = memory_alloc(sizeof(*f));

    *f = (struct freeing){.options = *options, .deleted = deleted, .cb = cb, .data = data};
    if (options->wal == NULL || !wal_restore(options->wal, options->raft_group_id, &f->restore, on_restored))
        on_restored(&f->restore, 0);
}
