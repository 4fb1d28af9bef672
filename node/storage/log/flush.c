/* Executes the file operations of one flush on a worker thread. */
#include "node/storage/log/flush.h"
#include "node/env/sabotage.h"
#include "node/storage/io_error.h"
#include "node/storage/pages.h"
#include "node/storage/segment/oldest.h"
#include "node/storage/segment/swap.h"
#include "proto/util/memory.h"
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

enum {
    FLUSH_IOV_MAX = 1024,
    JOINED_MAX_BYTES = 1024 * 1024,
    /* Zeros are written after the records of a flush up to this size (see segment_file_zeros). */
    SMALL_FLUSH_BYTES = 16 * 1024,
};

struct log_operation *operation_create(enum operation_kind kind, struct segment *segment, unsigned capacity)
{
    struct log_operation *op = memory_alloc(sizeof(*op) + capacity * sizeof(op->slices[0]));

    *op = (struct log_operation){.kind = kind, .segment = segment_ref(segment), .capacity = capacity};
    list_init(&op->node);
    bytes_init(&op->image);
    return op;
}

void operation_destroy(struct log_operation *op)
{
    for (unsigned i = 0; i < op->n; i++)
        slice_unref(&op->slices[i]);
    bytes_close(&op->image);
    segment_unref(op->segment);
    free(op);
}

bool flush_can_retry(const struct flush *r, int status)
{
    return error_is_transient(status) && !r->sync_failed;
}

/* The last page of a log that syncs its own file, so that a small append need not read it. */
struct kept_page {
    uint64_t end; /* The file position after the last write, or UINT64_MAX if the files have changed since. */
    bool is_complete; /* False until the writes have reached the beginning of a page. */
    struct last_page page;
};

/* Collects slices for one pwritev call. */
struct write_buffer {
    struct flush *flush;
    uint64_t position; /* File position of iov[0]. */
    unsigned n;
    unsigned written; /* Number of operations that are complete. */
    struct bytes joined; /* The content of iov[0] after write_buffer_join. */
    /* Only the first `n` elements are initialized, because most flushes need few. */
    struct env_iovec iov[FLUSH_IOV_MAX];
    unsigned char repeated[FILE_PAGE_BYTES]; /* The content of iov[0] after write_buffer_repeat_page. */
};

static int write_buffer_write(struct write_buffer *g)
{
    struct flush *r = g->flush;

    if (g->n == 0)
        return 0;
    uint64_t start_ns = env_clock_ns(r->env);
    int status = env_file_write(r->unsynced.segment->writer.file, g->iov, g->n, g->position);
    r->write_ns += env_clock_ns(r->env) - start_ns;
    g->position = r->unsynced.end;
    g->n = 0;
    bytes_clear(&g->joined);
    return status;
}

/* Copies all slices into one, because a write behind can have more than a system call accepts. */
static void write_buffer_join(struct write_buffer *g)
{
    for (unsigned i = g->joined.size > 0; i < g->n; i++)
        bytes_append(&g->joined, g->iov[i].data, g->iov[i].size);
    g->iov[0] = (struct env_iovec){g->joined.data, g->joined.size};
    g->n = 1;
}

static int flush_sync(struct flush *r)
{
    struct segment *segment = r->unsynced.segment;

    if (segment == NULL)
        return 0;
    uint64_t start_ns = env_clock_ns(r->env);
    segment->writer.sync_failed = false;
    int status = segment_file_sync(segment, r->directory);
    r->sync_ns += env_clock_ns(r->env) - start_ns;
    r->sync_failed = segment->writer.sync_failed;
    if (status != 0)
        return status;
    if (r->unsynced.drop_behind)
        segment_file_drop_behind(segment, r->unsynced.begin, r->unsynced.end);
    r->unsynced.segment = NULL;
    return 0;
}

static bool write_buffer_is_small(const struct write_buffer *g)
{
    return g->n > 0 && g->flush->adds_zeros && g->flush->bytes <= SMALL_FLUSH_BYTES;
}

