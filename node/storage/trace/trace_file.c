/* Reads and writes the trace index of a segment; see trace_file.h. */
#include "node/storage/trace/trace_file.h"
#include "node/base/file_format.h"
#include "node/env/sabotage.h"
#include "node/storage/segment/walker.h"
#include "node/storage/trace/offset_range.h"
#include "node/storage/trace/trace_filter.h"
#include "proto/crc32c.h"

enum {
    /* A batch's base offset, length, term and checksum. They identify the batch and, by Raft's log matching
       property, the entries before it. */
    ANCHOR_SIZE = 21,
    BLOCK_HEADER_SIZE = 4 + 4 + 4 * 8 + ANCHOR_SIZE,
    BLOCKS_PER_EXTENSION = 8,
};

/* ---- reading ---- */

static int open_index(const struct trace_source *source, int flags, struct env_file **file)
{
    char path[FORMAT_PATH_MAX];
    format_segment_path(path, source->directory, source->segment->header.base_index, FORMAT_TRACE_SUFFIX);
    return env_file_open(source->env, path, flags, file);
}

static struct trace_extent empty_extent(const struct segment *s)
{
    unsigned char identity[3 * 8];
    file_signature_store(identity, FILE_TRACE_INDEX);
    store_be64(identity + 8, s->header.raft_group_id);
    store_be64(identity + 16, s->header.base_index);
    return (struct trace_extent){.end = segment_begin(s), .crc = crc32c(0, identity, sizeof(identity))};
}

/* Advances `extent` past the next block, and stores its anchor and filter. Returns false if there is no valid
 * block within `segment_size`. */
static bool read_block(struct env_file *file, uint64_t segment_size, struct trace_extent *extent,
                       unsigned char anchor[ANCHOR_SIZE], struct bytes *filter)
{
    unsigned char header[BLOCK_HEADER_SIZE];
    struct log_position end = {.max_timestamp_ms = -1};
    struct reader r;
    if (env_file_read(file, header, sizeof(header), extent->file_bytes) != (ssize_t)sizeof(header))
        return false;
    reader_init(&r, header, sizeof(header));
    uint32_t crc = reader_u32(&r);
    uint32_t size = reader_u32(&r);
    end.position = reader_u64(&r);
    end.index = reader_u64(&r);
    end.offset = (int64_t)reader_u64(&r);
    end.term = reader_u64(&r);
    if (size > TRACE_FILTER_BYTES_MAX || end.position <= extent->end.position || end.position > segment_size)
        return false;

    uint64_t filter_at = extent->file_bytes + sizeof(header);
    bytes_clear(filter);
    if (size > 0 && env_file_read(file, bytes_extend(filter, size), size, filter_at) != (ssize_t)size)
        return false;
    if (crc != crc32c(crc32c(extent->crc, header + 4, sizeof(header) - 4), filter->data, size))
        return false;
    memcpy(anchor, r.at, ANCHOR_SIZE);
    *extent = (struct trace_extent){.end = end, .file_bytes = filter_at + size, .crc = crc};
    return true;
}

static bool segment_has_anchor(const struct trace_source *source, const unsigned char anchor[ANCHOR_SIZE],
                               uint64_t end)
{
    unsigned char stored[ANCHOR_SIZE];
    uint64_t batch_size = (uint64_t)load_be32(anchor + 8) + BATCH_LENGTH_OFFSET;
    return batch_size <= end &&
           env_file_read(source->batches, stored, ANCHOR_SIZE, end - batch_size) == ANCHOR_SIZE &&
           memcmp(stored, anchor, ANCHOR_SIZE) == 0;
}

struct trace_extent trace_file_read(const struct trace_source *source, struct trace_probe *probe)
{
    struct trace_extent extent = empty_extent(source->segment);
    unsigned char anchor[ANCHOR_SIZE] = {0};
    struct bytes filter = {0};
    struct env_file *file;
    if (open_index(source, ENV_READ, &file) != 0)
        return extent;
    for (int64_t first = extent.end.offset; read_block(file, source->size, &extent, anchor, &filter);
         first = extent.end.offset) {
        const struct offset_range range = {first, extent.end.offset};
        if (probe != NULL && trace_filter_may_have(filter.data, filter.size, probe->hash))
            bytes_append(&probe->ranges, &range, sizeof(range));
    }
    env_file_close(source->env, file);
    bytes_close(&filter);
    if (segment_has_anchor(source, anchor, extent.end.position))
        return extent;
    if (probe != NULL)
        bytes_clear(&probe->ranges);
    return empty_extent(source->segment);
}

