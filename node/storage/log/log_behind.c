/* Reads single entries behind the hole that blocks a log. Recovery has not examined those files, so only the
 * batches themselves show where an entry is. */
#include "node/storage/log/log_internal.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct behind_read {
    struct env_work job;
    struct log *log;
    uint64_t index;
    struct recovery recovery;    /* It ends at the hole. */
    struct behind_cursor cursor; /* A known position, which the read advances. Its index is 0 without one. */
    uint64_t segment_index;      /* The base index of the segment that has the entry. */
    uint64_t next_index;         /* That of the next segment, or 0. */
    struct hole further;         /* The hole that has the entry, after ERR_CORRUPT. */
    struct log_behind result;
    int status;
    void (*cb)(void *data, int status, struct log_behind *result);
    void *data;
};

/* [worker] */
static void note_file(void *data, const char *name)
{
    struct behind_read *r = data;
    uint64_t base_index;

    if (!format_segment_name_parse(name, ".log", &base_index))
        return;
    if (base_index <= r->index && base_index > r->segment_index)
        r->segment_index = base_index;
    if (base_index > r->index && (r->next_index == 0 || base_index < r->next_index))
        r->next_index = base_index;
}

/* Returns true if the cursor is now in the entry's segment, and not after the entry. [worker] */
static bool place_cursor(struct behind_read *r)
{
    struct behind_cursor *c = &r->cursor;

    if (c->segment_index == r->segment_index)
        return c->at.index != 0 && c->at.index <= r->index;

    c->segment_index = r->segment_index;
    if (!recovery_find_segment_begin(&r->recovery, r->segment_index, &c->at) || c->at.offset < 0)
        c->at.index = 0;
    return c->at.index != 0;
}

/* Advances the cursor to the entry and reads it. Returns false, with the cursor at the first invalid batch,
 * if that is not after the entry. [worker] */
static bool read_entry(struct behind_read *r, struct env_file *file, uint64_t size)
{
    const size_t max_batch_bytes = r->log->max_batch_bytes;
    struct log_position *at = &r->cursor.at;
    struct batch_header header;
    const unsigned char *bytes;
    bool is_spliced = false;
    struct walker w;

    walker_init(&w, file, at, size, max_batch_bytes, true);
    (void)walker_seek_index(&w, r->index);
    *at = w.at;
    if (walker_next(&w, &header, &bytes) != 1 || w.at.index <= r->index) {
        walker_close(&w);
        return false;
    }

    struct slice batch = slice_copy(bytes, header.size);
    const struct log_position end = w.at;
    if (!batch_is_control(&header) && walker_next(&w, &(struct batch_header){0}, NULL) < 0 &&
        recovery_tail_check_splice(file, at, &end, max_batch_bytes, &is_spliced) != 0)
        is_spliced = true;
    walker_close(&w);
    if (is_spliced) {
        slice_unref(&batch);
        return false;
    }

    r->result = (struct log_behind){.batch = batch,
                                    .first_index = at->index,
                                    .last_index = end.index - 1,
                                    .previous_term = at->term,
                                    .first_offset = at->offset};
    return true;
}

/* [worker] */
static int pass_holes(struct behind_read *r, struct env_file *file, uint64_t size)
{
    struct hole_search search = {.file = file,
                                 .max_batch_bytes = r->log->max_batch_bytes,
                                 .limit = {.index = LOG_HOLE_UNKNOWN, .offset = -1},
                                 .known_index = r->recovery.snapshot_index + 1,
                                 .known_offset = r->recovery.snapshot_offset,
                                 .may_lack_index = true};
    struct hole_span *span = &r->further.span;

    if (r->next_index != 0 && !recovery_find_segment_begin(&r->recovery, r->next_index, &search.limit))
        return ERR_NOT_READY;
    search.limit.position = size;

    while (!read_entry(r, file, size)) {
        *span = (struct hole_span){.from = r->cursor.at};
        hole_find_end(&search, span);
        if (span->to.index > r->index) {
            r->result.hole = log_describe_hole(&r->further, &span->from);
            return ERR_CORRUPT;
        }
        if (span->to.position <= span->from.position)
            return ERR_NOT_READY;
        r->cursor.at = span->to;
    }
    return 0;
}

static void behind_work(struct env_work *job)
{
    struct behind_read *r = container_of(job, struct behind_read, job);
    struct env *env = r->recovery.env;
    char path[FORMAT_PATH_MAX];
    struct env_file *file;
    uint64_t size;

    if (env_dir_list(env, r->log->directory, note_file, r) != 0 || !place_cursor(r))
        return;
    format_segment_path(path, r->log->directory, r->segment_index, ".log");
    if (env_file_open(env, path, ENV_READ, &file) != 0)
        return;

    if (env_file_size(file, &size) == 0)
        r->status = pass_holes(r, file, size);
    env_file_close(env, file);
}

static void behind_done(struct env_work *job)
{
    struct behind_read *r = container_of(job, struct behind_read, job);
    struct log *log = r->log;

    log->holes.is_reading_behind = false;
    log->holes.behind = r->cursor;
    r->cb(r->data, r->status, &r->result);
    recovery_close(&r->recovery);
    free(r);
    log_read_ended(log);
}

int log_read_behind(struct log *log, uint64_t index,
                    void (*cb)(void *data, int status, struct log_behind *result), void *data)
{
    const struct hole *hole = log->holes.first;
    const struct behind_cursor *last = &log->holes.behind;

    while (hole != NULL && hole->next != NULL)
        hole = hole->next;
    if (!log_is_blocked(log) || log->closing || log->holes.is_reading_behind || hole == NULL ||
        hole->segment == NULL || index <= hole->span.from.index)
        return ERR_NOT_READY;

    const struct snapshot_end snapshot = log_snapshot_end(&log->options);
    struct behind_read *r = memory_alloc(sizeof(*r));
    *r = (struct behind_read){.log = log, .index = index, .status = ERR_NOT_READY, .cb = cb, .data = data};
    recovery_init(&r->recovery, log->options.env, log->directory, log->max_batch_bytes, 0);
    r->recovery.raft_group_id = log->options.raft_group_id;
    r->recovery.end = hole->span.from;
    r->recovery.snapshot_index = snapshot.index;
    r->recovery.snapshot_offset = snapshot.next_offset;

    /* A request that has timed out during a long scan is repeated, and then finds the cursor at its entry. */
    r->cursor.segment_index = hole->segment->header.base_index;
    if (last->at.index != 0 && last->at.index <= index)
        r->cursor = *last;
    else if (hole->span.to.position != LOG_HOLE_UNKNOWN)
        r->cursor.at = hole->span.to;

    log->holes.is_reading_behind = true;
    log_read_begun(log);
    env_work(log->options.env, &r->job, behind_work, behind_done);
    return 0;
}
