/* Fills the holes of a log, one attempt at a time.
 *
 * Batches that are identical to the lost ones are written in place, so a crash meanwhile does no harm. Any
 * others change the positions in the segment, and are therefore written when the log has closed. */
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/log/log_cleaning.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/pages.h"
#include "node/storage/segment/walker.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    FIRST_RETRY_MS = 50, /* At a start, the links to the peers are not up yet. */
    RETRY_MS = 1000,
    PART_BYTES = 4 * 1024 * 1024, /* A larger hole is filled in parts that end at index entries. */
    BUFFER_MAX_BYTES = 256 * 1024 * 1024,
};

enum {
    PATCH_CHECKING,
    PATCH_FETCHING,
    PATCH_SEARCHING,
    PATCH_RECORDING,
    PATCH_QUEUED,
    PATCH_WRITING,
    PATCH_CLOSING
};

static const struct sm_state patch_states[] = {
    /* The first batch is read again, because the error may have passed. */
    [PATCH_CHECKING] = {"checking", SM_BIT(PATCH_FETCHING)},
    [PATCH_FETCHING] = {"fetching", SM_BIT(PATCH_SEARCHING) | SM_BIT(PATCH_RECORDING) | SM_BIT(PATCH_QUEUED) |
                                        SM_BIT(PATCH_CLOSING)},
    /* The file is searched for the entries after the batches so far. */
    [PATCH_SEARCHING] = {"searching", SM_BIT(PATCH_FETCHING)},
    /* It waits for the journal's record of `cleaning`, and does not keep the log from closing. */
    [PATCH_RECORDING] = {"recording", SM_BIT(PATCH_QUEUED)},
    /* It waits for the running flush, and no other may start, because that could truncate the file. */
    [PATCH_QUEUED] = {"queued", SM_BIT(PATCH_WRITING)},
    [PATCH_WRITING] = {"writing", 0},
    [PATCH_CLOSING] = {"closing", 0},
};

struct log_patch {
    struct state_machine life;
    struct log *log;
    struct segment *segment; /* Holds one reference. NULL in a log that has lost all of its segments. */
    struct hole_span span;   /* The hole, or the part of it that this attempt fills. */
    struct bytes batches;
    struct log_position at; /* After `batches`. */
    bool is_original;       /* No batch is rewritten, or contradicts the fingerprint. */
    bool is_complete;       /* `at` is the end of `span`. */
    bool ends_at_island;    /* `span` was shortened to it. A read finds the rest of the hole again. */
    bool changes_aborts;    /* A marker is a replacement, so the index may list other aborts than the file. */
    bool stays_unreadable;  /* The written batches cannot be read back. */
    struct bytes copy;      /* The intact copy of the hole's only entry, if its file has one. */
    struct snapshot_end snapshot; /* For the search. */
    struct log_cleaning cleaning;
    uint64_t sequence; /* While closing, that of the journal's record of `cleaning`. */
    struct journal_wait wait;
    struct env_work job;
    int status;
};

static void check_patch(const struct state_machine *m)
{
    const struct log_patch *p = container_of(m, struct log_patch, life);

    ASSERT(p->at.position == p->span.from.position + p->batches.size);
    ASSERT(sm_is_any(m, SM_BIT(PATCH_CHECKING) | SM_BIT(PATCH_FETCHING) | SM_BIT(PATCH_CLOSING)) ||
           p->batches.size > 0);
    ASSERT(!sm_is(m, PATCH_CLOSING) || p->is_complete);
    /* A write in place must not reach the intact batches after the hole, or after its island. */
    ASSERT(!sm_is(m, PATCH_WRITING) ||
           p->at.position <= max_u64(p->span.to.position, p->span.island.position));
}

static const struct sm_type patch_type = SM_TYPE("patch", patch_states, check_patch);

/* Returns NULL if the hole has been removed from the log meanwhile. */
static struct hole *hole_of(const struct log_patch *p)
{
    struct hole *hole = log_hole_at(p->log, p->span.from.index);

    return hole != NULL && hole->segment == p->segment && p->log->status == 0 ? hole : NULL;
}

/* Returns true for the hole that blocks a log. No index record describes it. */
static bool is_unindexed(const struct log_patch *p)
{
    return log_is_blocked(p->log) && p->span.from.index >= p->log->end.index;
}

