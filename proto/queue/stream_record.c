#include "proto/queue/stream_record.h"

#include "proto/queue/message.h"
#include "proto/subject_literal.h"
#include "proto/util/minmax.h"
#include <strings.h>

/* NATS counts a sequence and a time. A file also has two lengths and a checksum, and a third length for
 * headers. A header block has the line "NATS/1.0" and an empty line. */
enum {
    MEMORY_OVERHEAD = 16,
    FILE_OVERHEAD = 30,
    LENGTH_SIZE = 4,
    BLOCK_OVERHEAD = 10 + 2,
    LINE_OVERHEAD = 4
};

static bool take_subject(const struct record_header *h, struct stream_record *out)
{
    if (h == NULL || h->value_size == 0 || h->value_size > SUBJECT_MAX ||
        memchr(h->value, 0, h->value_size) != NULL)
        return false;
    memcpy(out->subject, h->value, h->value_size);
    out->subject[out->subject_size = h->value_size] = '\0';
    return subject_literal_is_valid(out->subject);
}

static enum stream_rollup rollup_of(const struct record_header *h)
{
    if (h == NULL || h->value_size != 3)
        return ROLLUP_NONE;
    const char *value = (const char *)h->value;
    if (strncasecmp(value, "sub", 3) == 0)
        return ROLLUP_SUBJECT;
    return strncasecmp(value, "all", 3) == 0 ? ROLLUP_ALL : ROLLUP_NONE;
}

/* Returns the least size that the header block counts as. Any sender can fill reserved headers, or understate
 * the others in HEADER_NATS_BLOCK, and would thus evade a limit on bytes. A message from NATS never counts
 * more for this, because it stores a value at most as a header, in the block and as HEADER_DEDUP_ID. */
static size_t least_block_size(const struct record *record, size_t subject_size)
{
    enum { COPIES_MAX = 3, EXEMPT_BYTES = 1024 };
    size_t stored = record->key_size, exempt = EXEMPT_BYTES + subject_size;
    for (size_t i = 0; i < record->header_count; i++)
        stored += record->headers[i].key_size + record->headers[i].value_size + LINE_OVERHEAD;
    return stored > exempt ? (stored - exempt) / COPIES_MAX : 0;
}

void stream_record_of(const struct record *record, const char *topic, struct stream_record *out)
{
    out->names_subject = take_subject(message_header(record, HEADER_ROUTING_KEY), out);
    if (!out->names_subject)
        out->subject_size = (size_t)(stpcpy(out->subject, topic) - out->subject);
    size_t lines = record->key != NULL ? strlen(HEADER_KEY) + record->key_size + LINE_OVERHEAD : 0;
    for (size_t i = 0; i < record->header_count; i++)
        if (!message_header_is_reserved(&record->headers[i]))
            lines += record->headers[i].key_size + record->headers[i].value_size + LINE_OVERHEAD;
    out->rollup = lines > 0 ? rollup_of(message_header(record, HEADER_ROLLUP)) : ROLLUP_NONE;
    const struct record_header *raw = message_header(record, HEADER_NATS_BLOCK);
    size_t block = 0;
    if (raw != NULL)
        block = raw->value_size;
    else if (lines > 0)
        block = BLOCK_OVERHEAD + lines;
    block = max_size(block, least_block_size(record, out->subject_size));
    out->has_headers = block > 0;
    out->content_size = (uint32_t)(out->subject_size + record->value_size + block);
}

uint32_t stream_record_size(const struct stream_record *record, bool counts_as_memory)
{
    if (counts_as_memory)
        return record->content_size + MEMORY_OVERHEAD;
    return record->content_size + FILE_OVERHEAD + (record->has_headers ? LENGTH_SIZE : 0);
}

/* ---- conditions ---- */

enum { HAS_END = 1, HAS_SUBJECT_END = 2, HAS_LAST_ID = 4 };

void stream_conditions_put(struct bytes *out, const struct stream_conditions *c)
{
    bytes_put_u8(out, (uint8_t)((c->has_end ? HAS_END : 0) | (c->has_subject_end ? HAS_SUBJECT_END : 0) |
                                (c->last_id != NULL ? HAS_LAST_ID : 0)));
    if (c->has_end)
        bytes_put_u64(out, (uint64_t)c->end);
    if (c->has_subject_end)
        bytes_put_u64(out, (uint64_t)c->subject_end);
    if (c->last_id != NULL) {
        bytes_put_u32(out, (uint32_t)c->last_id_size);
        bytes_append(out, c->last_id, c->last_id_size);
    }
}

struct stream_conditions stream_conditions_next(struct reader *r)
{
    unsigned flags = reader_u8(r);
    struct stream_conditions c = {.has_end = flags & HAS_END, .has_subject_end = flags & HAS_SUBJECT_END};
    if (c.has_end)
        c.end = (int64_t)reader_u64(r);
    if (c.has_subject_end)
        c.subject_end = (int64_t)reader_u64(r);
    if (flags & HAS_LAST_ID) {
        c.last_id_size = reader_u32(r);
        c.last_id = reader_bytes(r, c.last_id_size);
    }
    return c;
}
