/* Implements the record cache. Lookups evict batches only through a deferred task, which keeps every record
 * valid until the end of the current callback, and every loaded batch until `loaded` has returned.
 *
 * Read-ahead follows the on-demand algorithm of Linux (Wu et al., "Linux readahead: less tricks for more",
 * 2007). A read that continues an earlier one doubles in size, and the first use of its result starts the
 * next read. Random access therefore causes only small reads.
 *
 * A batch can be much larger than the record that a delay or a retry needs. The cache therefore keeps
 * *locations*, with which it reads only a fragment. They come from the side index, and from the batches that
 * the budget evicts while they are in use.
 *
 * A caller starts again after each miss, and may need the same records each time. If they exceed the budget,
 * each read would evict another one forever. Eviction therefore skips the *working set*, up to
 * LIMIT_QUEUE_WORKING_SET: the batches that were read in such a cycle and are still in use. */
#include "node/queue/records/record_cache.h"

#include "node/base/assert.h"
#include "node/base/buf_take.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/env/decode_pool.h"
#include "node/queue/log/batch_walk.h"
#include "node/queue/records/batch_view.h"
#include "proto/codec.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <search.h>
#include <stdlib.h>

enum {
    STREAMS = 8, /* The number of sequential readers that get read-ahead, and the limit on pending reads. */
    READ_MIN_BYTES = 4 * 1024,
    READ_AHEAD_MIN_BYTES = 32 * 1024,
    READ_MAX_BYTES = 1024 * 1024,
    READ_BUDGET_PART = 16, /* A read stops growing at the budget divided by this number. */
    PREFETCHES_MAX = 64,
    CONSECUTIVE_FRAGMENTS_MAX = 16, /* A reader that needs more is sequential, and gets complete batches. */
    FRAGMENT_BYTES = 4 * 1024,      /* Only a fragment of one record is larger. */
    LOCATIONS_BUDGET_PART = 2,
    DECOMPRESSIONS_MAX = 2,
    RETRY_MS = 100,
    SAMPLES = 4,
    SAMPLE_AGE_BITS = 4, /* The samples last for 16, 256, 4,096 and 65,536 reads. */
    CYCLE_REPEATS = 3,
    WORKING_SET_MS = 1000,
    KEPT_HEADERS_MAX = 256,    /* A larger array of decoded headers is freed after its use. */
    BATCH_OVERHEAD_BYTES = 96, /* The tree node and the heap's own headers. */
};

struct record_budget {
    size_t limit_bytes;
    size_t used_bytes;
    struct list batches;   /* Least recently used first. A batch is absent while it is decompressed. */
    struct list locations; /* Oldest first. */
    size_t location_bytes; /* A part of `used_bytes`. */
};

struct location {
    struct log_fragment fragment; /* It comes first, so a fragment can be the key of a search. */
    struct list node;
    struct record_cache *cache;
};
enum { LOCATION_BYTES = sizeof(struct location) + 48 /* The tree node and the heap's headers. */ };

struct prefetch {
    struct queue_read read;
    struct list node;
    int64_t first, end; /* The read returns at least these offsets. */
};

struct cached_batch {
    struct batch_view view; /* Its bytes are compressed until `codec` is BATCH_NONE. */
    struct list node;       /* Link in record_budget.batches. */
    struct record_cache *cache;
    struct decompression *decompression;
    size_t charged_bytes;
    int64_t read_ahead_offset; /* If this is not 0, the first use of the batch starts a read there. */
    enum batch_codec codec;
    bool is_corrupt;
    bool was_compressed;
    bool is_in_cycle;
    uint64_t used_ns;
};

struct decompression {
    struct decode_job job;
    struct cached_batch *batch; /* NULL if the batch was evicted meanwhile. */
    enum batch_codec codec;
    struct slice input;
    struct slice output;
    int status;
};

struct stream {
    struct queue_read read;
    int64_t offset;         /* The start of the pending read, or else the end of the last one. */
    size_t size;            /* The size of that read; 0 if there was none. */
    unsigned continuations; /* The number of reads in a row that began where the one before ended. */
    bool is_sequential;
    bool is_pending;
};

