/* Applies a reader's isolation to the result of a fetch (see transactions/isolation.h). */
#include "node/env/sabotage.h"
#include "node/partition/abort_set.h"
#include "node/partition/internal.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

int64_t partition_readable_end(const struct partition *p, struct isolation isolation)
{
    if (!isolation.read_committed)
        return p->high_watermark;
    int64_t stable = partition_last_stable_offset(p);
    return stable < p->high_watermark && !env_sabotaged(p->broker->env, SABOTAGE_UNSTABLE_SERVED)
               ? stable
               : p->high_watermark;
}

/* Decodes the batch at byte `at` of a slice that the log has validated. Returns false at the slice's end. */
static bool batch_at(const struct slice *slice, size_t at, struct batch_header *header)
{
    return batch_header_decode(slice->data + at, slice->size - at, slice->size - at, header) == 0;
}

static bool has_transactional_batch(const struct log_read_req *read)
{
    struct batch_header header;
    for (unsigned i = 0; i < read->n; i++)
        for (size_t at = 0; batch_at(&read->slices[i], at, &header); at += header.size)
            if (batch_is_transactional(&header))
                return true;
    return false;
}

/* ---- listing aborted transactions ---- */

static void add_aborted(void *data, const struct log_abort *abort)
{
    struct aborted_list *list = data;
    if (list->count == list->capacity) {
        list->capacity = list->capacity * 2 + 8;
        list->items = memory_realloc(list->items, list->capacity * sizeof *list->items);
    }
    list->items[list->count++] =
        (struct aborted_transaction){abort->producer_id, abort->first_offset, abort->marker_offset};
}

static bool has_marker_at(const struct log_read_req *read, int64_t offset)
{
    struct batch_header header;
    for (unsigned i = 0; i < read->n; i++)
        for (size_t at = 0; batch_at(&read->slices[i], at, &header); at += header.size)
            if (header.base_offset == offset)
                return batch_is_marker(&header);
    return false;
}

/* A response consists of several reads, and compaction can remove an abort marker after an earlier read has
 * listed its transaction. The client would then skip the producer's committed batches too. */
static bool lacks_listed_marker(const struct fetch_req *req, const struct log *log)
{
    int64_t horizon = log_cleaning(log).horizon_offset;
    int64_t end = horizon < req->read.next_offset ? horizon : req->read.next_offset;
    for (size_t i = 0; req->offset < end && i < req->aborted->count; i++) {
        int64_t offset = req->aborted->items[i].marker_offset;
        if (offset >= req->offset && offset < end && !has_marker_at(&req->read, offset))
            return true;
    }
    return false;
}

/* ---- filtering ---- */

struct filter {
    struct abort_set hidden; /* Empty if the reader wants aborted batches. */
    struct slice kept[LOG_READ_MAX_SLICES];
    unsigned n;
    size_t size;
    int64_t next_offset;
};

static bool is_hidden(const struct filter *f, const struct batch_header *header)
{
    return batch_is_marker(header) || abort_set_has(&f->hidden, header);
}

/* Adds the batch at byte `at` of `from` to the result. Returns false if the result has no slice left. */
static bool keep(struct filter *f, const struct slice *from, size_t at, size_t size, bool may_move)
{
    struct slice *last = f->n > 0 && f->kept[f->n - 1].owner == from->owner ? &f->kept[f->n - 1] : NULL;
    if (last != NULL && last->data + last->size == from->data + at) {
        last->size += size;
    } else if (last != NULL && may_move) {
        memmove(last->data + last->size, from->data + at, size);
        last->size += size;
    } else if (f->n < LOG_READ_MAX_SLICES) {
        f->kept[f->n++] = slice_sub(*from, at, size);
    } else {
        return false;
    }
    f->size += size;
    return true;
}

/* Returns false if the result became full. Bytes from the tail cache are shared, and are only referenced. A
 * file read has a buffer of its own, with thousands of small transactions at worst, so its batches are moved
 * together instead of taking one slice each. */
