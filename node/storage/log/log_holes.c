/* Keeps the list of a log's holes, finds new ones, and steers the reads around them. */
#include "node/env/corruption.h"
#include "node/env/limit_usage.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    SEARCH_BYTES = 64 * 1024 * 1024, /* No read fails further from its start. */
    MISREADS_MAX = 8,                /* So many failures at one entry without a hole fail the log. */
};

/* ---- the list ---- */

#define HOLES_FOR_EACH(hole, log)                                                                            \
    for (struct hole *hole = (log)->holes.first; hole != NULL; hole = hole->next)

bool log_is_blocked(const struct log *log)
{
    return log->holes.is_blocked;
}

struct log_hole log_describe_hole(const struct hole *hole, const struct log_position *from)
{
    const struct log_position *to = &hole->span.to;
    struct log_hole found = {.first_index = from->index,
                             .end_index = to->index,
                             .least_end_index = max_u64(hole->least_end_index, from->index + 1),
                             .first_offset = from->offset,
                             .end_offset = to->offset,
                             .previous_term = from->term,
                             .last_term = to->term,
                             .proof_term = hole->span.proof_term,
                             .segment_index = hole->segment != NULL ? hole->segment->header.base_index : 0,
                             .first_position = from->position,
                             .end_position = to->position,
                             .island = hole->span.island,
                             .has_copy = hole->span.copy_position != 0 && hole->failures == 0};

    found.island.least_index = max_u64(found.island.least_index, from->index + 1);
    /* A replica would truncate a hole that nothing follows. */
    return to->offset < 0 ? log_hole_first_run(found) : found;
}

bool log_next_hole(const struct log *log, uint64_t index, struct log_hole *found)
{
    HOLES_FOR_EACH(hole, log)
    {
        if (hole->span.to.index > index) {
            *found = log_describe_hole(hole, &hole->span.from);
            return true;
        }
    }
    return false;
}

static void free_hole(struct hole **link)
{
    struct hole *hole = *link;

    *link = hole->next;
    if (hole->segment != NULL)
        segment_unref(hole->segment);
    free(hole);
}

struct hole *log_hole_at(const struct log *log, uint64_t first_index)
{
    HOLES_FOR_EACH(hole, log)
    if (hole->span.from.index == first_index)
        return hole;
    return NULL;
}

void log_remove_hole(struct log *log, struct hole *hole)
{
    struct hole **link = &log->holes.first;

    while (*link != hole)
        link = &(*link)->next;
    free_hole(link);
    log->generation++; /* A read in flight may have seen the old bytes. */
    log_wake_waiting_later(log);
}

void log_drop_removed_holes(struct log *log)
{
    for (struct hole *hole = log->holes.first, *next; hole != NULL && !log_is_blocked(log); hole = next) {
        next = hole->next;
        if (list_empty(&hole->segment->node) || hole->span.from.index >= log->end.index)
            log_remove_hole(log, hole);
    }
}

/* Neighbors may share an unreadable page, which only a single write of all its bytes can repair. */
static void join_neighbors(struct log *log)
{
    for (struct hole *hole = log->holes.first; hole != NULL && !log_is_blocked(log); hole = hole->next) {
        while (hole->next != NULL && hole->next->segment == hole->segment &&
               hole->next->span.from.index == hole->span.to.index) {
            hole->span.to = hole->next->span.to;
            hole->span.proof_term = hole->next->span.proof_term;
            if (hole->span.island.position == 0)
                hole->span.island = hole->next->span.island;
            free_hole(&hole->next);
        }
    }
}

struct hole *log_add_hole(struct log *log, struct segment *s, const struct hole_span *span)
{
    struct hole **link = &log->holes.first;

    LOG(log->options.logger, LOG_ERROR, "corrupt segment: entries cannot be read, and will be patched",
        "group=%s file=%s/%020" PRIu64 ".log position=%" PRIu64 " index=%" PRIu64 " offset=%" PRId64
        " end_offset=%" PRId64,
        log->options.name, log->directory, s != NULL ? s->header.base_index : 0, span->from.position,
        span->from.index, span->from.offset, span->to.offset);
    corruption_note(log->options.env, CORRUPTION_FOUND, "a log", log->options.name);
    while (*link != NULL && (*link)->span.from.index < span->from.index)
        link = &(*link)->next;
    struct hole *hole = memory_alloc(sizeof(*hole));
    *hole = (struct hole){.next = *link, .segment = s != NULL ? segment_ref(s) : NULL, .span = *span};
    *link = hole;
    log->generation++;
    log_schedule_patch(log);
    return hole;
}