struct offset_span {
    int64_t first, end;
};

/* The offset of a read, with which the following `age` reads have been compared. */
struct read_sample {
    int64_t offset;
    unsigned age, repeats;
};

struct record_cache {
    struct cached_batch *current; /* The batch of the last successful lookup, or NULL. */
    struct queue_log *log;
    struct record_budget *budget;
    void (*loaded)(void *data);
    void *data;
    void *batches;   /* A tsearch tree, ordered by offset. */
    void *locations; /* A tsearch tree, ordered by offset. */
    struct list prefetches;
    size_t prefetch_bytes; /* A decaying maximum of what one random read has added to the cache. */
    struct stream streams[STREAMS];
    unsigned next_stream;
    unsigned decompressions;
    struct offset_span released; /* The batches whose last offset is in it await `evict`. */
    struct env_task evict;
    struct env_timer retry;
    struct read_sample samples[SAMPLES];
    struct env_timer evict_again;
    uint64_t notified_ns;
    struct run_reader reader;
    bool is_awaited; /* A call has returned RECORD_LOADING since the last `loaded`. */
    bool awaits_commit;
    bool awaits_prefetch;
    bool shows_uncommitted;
};

/* ---- the budget ---- */

struct record_budget *record_budget_create(size_t limit_bytes)
{
    struct record_budget *budget = memory_zalloc(sizeof *budget);
    budget->limit_bytes = limit_bytes;
    list_init(&budget->batches);
    list_init(&budget->locations);
    return budget;
}

void record_budget_destroy(struct record_budget *budget)
{
    ASSERT(budget->used_bytes == 0);
    free(budget);
}

size_t record_budget_used_bytes(const struct record_budget *budget)
{
    return budget->used_bytes;
}

/* ---- locations ---- */

/* Fragments that overlap are equal. */
static int compare_fragments(const void *left, const void *right)
{
    const struct log_fragment *a = left, *b = right;
    return a->offset + a->count <= b->offset ? -1 : b->offset + b->count <= a->offset;
}

static int match_fragment_ending_in(const void *key, const void *item)
{
    const struct offset_span *span = key;
    const struct log_fragment *f = item;
    return f->offset + f->count > span->end ? -1 : f->offset + f->count <= span->first;
}

static const struct log_fragment *find_fragment(const struct record_cache *cache, int64_t offset)
{
    struct location **found =
        tfind(&(struct log_fragment){.offset = offset, .count = 1}, &cache->locations, compare_fragments);
    return found != NULL ? &(*found)->fragment : NULL;
}

static void remove_location(struct location *l)
{
    l->cache->budget->used_bytes -= LOCATION_BYTES;
    l->cache->budget->location_bytes -= LOCATION_BYTES;
    tdelete(l, &l->cache->locations, compare_fragments);
    list_remove(&l->node);
    free(l);
}

static void remove_locations_ending_in(struct record_cache *cache, struct offset_span span)
{
    for (struct location **l; (l = tfind(&span, &cache->locations, match_fragment_ending_in)) != NULL;)
        remove_location(*l);
}

void record_cache_locate(struct record_cache *cache, const struct log_fragment *fragment)
{
    struct record_budget *budget = cache->budget;
    if (tfind(fragment, &cache->locations, compare_fragments) != NULL)
        return;
    struct location *l = memory_alloc(sizeof *l);
    *l = (struct location){.fragment = *fragment, .cache = cache};
    if (tsearch(l, &cache->locations, compare_fragments) == NULL)
        abort();
    list_push(&budget->locations, &l->node);
    budget->used_bytes += LOCATION_BYTES;
    budget->location_bytes += LOCATION_BYTES;
    if (budget->location_bytes > budget->limit_bytes / LOCATIONS_BUDGET_PART)
        remove_location(LIST_ITEM(list_first(&budget->locations), struct location, node));
}

