/* Encodes and decodes segment names, index files and the clean shutdown marker. */
#include "node/storage/format.h"
#include "node/base/assert.h"
#include "node/base/file_format.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { SEGMENT_DIGITS = 20 };

/* ---- names ---- */

void format_path(char out[FORMAT_PATH_MAX], const char *directory, const char *name)
{
    int n = snprintf(out, FORMAT_PATH_MAX, "%s/%s", directory, name);
    ASSERT(n > 0 && n < FORMAT_PATH_MAX);
}

void format_parent_path(char out[FORMAT_PATH_MAX], const char *path)
{
    const char *slash = strrchr(path, '/');
    if (slash == NULL)
        snprintf(out, FORMAT_PATH_MAX, ".");
    else
        snprintf(out, FORMAT_PATH_MAX, "%.*s", slash == path ? 1 : (int)(slash - path), path);
}

void format_segment_path(char out[FORMAT_PATH_MAX], const char *directory, uint64_t base_index,
                         const char *suffix)
{
    int n = snprintf(out, FORMAT_PATH_MAX, "%s/%020" PRIu64 "%s", directory, base_index, suffix);
    ASSERT(n > 0 && n < FORMAT_PATH_MAX);
}

bool format_segment_name_parse(const char *name, const char *suffix, uint64_t *base_index)
{
    uint64_t value = 0;

    if (strnlen(name, SEGMENT_DIGITS) < SEGMENT_DIGITS || strcmp(name + SEGMENT_DIGITS, suffix) != 0)
        return false;
    for (int i = 0; i < SEGMENT_DIGITS; i++) {
        if (name[i] < '0' || name[i] > '9' || value > (UINT64_MAX - 9) / 10)
            return false;
        value = value * 10 + (uint64_t)(name[i] - '0');
    }
    *base_index = value;
    return value > 0;
}

/* ---- index file ---- */

static void put_crc(struct bytes *out, size_t from)
{
    bytes_put_u32(out, crc32c(0, out->data + from, out->size - from));
}

static bool crc_matches(const unsigned char *data, size_t size)
{
    return size >= 4 && crc32c(0, data, size - 4) == load_be32(data + size - 4);
}

void format_index_header_encode(struct bytes *out, const struct segment_header *header)
{
    size_t from = out->size;

    file_signature_put(out, FILE_INDEX);
    bytes_put_u64(out, header->base_index);
    bytes_put_u64(out, (uint64_t)header->base_offset);
    bytes_put_u64(out, header->previous_term);
    bytes_put_u64(out, (uint64_t)header->created_ms);
    bytes_put_u64(out, header->raft_group_id);
    put_crc(out, from);
}

int format_index_header_decode(const void *data, size_t size, struct segment_header *header)
{
    struct reader r;

    if (size < FORMAT_INDEX_HEADER_SIZE || !crc_matches(data, FORMAT_INDEX_HEADER_SIZE))
        return ERR_CORRUPT;
    reader_init(&r, data, FORMAT_INDEX_HEADER_SIZE);
    if (file_signature_read(&r, FILE_INDEX) != 0)
        return ERR_CORRUPT;
    header->base_index = reader_u64(&r);
    header->base_offset = (int64_t)reader_u64(&r);
    header->previous_term = reader_u64(&r);
    header->created_ms = (int64_t)reader_u64(&r);
    header->raft_group_id = reader_u64(&r);
    return 0;
}

static void put_position(struct bytes *out, const struct log_position *p)
{
    bytes_put_u64(out, p->position);
    bytes_put_u64(out, p->index);
    bytes_put_u64(out, (uint64_t)p->offset);
    bytes_put_u64(out, p->term);
    bytes_put_u64(out, (uint64_t)p->max_timestamp_ms);
    bytes_put_u64(out, p->digest);
}

static struct log_position read_position(struct reader *r)
{
    struct log_position p;

    p.position = reader_u64(r);
    p.index = reader_u64(r);
    p.offset = (int64_t)reader_u64(r);
    p.term = reader_u64(r);
    p.max_timestamp_ms = (int64_t)reader_u64(r);
    p.digest = reader_u64(r);
    return p;
}