void log_holes_close(struct log *log)
{
    env_timer_stop(log->options.env, &log->holes.timer);
    while (log->holes.first != NULL)
        free_hole(&log->holes.first);
}

bool log_expects_patch(const struct log *log)
{
    if (log->status != 0 || log->closing)
        return false;
    HOLES_FOR_EACH(hole, log)
    if (hole->failures == 0)
        return true;
    return log->holes.is_searching;
}

/* ---- reading around holes ---- */

bool log_avoid_holes(const struct log *log, const struct segment *s, struct index_key key,
                     struct index_span *span)
{
    HOLES_FOR_EACH(hole, log)
    {
        const struct hole_span *h = &hole->span;
        if (hole->segment != s || (log_is_blocked(log) && hole->next == NULL))
            continue;
        if (index_key_follows(key, &h->to)) {
            if (h->to.position > span->from.position)
                span->from = h->to;
            continue;
        }
        if (h->from.position < span->to.position)
            span->to = h->from;
        return !index_key_follows(key, &h->from);
    }
    return true;
}

/* ---- finding a hole ---- */

struct search {
    struct env_work job;
    struct log *log;
    struct segment *segment;     /* Holds one reference. */
    struct segment_index index;  /* A copy of the segment's. */
    struct index_span stretch;   /* Between the known holes, from an index entry before the failure on. */
    struct log_position failure; /* Where the read has stopped. */
    int read_status;
    struct snapshot_end snapshot;
    uint64_t generation;
    bool is_sealed;
    int status; /* 1 if `span` is a hole, 0 if there is none, or an error. */
    struct hole_span span;
};

/* Returns true and sets `at` to the first invalid batch, if there is one. [worker] */
static bool find_invalid(const struct search *s, struct env_file *file, struct log_position *at)
{
    struct log_position previous = s->stretch.from;
    struct batch_header header;
    bool follows_data = false, is_spliced = false;
    struct walker w;
    int result = 0;

    env_file_drop_cache(file, s->stretch.from.position, SEARCH_BYTES);
    walker_init(&w, file, &s->stretch.from, s->stretch.to.position, s->log->max_batch_bytes, true);
    for (*at = w.at; w.at.position < s->stretch.from.position + SEARCH_BYTES; *at = w.at) {
        if ((result = walker_next(&w, &header, NULL)) != 1)
            break;
        previous = *at;
        follows_data = !batch_is_control(&header);
    }
    walker_close(&w);
    if (result < 0 && follows_data &&
        recovery_tail_check_splice(file, &previous, at, s->log->max_batch_bytes, &is_spliced) == 0 &&
        is_spliced)
        *at = previous;
    return result < 0;
}

/* Returns the first known position after a byte position. [worker] */
static struct log_position known_after(const struct search *s, uint64_t position)
{
    const struct index_key key = {KEY_POSITION, (int64_t)position};
    struct index_span span = s->stretch;

    if (!segment_index_narrow(&s->index, key, &span))
        segment_search_index(s->segment, s->log->directory, key, s->stretch.to.position, &span);
    return span.to.position < s->stretch.to.position ? span.to : s->stretch.to;
}

/* A hole may continue through any number of index entries. [worker] */
static void find_end(struct search *s, struct env_file *file)
{
    struct hole_search search = {.file = file,
                                 .max_batch_bytes = s->log->max_batch_bytes,
                                 .known_index = s->snapshot.index + 1,
                                 .known_offset = s->snapshot.next_offset};
    struct hole_span part = {.to = s->span.from};

    do {
        part.from = part.to;
        search.limit = known_after(s, part.from.position);
        hole_find_end(&search, &part);
        if (s->span.island.position == 0)
            s->span.island = part.island;
    } while (part.to.position == search.limit.position && part.to.position < s->stretch.to.position &&
             !hole_is_readable(file, &part.to, s->stretch.to.position, search.max_batch_bytes));
    s->span.to = part.to;
    s->span.proof_term = part.proof_term;
}

