/* Implements the filtered copy of segments (see rewriter.h). */
#include "node/base/assert.h"
#include "node/storage/log/rewriter.h"
#include "node/storage/segment/swap.h"

/* A large sync would delay the appends of all logs on the disk. */
enum { SYNC_BYTES = 8 * 1024 * 1024 };

/* ---- the output ---- */

static void note_change(struct rewriter *c)
{
    if (!c->is_changed)
        c->prefix_bytes = c->buffer_position = c->output->end.position;
    c->is_changed = true;
}

static void put_batch(struct rewriter *c, const unsigned char *batch, size_t size)
{
    struct log_position before = c->output->end;
    struct batch_header header;

    int result = log_position_advance(&c->output->end, batch, size, c->max_batch_bytes, false, &header);
    ASSERT(result == LOG_POSITION_ADVANCED && header.size == size);
    segment_note_batch(c->output, &before, &header, batch);
    if (c->is_changed)
        bytes_append(&c->buffer, batch, size);
}

static void put_gap(struct rewriter *c)
{
    struct bytes batch;

    if (c->gap.index == 0)
        return;
    bytes_init(&batch);
    batch_gap_encode(&batch, &c->gap);
    put_batch(c, batch.data, batch.size);
    bytes_close(&batch);
    c->gap.index = 0;
}

static void keep(struct rewriter *c, const unsigned char *batch, size_t size)
{
    put_gap(c);
    put_batch(c, batch, size);
}

/* Adds the entries between `before` and the walker's position to the open gap, or begins one. */
static void skip(struct rewriter *c, const struct log_position *before)
{
    const struct log_position *after = &c->walker.at;

    if (c->gap.term != after->term)
        put_gap(c);
    if (c->gap.index == 0)
        c->gap = (struct batch_gap){.index = before->index, .term = after->term, .offset = before->offset};
    else
        note_change(c);
    c->gap.end_index = after->index;
    c->gap.end_offset = after->offset;
}

static void drop(struct rewriter *c, const struct log_position *before)
{
    note_change(c);
    skip(c, before);
}

static int write_buffer(struct rewriter *c)
{
    const struct env_iovec iov = {c->buffer.data, c->buffer.size};

    if (iov.size == 0)
        return 0;
    int status = c->output_file == NULL ? swap_create(c->output, c->directory, &c->output_file) : 0;
    if (status == 0)
        status = env_file_write(c->output_file, &iov, 1, c->buffer_position);
    if (status != 0)
        return status;
    c->buffer.size = 0;
    c->buffer_position += iov.size;
    c->written_bytes += iov.size;
    c->unsynced_bytes += iov.size;
    if (c->unsynced_bytes < SYNC_BYTES)
        return 0;
    c->unsynced_bytes = 0;
    return env_file_sync(c->output_file);
}

/* ---- filtering ---- */

static int replace(struct rewriter *c, const struct batch_header *original)
{
    struct batch_header header;

    if (c->scratch.size > c->max_batch_bytes)
        return ERR_TOO_LARGE;
    int status = batch_header_decode(c->scratch.data, c->scratch.size, c->max_batch_bytes, &header);
    ASSERT(status == 0 && batch_is_thinned(&header) && batch_crc_ok(c->scratch.data, &header));
    ASSERT(header.last_offset_delta == original->last_offset_delta);
    note_change(c);
    keep(c, c->scratch.data, c->scratch.size);
    return 0;
}

static void filter_control(struct rewriter *c, const struct log_position *before, const unsigned char *batch,
                           size_t size)
{
    struct batch_control control;

    int status = batch_control_decode(batch, size, &control);
    ASSERT(status == 0); /* The walker has decoded it. */
    bool is_kept = control.type == BATCH_CONTROL_STATE && control.index >= c->req->kept_index &&
                   control.payload_size > 0 && *(const unsigned char *)control.payload == BATCH_STATE_KEPT;
    if (control.type == BATCH_CONTROL_GAP)
        skip(c, before);
    else if (batch_control_is_command(control.type) && !is_kept)
        drop(c, before);
    else
        keep(c, batch, size);
}

static void unread_batch(struct rewriter *c, const struct log_position *before,
                         const struct batch_header *header)
{
    c->needs_memory = true;
    c->read_bytes -= header->size;
    walker_close(&c->walker);
    walker_init(&c->walker, c->source_file, before, c->source_end, c->max_batch_bytes, true);
}

static int filter_batch(struct rewriter *c, const struct log_position *before,
                        const struct batch_header *header, const unsigned char *batch)
{
    if (batch_is_control(header)) {
        filter_control(c, before, batch, header->size);
        return 0;
    }
    c->scratch.size = 0;
    enum log_verdict verdict = c->req->filter(c->req->data, header, batch, &c->scratch);
    if (verdict == LOG_REPLACE)
        return replace(c, header);
    if (verdict == LOG_TOO_LARGE)
        unread_batch(c, before, header);
    else if (verdict == LOG_DROP)
        drop(c, before);
    else
        keep(c, batch, header->size);
    return 0;
}

/* ---- the input ---- */