/* Returns true if the island is not needed any more, or is not of this log. */
static bool has_passed_island(const struct log_patch *p)
{
    const struct log_island *island = &p->span.island;

    return p->at.offset > island->offset || p->at.term > island->term || p->at.index > island->most_index;
}

/* ---- beginning and ending an attempt ---- */

static void patch_free(struct log_patch *p)
{
    p->log->holes.patch = NULL;
    journal_wait_stop(&p->wait);
    if (p->segment != NULL)
        segment_unref(p->segment);
    bytes_close(&p->batches);
    bytes_close(&p->copy);
    free(p);
}

static void finish(struct log_patch *p)
{
    struct log *log = p->log;

    patch_free(p);
    log_schedule_patch(log);
    log_wake_waiting_later(log);
    log_read_ended(log);
}

static void fail(struct log_patch *p)
{
    struct hole *hole = hole_of(p);

    if (hole != NULL)
        hole->failures++;
    finish(p);
}

/* In any other state, a worker or the journal may still refer to the attempt. */
static bool is_fetching(const struct log_patch *p)
{
    return p != NULL && sm_is(&p->life, PATCH_FETCHING);
}

void log_patch_abort(struct log *log)
{
    ASSERT(is_fetching(log->holes.patch));
    fail(log->holes.patch);
}

/* Removes the filled part from the hole. */
static void succeed(struct log_patch *p)
{
    struct log *log = p->log;
    struct hole *hole = hole_of(p);

    log->holes.patch_count++;
    if (hole != NULL &&
        (!p->is_complete || (p->span.to.index != hole->span.to.index && !p->ends_at_island))) {
        hole->span.from = p->at;
        hole->span.lacks_offset = false;
        if (has_passed_island(p))
            hole->span.island = (struct log_island){0};
        hole->failures = 0;
        log->generation++;
    } else if (hole != NULL && !log->closing) {
        log->holes.awaits_close = is_unindexed(p);
        if (!log->holes.awaits_close)
            log_remove_hole(log, hole);
        log->options.patched(log->options.data, log->holes.awaits_close);
    }
    finish(p);
}

static void check_work(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    struct env_file *file;
    uint64_t size;

    if (p->segment == NULL ||
        segment_file_open_reader(p->segment, SEGMENT_IN_PLACE, p->log->directory, &file))
        return;
    p->is_complete =
        env_file_size(file, &size) == 0 &&
        hole_has_healed(file, &p->span, min_u64(size, p->span.to.position), p->log->max_batch_bytes);

    if (p->span.copy_position != 0) {
        size = p->span.to.position - p->span.copy_position;
        if (env_file_read(file, bytes_extend(&p->copy, size), size, p->span.copy_position) != (ssize_t)size)
            p->copy.size = 0;
    }
    env_file_close(p->segment->env, file);
}

static void ask_owner(struct log_patch *p)
{
    struct log *log = p->log;

    if (hole_of(p) == NULL || log->closing || !log->options.needs_patch(log->options.data))
        fail(p);
}

static void check_done(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);

    if (p->is_complete) {
        succeed(p);
        return;
    }

    const struct log_patch_offer copy = {
        .batches = p->copy.data, .size = p->copy.size, .source = log_cleaning(p->log)};
    sm_move(&p->life, PATCH_FETCHING);
    if (copy.size == 0 || p->log->closing || log_patch_offer(p->log, &copy) != 0)
        ask_owner(p);
}

/* New holes come first, because reads wait for them. The others take turns. */
static struct hole *next_hole(const struct log *log)
{
    struct hole *next = NULL;

    for (struct hole *hole = log->holes.first; hole != NULL; hole = hole->next) {
        if (hole->failures == 0)
            return hole;
        if (next == NULL && hole->span.from.index > log->holes.attempted_index)
            next = hole;
    }
    return next != NULL ? next : log->holes.first;
}

static void on_timer(struct env_timer *timer)
{
    struct log *log = container_of(timer, struct log, holes.timer);
    const struct hole *hole = next_hole(log);

    if (hole == NULL || log->status != 0 || log->closing)
        return;

    ASSERT(log->holes.patch == NULL && !log->holes.awaits_close);
    struct log_patch *p = log->holes.patch = memory_alloc(sizeof(*p));
    *p = (struct log_patch){.log = log,
                            .segment = hole->segment != NULL ? segment_ref(hole->segment) : NULL,
                            .span = hole->span,
                            .at = hole->span.from,
                            .is_original = true,
                            .cleaning = log->cleaning};
    sm_init(&p->life, &patch_type);
    list_init(&p->wait.node);
    log->holes.attempted_index = hole->span.from.index;
    log_read_begun(log);
    env_work(log->options.env, &p->job, check_work, check_done);
}