/* Divides a batch that has been used into fragments. A fragment itself is too small to qualify. */
static void locate_records(const struct cached_batch *batch)
{
    const struct batch_view *view = &batch->view;
    const size_t limit = env_threshold(batch->cache->log->env, THRESHOLD_SIDE_RUN, FRAGMENT_BYTES, 128);
    struct record_run run = view->run;
    if (view->parsed_bytes == 0 || batch->was_compressed || run.count != view->offset_count ||
        run.count < 2 || view->bytes.size <= limit)
        return;
    struct run_reader reader = {0};
    run_reader_start(&reader, &run, view->bytes.data, view->bytes.size);
    remove_locations_ending_in(batch->cache,
                               (struct offset_span){run.first_offset, run.first_offset + run.count});
    size_t from = 0, to = 0;
    run.count = 0;
    for (uint32_t i = 0; i <= view->run.count; i++, run.count++) {
        if (i < view->run.count && run_reader_skip(&reader, 1) != 0)
            return;
        const size_t next = (size_t)(run_reader_position(&reader) - view->bytes.data);
        if (run.count > 0 && (i == view->run.count || next - from > limit)) {
            const struct log_fragment fragment = log_fragment_of(&run, view->bytes.data, from, to - from);
            record_cache_locate(batch->cache, &fragment);
            run.first_offset += run.count;
            run.count = 0;
            from = to;
        }
        to = next;
    }
}

/* ---- the set of batches ---- */

static int64_t end_of(const struct cached_batch *batch)
{
    return batch->view.run.first_offset + batch->view.offset_count;
}

/* Batches that overlap are equal. */
static int compare_batches(const void *left, const void *right)
{
    const struct cached_batch *a = left, *b = right;
    return end_of(a) <= b->view.run.first_offset ? -1 : end_of(b) <= a->view.run.first_offset;
}

static int match_containing(const void *key, const void *item)
{
    int64_t offset = *(const int64_t *)key;
    const struct cached_batch *batch = item;
    return offset < batch->view.run.first_offset ? -1 : offset >= end_of(batch);
}

static int match_ending_in(const void *key, const void *item)
{
    const struct offset_span *span = key;
    return end_of(item) > span->end ? -1 : end_of(item) <= span->first;
}

static struct cached_batch *find(const struct record_cache *cache, int64_t offset)
{
    struct cached_batch **found = tfind(&offset, &cache->batches, match_containing);
    return found != NULL ? *found : NULL;
}

static struct cached_batch *find_ending_in(const struct record_cache *cache, struct offset_span span)
{
    struct cached_batch **found = tfind(&span, &cache->batches, match_ending_in);
    return found != NULL ? *found : NULL;
}

static void on_decompressed(struct decode_job *job);

static void evict(struct cached_batch *batch)
{
    struct record_cache *cache = batch->cache;
    if (batch->decompression != NULL) {
        batch->decompression->batch = NULL;
        if (decode_job_try_stop(&batch->decompression->job))
            on_decompressed(&batch->decompression->job);
        cache->decompressions--;
    }
    if (cache->current == batch)
        cache->current = NULL;
    cache->budget->used_bytes -= batch->charged_bytes;
    tdelete(batch, &cache->batches, compare_batches);
    list_remove(&batch->node);
    batch_view_close(&batch->view);
    free(batch);
}

static void evict_ending_in(struct record_cache *cache, struct offset_span span)
{
    for (struct cached_batch *batch; (batch = find_ending_in(cache, span)) != NULL;)
        evict(batch);
}

static void notify(struct record_cache *cache)
{
    if (!cache->is_awaited)
        return;
    cache->is_awaited = false;
    cache->notified_ns = env_now_ns(cache->log->env);
    cache->loaded(cache->data);
}

static bool is_in_working_set(const struct cached_batch *batch)
{
    const struct record_cache *cache = batch->cache;
    /* A caller that awaits a slow read will need the batches of its last attempt again. */
    const uint64_t now_ns = cache->is_awaited ? cache->notified_ns : env_now_ns(cache->log->env);
    return batch->is_in_cycle && now_ns < batch->used_ns + WORKING_SET_MS * NS_PER_MS;
}

