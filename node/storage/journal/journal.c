/* Implements the journal's flushes and compaction. */
#include "node/storage/journal/journal.h"
#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/storage/io_error.h"
#include "node/storage/journal/journal_internal.h"
#include "node/storage/journal/stagger.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum {
    COMPACT_MIN_BYTES = 1024 * 1024,
    SMALL_COMPACT_MIN_BYTES = 4096,
    COMPACT_FACTOR = 4,
    /* Limits obsolete records, because start-up reads the entire file into memory. */
    OBSOLETE_MAX_BYTES = 256 * 1024 * 1024,
    ALLOCATE_STEP = 256 * 1024,
    /* Freeing space on a full disk needs records, so this much is allocated ahead of them. */
    SPARE_BYTES = 128 * 1024,
    /* Lazy records stop waiting at this size, so that large snapshots do not pile up in memory. */
    BUFFER_BYTES = 1024 * 1024,
    FRAME_BYTES = 1 << 30, /* The frame size field has 32 bits. */
};
static const uint64_t lazy_ns = NS_PER_S;
static const uint64_t retry_ns = 200 * NS_PER_MS;

/* ---- worker jobs ---- */

/* Allocates the file up to `end`, and SPARE_BYTES more if the disk has them. */
static int journal_reserve(struct journal_copy *copy, uint64_t end)
{
    if (end + SPARE_BYTES <= copy->allocated)
        return 0;

    uint64_t wanted = ((end + SPARE_BYTES) / ALLOCATE_STEP + 1) * ALLOCATE_STEP;
    int status = env_file_allocate(copy->file, copy->allocated, wanted - copy->allocated);
    if (status == 0)
        copy->allocated = wanted;
    return status == ERR_NO_SPACE && end <= copy->allocated ? 0 : status;
}

static int journal_append(struct journal_copy *copy, const struct journal_flush *flush)
{
    const struct last_page *page = &copy->journal->last_page;
    uint64_t end = flush->position + flush->image.size;

    copy->needs_rewrite = false;
    int status = journal_reserve(copy, end);
    const struct env_iovec parts[] = {{page->bytes, page->size},
                                      {flush->image.data, flush->image.size},
                                      page_padding(end, copy->allocated)};

    if (status == 0)
        status =
            env_file_write(copy->file, parts, sizeof(parts) / sizeof(parts[0]), flush->position - page->size);
    if (status != 0)
        return status;
    status = env_file_sync(copy->file);
    copy->needs_rewrite = status == ERR_NO_SPACE;
    return status;
}

static void journal_append_work(struct env_work *job)
{
    struct journal_copy *copy = container_of(job, struct journal_copy, job);

    copy->status = journal_append(copy, &copy->journal->flush);
}

static void journal_compact_work(struct env_work *job)
{
    struct journal_copy *copy = container_of(job, struct journal_copy, job);
    struct journal *j = copy->journal;

    copy->status = journal_write_new(j, &j->flush.image);

    /* The old files have just freed the spare space. After a failure, the next append tries again. */
    for (unsigned i = 0; i < JOURNAL_COPIES && copy->status == 0; i++)
        (void)journal_reserve(&j->copies[i], j->flush.image.size);
}

/* ---- starting a flush ---- */

static void journal_job_done(struct env_work *job);
static void journal_flush_task(struct env_task *task);

/* Returns true if the file should be compacted. The threshold is computed from the current size of the live
 * records, because that size grows as Raft groups are added. */
static bool journal_needs_compaction(const struct journal *j)
{
    uint64_t min_bytes =
        env_threshold(j->options.env, THRESHOLD_JOURNAL, COMPACT_MIN_BYTES, SMALL_COMPACT_MIN_BYTES);
    uint64_t obsolete = j->live_bytes * (COMPACT_FACTOR - 1);
    uint64_t max_bytes = j->live_bytes + (obsolete < OBSOLETE_MAX_BYTES ? obsolete : OBSOLETE_MAX_BYTES);
    uint64_t size = j->position + j->flushing.size;

    return size > min_bytes && size > max_bytes && size > j->compact_after;
}

static void journal_add_frame(struct journal *j, const struct bytes *body)
{
    struct bytes frame;

    bytes_init(&frame);
    journal_frame_encode(&frame, j->id, j->next_frame_number + j->flush.frames++, body);
    bytes_append(&j->flush.image, frame.data, frame.size);
    bytes_close(&frame);
}

