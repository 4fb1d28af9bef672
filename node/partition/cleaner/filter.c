/* Implements the rules by which the cleaner keeps or removes records (see filter.h). */
#include "node/partition/cleaner/filter.h"

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* A transaction of which the filter has kept a batch, and whose marker it has not seen yet. Their number is
 * limited like that of the open transactions of a partition. */
struct remaining_transaction {
    int64_t producer_id;
    UT_hash_handle hh;
};

void filter_init(struct compaction_filter *f, const struct filter_options *options)
{
    ASSERT(options->horizon_offset <= options->dirty_offset);
    *f = (struct compaction_filter){
        .max_bytes = SIZE_MAX, .options = *options, .end_offset = options->target_offset};
    key_map_init(&f->keys, options->map_limit_bytes, options->secret);
}

void filter_close(struct compaction_filter *f)
{
    struct remaining_transaction *t, *next;
    HASH_ITER (hh, f->remaining, t, next) {
        HASH_DEL(f->remaining, t);
        free(t);
    }
    free(f->aborts);
    thinner_close(&f->thinner);
    key_map_close(&f->keys);
}

/* ---- transactions ---- */

void filter_add_abort(struct compaction_filter *f, const struct log_abort *abort)
{
    if (f->abort_count == f->abort_capacity) {
        f->abort_capacity = 2 * f->abort_capacity + 16;
        f->aborts = memory_realloc(f->aborts, f->abort_capacity * sizeof *f->aborts);
    }
    f->aborts[f->abort_count++] = *abort;
}

/* Orders by producer and offset. Ranges that overlap are equal; the transactions of a producer never do. */
static int compare_aborts(const void *left, const void *right)
{
    const struct log_abort *a = left, *b = right;
    if (a->producer_id != b->producer_id)
        return a->producer_id < b->producer_id ? -1 : 1;
    return (a->first_offset > b->marker_offset) - (a->marker_offset < b->first_offset);
}

static bool is_aborted(struct compaction_filter *f, const struct batch_header *header)
{
    if (!batch_is_transactional(header) || f->abort_count == 0)
        return false;
    if (!f->aborts_are_sorted)
        qsort(f->aborts, f->abort_count, sizeof *f->aborts, compare_aborts);
    f->aborts_are_sorted = true;
    const struct log_abort batch = {header->producer_id, header->base_offset, header->base_offset};
    return bsearch(&batch, f->aborts, f->abort_count, sizeof *f->aborts, compare_aborts) != NULL;
}

static struct remaining_transaction *find_remaining(const struct compaction_filter *f, int64_t producer_id)
{
    struct remaining_transaction *t;
    HASH_FIND(hh, f->remaining, &producer_id, sizeof producer_id, t);
    return t;
}

static void note_remaining(struct compaction_filter *f, int64_t producer_id)
{
    if (find_remaining(f, producer_id) != NULL)
        return;
    struct remaining_transaction *t = memory_zalloc(sizeof *t);
    t->producer_id = producer_id;
    HASH_ADD(hh, f->remaining, producer_id, sizeof producer_id, t);
}

/* ---- learning ---- */

static void release_large_buffers(struct compaction_filter *f)
{
    if (f->max_bytes == SIZE_MAX)
        thinner_close(&f->thinner);
}

bool filter_learn(struct compaction_filter *f, const struct batch_header *header, const void *batch)
{
    if (f->status != 0 || header->base_offset >= f->end_offset || batch_is_marker(header) ||
        (is_aborted(f, header) && !SABOTAGED(f->options.aborted_supersede)))
        return true;
    int status = thinner_start(&f->thinner, header, batch, f->max_bytes);
    if (status == ERR_TOO_LARGE)
        return false;
    f->status = status == ERR_CORRUPT ? 0 : status;
    struct record r;
    while (status == 0 && thinner_next(&f->thinner, &r) && r.offset < f->end_offset)
        if (r.key != NULL && r.offset >= f->options.dirty_offset &&
            !key_map_put(&f->keys, r.key, r.key_size, r.offset))
            f->end_offset = r.offset;
    release_large_buffers(f);
    return true;
}

/* ---- judging ---- */

static bool is_last(const struct compaction_filter *f, const struct batch_header *header)
{
    return batch_next_offset(header) >= f->options.target_offset;
}

static enum log_verdict judge_marker(struct compaction_filter *f, const struct batch_header *header)
{
    struct remaining_transaction *t = find_remaining(f, header->producer_id);
    if (t == NULL)
        return header->base_offset < f->options.horizon_offset && !is_last(f, header) ? LOG_DROP : LOG_KEEP;
    HASH_DEL(f->remaining, t);
    free(t);
    return LOG_KEEP;
}

/* An earlier batch that cannot be decoded may hold the record that a tombstone deletes. The last record below
 * the target stays, so a reader that ignores empty batches reaches the end of an idle log. */
static bool is_expired_tombstone(const struct compaction_filter *f, const struct record *r)
{
    return r->value == NULL && r->offset < f->options.horizon_offset &&
           r->offset + 1 < f->options.target_offset && f->undecodable_batches == 0;
}

static bool keeps_record(const struct compaction_filter *f, const struct record *r)
{
    if (r->offset >= f->end_offset)
        return true;
    if (r->key == NULL || is_expired_tombstone(f, r))
        return false;
    return key_map_get(&f->keys, r->key, r->key_size) <= r->offset;
}

static enum log_verdict remove_all_records(const struct compaction_filter *f,
                                           const struct batch_header *header, struct bytes *replacement)
{
    if (!is_last(f, header))
        return LOG_DROP;
    if (header->record_count == 0)
        return LOG_KEEP;
    thinner_encode_empty(header, replacement);
    return LOG_REPLACE;
}

static enum log_verdict judge_records(struct compaction_filter *f, const struct batch_header *header,
                                      const void *batch, struct bytes *replacement)
{
    int status = thinner_start(&f->thinner, header, batch, f->max_bytes);
    if (status == ERR_TOO_LARGE)
        return LOG_TOO_LARGE;
    if (status != 0) {
        f->undecodable_batches += status == ERR_CORRUPT;
        f->status = status == ERR_CORRUPT ? 0 : status;
        return LOG_KEEP;
    }
    struct record r;
    while (thinner_next(&f->thinner, &r))
        if (keeps_record(f, &r))
            thinner_keep(&f->thinner);
    if (f->thinner.kept_count == 0)
        return remove_all_records(f, header, replacement);
    if (f->thinner.kept_count == header->record_count)
        return LOG_KEEP;
    int level = (int)batch_codec_of(header) == f->options.compression ? f->options.compression_level : 0;
    f->status = thinner_finish(&f->thinner, level, replacement);
    return f->status == 0 ? LOG_REPLACE : LOG_KEEP;
}

enum log_verdict filter_judge(struct compaction_filter *f, const struct batch_header *header,
                              const void *batch, struct bytes *replacement)
{
    if (f->status != 0 || header->base_offset >= f->end_offset)
        return LOG_KEEP;
    if (batch_is_marker(header))
        return judge_marker(f, header);
    enum log_verdict verdict = is_aborted(f, header) ? remove_all_records(f, header, replacement)
                                                     : judge_records(f, header, batch, replacement);
    release_large_buffers(f);
    if (verdict != LOG_DROP && verdict != LOG_TOO_LARGE && batch_is_transactional(header))
        note_remaining(f, header->producer_id);
    return verdict;
}