/* Remembers the page in which the write ends, and lets a small write repeat the one in which it begins. */
static void write_buffer_repeat_page(struct write_buffer *g)
{
    struct kept_page *k = g->flush->kept_page;

    if (k == NULL && write_buffer_is_small(g)) {
        k = g->flush->kept_page = memory_zalloc(sizeof(*k));
        k->end = UINT64_MAX;
    }
    if (k == NULL || g->n == 0)
        return;

    const size_t before = g->position % FILE_PAGE_BYTES;
    const bool repeats =
        k->end == g->position && k->is_complete && write_buffer_is_small(g) && g->n < FLUSH_IOV_MAX;
    k->is_complete = (k->end == g->position && k->is_complete) || before == 0 ||
                     g->flush->unsynced.end - g->position + before >= FILE_PAGE_BYTES;
    k->end = g->flush->unsynced.end;
    k->page.size = before;
    memcpy(g->repeated, k->page.bytes, before);
    for (unsigned i = 0; i < g->n; i++)
        last_page_add(&k->page, g->iov[i].data, g->iov[i].size);
    if (!repeats || before == 0)
        return;

    memmove(&g->iov[1], &g->iov[0], g->n++ * sizeof(g->iov[0]));
    g->iov[0] = (struct env_iovec){g->repeated, before};
    g->position -= before;
}

static void flush_forget_page(struct flush *r)
{
    if (r->kept_page != NULL)
        r->kept_page->end = UINT64_MAX;
}

/* Appends zeros to a small write, so the next flushes do not need to update the file's metadata, and at least
 * up to the end of its page. */
static void write_buffer_add_zeros(struct write_buffer *g)
{
    static const unsigned char zeros[4096];
    const struct unsynced_range *range = &g->flush->unsynced;

    if (!write_buffer_is_small(g))
        return;
    uint64_t left = segment_file_zeros(range->segment, range->end);
    if (left == 0)
        left = page_padding(range->end, range->segment->writer.allocated).size;
    while (left > 0 && g->n < FLUSH_IOV_MAX) {
        size_t size = left < sizeof(zeros) ? (size_t)left : sizeof(zeros);
        g->iov[g->n++] = (struct env_iovec){zeros, size};
        left -= size;
    }
}

static int write_buffer_finish(struct write_buffer *g, unsigned operations, bool syncs)
{
    write_buffer_repeat_page(g);
    write_buffer_add_zeros(g);
    int status = write_buffer_write(g);

    if (status == 0 && syncs)
        status = flush_sync(g->flush);
    if (status == 0)
        g->written = operations;
    return status;
}

/* Returns the file position after `op` and the logged writes that continue it. Those get their space
 * together. Any other write gets its own, so a full disk fails as few appends as possible. */
static uint64_t end_of_logged_writes(const struct flush *r, const struct log_operation *op)
{
    while (op->node.next != &r->operations) {
        const struct log_operation *next = LIST_ITEM(op->node.next, struct log_operation, node);
        if (next->kind != OPERATION_WRITE || !next->is_logged)
            break;
        op = next;
    }
    return op->position + op->bytes;
}

static int write_buffer_prepare(struct write_buffer *g, const struct log_operation *op, unsigned before)
{
    struct unsynced_range *unsynced = &g->flush->unsynced;
    int status = 0;

    if (unsynced->segment != NULL && unsynced->segment != op->segment)
        status = write_buffer_finish(g, before, true);
    if (status == 0)
        status = segment_file_open(op->segment, g->flush->directory);
    if (status == 0 && op->position + op->bytes > op->segment->writer.allocated)
        status = segment_file_reserve(op->segment, end_of_logged_writes(g->flush, op), op->limit);
    if (status != 0)
        return status;
    if (unsynced->segment == NULL)
        *unsynced = (struct unsynced_range){.segment = op->segment, .begin = op->position};
    if (g->n == 0)
        g->position = unsynced->end = op->position;
    unsynced->drop_behind = op->drop_behind;
    return 0;
}

static int write_buffer_add(struct write_buffer *g, const struct log_operation *op, unsigned before)
{
    int status = write_buffer_prepare(g, op, before);

    if (flush_can_retry(g->flush, status)) {
        /* After a transient error such as ENOSPC, flush the earlier appends, which already have disk space,
         * so they can be acknowledged. */
        int finished = write_buffer_finish(g, before, true);
        return finished != 0 ? finished : status;
    }
    for (unsigned i = 0; i < op->n && status == 0; i++) {
        if (g->n == FLUSH_IOV_MAX && g->flush->unsynced.end - g->position <= JOINED_MAX_BYTES)
            write_buffer_join(g);
        else if (g->n == FLUSH_IOV_MAX)
            status = write_buffer_write(g);
        g->iov[g->n++] = (struct env_iovec){op->slices[i].data, op->slices[i].size};
        g->flush->unsynced.end += op->slices[i].size;
    }
    if (status == 0)
        g->flush->bytes += op->bytes;
    return status;
}

