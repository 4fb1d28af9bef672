/* Keeps removed records out of a fetch. The result looks like that of a compacted log. */
#include "node/base/buf_take.h"
#include "node/env/sabotage.h"
#include "node/env/decode_pool.h"
#include "node/partition/removal/thinner.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

struct thinning {
    struct decode_job job;
    struct fetch_req *req; /* The worker only reads it. */
    void (*done)(struct fetch_req *req, int status);
    struct offset_set removed;
    struct bytes batches;
    int64_t next_offset;
    int status;
};

static bool hides_removed(const struct fetch_req *req)
{
    const struct partition *p = req->partition;
    return p->removals.state.removed.runs > 0 && !req->shows_removed &&
           !env_sabotaged(p->broker->env, SABOTAGE_REMOVED_SERVED);
}

/* The last batch is always read, because a Kafka consumer advances only by the batches that it receives. So
 * is the marker of a transaction that the response lists as aborted, without which the consumer would also
 * skip that producer's later batches. */
int64_t thinning_first_offset(const struct fetch_req *req)
{
    if (!hides_removed(req))
        return req->offset;
    int64_t offset =
        min_i64(offset_set_skip(&req->partition->removals.state.removed, req->offset), req->limit_offset - 1);
    bool lists_aborted = req->isolation.read_committed && !req->isolation.is_filtered;
    for (size_t i = 0; lists_aborted && i < req->aborted->count; i++)
        if (req->aborted->items[i].marker_offset >= req->offset)
            offset = min_i64(offset, req->aborted->items[i].marker_offset);
    return offset;
}

/* Appends what remains of a batch to the result. Returns 0, ERR_TOO_LARGE or ERR_OUT_OF_MEMORY. [worker] */
static int add_batch(struct thinning *t, struct thinner *thinner, const struct batch_header *header,
                     const unsigned char *batch)
{
    struct bytes thinned = {0};
    bool is_last = batch_next_offset(header) >= t->req->read.next_offset;
    enum log_verdict verdict = LOG_KEEP;
    int status = thinner_remove(thinner, header, batch, &t->removed, t->job.max_bytes, &verdict, &thinned);
    if (verdict == LOG_DROP && is_last && !t->req->isolation.is_filtered)
        thinner_encode_empty(header, &thinned);
    if (verdict == LOG_KEEP)
        bytes_append(&t->batches, batch, header->size);
    else if (thinned.size > 0)
        bytes_append(&t->batches, thinned.data, thinned.size);
    bytes_close(&thinned);
    return status;
}

/* The result ends early if the batches expand to so much that the job would hold a worker for long. */
static void thin(struct decode_job *job)
{
    enum { EXPANDED_BYTES_MAX = 16 << 20 };
    struct thinning *t = container_of(job, struct thinning, job);
    const struct log_read_req *read = &t->req->read;
    struct thinner thinner = {0};
    struct batch_header header;
    size_t expanded = 0;
    t->status = 0;
    t->next_offset = read->next_offset;
    for (const struct slice *s = read->slices; s < read->slices + read->n; s++) {
        for (size_t at = 0; t->status == 0 && t->next_offset == read->next_offset &&
                            batch_header_decode(s->data + at, s->size - at, s->size - at, &header) == 0;
             at += header.size) {
            bytes_clear(&thinner.uncompressed);
            t->status = add_batch(t, &thinner, &header, s->data + at);
            expanded += thinner.uncompressed.size;
            if (expanded > EXPANDED_BYTES_MAX && t->batches.size > 0)
                t->next_offset = batch_next_offset(&header);
        }
    }
    thinner_close(&thinner);
    if (t->status != 0) {
        bytes_close(&t->batches);
        bytes_init(&t->batches);
    }
    job->needs_more = t->status == ERR_TOO_LARGE;
}

static void on_thinned(struct decode_job *job)
{
    struct thinning *t = container_of(job, struct thinning, job);
    struct fetch_req *req = t->req;
    struct log_read_req *read = &req->read;
    while (read->n > 0)
        slice_unref(&read->slices[--read->n]);
    if (read->size > t->batches.size)
        req->hidden_bytes += read->size - t->batches.size;
    read->size = t->batches.size;
    read->next_offset = t->next_offset;
    if (read->size > 0)
        read->slices[read->n++] = slice_take(&t->batches);
    t->done(req, t->status);
    offset_set_clear(&t->removed);
    bytes_close(&t->batches);
    free(t);
}

bool thinning_start(struct fetch_req *req, void (*done)(struct fetch_req *req, int status))
{
    const struct log_read_req *read = &req->read;
    const struct offset_set *removed = &req->partition->removals.state.removed;
    struct batch_header first;
    if (!hides_removed(req) || read->n == 0 ||
        batch_header_decode(read->slices[0].data, read->slices[0].size, read->slices[0].size, &first) != 0 ||
        offset_set_from(removed, first.base_offset).first >= read->next_offset)
        return false;
    struct thinning *t = memory_zalloc(sizeof *t);
    t->req = req;
    t->done = done;
    OFFSET_SET_FOR_EACH (run, removed, first.base_offset, read->next_offset)
        offset_set_add(&t->removed, run.first, run.end);
    decode_job_start(req->broker->env, &t->job, read->owner, thin, on_thinned);
    return true;
}
