#include "node/remote/chunk.h"
#include "node/base/assert.h"
#include "proto/batch.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    CRC_SIZE = 4,
    BLOCK_HEADER_SIZE = CRC_SIZE + 4, /* The checksum, and the number of aborts. */
    ABORT_SIZE = 24,
    BATCH_PREFIX_SIZE = 21, /* The bytes that a batch's own checksum does not cover. */
};

struct chunk_builder {
    struct remote_object object;
    int64_t end_offset;
    uint64_t end_byte;
    struct buf *content;
    size_t size;
    struct remote_listing listing;
};

struct chunk_builder *chunk_builder_create(struct remote_object object, int64_t first_offset,
                                           uint64_t first_byte, size_t expected_bytes)
{
    struct chunk_builder *b = memory_alloc(sizeof *b);
    /* The margin is for the aborts, the filter and the Listing. */
    *b = (struct chunk_builder){.object = object,
                                .end_offset = first_offset,
                                .end_byte = first_byte,
                                .content = buf_create(expected_bytes + expected_bytes / 32 + 1024)};
    return b;
}

void chunk_builder_destroy(struct chunk_builder *b)
{
    if (b == NULL)
        return;
    buf_unref(b->content);
    free(b->listing.parts);
    free(b);
}

static void append(struct chunk_builder *b, const void *data, size_t size)
{
    if (size > b->content->capacity - b->size) {
        struct buf *larger = buf_create(b->size + size + b->size / 4);
        memcpy(larger->data, b->content->data, b->size);
        buf_unref(b->content);
        b->content = larger;
    }
    if (size > 0)
        memcpy(b->content->data + b->size, data, size);
    b->size += size;
}

static void append_aborts(struct chunk_builder *b, const struct block_source *source)
{
    unsigned char bytes[ABORT_SIZE] = {0};
    store_be32(bytes + CRC_SIZE, (uint32_t)source->abort_count);
    append(b, bytes, BLOCK_HEADER_SIZE);
    for (size_t i = 0; i < source->abort_count; i++) {
        store_be64(bytes, (uint64_t)source->aborts[i].producer_id);
        store_be64(bytes + 8, (uint64_t)source->aborts[i].first_offset);
        store_be64(bytes + 16, (uint64_t)source->aborts[i].marker_offset);
        append(b, bytes, ABORT_SIZE);
    }
}

/* Returns the block's checksum, continued over the batches. */
static uint32_t append_batches(struct chunk_builder *b, struct slice batches, struct remote_part *block,
                               uint32_t crc)
{
    struct batch_header h;
    for (size_t at = 0; at < batches.size; at += h.size) {
        size_t left = batches.size - at;
        int status = batch_header_decode(batches.data + at, left, left, &h);
        ASSERT(status == 0);
        if (!batch_is_control(&h)) /* A consumer that passes a skip must get its epoch. */
            block->last_epoch = h.leader_epoch;
        if (!batch_is_served(&h))
            continue;
        append(b, batches.data + at, h.size);
        crc = crc32c(crc, batches.data + at, BATCH_PREFIX_SIZE);
        block->end_byte += h.size;
        if (h.record_count > 0)
            block->max_timestamp_ms = max_i64(block->max_timestamp_ms, h.max_timestamp_ms);
    }
    return crc;
}

void chunk_builder_add(struct chunk_builder *b, const struct block_source *source)
{
    struct remote_part block = {.level = REMOTE_BLOCK,
                                .object = b->object,
                                .position = (uint32_t)b->size,
                                .first_offset = b->end_offset,
                                .end_offset = source->end_offset,
                                .first_byte = b->end_byte,
                                .end_byte = b->end_byte,
                                .max_timestamp_ms = -1,
                                .last_epoch = source->last_epoch};
    ASSERT(block.first_offset < block.end_offset);
    append_aborts(b, source);
    size_t covered = block.position + CRC_SIZE;
    uint32_t crc = crc32c(0, b->content->data + covered, b->size - covered);
    for (size_t i = 0; i < source->slice_count; i++)
        crc = append_batches(b, source->slices[i], &block, crc);
    store_be32(b->content->data + block.position, crc);
    block.size = (uint32_t)(b->size - block.position);
    b->end_offset = block.end_offset;
    b->end_byte = block.end_byte;
    b->listing.parts = memory_realloc(b->listing.parts, (b->listing.count + 1) * sizeof block);
    b->listing.parts[b->listing.count++] = block;
}

size_t chunk_builder_size(const struct chunk_builder *b)
{
    return b->size;
}

struct slice chunk_builder_finish(struct chunk_builder *b, struct slice filter, struct remote_part *chunk)
{
    struct bytes listing = {0};
    ASSERT(b->listing.count > 0);
    b->listing.filter_position = (uint32_t)b->size;
    b->listing.filter_size = (uint32_t)filter.size;
    append(b, filter.data, filter.size);
    remote_listing_encode(&b->listing, &listing);
    *chunk = remote_parts_summarize(b->listing.parts, b->listing.count);
    chunk->object = b->object;
    chunk->position = (uint32_t)b->size;
    chunk->size = (uint32_t)listing.size;
    chunk->listing_crc = crc32c(0, listing.data, listing.size);
    append(b, listing.data, listing.size);
    bytes_close(&listing);
    struct slice content = {b->content, b->content->data, b->size};
    b->content = NULL;
    return content;
}

static bool has_valid_batches(const struct remote_part *block, const unsigned char *data, size_t position)
{
    uint32_t crc = crc32c(0, data + CRC_SIZE, position - CRC_SIZE);
    int64_t offset = block->first_offset;
    struct batch_header h;
    for (; position < block->size; position += h.size) {
        size_t left = block->size - position;
        if (batch_header_decode(data + position, left, left, &h) != 0 || !batch_is_served(&h) ||
            h.base_offset < offset || h.last_offset_delta < 0 ||
            h.last_offset_delta >= block->end_offset - h.base_offset || !batch_crc_ok(data + position, &h))
            return false;
        offset = batch_next_offset(&h);
        crc = crc32c(crc, data + position, BATCH_PREFIX_SIZE);
    }
    return crc == load_be32(data);
}

int remote_block_parse(const struct remote_part *block, const void *data, size_t size,
                       struct remote_block *result)
{
    const unsigned char *at = data;
    *result = (struct remote_block){0};
    if (size != block->size || size < BLOCK_HEADER_SIZE)
        return ERR_CORRUPT;
    size_t count = load_be32(at + CRC_SIZE), position = BLOCK_HEADER_SIZE + count * ABORT_SIZE;
    if (count > (size - BLOCK_HEADER_SIZE) / ABORT_SIZE ||
        size - position != block->end_byte - block->first_byte || !has_valid_batches(block, at, position))
        return ERR_CORRUPT;
    *result = (struct remote_block){count > 0 ? memory_alloc(count * sizeof *result->aborts) : NULL, count,
                                    position};
    at += BLOCK_HEADER_SIZE;
    for (size_t i = 0; i < count; i++, at += ABORT_SIZE)
        result->aborts[i] = (struct log_abort){(int64_t)load_be64(at), (int64_t)load_be64(at + 8),
                                               (int64_t)load_be64(at + 16)};
    return 0;
}