static void encode_time(struct bytes *body, enum journal_record_type type, int64_t time_ms)
{
    unsigned char payload[8];

    store_be64(payload, (uint64_t)time_ms);
    if (time_ms != 0)
        journal_record_encode(body, type, 0, payload, sizeof(payload));
}

/* Encodes the entire state, which already includes the records of this flush. If that takes several frames,
 * an empty frame is added at the end. Recovery discards an invalid last frame as a torn tail, so the last
 * frame must not hold state that is already durable. */
static void journal_encode_file(struct journal *j)
{
    const struct list *next = list_first(&j->groups);
    struct bytes body;

    bytes_init(&body);
    bytes_clear(&j->flush.image);
    journal_header_encode(&j->flush.image,
                          (struct journal_header){j->next_frame_number, j->options.owner, j->id});
    j->flush.frames = 0;
    encode_time(&body, JOURNAL_CORRUPTION_TIME, j->corruption_ms);
    encode_time(&body, JOURNAL_ERASURE_TIME, j->erased_ms);
    if (j->scrub.index != 0) {
        unsigned char index[8];
        store_be64(index, j->scrub.index);
        journal_record_encode(&body, JOURNAL_SCRUB, j->scrub.raft_group_id, index, sizeof(index));
    }
    if (j->wal.end_file != 0) {
        unsigned char payload[JOURNAL_WAL_SIZE];
        struct journal_record record = journal_wal_record(payload, &j->wal);
        journal_record_encode(&body, record.type, record.raft_group_id, payload, sizeof(payload));
    }
    do {
        next = journal_encode_groups(j, next, j->options.frame_bytes, &body);
        journal_add_frame(j, &body);
        bytes_clear(&body);
    } while (next != &j->groups);
    if (j->flush.frames > 1)
        journal_add_frame(j, &body);
    bytes_close(&body);
}

static void journal_encode_flush(struct journal *j)
{
    if (j->flush.compacts) {
        journal_encode_file(j);
        return;
    }

    /* An append writes the last page again, over frames that are durable. */
    ASSERT(j->last_page.size == j->position % FILE_PAGE_BYTES);
    journal_frame_encode(&j->flush.image, j->id, j->next_frame_number, &j->flushing);
    j->flush.frames = 1;
}

static void journal_start_flush(struct journal *j)
{
    struct bytes empty = j->flushing;

    j->flushing = j->pending;
    j->pending = empty;
    bytes_clear(&j->pending);
    j->flush.compacts = j->outdated || j->rewrite_sequence > j->durable ||
                        j->flushing.size > j->options.frame_bytes || journal_needs_compaction(j);
    j->flush.position = j->position;
    j->flush.sequence = j->sequence;
    journal_encode_flush(j);
    j->flush.status = 0;
    j->flush.jobs = j->flush.compacts ? 1 : JOURNAL_COPIES;
    j->urgent = false;
    env_timer_stop(j->options.env, &j->timer);
    for (unsigned i = 0; i < j->flush.jobs; i++)
        env_work(j->options.env, &j->copies[i].job,
                 j->flush.compacts ? journal_compact_work : journal_append_work, journal_job_done);
}

static void journal_lazy_due(struct env_timer *timer)
{
    struct journal *j = container_of(timer, struct journal, timer);

    j->retry_waits = false;
    env_defer(j->options.env, &j->task, journal_flush_task);
}

static bool journal_can_start(const struct journal *j)
{
    return j->flush.jobs == 0 && !j->retry_waits && j->status == 0 && j->pending.size > 0;
}

static void journal_free(struct journal *j)
{
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        if (j->copies[i].file != NULL)
            env_file_close(j->options.env, j->copies[i].file);
        free(j->copies[i].path);
        free(j->copies[i].new_path);
    }
    journal_free_state(j);
    bytes_close(&j->pending);
    bytes_close(&j->flushing);
    bytes_close(&j->flush.image);
    free(j->directory);
    free(j);
}

static void journal_finish_close(struct journal *j)
{
    void (*closed)(void *data) = j->closed;
    void *data = j->closed_data;

    env_timer_stop(j->options.env, &j->timer);
    env_task_stop(j->options.env, &j->task);
    journal_free(j);
    if (closed != NULL)
        closed(data);
}

static void journal_flush_task(struct env_task *task)
{
    struct journal *j = container_of(task, struct journal, task);

    if (journal_can_start(j))
        journal_start_flush(j);
    else if (j->closing && j->flush.jobs == 0)
        journal_finish_close(j);
}

/* ---- completing a flush ---- */

