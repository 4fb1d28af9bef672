/* Replaces a hole with batches that differ from the ones it had. */
#include "node/storage/pages.h"
#include "node/storage/recovery/hole.h"
#include "node/storage/segment/index_file.h"
#include "node/storage/segment/swap.h"
#include "node/storage/small_file.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { COPY_BYTES = 1024 * 1024 };

/* ---- the index ---- */

struct index_copy {
    const struct segment *segment;
    const struct hole_span *span;
    uint64_t new_end; /* Of the hole. */
    bool is_indexed;
    struct bytes image;
};

static void move_fingerprint(const struct index_copy *c, struct segment_fingerprint *f)
{
    f->has_first &= c->span->from.position > 0;
    if (f->last_position >= c->span->to.position)
        f->last_position += c->new_end - c->span->to.position;
    else
        f->has_last &= f->last_position < c->span->from.position;
}

static bool copy_record(void *data, const struct index_record *original, uint64_t end)
{
    struct index_copy *c = data;
    struct index_record record = *original;

    (void)end;
    if (record.at.position > c->span->from.position) {
        if (!c->is_indexed)
            return false;
        if (record.at.position < c->span->to.position && record.kind != INDEX_ABORT)
            return true;
        if (record.at.position < c->span->to.position)
            record.at = c->span->from; /* The list of aborts must stay complete. */
        else
            record.at.position += c->new_end - c->span->to.position;
        move_fingerprint(c, &record.fingerprint);
    }
    format_index_record_encode(&c->image, &c->segment->header, &record);
    return true;
}

/* Records that cannot be read are left out, which only costs a scan. */
static int write_index(struct index_copy *c, const char *directory)
{
    const struct segment *s = c->segment;
    char path[FORMAT_PATH_MAX];
    struct index_file index;

    format_index_header_encode(&c->image, &s->header);
    format_segment_path(path, directory, s->header.base_index, ".idx");
    if (index_file_open(&index, s->env, path) == 0) {
        index.header = s->header;
        (void)index_file_each(&index, 0, copy_record, c);
        env_file_close(s->env, index.file);
    }
    format_segment_path(path, directory, s->header.base_index, ".idx.new");
    int status = small_file_write(s->env, path, &c->image);
    bytes_close(&c->image);
    return status != 0 ? status : env_dir_sync(s->env, directory);
}

/* ---- the batches ---- */

static int copy_bytes(struct env_file *from, uint64_t position, uint64_t end, struct env_file *to,
                      uint64_t new_position)
{
    unsigned char *chunk = memory_alloc(COPY_BYTES);
    int status = 0;

    while (position < end && status == 0) {
        ssize_t n = hole_read(from, chunk, (size_t)min_u64(COPY_BYTES, end - position), position);
        if (n <= 0) {
            status = (int)n;
            break;
        }
        status = env_file_write(to, &(struct env_iovec){chunk, (size_t)n}, 1, new_position);
        position += (uint64_t)n;
        new_position += (uint64_t)n;
    }
    free(chunk);
    return status;
}

int hole_sync_patch(struct env_file *file, uint64_t position)
{
    int status = env_file_sync(file);

    /* Linux keeps a page that the range covers only in part. */
    env_file_drop_cache(file, position - position % FILE_PAGE_BYTES, ENV_TO_THE_END);
    return status;
}

static int write_batches(struct env_file *file, const struct bytes *batches, uint64_t position)
{
    int status = pages_overwrite(file, batches->data, batches->size, position);

    return status != 0 ? status : hole_sync_patch(file, position);
}

static int write_copy(const struct index_copy *c, const char *directory, struct env_file *old,
                      const struct bytes *batches)
{
    struct env_file *new;
    int status = swap_create(c->segment, directory, &new);

    if (status != 0)
        return status;
    status = copy_bytes(old, 0, c->span->from.position, new, 0);
    if (status == 0)
        status = copy_bytes(old, c->span->to.position, UINT64_MAX, new, c->new_end);
    if (status == 0)
        status = write_batches(new, batches, c->span->from.position);
    env_file_close(c->segment->env, new);
    return status;
}

int hole_replace(struct segment *s, const char *directory, const struct hole_span *span,
                 const struct bytes *batches, bool is_indexed)
{
    struct index_copy c = {s, span, span->from.position + batches->size, is_indexed, {0}};
    const bool fits = c.new_end == span->to.position;
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_segment_path(path, directory, s->header.base_index, ".log");
    int status = segment_distrust(s->env, directory);
    if (status == 0)
        status = env_file_open(s->env, path, ENV_WRITE | ENV_CREATE, &file);
    if (status != 0)
        return status;
    status = fits ? 0 : write_copy(&c, directory, file, batches);
    if (status == 0)
        status = write_index(&c, directory);
    /* Without a new file of batches, the swap replaces only the index, which fits the hole too. */
    if (status == 0)
        status = swap_run(s, directory, &(struct swap){s->header.base_index, s->header.base_index + 1});
    else
        swap_discard(s, directory);
    if (status == 0 && fits)
        status = write_batches(file, batches, span->from.position);
    env_file_close(s->env, file);
    return status;
}