static void set_source(struct rewriter *c, struct segment *s, uint64_t end)
{
    segment_ref(s);
    if (c->source != NULL)
        segment_unref(c->source);
    c->source = s;
    c->source_end = end;
    c->walker.at = segment_begin(s);
}

static int open_source(struct rewriter *c)
{
    const struct log_position begin = c->walker.at;
    int status = segment_file_open_reader(c->source, SEGMENT_IN_PLACE, c->directory, &c->source_file);

    if (status == 0)
        walker_init(&c->walker, c->source_file, &begin, c->source_end, c->max_batch_bytes, true);
    return status;
}

static void close_file(struct rewriter *c, struct env_file **file)
{
    if (*file != NULL)
        env_file_close(c->output->env, *file);
    *file = NULL;
}

static void close_source(struct rewriter *c)
{
    walker_close(&c->walker);
    close_file(c, &c->source_file);
}

static bool source_is_done(const struct rewriter *c)
{
    return c->walker.at.position >= c->source_end;
}

/* Reads the next batch of the source, which must have one. Returns 0 or an error. */
static int read_batch(struct rewriter *c, struct batch_header *header, const unsigned char **batch)
{
    int status = c->source_file == NULL ? open_source(c) : 0;
    int result = status == 0 ? walker_next(&c->walker, header, batch) : status;

    c->read_failed = result < 0;
    return c->read_failed ? result : 0;
}

/* Moves one chunk from the source to the output. The prefix is not filtered a second time. */
static int copy_chunk(struct rewriter *c)
{
    int status = 0;

    while (status == 0 && !source_is_done(c) && c->read_bytes < REWRITER_CHUNK_BYTES &&
           c->buffer.size < REWRITER_CHUNK_BYTES) {
        const struct log_position before = c->walker.at;
        struct batch_header header;
        const unsigned char *batch;

        status = read_batch(c, &header, &batch);
        if (status != 0)
            return status;
        c->read_bytes += header.size;
        if (c->state == REWRITER_FILTERING)
            status = filter_batch(c, &before, &header, batch);
        else
            bytes_append(&c->buffer, batch, header.size);
        /* A large job ends after one batch, so that it does not keep the others from their turns. */
        if (c->needs_memory || c->req->max_bytes == SIZE_MAX)
            break;
    }
    return status != 0 ? status : write_buffer(c);
}

/* ---- steps ---- */

static int step_filter(struct rewriter *c)
{
    int status = copy_chunk(c);

    if (status == 0 && source_is_done(c)) {
        close_source(c);
        c->state = REWRITER_SOURCE_DONE;
    }
    return status;
}

static int step_finish(struct rewriter *c)
{
    put_gap(c);
    int status = write_buffer(c);

    c->buffer_position = c->walker.at.position;
    if (status == 0)
        status = copy_chunk(c);
    if (status != 0 || !source_is_done(c))
        return status;
    close_source(c);
    status = swap_prepare(c->output, c->directory, c->output_file);
    close_file(c, &c->output_file);
    if (status == 0)
        c->state = REWRITER_PREPARED;
    return status;
}

void rewriter_step(struct rewriter *c)
{
    ASSERT(c->state == REWRITER_FILTERING || c->state == REWRITER_FINISHING);
    if (!c->needs_memory)
        c->read_bytes = c->written_bytes = 0;
    c->needs_memory = false;
    c->status = c->state == REWRITER_FILTERING ? step_filter(c) : step_finish(c);
}

void rewriter_discard(struct rewriter *c)
{
    close_source(c);
    close_file(c, &c->output_file);
    swap_discard(c->output, c->directory);
}

/* ---- on the loop ---- */

void rewriter_init(struct rewriter *c, const struct log_rewrite_req *req, const char *directory,
                   size_t max_batch_bytes, struct segment *first)
{
    *c = (struct rewriter){.state = REWRITER_FILTERING,
                           .output = segment_create(first->env, &first->header),
                           .req = req,
                           .directory = directory,
                           .max_batch_bytes = max_batch_bytes,
                           .first = segment_ref(first)};
    bytes_init(&c->scratch);
    bytes_init(&c->buffer);
    /* Reserve a chunk, so that the buffer rarely grows. */
    bytes_extend(&c->buffer, REWRITER_CHUNK_BYTES);
    c->buffer.size = 0;
    set_source(c, first, first->end.position);
}

void rewriter_close(struct rewriter *c)
{
    ASSERT(c->source_file == NULL && c->output_file == NULL);
    segment_unref(c->output);
    segment_unref(c->source);
    segment_unref(c->first);
    bytes_close(&c->scratch);
    bytes_close(&c->buffer);
}

void rewriter_add(struct rewriter *c, struct segment *next)
{
    ASSERT(c->state == REWRITER_SOURCE_DONE && next->header.base_index == c->walker.at.index);
    note_change(c);
    set_source(c, next, next->end.position);
    c->state = REWRITER_FILTERING;
}

void rewriter_finish(struct rewriter *c)
{
    ASSERT(c->state == REWRITER_SOURCE_DONE && c->is_changed);
    set_source(c, c->first, c->prefix_bytes);
    c->state = REWRITER_FINISHING;
}