static void search_work(struct env_work *job)
{
    struct search *s = container_of(job, struct search, job);
    struct env_file *file;

    s->status = segment_file_open_reader(s->segment, SEGMENT_IN_PLACE, s->log->directory, &file);
    /* The writer of the active segment would continue in the deleted file. */
    if (s->status == ERR_NOT_FOUND && s->is_sealed) {
        s->span = (struct hole_span){s->stretch.from, s->stretch.to, .proof_term = s->stretch.to.term};
        s->status = 1;
    } else if (s->status == 0) {
        s->status = find_invalid(s, file, &s->span.from);
        if (s->status == 1)
            find_end(s, file);
        env_file_close(s->segment->env, file);
    }
}

/* The search begins an entry earlier, because a scan that skips the CRCs fails one batch late. */
static struct search *search_create(struct log *log, struct segment *segment, const struct log_position *at,
                                    int read_status)
{
    struct search *s = memory_alloc(sizeof(*s));
    const struct segment_index *index = &segment->index;

    *s =
        (struct search){.log = log,
                        .segment = segment_ref(segment),
                        .index = *index,
                        .failure = *at,
                        .read_status = read_status,
                        .snapshot = log_snapshot_end(&log->options),
                        .generation = log->generation,
                        .is_sealed = segment != log_active(log) && segment->written == segment->end.position};
    s->index.entries = memory_alloc((index->n + 1) * sizeof(*index->entries));
    if (index->n > 0)
        memcpy(s->index.entries, index->entries, index->n * sizeof(*index->entries));
    s->stretch.from = segment_find(segment, log->directory, index_key_of(at->index - 1)).from;
    s->stretch.to =
        segment->written < segment->end.position ? log_position_after(log, log->written_index) : segment->end;
    (void)log_avoid_holes(log, segment, index_key_of(at->index), &s->stretch);
    return s;
}

static void note_misread(struct log *log, const struct search *s)
{
    struct log_holes *h = &log->holes;

    h->misreads = h->misread_index == s->failure.index ? h->misreads + 1 : 1;
    h->misread_index = s->failure.index;
    if (h->misreads >= MISREADS_MAX || s->status == ERR_NOT_FOUND) {
        log_read_failed(log, s->segment, &s->failure, s->read_status);
    } else if (h->misreads == 1 && s->status == 0) {
        LOG(log->options.logger, LOG_WARN, "a read failed only once; check this host's RAM and disk",
            "group=%s error=%s", log->options.name, error_name(s->read_status));
        corruption_note(log->options.env, CORRUPTION_REPAIRED, "a read of the log", log->options.name);
    }
}

static void search_end(struct search *s)
{
    struct log *log = s->log;

    if (s->generation == log->generation && s->segment->place == SEGMENT_IN_PLACE && !log->closing &&
        !list_empty(&s->segment->node)) {
        if (s->status == 1) {
            log_add_hole(log, s->segment, &s->span);
            join_neighbors(log);
        } else {
            note_misread(log, s);
        }
    }
    segment_unref(s->segment);
    segment_index_close(&s->index);
    free(s);
}

static void search_done(struct env_work *job)
{
    struct search *s = container_of(job, struct search, job);
    struct log *log = s->log;
    unsigned count = 1;

    HOLES_FOR_EACH (hole, log)
        count++;
    if (s->status == 1 && !limit_admits(log->options.env, LIMIT_LOG_PATCHES, count))
        log_read_failed(log, s->segment, &s->failure, ERR_CORRUPT);
    log->holes.is_searching = false;
    search_end(s);
    log_wake_waiting_later(log);
    log_read_ended(log);
}

static bool may_be_hole(const struct log *log, int status)
{
    return (status == ERR_CORRUPT || status == ERR_IO || status == ERR_NOT_FOUND) &&
           log->options.needs_patch != NULL && log->status == 0 && !log->closing;
}

bool log_search_hole(struct log *log, struct segment *segment, const struct log_position *at, int status)
{
    if (!may_be_hole(log, status))
        return false;
    if (!log->holes.is_searching) {
        log->holes.is_searching = true;
        log_read_begun(log);
        env_work(log->options.env, &search_create(log, segment, at, status)->job, search_work, search_done);
    }
    return true;
}

bool log_search_hole_now(struct log *log, struct segment *segment, const struct log_position *at, int status)
{
    if (!may_be_hole(log, status))
        return false;
    struct search *s = search_create(log, segment, at, status);
    search_work(&s->job);
    search_end(s);
    return log->status == 0;
}

bool log_has_hole_near(const struct log *log, const struct segment *s, uint64_t index)
{
    HOLES_FOR_EACH(hole, log)
    if (hole->segment == s && index >= hole->span.from.index && index <= hole->span.to.index)
        return true;
    return false;
}