void log_schedule_patch(struct log *log)
{
    const struct hole *hole = next_hole(log);

    if (hole == NULL || log->holes.patch != NULL || log->holes.awaits_close || log->closing)
        return;
    uint64_t delay_ms = hole->failures == 0 ? 0 : backoff_delay(FIRST_RETRY_MS, RETRY_MS, hole->failures - 1);
    env_timer_start(log->options.env, &log->holes.timer, delay_ms * NS_PER_MS, on_timer);
}

/* ---- writing in place ---- */

/* A write remaps a bad sector. If reads still fail, the disk has failed, and patches would repeat forever
 * while no other replica takes over. [worker] */
static void read_back(struct log_patch *p, struct env_file *file)
{
    if (env_file_read(file, p->batches.data, p->batches.size, p->span.from.position) == ERR_IO) {
        p->status = ERR_IO;
        p->stays_unreadable = true;
    }
}

static void write_work(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    const char *directory = p->log->directory;
    struct env *env = p->segment->env;
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    /* Until the file that recovery has put in the place of a lost segment is durable, the records of its
     * index may be all that tells the loss from retention. */
    if (is_unindexed(p) && (p->status = segment_distrust(env, directory)) == 0 &&
        (p->status = env_dir_sync(env, directory)) == 0)
        p->status = segment_truncate_index(p->segment, directory, p->span.from.position);
    format_segment_path(path, directory, p->segment->header.base_index, ".log");
    if (p->status != 0 || (p->status = env_file_open(env, path, ENV_WRITE | ENV_CREATE, &file)) != 0)
        return;
    /* Nothing intact follows in the file, and a write of a part of an unreadable page would fail. */
    if (p->span.to.position == LOG_HOLE_UNKNOWN)
        p->status = env_file_truncate(file, p->span.from.position);
    if (p->status == 0)
        p->status = pages_overwrite(file, p->batches.data, p->batches.size, p->span.from.position);
    if (p->status == 0 && (p->status = hole_sync_patch(file, p->span.from.position)) != 0)
        p->segment->writer.sync_failed = true;
    if (p->status == 0)
        read_back(p, file);
    env_file_close(env, file);
    if (p->status == 0)
        p->status = env_dir_sync(env, directory);
}

static void report_result(const struct log_patch *p)
{
    const struct log *log = p->log;

    if (p->status == 0)
        corruption_note(log->options.env, CORRUPTION_REPAIRED, "a log", log->options.name);
    LOG(log->options.logger, LOG_ERROR,
        p->status == 0 ? "corrupt segment: patched; check the disk" : "corrupt segment: cannot write a patch",
        "group=%s file=%s/%020" PRIu64 ".log position=%" PRIu64 " bytes=%zu error=%s", log->options.name,
        log->directory, p->segment->header.base_index, p->span.from.position, p->batches.size,
        error_name(p->status));
}

static void write_done(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    struct log *log = p->log;

    /* No flush has started during the write, because it could have truncated or replaced the file. */
    ASSERT(log->flush_kind == FLUSH_NONE);
    report_result(p);

    /* A failed sync may also have dropped appends to the file, which a later flush would record as synced. */
    if (p->segment->writer.sync_failed || p->stays_unreadable) {
        log_fail(log, p->status, "patch");
        log_abort_operations(log, log->status);
    }
    if (p->status == 0)
        succeed(p);
    else
        fail(p);
}

bool log_patch_is_writing(const struct log *log)
{
    const struct log_patch *p = log->holes.patch;

    return p != NULL && sm_is_any(&p->life, SM_BIT(PATCH_QUEUED) | SM_BIT(PATCH_WRITING));
}

void log_patch_resume(struct log *log)
{
    struct log_patch *p = log->holes.patch;

    if (p == NULL || !sm_is(&p->life, PATCH_QUEUED) || log->flush_kind != FLUSH_NONE)
        return;
    if (hole_of(p) == NULL) {
        finish(p);
        return;
    }
    sm_move(&p->life, PATCH_WRITING);
    env_work(log->options.env, &p->job, write_work, write_done);
}