enum fingerprint_flag { HAS_FIRST = 1, HAS_LAST = 2 };

static void put_fingerprint(struct bytes *out, const struct segment_fingerprint *w)
{
    bytes_put_u32(out, (w->has_first ? HAS_FIRST : 0u) | (w->has_last ? HAS_LAST : 0u));
    bytes_put_u32(out, w->first_crc);
    bytes_put_u64(out, w->last_position);
    bytes_put_u32(out, w->last_crc);
}

static struct segment_fingerprint read_fingerprint(struct reader *r)
{
    uint32_t flags = reader_u32(r);
    struct segment_fingerprint w = {.has_first = (flags & HAS_FIRST) != 0,
                                    .has_last = (flags & HAS_LAST) != 0};

    w.first_crc = reader_u32(r);
    w.last_position = reader_u64(r);
    w.last_crc = reader_u32(r);
    return w;
}

bool format_fingerprint_mismatch(const struct segment_fingerprint *w, uint64_t position, uint32_t crc)
{
    return (w->has_first && position == 0 && crc != w->first_crc) ||
           (w->has_last && position == w->last_position && crc != w->last_crc);
}

enum { RECORD_CRC_AT = FORMAT_INDEX_RECORD_SIZE - 4 };

static uint32_t record_crc(const void *record, const struct segment_header *header)
{
    unsigned char owner[24];

    store_be64(owner, header->raft_group_id);
    store_be64(owner + 8, header->base_index);
    store_be64(owner + 16, (uint64_t)header->created_ms);
    return crc32c(crc32c(0, owner, sizeof(owner)), record, RECORD_CRC_AT);
}

void format_index_record_encode(struct bytes *out, const struct segment_header *header,
                                const struct index_record *record)
{
    size_t from = out->size;

    bytes_put_u32(out, record->kind);
    put_position(out, &record->at);
    bytes_put_u32(out, record->abort_count);
    if (record->kind == INDEX_ABORT) {
        bytes_put_u64(out, (uint64_t)record->abort.producer_id);
        bytes_put_u64(out, (uint64_t)record->abort.first_offset);
        bytes_put_u64(out, (uint64_t)record->abort.marker_offset);
    } else {
        put_fingerprint(out, &record->fingerprint);
        bytes_put_u32(out, 0);
    }
    bytes_put_u32(out, record_crc(out->data + from, header));
}

bool format_index_record_decode(const void *data, const struct segment_header *header,
                                struct index_record *record)
{
    struct reader r;

    if (record_crc(data, header) != load_be32((const unsigned char *)data + RECORD_CRC_AT))
        return false;
    reader_init(&r, data, RECORD_CRC_AT);
    *record = (struct index_record){.kind = (enum index_record_kind)reader_u32(&r)};
    record->at = read_position(&r);
    record->abort_count = reader_u32(&r);
    if (record->kind == INDEX_ABORT) {
        record->abort.producer_id = (int64_t)reader_u64(&r);
        record->abort.first_offset = (int64_t)reader_u64(&r);
        record->abort.marker_offset = (int64_t)reader_u64(&r);
    } else {
        record->fingerprint = read_fingerprint(&r);
    }
    return record->at.index >= header->base_index && record->at.offset >= header->base_offset;
}

/* ---- clean shutdown marker ---- */

void format_marker_encode(struct bytes *out, const struct clean_marker *marker)
{
    size_t from = out->size;

    file_signature_put(out, FILE_CLEAN_MARKER);
    bytes_put_u64(out, marker->base_index);
    put_position(out, &marker->end);
    put_crc(out, from);
}

int format_marker_decode(const void *data, size_t size, struct clean_marker *marker)
{
    struct reader r;

    if (size != FORMAT_MARKER_SIZE || !crc_matches(data, size))
        return ERR_CORRUPT;
    reader_init(&r, data, size);
    if (file_signature_read(&r, FILE_CLEAN_MARKER) != 0)
        return ERR_CORRUPT;
    marker->base_index = reader_u64(&r);
    marker->end = read_position(&r);
    return 0;
}