static void journal_wake(struct journal *j)
{
    while (!list_empty(&j->waiting)) {
        struct journal_wait *wait = LIST_ITEM(list_first(&j->waiting), struct journal_wait, node);
        if (wait->sequence > j->durable && j->status == 0)
            return;
        list_remove(&wait->node);
        wait->cb(wait, wait->sequence <= j->durable ? 0 : j->status);
    }
}

static void free_if_large(struct bytes *buffer)
{
    if (buffer->capacity > BUFFER_BYTES)
        bytes_close(buffer);
}

static void journal_flush_succeeded(struct journal *j)
{
    if (j->no_space)
        LOG(j->options.logger, LOG_INFO, "disk space is available again: the journal has resumed", "");
    j->no_space = false;

    /* Flushes run one at a time, and each has a new record. */
    ASSERT(j->durable < j->flush.sequence && j->position == j->flush.position);
    j->durable = j->flush.sequence;
    j->next_frame_number += j->flush.frames;
    if (j->flush.compacts) {
        j->outdated = false;
        j->rewritten_sequence = j->flush.sequence;
        j->position = j->flush.image.size;
        j->last_page.size = 0;
        j->compact_after = 0;
        env_threshold_exceeded(j->options.env, THRESHOLD_JOURNAL);
    } else {
        j->position += j->flush.image.size;
    }
    last_page_add(&j->last_page, j->flush.image.data, j->flush.image.size);
    free_if_large(&j->flushing);
    free_if_large(&j->flush.image);
    journal_wake(j);
    if (j->options.durable != NULL)
        j->options.durable(j->options.data, j->durable);
}

/* Handles a transient error: returns the records to the head of the pending buffer and schedules a retry. */
static void journal_flush_retry_later(struct journal *j)
{
    const char *message = j->flush.status == ERR_NO_SPACE
                              ? "disk full: the journal is waiting for free space"
                              : "too many open files: the journal waits; raise the limit (ulimit -n)";

    if (!j->no_space)
        LOG(j->options.logger, LOG_ERROR, message, "bytes=%zu", j->flush.image.size);
    j->no_space = true;
    if (j->flush.compacts)
        /* Postpone compaction, because appending needs less space. */
        j->compact_after = 2 * (j->position + j->flushing.size);
    j->rewrite_sequence = 0; /* For the same reason, the next process repeats this request. */
    bytes_append(&j->flushing, j->pending.data, j->pending.size);
    struct bytes both = j->flushing;
    j->flushing = j->pending;
    j->pending = both;
    bytes_clear(&j->flushing);
    j->retry_waits = !j->closing;
    if (j->retry_waits)
        env_timer_start(j->options.env, &j->timer, retry_ns, journal_lazy_due);
    else
        bytes_clear(&j->pending); /* The journal is closing, so no caller waits for these records. */
}

void journal_stagger(struct journal *j, uint32_t core, uint32_t core_count)
{
    j->is_staggered = core_count > 1;
    j->slot_ns = j->is_staggered ? lazy_ns / core_count * (core % core_count) : 0;
}

static uint64_t journal_lazy_delay_ns(const struct journal *j)
{
    return j->is_staggered ? lazy_ns - (env_now_ns(j->options.env) + j->slot_ns) % lazy_ns : lazy_ns;
}

static void journal_start_lazy_timer(struct journal *j)
{
    if (j->pending.size > 0 && j->flush.jobs == 0 && j->status == 0 && !env_timer_running(&j->timer))
        env_timer_start(j->options.env, &j->timer, journal_lazy_delay_ns(j), journal_lazy_due);
}

static void journal_flush_done(struct journal *j)
{
    if (j->flush.status == 0) {
        journal_flush_succeeded(j);
    } else if (error_is_transient(j->flush.status)) {
        journal_flush_retry_later(j);
    } else {
        j->status = j->flush.status;
        LOG(j->options.logger, LOG_ERROR, "journal failed: this node stops", "error=%s",
            error_name(j->status));
        journal_wake(j);
        if (j->options.failed != NULL)
            j->options.failed(j->options.data, j->status);
    }
    if (j->urgent || j->closing)
        env_defer(j->options.env, &j->task, journal_flush_task);
    else
        journal_start_lazy_timer(j);
}

/* Completes the job of one copy. A record is durable only when both copies have it. If a sync reported ENOSPC
 * (NFS, thin volumes), the kernel may have dropped the dirty pages, so the next flush writes new files. */