static bool filter_slice(struct filter *f, const struct slice *slice)
{
    bool may_move = buf_is_exclusive(slice->owner);
    struct batch_header header;
    for (size_t at = 0; batch_at(slice, at, &header); at += header.size) {
        if (!is_hidden(f, &header) && !keep(f, slice, at, header.size, may_move)) {
            f->next_offset = header.base_offset;
            return false;
        }
    }
    return true;
}

const struct offset_set *partition_known_hidden(const struct partition *p)
{
    return &p->hidden;
}

/* The list of aborted transactions cannot replace this, because other producers' records may lie within a
 * transaction. The lowest run is evicted, as backward searches mostly start at the end. */
static void add_hidden(struct offset_set *hidden, int64_t first, int64_t end)
{
    enum { RUNS_MAX = 16 };
    offset_set_add(hidden, first, end);
    if (hidden->runs <= RUNS_MAX)
        return;
    struct offset_run evicted = offset_set_from(hidden, 0);
    if (evicted.end > first) /* It is the new one. */
        evicted = offset_set_from(hidden, evicted.end);
    offset_set_remove(hidden, evicted.first, evicted.end);
}

static void remember_hidden(const struct fetch_req *req)
{
    struct batch_header header;
    int64_t first = req->offset;
    if (batch_at(&req->read.slices[0], 0, &header) && header.base_offset < first)
        first = header.base_offset;
    add_hidden(&req->partition->hidden, first, req->read.next_offset);
}

/* A transactional batch that is decided, and that no commit follows, is aborted. */
void isolation_note_batch(struct partition *p, const struct batch_header *header, const struct slice *bytes)
{
    struct offset_run *tail = &p->uncommitted_tail;
    struct marker marker;
    if (!batch_is_transactional(header) ||
        (batch_is_marker(header) &&
         (marker_decode(bytes->data, bytes->size, &marker) != 0 || marker.commits)))
        return;
    if (tail->end != header->base_offset)
        tail->first = header->base_offset;
    tail->end = batch_next_offset(header);
    if (batch_is_marker(header) && tail->first < partition_last_stable_offset(p))
        add_hidden(&p->hidden, tail->first, partition_last_stable_offset(p));
}

static int filter_result(struct fetch_req *req, bool hides_aborted)
{
    struct log_read_req *read = &req->read;
    struct filter f = {.next_offset = read->next_offset};
    int status = hides_aborted ? abort_set_load(&f.hidden, &req->source) : 0;
    if (status != 0)
        return status;
    /* The cache shares a block from the bucket. One copy is cheaper than a read for every few batches. */
    if (req->source.is_remote && !buf_is_exclusive(read->slices[0].owner)) {
        struct slice shared = read->slices[0];
        read->slices[0] = slice_copy(shared.data, shared.size);
        slice_unref(&shared);
    }
    for (unsigned i = 0; i < read->n && filter_slice(&f, &read->slices[i]);)
        i++;
    abort_set_close(&f.hidden);
    if (hides_aborted && f.n == 0)
        remember_hidden(req);
    for (unsigned i = 0; i < read->n; i++)
        slice_unref(&read->slices[i]);
    memcpy(read->slices, f.kept, f.n * sizeof f.kept[0]);
    req->hidden_bytes = read->size - f.size;
    read->n = f.n;
    read->size = f.size;
    read->next_offset = f.next_offset;
    return 0;
}

int isolation_apply(struct fetch_req *req)
{
    const struct partition *p = req->partition;
    struct isolation isolation = req->isolation;
    if (!isolation.read_committed && !isolation.is_filtered)
        return 0;
    const struct log *log = raft_group_log(p->group);
    if (!isolation.is_filtered && lacks_listed_marker(req, log))
        return ERR_OFFSET_NOT_AVAILABLE;
    if (!has_transactional_batch(&req->read))
        return 0;
    bool skips_aborted = isolation.read_committed && !env_sabotaged(p->broker->env, SABOTAGE_ABORT_UNLISTED);
    if (isolation.is_filtered)
        return filter_result(req, skips_aborted);
    return skips_aborted ? partition_read_each_abort(&req->source, add_aborted, req->aborted) : 0;
}
