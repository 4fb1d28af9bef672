/* Implements the steps of a log scan. */
#include "node/queue/records/log_scan.h"

#include "node/base/assert.h"
#include "node/env/decode_pool.h"
#include "node/queue/log/batch_walk.h"
#include "proto/codec.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    READ_BYTES = 256 * 1024,
    DECOMPRESSED_BYTES = 2 * 1024 * 1024, /* A step ends with the batch that reaches this size. */
    CHUNK_BYTES = DECOMPRESSED_BYTES,     /* A step takes only this much of a larger batch. */
    RETRY_MS = 100,
};

struct scan_job {
    struct decode_job work;
    struct log_scan *scan; /* NULL if the scan was stopped. */
    struct bytes out;      /* The batches without compression. */
    int64_t offset;
    size_t skipped_bytes; /* Only the first batch of a step can have any, and then it is the only one. */
    unsigned count;
    struct slice slices[];
};

static void finish(struct log_scan *scan)
{
    scan->is_running = false;
    scan->done(scan);
}

static void on_retry(struct env_timer *timer)
{
    finish(container_of(timer, struct log_scan, retry));
}

static void deliver(struct log_scan *scan, const struct slice *slices, unsigned count)
{
    struct batch_walk walk = {.slices = slices, .count = count};
    struct batch_header header;
    bool any = false;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch); any = true)
        scan->batch(scan, &header, &batch);
    if (any)
        finish(scan);
    else
        env_timer_start(scan->log->env, &scan->retry, RETRY_MS * UINT64_C(1000000), on_retry);
}

static int append_decompressed(struct bytes *out, struct batch_header header, const struct slice *batch,
                               size_t max_bytes)
{
    size_t start = out->size;
    bytes_extend(out, BATCH_HEADER_SIZE);
    int status = codec_decompress(batch_codec_of(&header), batch->data + BATCH_HEADER_SIZE,
                                  batch->size - BATCH_HEADER_SIZE, max_bytes, out, NULL);
    if (status != 0) {
        out->size = start;
        return status;
    }
    header.attributes ^= (uint16_t)batch_codec_of(&header);
    header.size = (uint32_t)(out->size - start);
    batch_seal(out->data + start, &header);
    return 0;
}

/* Reduces the uncompressed batch at `start` of `out` to a chunk of its records, from `offset` on. Malformed
 * records stay, as they are the receiver's to report. Returns the size of the records before the chunk. */
static size_t keep_chunk(struct bytes *out, size_t start, int64_t offset)
{
    struct batch_header header;
    struct reader records;
    unsigned char *batch = out->data + start, *body = batch + BATCH_HEADER_SIZE;
    size_t size = out->size - start, from = 0, to = 0;
    if (batch_header_decode(batch, size, size, &header) != 0 || batch_codec_of(&header) != BATCH_NONE)
        return 0;
    const bool is_thinned = batch_is_thinned(&header);
    int32_t skipped = 0, seen = 0;
    int64_t delta = -1;
    size -= BATCH_HEADER_SIZE;
    reader_init(&records, body, size);
    for (; seen < header.record_count && to - from < CHUNK_BYTES; seen++) {
        if ((delta = next_offset_delta(&records)) < 0)
            return 0;
        delta = is_thinned ? delta : seen;
        to = size - reader_left(&records);
        if (delta < offset - header.base_offset && seen + 1 < header.record_count) {
            from = to;
            skipped++;
        }
    }
    if (seen < header.record_count && delta < header.last_offset_delta)
        header.last_offset_delta = (int32_t)delta;
    if (!is_thinned) { /* Its readers count the records instead of reading their deltas. */
        header.base_offset += skipped;
        header.last_offset_delta -= skipped;
    }
    header.record_count = seen - skipped;
    header.size = (uint32_t)(BATCH_HEADER_SIZE + to - from);
    memmove(body, body + from, to - from);
    batch_seal(batch, &header);
    out->size = start + header.size;
    return from;
}

static void decompress(struct decode_job *work)
{
    struct scan_job *job = container_of(work, struct scan_job, work);
    struct batch_walk walk = {.slices = job->slices, .count = job->count};
    struct batch_header header;
    const size_t max_bytes = decode_job_limit(work, BATCH_MAX_SIZE);
    const size_t step_bytes = decode_job_limit(work, DECOMPRESSED_BYTES);
    for (struct slice batch; job->out.size < step_bytes && batch_walk_next(&walk, &header, &batch);) {
        const size_t start = job->out.size;
        bool is_compressed = batch_codec_of(&header) != BATCH_NONE;
        int status = is_compressed ? append_decompressed(&job->out, header, &batch, max_bytes) : 0;
        if (status == ERR_OUT_OF_MEMORY || (status == ERR_TOO_LARGE && job->out.size > 0))
            return; /* The next step begins with this batch. */
        if (decode_job_exceeded(work, status)) {
            bytes_close(&job->out);
            return;
        }
        if (!is_compressed || status != 0)
            bytes_append(&job->out, batch.data, batch.size);
        if (job->out.size - start > CHUNK_BYTES) {
            job->skipped_bytes = keep_chunk(&job->out, start, job->offset);
            return;
        }
    }
}

static void on_decompressed(struct decode_job *work)
{
    struct scan_job *job = container_of(work, struct scan_job, work);
    for (unsigned i = 0; i < job->count; i++)
        slice_unref(&job->slices[i]);
    if (job->scan != NULL) {
        job->scan->job = NULL;
        job->scan->skipped_bytes = job->skipped_bytes;
        deliver(job->scan, &(struct slice){NULL, job->out.data, job->out.size}, 1);
    }
    bytes_close(&job->out);
    free(job);
}

static bool needs_worker(const struct slice *slices, unsigned count)
{
    struct batch_walk walk = {.slices = slices, .count = count};
    struct batch_header header;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch);)
        if (batch_codec_of(&header) != BATCH_NONE || batch.size > CHUNK_BYTES)
            return true;
    return false;
}

static void on_read(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct log_scan *scan = container_of(read, struct log_scan, read);
    scan->is_reading = false;
    if (status != 0 || !needs_worker(slices, count)) {
        deliver(scan, slices, status == 0 ? count : 0);
        return;
    }
    struct scan_job *job = memory_zalloc(sizeof *job + count * sizeof *slices);
    job->scan = scan;
    job->offset = scan->offset;
    job->count = count;
    bytes_init(&job->out);
    for (unsigned i = 0; i < count; i++)
        job->slices[i] = slice_ref(slices[i]);
    scan->job = job;
    decode_job_start(scan->log->env, &job->work, scan->log->turn_owner, decompress, on_decompressed);
}

void log_scan_step(struct log_scan *scan, int64_t offset, bool is_background)
{
    ASSERT(!scan->is_running);
    scan->is_running = scan->is_reading = true;
    scan->offset = offset;
    scan->skipped_bytes = 0;
    scan->read = (struct queue_read){.cb = on_read};
    scan->log->ops->read(scan->log, &scan->read, offset, READ_BYTES, is_background);
}

void log_scan_stop(struct log_scan *scan)
{
    if (scan->is_reading)
        scan->log->ops->stop_read(scan->log, &scan->read);
    if (scan->job != NULL) {
        scan->job->scan = NULL;
        if (decode_job_try_stop(&scan->job->work))
            on_decompressed(&scan->job->work);
    }
    env_timer_stop(scan->log->env, &scan->retry);
    scan->job = NULL;
    scan->is_running = scan->is_reading = false;
}