static void journal_job_done(struct env_work *job)
{
    struct journal_copy *copy = container_of(job, struct journal_copy, job);
    struct journal_flush *flush = &copy->journal->flush;

    copy->journal->outdated = copy->journal->outdated || copy->needs_rewrite;
    if (flush->status == 0 || error_is_transient(flush->status))
        flush->status = copy->status != 0 ? copy->status : flush->status;
    if (--flush->jobs == 0)
        journal_flush_done(copy->journal);
}

/* ---- open and close ---- */

static char *directory_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    char *directory = memory_strdup(slash == NULL ? "." : path);

    if (slash != NULL)
        directory[slash == path ? 1 : slash - path] = '\0';
    return directory;
}

static char *path_with_suffix(const char *path, const char *suffix)
{
    size_t size = strlen(path);
    size_t suffix_size = strlen(suffix) + 1;
    char *joined = memory_alloc(size + suffix_size);

    memcpy(joined, path, size);
    memcpy(joined + size, suffix, suffix_size);
    return joined;
}

int journal_open(const struct journal_options *options, struct journal **journal, struct error *error)
{
    struct journal *j = memory_zalloc(sizeof(*j));

    j->options = *options;
    if (j->options.frame_bytes == 0)
        j->options.frame_bytes = FRAME_BYTES;
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        j->copies[i].journal = j;
        j->copies[i].path = path_with_suffix(options->path, journal_copy_suffix[i]);
        j->copies[i].new_path = path_with_suffix(j->copies[i].path, ".new");
    }
    j->directory = directory_of(options->path);
    j->next_frame_number = 1;
    list_init(&j->groups);
    list_init(&j->waiting);
    int status = journal_recover(j, error);
    if (status != 0) {
        journal_free(j);
        return status;
    }
    *journal = j;
    return 0;
}

void journal_close(struct journal *j, void (*closed)(void *data), void *data)
{
    ASSERT(!j->closing);
    j->closing = true;
    j->closed = closed;
    j->closed_data = data;
    if (j->retry_waits) {
        j->retry_waits = false;
        bytes_clear(&j->pending);
    }
    env_defer(j->options.env, &j->task, journal_flush_task);
}

/* ---- puts ---- */

uint64_t journal_put(struct journal *j, const struct journal_record *record, bool lazy)
{
    journal_record_encode(&j->pending, record->type, record->raft_group_id, record->payload,
                          record->payload_size);
    journal_apply(j, record);
    j->sequence++;
    if (lazy && j->pending.size < BUFFER_BYTES) {
        journal_start_lazy_timer(j);
    } else {
        j->urgent = true;
        env_defer(j->options.env, &j->task, journal_flush_task);
    }
    return j->sequence;
}

void journal_flush_now(struct journal *j)
{
    if (j->pending.size == 0)
        return;
    j->urgent = true;
    env_defer(j->options.env, &j->task, journal_flush_task);
}

void journal_rewrite(struct journal *j, uint64_t raft_group_id)
{
    struct journal_group state;
    journal_get(j, raft_group_id, &state);
    /* A flush needs a record, so this one repeats the present state. */
    j->rewrite_sequence = journal_put_hard_state(j, raft_group_id, state.term, state.vote);
}

uint64_t journal_erase(struct journal *j)
{
    journal_put_erased_ms_lazy(j, j->erased_ms); /* A flush needs a record. */
    journal_flush_now(j);
    return j->rewrite_sequence = j->sequence;
}

bool journal_is_rewritten(const struct journal *j, uint64_t sequence)
{
    return j->rewritten_sequence >= sequence;
}

uint64_t journal_durable(const struct journal *j)
{
    return j->durable;
}

bool journal_waits_for_space(const struct journal *j)
{
    return j->no_space;
}

/* ---- waiting ---- */

void journal_wait(struct journal *j, struct journal_wait *wait, uint64_t sequence,
                  void (*cb)(struct journal_wait *wait, int status))
{
    struct list *before = j->waiting.prev;

    ASSERT(sequence <= j->sequence); /* No put has returned a higher one, so the wait might never end. */
    wait->cb = cb;
    wait->sequence = sequence;
    list_init(&wait->node);
    if (sequence <= j->durable || j->status != 0) {
        cb(wait, sequence <= j->durable ? 0 : j->status);
        return;
    }
    while (before != &j->waiting && LIST_ITEM(before, struct journal_wait, node)->sequence > sequence)
        before = before->prev;
    list_push_front(before, &wait->node);
}

void journal_wait_stop(struct journal_wait *wait)
{
    if (wait->node.next != NULL)
        list_remove(&wait->node);
}