static void on_evict_again(struct env_timer *timer);

/* The most recently used batch stays. If it exceeds the budget, each record would otherwise load it again. */
static void enforce_budget(struct record_budget *budget, struct env *env)
{
    size_t kept_bytes = 0;
    for (struct list *node = list_first(&budget->batches);
         budget->used_bytes > budget->limit_bytes && node != list_last(&budget->batches);) {
        struct cached_batch *batch = LIST_ITEM(node, struct cached_batch, node);
        node = node->next;
        if (is_in_working_set(batch) &&
            limit_admits(env, LIMIT_QUEUE_WORKING_SET, kept_bytes + batch->charged_bytes)) {
            kept_bytes += batch->charged_bytes;
            if (!env_timer_running(&batch->cache->evict_again))
                env_timer_start(env, &batch->cache->evict_again, WORKING_SET_MS * NS_PER_MS, on_evict_again);
        } else {
            locate_records(batch);
            evict(batch);
        }
    }
    limit_report(env, LIMIT_QUEUE_WORKING_SET, budget, kept_bytes);
}

static void on_evict_again(struct env_timer *timer)
{
    struct record_cache *cache = container_of(timer, struct record_cache, evict_again);
    enforce_budget(cache->budget, cache->log->env);
}

static void on_evict(struct env_task *task)
{
    struct record_cache *cache = container_of(task, struct record_cache, evict);
    unsigned decompressions = cache->decompressions;
    evict_ending_in(cache, cache->released);
    remove_locations_ending_in(cache, cache->released);
    cache->released.first = cache->released.end;
    run_reader_close(&cache->reader);
    enforce_budget(cache->budget, cache->log->env);
    if (cache->decompressions < decompressions)
        notify(cache);
}

/* Marks the batch as the most recently used one, and updates its share of the budget. */
static void touch(struct cached_batch *batch)
{
    struct record_cache *cache = batch->cache;
    struct record_budget *budget = cache->budget;
    const struct buf *buffer = batch->view.bytes.owner;
    budget->used_bytes -= batch->charged_bytes;
    batch->charged_bytes = sizeof *batch + BATCH_OVERHEAD_BYTES + batch->view.parsed_bytes + buffer->capacity;
    budget->used_bytes += batch->charged_bytes;
    list_remove(&batch->node);
    list_push(&budget->batches, &batch->node);
    batch->used_ns = env_now_ns(cache->log->env);
    if (budget->used_bytes > budget->limit_bytes)
        env_defer(cache->log->env, &cache->evict, on_evict);
}

/* Returns the records of a batch. A reference keeps the entire buffer alive and is charged for it, so a batch
 * that fills less than half of its buffer is copied. */
static struct slice keep_records(const struct slice *batch)
{
    size_t size = batch->size - BATCH_HEADER_SIZE;
    if (batch->owner != NULL && batch->size >= batch->owner->capacity / 2)
        return slice_sub(*batch, BATCH_HEADER_SIZE, size);
    return slice_copy(batch->data + BATCH_HEADER_SIZE, size);
}

/* Makes space for a new batch. Reads report a hole from their own offset on, and compaction can turn a cached
 * batch into a part of one. A cached hole is evicted, which invalidates no record, and a new hole is
 * shortened. A fragment gives way to a read that has more records. Only a batch that contains the new one's
 * first offset can still overlap it. */
static void resolve_overlaps(struct record_cache *cache, struct cached_batch *batch)
{
    struct batch_view *view = &batch->view;
    for (struct cached_batch **slot; (slot = tfind(batch, &cache->batches, compare_batches)) != NULL;) {
        struct cached_batch *other = *slot;
        bool has_more =
            view->run.first_offset < other->view.run.first_offset || end_of(batch) > end_of(other);
        if (other->view.run.count == 0 || (view->run.count > 0 && has_more))
            evict(other);
        else if (view->run.count == 0 && other->view.run.first_offset > view->run.first_offset)
            view->offset_count = (uint32_t)(other->view.run.first_offset - view->run.first_offset);
        else
            return;
    }
}