/* ---- writing at the close ---- */

static bool has_space_for_copy(const struct log_patch *p)
{
    const struct env_disk_usage disk = disk_reserve_usage(p->log->options.reserve);
    const uint64_t bytes = p->segment->end.position + p->batches.size;

    if (p->at.position == p->span.to.position || disk.size_bytes == 0 || disk.free_bytes > bytes)
        return true;
    LOG(p->log->options.logger, LOG_ERROR, "corrupt segment: the patch needs a copy of it; free disk space",
        "group=%s bytes=%" PRIu64, p->log->options.name, bytes);
    return false;
}

static void write_at_close(struct log_patch *p)
{
    struct log *log = p->log;

    if (!has_space_for_copy(p)) {
        fail(p);
        return;
    }
    sm_move(&p->life, PATCH_CLOSING);
    log->holes.awaits_close = true;
    log->options.patched(log->options.data, true);
    log_read_ended(log);
}

/* The cleaner may have advanced since the attempt began. */
static uint64_t record_cleaning(const struct log_patch *p)
{
    const struct log_cleaning now = p->log->cleaning;

    return log_set_cleaning(p->log,
                            (struct log_cleaning){min_i64(p->cleaning.cleaned_offset, now.cleaned_offset),
                                                  max_i64(p->cleaning.horizon_offset, now.horizon_offset),
                                                  min_i64(p->cleaning.purged_offset, now.purged_offset)});
}

static void on_recorded(struct journal_wait *wait, int status)
{
    struct log_patch *p = container_of(wait, struct log_patch, wait);

    p->status = status;
    log_close_progress(p->log);
}

/* The wait also covers the fence of the records in the WAL, whose positions become wrong. */
bool log_patch_may_close(struct log *log)
{
    struct log_patch *p = log->holes.patch;
    struct journal *journal = log->options.journal;

    if (p == NULL)
        return true;
    if (sm_is(&p->life, PATCH_RECORDING)) {
        patch_free(p);
        return true;
    }

    if (p->sequence == 0)
        journal_wait(journal, &p->wait, p->sequence = record_cleaning(p), on_recorded);
    if (hole_of(p) == NULL || journal_waits_for_space(journal) || p->status != 0)
        patch_free(p);
    return log->holes.patch == NULL || journal_durable(journal) >= p->sequence;
}

static void note_abort(void *data, const struct log_abort *abort)
{
    struct log_patch *p = data;

    p->changes_aborts |= abort->marker_offset < p->at.offset;
}

/* A listed abort without its marker would hide the producer's later records from a Kafka client. */
bool log_patch_write_closed(struct log *log)
{
    struct log_patch *p = log->holes.patch;

    if (p == NULL)
        return false;
    segment_aborts_each(&p->segment->aborts, p->span.from.offset, p->at.offset, note_abort, p);
    if (p->span.lacks_offset)
        p->segment->header.base_offset = p->span.from.offset;
    p->status = hole_replace(p->segment, log->directory, &p->span, &p->batches,
                             !is_unindexed(p) && !p->changes_aborts);
    return true;
}

void log_patch_closed(struct log *log)
{
    if (log->holes.patch == NULL)
        return;
    report_result(log->holes.patch);
    patch_free(log->holes.patch);
}

/* ---- taking batches ---- */

struct log_hole log_patch_needs(const struct log *log)
{
    const struct log_patch *p = log->holes.patch;
    const struct hole *hole = hole_of(p);

    return log_describe_hole(hole != NULL ? hole : &(struct hole){.span = p->span}, &p->at);
}

const void *log_patch_pending(const struct log *log, uint64_t index, size_t *size)
{
    const struct log_patch *p = log->holes.patch;
    bool is_pending = is_fetching(p) && p->at.index == index;

    *size = is_pending ? p->batches.size : 0;
    return is_pending ? p->batches.data : NULL;
}

uint64_t log_patch_count_island(const struct log *log, int64_t offset)
{
    const struct log_patch *p = log->holes.patch;
    const struct log_position first = {.position = p->span.island.position, .offset = p->span.island.offset};
    struct env_file *file;
    struct walker w;

    if (segment_file_open_reader(p->segment, SEGMENT_IN_PLACE, log->directory, &file) != 0)
        return 0;

    walker_init(&w, file, &first, p->span.to.position, log->max_batch_bytes, true);
    (void)walker_seek_offset(&w, offset);
    const uint64_t count = w.at.index;
    walker_close(&w);
    env_file_close(p->segment->env, file);
    return count;
}

