/* Implements the repair of a corrupt range in place. */
#include "node/storage/log/log_patch.h"
#include "node/env/corruption.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Only lost index records make a range this much larger than its two largest batches. */
enum { PATCH_BYTES = 16 * 1024 * 1024 };

struct log_patch {
    struct log *log;
    struct segment *segment; /* Holds one reference. */
    struct index_span span;
    struct log_position failed_at;
    uint64_t generation;
    struct slice batches; /* Empty until they are being written. */
    struct env_work job;
    bool has_started;
    int status;
};

/* The range includes the previous batch, because a scan that skips the CRCs fails one batch late. */
static struct index_span span_around(const struct log *log, const struct segment *s, uint64_t index)
{
    struct index_span span = {segment_find(s, log->directory, index_key_of(index - 1)).from,
                              segment_find(s, log->directory, index_key_of(index)).to};

    if (span.to.position > s->written)
        span.to = log_position_after(log, log->written_index);
    return span;
}

bool log_patch_start(struct log *log, struct segment *s, const struct log_position *at)
{
    if (log->options.needs_patch == NULL || log->status != 0 || log->closing)
        return false;
    if (log->patch != NULL)
        return true;
    if (s->place != SEGMENT_IN_PLACE || at->index == log->patched_index ||
        !limit_admits(log->options.env, LIMIT_LOG_PATCHES, log->patch_attempts + 1))
        return false;
    struct index_span span = span_around(log, s, at->index);
    uint64_t size = span.to.position - span.from.position;
    if (size == 0 || size > PATCH_BYTES + 2 * log->max_batch_bytes ||
        !log->options.needs_patch(log->options.data, span.from.index, span.to.index - 1, size))
        return false;
    log->patch = memory_alloc(sizeof(*log->patch));
    *log->patch = (struct log_patch){
        .log = log, .segment = segment_ref(s), .span = span, .failed_at = *at, .generation = log->generation};
    log->patch_attempts++;
    log_read_begun(log);
    return true;
}

static bool is_outdated(const struct log_patch *p)
{
    return p->generation != p->log->generation || p->segment->place != SEGMENT_IN_PLACE;
}

static void finish(struct log_patch *p, int status)
{
    struct log *log = p->log;

    log->patch = NULL;
    if (!is_outdated(p))
        log_read_failed(log, p->segment, &p->failed_at, status);
    segment_unref(p->segment);
    slice_unref(&p->batches);
    free(p);
    log_wake_waiting_later(log);
    log_read_ended(log);
}

void log_patch_abort(struct log *log)
{
    finish(log->patch, ERR_CORRUPT);
}

bool log_patch_is_writing(const struct log *log)
{
    return log->patch != NULL && log->patch->batches.size > 0;
}

static void write_work(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_segment_path(path, p->log->directory, p->segment->header.base_index, ".log");
    p->status = env_file_open(p->segment->env, path, ENV_WRITE, &file);
    if (p->status != 0)
        return;
    p->status =
        env_file_write(file, &(struct env_iovec){p->batches.data, p->batches.size}, 1, p->span.from.position);
    if (p->status == 0)
        p->status = env_file_sync(file);
    env_file_close(p->segment->env, file);
}

static void write_done(struct env_work *job)
{
    struct log_patch *p = container_of(job, struct log_patch, job);
    struct log *log = p->log;

    if (p->status == 0) {
        LOG(log->options.logger, LOG_ERROR,
            "corrupt segment: repaired in place from another replica; check the disk",
            "group=%s file=%s/%020" PRIu64 ".log position=%" PRIu64 " bytes=%zu", log->options.name,
            log->directory, p->segment->header.base_index, p->span.from.position, p->batches.size);
        corruption_note(log->options.env, CORRUPTION_REPAIRED, "a log", log->options.name);
        log->generation++; /* A read in flight may have seen the old bytes. */
        log->patched_index = p->failed_at.index;
    } else {
        /* A failed sync may also have dropped appends to the file, so the log must stop in any case.
         * A later flush would record them as synced. */
        log_read_failed(log, p->segment, &p->failed_at, p->status == ERR_IO ? ERR_IO : ERR_CORRUPT);
        log_fail(log, p->status, "patch");
        log_abort_operations(log, log->status);
    }
    finish(p, 0);
}

void log_patch_resume(struct log *log)
{
    struct log_patch *p = log->patch;

    if (!log_patch_is_writing(log) || p->has_started || log->flush_kind != FLUSH_NONE)
        return;
    p->has_started = true;
    env_work(log->options.env, &p->job, write_work, write_done);
}

static bool fills_span(const struct log_patch *p, const unsigned char *batches, size_t size)
{
    struct log_position at = p->span.from;
    struct batch_header header;

    for (size_t done = 0; done < size; done += header.size)
        if (log_position_advance(&at, batches + done, size - done, p->log->max_batch_bytes, true, &header) !=
            LOG_POSITION_ADVANCED)
            return false;
    return memcmp(&at, &p->span.to, sizeof(at)) == 0;
}

/* Changes the last value of each data batch. */
static void falsify(const struct slice *batches)
{
    struct batch_header h;

    for (size_t at = 0; at < batches->size; at += h.size) {
        batch_header_decode(batches->data + at, batches->size - at, BATCH_MAX_SIZE, &h);
        if (!batch_is_control(&h)) {
            batches->data[at + h.size - 2] ^= 1;
            batch_seal(batches->data + at, &h);
        }
    }
}

bool log_patch_offer(struct log *log, const void *batches, size_t size)
{
    struct log_patch *p = log->patch;

    if (!fills_span(p, batches, size))
        return false;
    if (is_outdated(p) || log->status != 0) {
        log_patch_abort(log);
        return true;
    }
    p->batches = slice_copy(batches, size);
    if (env_sabotaged(log->options.env, SABOTAGE_PATCH_DIFFERS))
        falsify(&p->batches);
    log_patch_resume(log);
    return true;
}