/* Returns the cached batch, which may have existed before. */
static struct cached_batch *insert(struct record_cache *cache, const struct batch_header *header,
                                   const struct slice *bytes)
{
    struct cached_batch *batch = memory_zalloc(sizeof *batch);
    batch->view.run = record_run_of_batch(header);
    batch->view.offset_count = (uint32_t)header->last_offset_delta + 1;
    resolve_overlaps(cache, batch);
    struct cached_batch **slot = tsearch(batch, &cache->batches, compare_batches);
    if (slot == NULL)
        abort();
    if (*slot != batch) {
        free(batch);
        return *slot;
    }
    batch->view.bytes = keep_records(bytes);
    batch->cache = cache;
    batch->codec = batch_codec_of(header);
    batch->was_compressed = batch->codec != BATCH_NONE;
    batch->is_corrupt = batch->view.run.count > batch->view.offset_count;
    list_init(&batch->node);
    touch(batch);
    return batch;
}

/* ---- loading ---- */

static void on_retry(struct env_timer *timer)
{
    notify(container_of(timer, struct record_cache, retry));
}

static void retry_after(struct record_cache *cache, uint64_t delay_ms)
{
    if (delay_ms == 0 || !env_timer_running(&cache->retry))
        env_timer_start(cache->log->env, &cache->retry, delay_ms * 1000000, on_retry);
}

static void note_random_read(struct record_cache *cache, const struct cached_batch *batch)
{
    cache->prefetch_bytes = max_u64(batch->charged_bytes, cache->prefetch_bytes - cache->prefetch_bytes / 8);
}

/* Records a completed read, and returns true if it is part of a cycle (after Brent, "An improved Monte Carlo
 * factorization algorithm", 1980). */
static bool detect_cycle(struct record_cache *cache, int64_t offset)
{
    bool is_cycle = false;
    for (unsigned i = 0; i < SAMPLES; i++) {
        struct read_sample *s = &cache->samples[i];
        if (s->age % (1u << SAMPLE_AGE_BITS * (i + 1)) == 0 || s->repeats == CYCLE_REPEATS)
            *s = (struct read_sample){.offset = offset};
        else if (s->offset == offset)
            is_cycle |= ++s->repeats == CYCLE_REPEATS;
        s->age++;
    }
    return is_cycle;
}

static void note_read(struct cached_batch *batch, int64_t offset)
{
    batch->is_in_cycle |= detect_cycle(batch->cache, offset);
    if (batch->decompression == NULL)
        touch(batch);
}

static void on_read(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct stream *stream = container_of(read, struct stream, read);
    struct record_cache *cache = read->data;
    struct batch_walk walk = {.slices = slices, .count = status == 0 ? count : 0};
    struct batch_header header;
    struct cached_batch *first = NULL;
    const int64_t offset = stream->offset;
    stream->is_pending = false;
    for (struct slice bytes; batch_walk_next(&walk, &header, &bytes);) {
        if (batch_is_skip(&header))
            continue;
        struct cached_batch *batch = insert(cache, &header, &bytes);
        first = first != NULL ? first : batch;
        stream->offset = end_of(batch);
    }
    if (first == NULL && stream->offset >= cache->log->ops->start_offset(cache->log)) {
        stream->size = 0;
        retry_after(cache, RETRY_MS);
        return;
    }
    if (first != NULL)
        note_read(first, offset);
    if (first != NULL && stream->is_sequential)
        first->read_ahead_offset = stream->offset;
    else if (first != NULL)
        note_random_read(cache, first);
    notify(cache);
}

/* Returns the stream that ended at `offset`, or else an idle one. Returns NULL if no read should start. */
static struct stream *choose_stream(struct record_cache *cache, int64_t offset)
{
    struct stream *continued = NULL;
    for (struct stream *s = cache->streams; s < cache->streams + STREAMS; s++) {
        if (s->is_pending && record_is_nearby(s->offset, offset))
            return NULL;
        if (!s->is_pending && s->offset == offset)
            continued = s;
    }
    for (unsigned i = 0; i < STREAMS && continued == NULL; i++) {
        struct stream *s = &cache->streams[cache->next_stream++ % STREAMS];
        if (!s->is_pending)
            return s;
    }
    return continued;
}