static void end_early(struct log_patch *p, uint64_t position)
{
    p->span.to = p->at;
    p->span.to.position = position;
    p->is_complete = p->ends_at_island = true;
}

/* Ends the span at its island if the batches lead to it: to the byte, or as the last that any replica has. */
static void reach_island(struct log_patch *p, bool is_last)
{
    const struct log_island *island = &p->span.island;

    if (island->position == 0 || p->is_complete || p->batches.size == 0 || p->at.offset != island->offset ||
        p->at.term != island->term || (p->at.position != island->position && !is_last))
        return;

    end_early(p, island->position);
}

/* Returns true if the batch at `at` is the first after the hole. Without its index, its offset tells. */
static bool is_after_hole(const struct log_patch *p, const struct batch_header *next)
{
    const struct log_position *to = &p->span.to;

    if (to->index != LOG_HOLE_UNKNOWN)
        return p->at.index == to->index;
    return p->at.offset == to->offset &&
           (p->at.position == to->position || (next != NULL && !batch_is_control(next)));
}

/* Ends the span at the next index entry once it is large. */
static void limit_span(struct log_patch *p)
{
    if (p->batches.size < PART_BYTES || p->is_complete || is_unindexed(p) ||
        p->span.to.index != hole_of(p)->span.to.index)
        return;
    struct log_position next = segment_find(p->segment, p->log->directory, index_key_of(p->at.index)).to;
    if (next.index < p->span.to.index)
        p->span.to = next;
}

/* A gap has only the term of its last entry, which a replica that has lost the entry may have guessed. */
static uint64_t term_of_gap(const struct log_patch *p, const struct batch_gap *gap)
{
    if (gap->end_index >= p->span.to.index && p->span.to.term != 0)
        return p->span.to.term;
    return p->span.proof_term != 0 && gap->end_index > p->span.to.index
               ? min_u64(gap->term, p->span.proof_term)
               : gap->term;
}

/* Appends the batch, or the part of a gap that lies in the span. The first offset of a gap is too low if it
 * replaces the beginning of a log that had lost its base offset. */
static void append_clipped(struct log_patch *p, const unsigned char *batch, size_t size)
{
    struct batch_gap gap;

    if (!batch_gap_decode(batch, size, &gap) || gap.index > p->at.index || gap.end_index <= p->at.index ||
        (gap.index == p->at.index && gap.offset >= p->at.offset && gap.end_index <= p->span.to.index &&
         gap.term == term_of_gap(p, &gap))) {
        bytes_append(&p->batches, batch, size);
        return;
    }
    gap.term = term_of_gap(p, &gap);
    gap.index = p->at.index;
    gap.offset = p->at.offset;
    if (gap.end_index > p->span.to.index) {
        gap.end_index = p->span.to.index;
        gap.end_offset = p->span.to.offset;
    }
    batch_gap_encode(&p->batches, &gap);
}

static bool take_batch(struct log_patch *p, const unsigned char *batch, const struct batch_header *offered)
{
    const size_t start = p->batches.size;
    const struct log_position *to = &p->span.to;
    const uint64_t position = p->at.position;
    struct batch_header header;
    struct batch_gap gap;

    if (!batch_crc_ok(batch, offered))
        return false;
    if (to->offset < 0 && batch_gap_decode(batch, offered->size, &gap) && gap.end_index > to->index)
        return false; /* It cannot be clipped. */
    if (p->span.lacks_offset && start == 0)
        p->span.from.offset = p->at.offset = offered->base_offset;
    append_clipped(p, batch, offered->size);
    if (log_position_advance(&p->at, p->batches.data + start, p->batches.size - start,
                             p->log->max_batch_bytes, false, &header) != LOG_POSITION_ADVANCED)
        return false;
    p->changes_aborts |= batch_is_marker(&header) && header.max_timestamp_ms == BATCH_NO_TIMESTAMP;
    p->is_original &= !p->changes_aborts && !batch_gap_decode(batch, offered->size, &gap) &&
                      !batch_is_skip(&header) &&
                      (batch_is_control(&header) || !batch_is_rewritten(&header)) &&
                      !format_fingerprint_mismatch(&p->segment->fingerprint, position, header.crc);
    if (env_sabotaged(p->segment->env, SABOTAGE_PATCH_DIFFERS) && !batch_is_control(&header)) {
        p->batches.data[p->batches.size - 2] ^= 1;
        batch_seal(p->batches.data + start, &header);
    }
    return (to->offset < 0 || p->at.offset <= to->offset) &&
           (p->span.proof_term == 0 || p->at.term <= p->span.proof_term);
}

