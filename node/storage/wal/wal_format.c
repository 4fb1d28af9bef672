/* Encodes and decodes the directory of a WAL frame. */
#include "node/storage/wal/wal_format.h"
#include "node/base/file_format.h"
#include "proto/crc32c.h"

enum { HEADER_SIZE = 40, RECORD_SIZE = 56, CRC_SIZE = 4 };

void wal_file_path(char out[FORMAT_PATH_MAX], const char *directory, uint64_t number)
{
    format_segment_path(out, directory, number, ".wal");
}

static uint64_t directory_size(const struct wal_frame *frame)
{
    return HEADER_SIZE + (uint64_t)frame->record_count * RECORD_SIZE + CRC_SIZE;
}

static uint64_t align(uint64_t position)
{
    return (position + WAL_ALIGNMENT - 1) / WAL_ALIGNMENT * WAL_ALIGNMENT;
}

uint64_t wal_frame_bytes_position(const struct wal_frame *frame)
{
    return frame->position + directory_size(frame);
}

uint64_t wal_frame_copy_position(const struct wal_frame *frame)
{
    return align(wal_frame_bytes_position(frame) + frame->record_bytes);
}

uint64_t wal_frame_end(const struct wal_frame *frame)
{
    return align(wal_frame_copy_position(frame) + directory_size(frame));
}

void wal_directory_encode(struct bytes *out, const struct wal_frame *frame, const struct wal_record *records)
{
    bytes_clear(out);
    bytes_append(out, file_format_of(FILE_WAL).magic, FILE_MAGIC_SIZE);
    bytes_put_u32(out, frame->record_count);
    bytes_put_u64(out, frame->wal_id);
    bytes_put_u64(out, frame->file);
    bytes_put_u64(out, frame->number);
    bytes_put_u32(out, frame->position);
    bytes_put_u32(out, frame->record_bytes);
    for (const struct wal_record *r = records; r < records + frame->record_count; r++) {
        unsigned char *p = bytes_extend(out, RECORD_SIZE);
        store_be64(p, r->raft_group_id);
        store_be64(p + 8, r->incarnation);
        store_be64(p + 16, r->segment_index);
        store_be64(p + 24, r->position);
        store_be64(p + 32, r->last_index);
        store_be64(p + 40, (uint64_t)r->created_ms);
        store_be32(p + 48, r->size);
        store_be32(p + 52, r->crc);
    }
    bytes_put_u32(out, crc32c(0, out->data, out->size));
}

struct wal_record wal_directory_record(const unsigned char *data, uint32_t i)
{
    const unsigned char *p = data + HEADER_SIZE + (size_t)i * RECORD_SIZE;

    return (struct wal_record){.raft_group_id = load_be64(p),
                               .incarnation = load_be64(p + 8),
                               .segment_index = load_be64(p + 16),
                               .position = load_be64(p + 24),
                               .last_index = load_be64(p + 32),
                               .created_ms = (int64_t)load_be64(p + 40),
                               .size = load_be32(p + 48),
                               .crc = load_be32(p + 52)};
}

bool wal_directory_has_id(const unsigned char *data, size_t size, uint64_t wal_id)
{
    return size >= HEADER_SIZE && load_be64(data + 8) == wal_id;
}

bool wal_directory_decode(const unsigned char *data, size_t size, struct wal_frame *frame)
{
    uint64_t record_bytes = 0;

    if (size < HEADER_SIZE || memcmp(data, file_format_of(FILE_WAL).magic, FILE_MAGIC_SIZE) != 0)
        return false;
    *frame = (struct wal_frame){.record_count = load_be32(data + 4),
                                .wal_id = load_be64(data + 8),
                                .file = load_be64(data + 16),
                                .number = load_be64(data + 24),
                                .position = load_be32(data + 32),
                                .record_bytes = load_be32(data + 36)};
    uint64_t covered = directory_size(frame) - CRC_SIZE;
    if (covered + CRC_SIZE > size || load_be32(data + covered) != crc32c(0, data, (size_t)covered))
        return false;
    for (uint32_t i = 0; i < frame->record_count; i++)
        record_bytes += wal_directory_record(data, i).size;
    return record_bytes == frame->record_bytes;
}