static void start_read(struct record_cache *cache, int64_t offset)
{
    struct stream *stream = choose_stream(cache, offset);
    if (stream == NULL)
        return;
    const struct log_fragment *fragment = find_fragment(cache, offset);
    stream->continuations = stream->size > 0 && stream->offset == offset ? stream->continuations + 1 : 0;
    stream->is_sequential = stream->continuations > (fragment != NULL ? CONSECUTIVE_FRAGMENTS_MAX : 0);
    if (!stream->is_sequential)
        stream->size = READ_MIN_BYTES;
    else if (stream->size < READ_MAX_BYTES && stream->size < cache->budget->limit_bytes / READ_BUDGET_PART)
        stream->size = max_u64(2 * stream->size, READ_AHEAD_MIN_BYTES);
    stream->offset = offset;
    stream->is_pending = true;
    stream->read = (struct queue_read){.data = cache,
                                       .is_uncommitted = cache->shows_uncommitted,
                                       .fragment = stream->is_sequential ? NULL : fragment,
                                       .cb = on_read};
    cache->log->ops->read(cache->log, &stream->read, offset, stream->size, false);
}

static void decompress(struct decode_job *job)
{
    struct decompression *d = container_of(job, struct decompression, job);
    struct bytes out;
    bytes_init(&out);
    d->status = codec_decompress(d->codec, d->input.data, d->input.size,
                                 decode_job_limit(job, BATCH_MAX_SIZE), &out, NULL);
    (void)decode_job_exceeded(job, d->status);
    if (d->status == 0)
        d->output = slice_take(&out);
    bytes_close(&out);
}

static void on_decompressed(struct decode_job *job)
{
    struct decompression *d = container_of(job, struct decompression, job);
    struct cached_batch *batch = d->batch;
    struct slice output = d->output;
    int status = d->status;
    slice_unref(&d->input);
    free(d);
    if (batch == NULL) {
        slice_unref(&output);
        return;
    }
    batch->decompression = NULL;
    batch->cache->decompressions--;
    if (status == 0) {
        slice_unref(&batch->view.bytes);
        batch->view.bytes = output;
        batch->codec = BATCH_NONE;
    }
    batch->is_corrupt = status != 0 && status != ERR_OUT_OF_MEMORY;
    touch(batch);
    if (status == ERR_OUT_OF_MEMORY)
        retry_after(batch->cache, RETRY_MS);
    else
        notify(batch->cache);
}

static void start_decompression(struct cached_batch *batch)
{
    struct record_cache *cache = batch->cache;
    if (batch->codec == BATCH_NONE || batch->is_corrupt || batch->decompression != NULL ||
        cache->decompressions == DECOMPRESSIONS_MAX)
        return;
    struct decompression *d = memory_alloc(sizeof *d);
    *d = (struct decompression){.batch = batch, .codec = batch->codec, .input = slice_ref(batch->view.bytes)};
    batch->decompression = d;
    cache->decompressions++;
    list_remove(&batch->node);
    decode_job_start(cache->log->env, &d->job, cache->log->turn_owner, decompress, on_decompressed);
}

static int64_t readable_end(const struct record_cache *cache)
{
    const struct queue_log *log = cache->log;
    return cache->shows_uncommitted ? log->ops->high_watermark(log) : log->ops->stable_offset(log);
}

/* Only the last of the reads calls `loaded`, so that one pass uses all their records. After a failure, the
 * caller's next miss starts an ordinary read. */
