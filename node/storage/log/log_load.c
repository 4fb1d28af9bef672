/* Loads a log's entries synchronously at start-up. */
#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/segment/walker.h"
#include "proto/util/memory.h"

enum { LOAD_CHUNK = 1024 * 1024, SMALL_LOAD_CHUNK = 4096 };

struct load {
    struct log *log;
    uint64_t from;
    uint64_t to;
    int (*each)(void *data, const struct log_entry *entry);
    void *data;
    bool fill_tail; /* True if the load reaches the end of the log and also fills the tail cache. */
};

static int load_fill_entry(struct log_entry *entry, const struct batch_header *header, struct slice batch)
{
    struct batch_control control;

    int status = batch_is_control(header) ? batch_control_decode(batch.data, batch.size, &control) : 0;
    if (status != 0)
        return status;
    bool is_gap = batch_is_control(header) && control.type == BATCH_CONTROL_GAP;
    if (is_gap || !batch_is_control(header) || batch_control_is_command(control.type)) {
        entry->kind = is_gap ? LOG_GAP : LOG_DATA;
        entry->bytes = slice_ref(batch);
        return 0;
    }
    entry->kind = control.type == BATCH_CONTROL_BARRIER ? LOG_BARRIER : LOG_CHANGE;
    entry->bytes = slice_sub(batch, batch.size - control.payload_size, control.payload_size);
    return 0;
}

static int load_entry(struct load *l, const struct log_position *before, const struct log_position *after,
                      const struct batch_header *header, struct slice batch)
{
    struct log_entry entry = {.index = before->index, .term = after->term};
    int status = load_fill_entry(&entry, header, batch);

    if (status == 0)
        status = l->each(l->data, &entry);
    if (status == 0 && l->fill_tail) {
        tail_push(&l->log->tail, before, after, header, slice_ref(batch));
        tail_evict(&l->log->tail, l->log->options.cache_bytes, l->log->written_index);
    }
    return status;
}

/* Delivers the complete batches in one chunk. Returns 1 to continue, 0 at the end of the range, or an error.
 * Sets `need` to the number of bytes that the next batch requires. */
static int load_chunk(struct load *l, struct log_position *at, struct buf *chunk, size_t *need)
{
    uint64_t start = at->position;
    struct batch_header header;

    for (;;) {
        struct log_position before = *at;
        size_t from = (size_t)(at->position - start);
        if (at->index > l->to)
            return 0;
        int result = log_position_advance(at, chunk->data + from, chunk->capacity - from,
                                          l->log->max_batch_bytes, true, &header);
        *need = header.size;
        if (result == LOG_POSITION_NEED_MORE)
            return 1;
        if (result != LOG_POSITION_ADVANCED)
            return result;
        if (at->index <= l->from)
            continue;
        struct slice batch =
            slice_retain((struct slice){chunk, chunk->data, chunk->capacity}, from, header.size);
        int status = load_entry(l, &before, at, &header, batch);
        slice_unref(&batch);
        if (status != 0)
            return status;
    }
}

static int load_from_file(struct load *l, struct env_file *file, struct log_position *at, uint64_t end)
{
    const size_t usual =
        env_threshold(l->log->options.env, THRESHOLD_LOAD_CHUNK, LOAD_CHUNK, SMALL_LOAD_CHUNK);
    size_t need = usual;
    int result = 1;

    while (result == 1 && at->position < end) {
        uint64_t left = end - at->position;
        uint64_t before = at->position;
        size_t size = need < left ? need : (size_t)left;
        struct buf *chunk = buf_create(size);
        ssize_t n = env_file_read(file, chunk->data, size, at->position);
        if (n < 0)
            result = (int)n;
        else
            result = (size_t)n < size ? ERR_CORRUPT : load_chunk(l, at, chunk, &need);
        buf_unref(chunk);
        if (result == 1 && at->position == before && (need > left || need <= size))
            result = ERR_CORRUPT; /* The batch extends past the end of the data. */
        if (need < usual)
            need = usual;
        if (result == 1 && at->position < end)
            env_threshold_exceeded(l->log->options.env, THRESHOLD_LOAD_CHUNK);
    }
    return result < 0 ? result : 0;
}

static int load_segment(struct load *l, struct segment *s)
{
    struct index_span span = segment_find(s, l->log->directory, index_key_of(l->from));
    struct env_file *file;

    span.to.position = s->written;
    if (!log_avoid_holes(l->log, s, index_key_of(l->from), &span))
        return ERR_CONFLICT;
    struct log_position at = span.from;
    int status = segment_file_open_reader(s, s->place, l->log->directory, &file);
    if (status == 0) {
        status = load_from_file(l, file, &at, span.to.position);
        env_file_close(l->log->options.env, file);
    }
    if ((status == 0 && span.to.position < s->written && at.index <= l->to) ||
        log_search_hole_now(l->log, s, &at, status))
        return ERR_CONFLICT;
    log_read_failed(l->log, s, &at, status);
    return status;
}

/* Loads entries that are not written yet. They are always in the tail cache. */
static int load_from_tail(struct load *l)
{
    int status = 0;

    for (uint64_t index = l->from; index <= l->to && status == 0;) {
        const struct tail_entry *e = tail_find(&l->log->tail, index);
        struct log_position after = e->at;
        struct batch_header header;

        int result = log_position_advance(&after, e->bytes.data, e->bytes.size, l->log->max_batch_bytes,
                                          false, &header);
        ASSERT(result == LOG_POSITION_ADVANCED);
        status = load_entry(l, &e->at, &after, &header, e->bytes);
        index = after.index;
    }
    return status;
}

static int load_from_files(struct load *l)
{
    struct log *log = l->log;

    LIST_FOR_EACH (node, &log->segments) {
        struct segment *s = LIST_ITEM(node, struct segment, node);
        if (s->end.index <= l->from || s->header.base_index > l->to)
            continue;
        int status = load_segment(l, s);
        if (status != 0) {
            tail_truncate(&log->tail, l->fill_tail ? 0 : log->end.index);
            return status;
        }
    }
    log_limit_memory(log);
    return 0;
}

uint64_t log_index_before(const struct log *log, uint64_t index, uint64_t bytes)
{
    const struct segment *s = log_segment_of_index(log, index);

    if (s == NULL)
        return log_first_index(log);
    uint64_t position = segment_find(s, log->directory, index_key_of(index)).from.position;
    while (position < bytes && s != log_oldest(log)) {
        bytes -= position;
        s = LIST_ITEM(s->node.prev, struct segment, node);
        position = s->end.position;
    }
    if (position < bytes)
        return s->header.base_index;
    const struct index_key key = {KEY_POSITION, (int64_t)(position - bytes)};
    return segment_find(s, log->directory, key).from.index;
}

int log_load(struct log *log, uint64_t from, uint64_t to,
             int (*each)(void *data, const struct log_entry *entry), void *data)
{
    const uint64_t written = log->written_index;
    struct load files = {log,  from, to < written ? to : written,
                         each, data, to == log_last_index(log) && log->tail.count == 0};
    struct load tail = {log, from > written ? from : written + 1, to, each, data, false};

    if (from > to)
        return 0;
    if (from < log_first_index(log) || to > log_last_index(log))
        return ERR_NOT_FOUND;
    int status = files.from <= files.to ? load_from_files(&files) : 0;
    return status != 0 ? status : load_from_tail(&tail);
}