/* The bytes between original batches and a later position were further entries. */
static bool leaves_entries_before(const struct log_patch *p, uint64_t position)
{
    return p->is_original && p->at.position + BATCH_HEADER_SIZE <= position;
}

/* Returns true if the batches so far may be all that a hole of unknown length had, although they do not end
 * at its position. */
static bool may_have_filled(const struct log_patch *p)
{
    const struct log_position *to = &p->span.to;

    return p->batches.size > 0 && p->at.offset == to->offset && p->at.index >= hole_of(p)->least_end_index &&
           !leaves_entries_before(p, to->position);
}

static bool take_batches(struct log_patch *p, const struct log_patch_offer *offer)
{
    const unsigned char *batches = offer->batches;
    const size_t size = offer->size;
    const struct log_position *to = &p->span.to;
    struct batch_header header;

    for (size_t at = 0; at < size && !p->is_complete; at += header.size) {
        if (batch_header_decode(batches + at, size - at, size - at, &header) != 0)
            return false;
        if (p->span.island.is_confirmed && !batch_is_control(&header))
            reach_island(p, true);
        if (!is_after_hole(p, &header) && !take_batch(p, batches + at, &header))
            return false;
        p->is_complete = is_after_hole(p, header.base_offset == p->at.offset ? &header : NULL);
        reach_island(p, false);
        limit_span(p);
    }
    /* An island that is known to have the next index may be a shifted copy. */
    if (size > 0 || offer->meets_island || !leaves_entries_before(p, p->span.island.position))
        reach_island(p, offer->is_last);
    p->is_complete |= offer->is_last && to->index == LOG_HOLE_UNKNOWN && p->span.island.position == 0 &&
                      (size > 0 || may_have_filled(p));
    if (size == 0 && !p->is_complete)
        return false;

    /* A patch that has ended at a misdirected copy of the hole's last entry leaves a hole without entries. */
    bool has_effect =
        p->batches.size > 0 || (to->index == LOG_HOLE_UNKNOWN && to->position != LOG_HOLE_UNKNOWN);
    return !p->is_complete || (has_effect && (to->offset < 0 || p->at.offset == to->offset) &&
                               (to->term == 0 || p->at.term == to->term));
}

/* Like log_prepare_copy, for a copy into the middle of the log. */
static void note_source(struct log_patch *p, struct log_cleaning source)
{
    const int64_t offset = p->span.from.offset;

    p->cleaning.cleaned_offset = min_i64(p->cleaning.cleaned_offset, max_i64(source.cleaned_offset, offset));
    p->cleaning.purged_offset = min_i64(p->cleaning.purged_offset, offset);
    if (source.horizon_offset > offset)
        p->cleaning.horizon_offset = max_i64(p->cleaning.horizon_offset, source.horizon_offset);
}

/* Without an index, only the batches after the hole fix any position. */
static bool fits_in_place(const struct log_patch *p)
{
    const uint64_t end = p->span.to.position;

    if (!is_unindexed(p))
        return p->is_complete && p->is_original && p->at.position == end;
    if (p->span.island.position != 0 && !p->is_complete)
        return p->at.position < p->span.island.position;
    return end == LOG_HOLE_UNKNOWN || (p->is_complete ? p->at.position == end : p->at.position < end);
}

static void queue_write(struct log_patch *p)
{
    sm_move(&p->life, PATCH_QUEUED);
    log_patch_resume(p->log);
}

static void on_recorded_in_place(struct journal_wait *wait, int status)
{
    struct log_patch *p = container_of(wait, struct log_patch, wait);

    log_read_begun(p->log);
    if (status != 0 || p->log->closing)
        fail(p);
    else
        queue_write(p);
}