static void on_prefetched(struct queue_read *read, int status, const struct slice *slices, unsigned count)
{
    struct prefetch *p = container_of(read, struct prefetch, read);
    struct record_cache *cache = read->data;
    struct batch_walk walk = {.slices = slices, .count = status == 0 ? count : 0};
    struct batch_header header;
    struct slice bytes;
    if (batch_walk_next(&walk, &header, &bytes) && !batch_is_skip(&header)) {
        struct cached_batch *batch = insert(cache, &header, &bytes);
        note_read(batch, p->first);
        note_random_read(cache, batch);
    } else {
        cache->prefetch_bytes = cache->budget->limit_bytes; /* Prefetching pauses until reads succeed. */
    }
    list_remove(&p->node);
    free(p);
    /* A caller that awaits something else would only prefetch more, and evict these records. */
    if (list_empty(&cache->prefetches) && cache->awaits_prefetch) {
        cache->awaits_prefetch = false;
        notify(cache);
    }
}

static bool is_prefetched(const struct record_cache *cache, int64_t offset)
{
    LIST_FOR_EACH (node, &cache->prefetches) {
        const struct prefetch *p = LIST_ITEM(node, struct prefetch, node);
        if (p->first <= offset && offset < p->end)
            return true;
    }
    return false;
}

/* The results must fit into a small part of the budget, or they would be evicted before their use. */
unsigned record_cache_prefetch_limit(const struct record_cache *cache)
{
    if (!cache->is_awaited || cache->prefetch_bytes == 0 || !list_empty(&cache->prefetches))
        return 0;
    return (unsigned)min_u64(PREFETCHES_MAX,
                             cache->budget->limit_bytes / READ_BUDGET_PART / cache->prefetch_bytes);
}

void record_cache_prefetch(struct record_cache *cache, int64_t previous, int64_t offset)
{
    struct queue_log *log = cache->log;
    if (record_is_nearby(previous, offset) || find(cache, offset) != NULL || is_prefetched(cache, offset) ||
        offset < log->ops->start_offset(log) || offset >= readable_end(cache) ||
        (log->ops->is_remote != NULL && log->ops->is_remote(log, offset)))
        return;
    const struct log_fragment *f = find_fragment(cache, offset);
    struct prefetch *p = memory_alloc(sizeof *p);
    *p = (struct prefetch){.read = {.data = cache,
                                    .is_uncommitted = cache->shows_uncommitted,
                                    .fragment = f,
                                    .cb = on_prefetched},
                           .first = f != NULL ? f->offset : offset,
                           .end = f != NULL ? f->offset + f->count : offset + 1};
    list_push(&cache->prefetches, &p->node);
    log->ops->read(log, &p->read, offset, 1, false);
}

static int load(struct record_cache *cache, int64_t offset)
{
    const struct queue_log *log = cache->log;
    if (offset < log->ops->start_offset(log))
        return ERR_OFFSET_OUT_OF_RANGE;
    if (offset >= readable_end(cache))
        cache->awaits_commit = true;
    else if (is_prefetched(cache, offset))
        cache->awaits_prefetch = true;
    else
        start_read(cache, offset);
    cache->is_awaited = true;
    return RECORD_LOADING;
}

/* Starts the read that the first use of a batch triggers. */
static void read_ahead(struct record_cache *cache, struct cached_batch *batch)
{
    int64_t offset = batch->read_ahead_offset;
    batch->read_ahead_offset = 0;
    if (offset != 0 && offset < readable_end(cache) && find(cache, offset) == NULL)
        start_read(cache, offset);
}

/* Starts to decompress the batch, and also the next one if the caller appears to read sequentially. */
static int await_decompression(struct record_cache *cache, struct cached_batch *batch, int64_t offset)
{
    start_decompression(batch);
    struct cached_batch *next = find(cache, end_of(batch));
    if (next != NULL && offset == batch->view.run.first_offset)
        start_decompression(next);
    cache->is_awaited = true;
    return RECORD_LOADING;
}

/* ---- the interface ---- */

static int get_slowly(struct record_cache *cache, int64_t offset, struct cached_record *record)
{
    if ((record->hole_end = offset_set_skip(queue_log_skips(cache->log), offset)) > offset)
        return ERR_NOT_FOUND;
    struct cached_batch *batch = find(cache, offset);
    if (batch == NULL)
        return load(cache, offset);
    if (batch->is_corrupt)
        return ERR_CORRUPT;
    read_ahead(cache, batch);
    if (batch->codec != BATCH_NONE)
        return await_decompression(cache, batch, offset);
    int status = batch_view_load(&batch->view, offset, record);
    batch->is_corrupt = status == ERR_CORRUPT;
    touch(batch);
    /* A use of `current` does not update `used_ns`. */
    cache->current = batch->is_corrupt || batch->is_in_cycle ? NULL : batch;
    return status;
}