/* ---- writing ---- */

struct builder {
    struct env *env;
    struct decode_job *job;
    struct walker walker;
    struct batch_reader reader;
    struct bytes hashes; /* Of the current block. */
    unsigned char anchor[ANCHOR_SIZE];
    struct bytes blocks;
    struct trace_extent extent; /* Includes `blocks`. */
};

static ssize_t hash_batch(struct builder *b, const unsigned char *batch, const struct batch_header *header)
{
    if (batch_codec_of(header) != BATCH_NONE && env_sabotaged(b->env, SABOTAGE_COMPRESSED_UNTRACED))
        return header->size;
    return trace_hash_batch(&b->hashes, &b->reader, b->job, batch, header);
}

static void encode_block(struct builder *b)
{
    const struct log_position *end = &b->walker.at;
    size_t start = b->blocks.size, size = b->hashes.size > 0 ? trace_filter_size(&b->hashes) : 0;
    bytes_put_u32(&b->blocks, 0);
    bytes_put_u32(&b->blocks, (uint32_t)size);
    bytes_put_u64(&b->blocks, end->position);
    bytes_put_u64(&b->blocks, end->index);
    bytes_put_u64(&b->blocks, (uint64_t)end->offset);
    bytes_put_u64(&b->blocks, end->term);
    bytes_append(&b->blocks, b->anchor, ANCHOR_SIZE);
    trace_filter_encode(&b->hashes, size, &b->blocks);

    b->extent.crc = crc32c(b->extent.crc, b->blocks.data + start + 4, BLOCK_HEADER_SIZE - 4 + size);
    store_be32(b->blocks.data + start, b->extent.crc);
    b->extent.file_bytes += BLOCK_HEADER_SIZE + size;
    b->extent.end = *end;
}

/* Returns the number of bytes that were examined, 0 at the end, or an error. */
static ssize_t add_block(struct builder *b, uint64_t last_index, size_t block_bytes)
{
    ssize_t examined = 0;
    bytes_clear(&b->hashes);
    while ((size_t)examined < block_bytes && b->walker.at.index <= last_index) {
        struct batch_header header;
        const unsigned char *batch;
        ssize_t result = walker_next(&b->walker, &header, &batch);
        if (result == 0)
            break;
        if (result < 0 || (result = hash_batch(b, batch, &header)) < 0)
            return result;
        memcpy(b->anchor, batch, ANCHOR_SIZE);
        examined += result;
    }
    if (examined > 0)
        encode_block(b);
    return examined;
}

static int write_blocks(const struct trace_source *source, const struct bytes *blocks, uint64_t position)
{
    struct env_file *file;
    int status = open_index(source, ENV_WRITE | ENV_CREATE, &file);
    if (status != 0)
        return status;
    status = env_file_write(file, &(struct env_iovec){blocks->data, blocks->size}, 1, position);
    if (status == 0)
        status = env_file_truncate(file, position + blocks->size);
    env_file_close(source->env, file);
    return status;
}

int trace_file_extend(const struct trace_source *source, struct trace_extent *extent, uint64_t last_index,
                      size_t block_bytes)
{
    struct builder b = {.env = source->env, .job = source->job, .extent = *extent};
    size_t examined = 0;
    ssize_t result = 0;
    walker_init(&b.walker, source->batches, &extent->end, source->size, source->max_batch_bytes, true);
    while (examined < BLOCKS_PER_EXTENSION * block_bytes &&
           (result = add_block(&b, last_index, block_bytes)) > 0)
        examined += (size_t)result;
    int status = result < 0 ? (int)result : 0;
    if (status == 0 && b.blocks.size > 0)
        status = write_blocks(source, &b.blocks, extent->file_bytes);
    if (status == 0)
        *extent = b.extent;
    walker_close(&b.walker);
    batch_reader_close(&b.reader);
    bytes_close(&b.hashes);
    bytes_close(&b.blocks);
    return status;
}