/* The batches for an unindexed hole may be less compacted than the lost ones. If a crash kept them but not
 * the lowered progress, no compaction would remove their obsolete records. */
static void write_in_place(struct log_patch *p)
{
    struct log *log = p->log;
    const struct log_cleaning before = log->cleaning;
    const uint64_t sequence = is_unindexed(p) ? record_cleaning(p) : 0;

    if (log_cleaning_equal(before, log->cleaning)) {
        queue_write(p);
        return;
    }

    sm_move(&p->life, PATCH_RECORDING);
    log_read_ended(log);
    journal_wait(log->options.journal, &p->wait, sequence, on_recorded_in_place);
}

/* Returns false if the attempt needs further batches first. */
static bool begin_writing(struct log_patch *p)
{
    if (fits_in_place(p) && (p->is_complete || p->batches.size >= PART_BYTES)) {
        write_in_place(p);
        return true;
    }
    if (!p->is_complete)
        return false;

    write_at_close(p);
    return true;
}

/* ---- searching for further islands ---- */

/* Returns the first island after the batches, whose first index is at least `least_index`. [worker] */
static struct log_island find_island(const struct log_patch *p, struct env_file *file, uint64_t end,
                                     uint64_t least_index)
{
    struct hole_search search = {.file = file,
                                 .max_batch_bytes = p->log->max_batch_bytes,
                                 .limit = p->span.to,
                                 .known_index = p->snapshot.index + 1,
                                 .known_offset = p->snapshot.next_offset};
    struct hole_span rest = {.from = p->at};

    search.limit.position = end;
    rest.from.position = p->span.from.position;
    rest.from.index = least_index - 1;
    hole_find_end(&search, &rest);
    return rest.island;
}

/* A hole names only its first island, which may be a misdirected copy that hides the last copy of an entry.
 */
static void search_work(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    struct env_file *file;
    uint64_t end = 0;

    if (segment_file_open_reader(p->segment, SEGMENT_IN_PLACE, p->log->directory, &file) != 0)
        return;

    (void)env_file_size(file, &end);
    end = min_u64(end, p->span.to.position);
    if (p->at.position < end && hole_is_readable(file, &p->at, end, p->log->max_batch_bytes)) {
        end_early(p, p->at.position);
    } else if (has_passed_island(p)) {
        p->span.island = find_island(p, file, end, p->at.index);
        if (p->span.island.offset > p->at.offset)
            p->span.island = find_island(p, file, end, p->at.index + 1);
    }
    env_file_close(p->segment->env, file);
}

static void search_done(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    struct hole *hole = hole_of(p);

    sm_move(&p->life, PATCH_FETCHING);
    if (hole == NULL || p->log->closing) {
        fail(p);
        return;
    }

    if (!p->is_complete && has_passed_island(p))
        p->span.island = (struct log_island){0};
    p->span.island.searched_index = p->is_complete ? 0 : p->at.index;
    hole->span.island = p->span.island;
    /* Without an island, the hole has no end, and the next attempt treats it as a lost tail. */
    if (p->span.island.position == 0 && p->span.to.offset < 0)
        finish(p);
    else if (!begin_writing(p))
        ask_owner(p);
}

int log_patch_offer(struct log *log, const struct log_patch_offer *offer)
{
    struct log_patch *p = log->holes.patch;
    ASSERT(is_fetching(p));
    const struct log_patch before = *p;

    if (hole_of(p) == NULL || p->segment == NULL || p->batches.size > BUFFER_MAX_BYTES) {
        fail(p);
        return 0;
    }
    /* The log may have a record whose tombstone the source has removed from these entries. */
    if (offer->source.horizon_offset >
            max_i64(p->at.offset, max_i64(log->cleaning.cleaned_offset, log->cleaning.horizon_offset)) ||
        !take_batches(p, offer)) {
        p->batches.size = before.batches.size;
        p->at = before.at;
        p->span = before.span;
        p->is_original = before.is_original;
        p->is_complete = p->ends_at_island = false;
        return ERR_CONFLICT;
    }

    note_source(p, offer->source);
    if (p->is_complete || p->span.island.position == 0)
        return begin_writing(p) ? 0 : 1;

    p->snapshot = log_snapshot_end(&log->options);
    sm_move(&p->life, PATCH_SEARCHING);
    env_work(log->options.env, &p->job, search_work, search_done);
    return 0;
}