int record_cache_get(struct record_cache *cache, int64_t offset, struct cached_record *record)
{
    const struct queue_log *log = cache->log;
    if (log->has_removals && (record->hole_end = log->ops->skip_removed(log, offset)) > offset)
        return ERR_NOT_FOUND;
    if (cache->current != NULL && batch_view_get(&cache->current->view, offset, record))
        return 0;
    return get_slowly(cache, offset, record);
}

bool record_cache_has(struct record_cache *cache, int64_t offset)
{
    return find(cache, offset) != NULL;
}

struct record_header record_cache_bcc(const struct record_cache *cache)
{
    return cache->reader.bcc;
}

void record_cache_decode(struct record_cache *cache, const struct cached_record *cached,
                         struct record *record)
{
    run_reader_start(&cache->reader, &cached->run, cached->encoded.data, cached->encoded.size);
    ASSERT(run_reader_next(&cache->reader, record) == 1); /* The same bytes have yielded the facts. */
    if (record->header_count > KEPT_HEADERS_MAX)
        env_defer(cache->log->env, &cache->evict, on_evict);
}

void record_cache_add(struct record_cache *cache, const struct batch_header *header,
                      const struct slice *batch)
{
    ASSERT(!batch_is_transactional(header)); /* Its transaction may still abort. */
    insert(cache, header, batch);
}

void record_cache_committed(struct record_cache *cache)
{
    if (cache->awaits_commit)
        retry_after(cache, 0);
    cache->awaits_commit = false;
}

void record_cache_release_below(struct record_cache *cache, int64_t offset)
{
    cache->released.end = offset;
    if (find_ending_in(cache, cache->released) != NULL)
        env_defer(cache->log->env, &cache->evict, on_evict);
    else
        cache->released.first = offset;
}

static void clear(struct record_cache *cache)
{
    for (struct stream *s = cache->streams; s < cache->streams + STREAMS; s++) {
        if (s->is_pending)
            cache->log->ops->stop_read(cache->log, &s->read);
        *s = (struct stream){0};
    }
    while (!list_empty(&cache->prefetches)) {
        struct prefetch *p = LIST_ITEM(list_first(&cache->prefetches), struct prefetch, node);
        cache->log->ops->stop_read(cache->log, &p->read);
        list_remove(&p->node);
        free(p);
    }
    remove_locations_ending_in(cache, (struct offset_span){INT64_MIN, INT64_MAX});
    evict_ending_in(cache, (struct offset_span){INT64_MIN, INT64_MAX});
}

void record_cache_invalidate(struct record_cache *cache)
{
    clear(cache);
    retry_after(cache, 0);
}

struct record_cache *record_cache_create(struct queue_log *log, struct record_budget *budget,
                                         void (*loaded)(void *data), void *data)
{
    struct record_cache *cache = memory_alloc(sizeof *cache);
    *cache = (struct record_cache){.log = log, .budget = budget, .loaded = loaded, .data = data};
    list_init(&cache->prefetches);
    return cache;
}

void record_cache_show_uncommitted(struct record_cache *cache)
{
    cache->shows_uncommitted = true;
}

void record_cache_destroy(struct record_cache *cache)
{
    clear(cache);
    env_task_stop(cache->log->env, &cache->evict);
    env_timer_stop(cache->log->env, &cache->retry);
    if (env_timer_running(&cache->evict_again)) /* The timer of another cache reports what remains. */
        limit_report(cache->log->env, LIMIT_QUEUE_WORKING_SET, cache->budget, 0);
    env_timer_stop(cache->log->env, &cache->evict_again);
    run_reader_close(&cache->reader);
    free(cache);
}