static int flush_create_segment(struct flush *r, struct log_operation *op)
{
    int status = r->directory_missing ? segment_make_directory(op->segment, r->directory) : 0;

    if (status != 0)
        return status;
    r->directory_missing = false;
    return segment_file_create(op->segment, r->directory);
}

static int flush_remove_segment(struct flush *r, struct segment *s)
{
    int status = oldest_remove(r->env, r->directory, &s->writer.sync_failed);

    r->noted_oldest = 0;
    return status != 0 ? status : segment_file_remove(s, r->directory);
}

static int flush_change_files(struct flush *r, struct log_operation *op)
{
    switch (op->kind) {
    case OPERATION_CREATE:
        return flush_create_segment(r, op);
    case OPERATION_SEAL:
        return segment_file_seal(op->segment, r->directory, op->position, &op->image);
    case OPERATION_TRUNCATE:
        return segment_file_truncate(op->segment, r->directory, op->position);
    case OPERATION_REMOVE:
        return flush_remove_segment(r, op->segment);
    case OPERATION_SWAP:
        return swap_run(op->segment, r->directory,
                        &(struct swap){op->segment->header.base_index, op->swap_end_index});
    case OPERATION_FENCE:
    case OPERATION_WRITE:
        break;
    }
    return ERR_UNKNOWN;
}

static int flush_file_operation(struct flush *r, struct log_operation *op)
{
    if (op->kind == OPERATION_FENCE)
        return 0;
    op->segment->writer.sync_failed = r->is_marked = false;
    flush_forget_page(r);
    int status = r->directory_missing ? 0 : segment_mark_synced(r->env, r->directory, false);
    if (status == 0)
        status = flush_change_files(r, op);
    r->sync_failed = op->segment->writer.sync_failed;
    return status;
}

static int flush_operations(struct flush *r, struct write_buffer *g)
{
    unsigned i = 0;
    int status = 0;

    LIST_FOR_EACH (node, &r->operations) {
        struct log_operation *op = LIST_ITEM(node, struct log_operation, node);
        if (op->is_skipped) {
            status = write_buffer_finish(g, i + 1, true);
        } else if (op->kind == OPERATION_WRITE) {
            status = write_buffer_add(g, op, i);
        } else {
            bool syncs = op->kind != OPERATION_SEAL || !op->is_logged ||
                         !env_sabotaged(r->env, SABOTAGE_WAL_ROLL_NOT_SYNCED);
            status = write_buffer_finish(g, i, syncs);
            if (!syncs)
                r->unsynced.segment = NULL;
            if (status == 0)
                status = flush_file_operation(r, op);
            if (status == 0)
                g->written = i + 1;
        }
        if (status != 0)
            return status;
        i++;
    }
    return write_buffer_finish(g, i, r->syncs);
}

/* Records what is synced. This only shortens the next recovery, so errors are ignored. */
static void flush_note_synced(struct flush *r)
{
    if (r->index_records.size > 0)
        r->is_indexed = segment_append_index(r->active, r->directory, &r->index_records, false) == 0;
    if (!r->is_marked && r->may_mark && !r->active->writer.directory_unsynced)
        r->is_marked = segment_mark_synced(r->env, r->directory, true) == 0;
}

/* Until this succeeds, a loss of the segment would only go unnoticed, so errors are ignored. */
static void flush_note_oldest(struct flush *r)
{
    if (r->oldest.base_index != 0 && r->oldest.base_index != r->noted_oldest &&
        oldest_write(r->env, r->directory, &r->oldest) == 0)
        r->noted_oldest = r->oldest.base_index;
}

void flush_run(struct flush *r)
{
    struct write_buffer *g = memory_alloc(sizeof(*g));

    memset(g, 0, offsetof(struct write_buffer, iov));
    g->flush = r;
    bytes_init(&g->joined);
    r->is_indexed = false;
    r->status = flush_operations(r, g);
    r->done = r->status == 0 || flush_can_retry(r, r->status) ? g->written : 0;
    if (r->status == 0 && r->syncs && r->active != NULL)
        flush_note_synced(r);
    if (r->status == 0)
        flush_note_oldest(r);
    else
        flush_forget_page(r);
    if (r->status == 0 && r->unsynced.segment != NULL)
        env_file_start_writeback(r->unsynced.segment->writer.file, r->unsynced.begin,
                                 r->unsynced.end - r->unsynced.begin);
    bytes_close(&g->joined);
    free(g);
}
