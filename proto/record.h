/* Parses one record within a batch. Only batch*.c, queue/message.c and the cleaner's thinner.c call the
 * parser; other modules receive its result through a record_visitor. The encoding is:
 *
 *    length          varint   size of the remaining fields
 *    attributes      int8     unused
 *    timestampDelta  varint   relative to the batch's base timestamp
 *    offsetDelta     varint   relative to the batch's base offset
 *    keyLength       varint   -1 for null
 *    key
 *    valueLength     varint   -1 for null
 *    value
 *    headerCount     varint
 *    headers         keyLength varint, key, valueLength varint (-1 for null), value */
#ifndef PROTO_RECORD_H
#define PROTO_RECORD_H

#include "proto/batch.h"
#include "proto/bytes.h"
#include <stdlib.h>

/* The smallest header has two one-byte lengths. The smallest record has a length and six one-byte fields. */
enum { RECORD_HEADER_MIN_SIZE = 2, RECORD_MIN_SIZE = 7 };

enum {
    RECORD_HEADERS_MAX = 16 * 1024, /* Limit on the headers of a record that a client produces to a topic. */
    /* A decoded header takes up to 16 times its encoded size, so no stored record has more than this many,
     * including those that queues add. */
    RECORD_DECODED_HEADERS_MAX = 32 * 1024,
};

struct record_fields {
    int64_t timestamp_delta;
    int64_t offset_delta;
    const unsigned char *key;
    size_t key_size;
    const unsigned char *value;
    size_t value_size;
    size_t header_count;
    struct reader headers; /* Covers exactly the encoded headers, which are not parsed yet. */
};

/* Reads a varint that the format defines as 32 bits wide. The Java client fails on more than five bytes. */
static inline int64_t record_read_int(struct reader *r)
{
    enum { INT_MAX_SIZE = 5 };
    const unsigned char *start = r->at;
    int64_t value = reader_varint(r);
    r->failed |= r->at - start > INT_MAX_SIZE;
    return value;
}

/* Reads a length-prefixed byte string. Returns NULL for length -1; other negative lengths fail the reader. */
static inline const unsigned char *record_read_nullable(struct reader *r, size_t *size)
{
    int64_t length = record_read_int(r);
    if (length < 0) {
        r->failed |= length != -1;
        *size = 0;
        return NULL;
    }
    *size = (size_t)length;
    return reader_bytes(r, (size_t)length);
}

/* Reads one record and advances `r` past it. Returns false if it is malformed. */
static inline bool record_read(struct reader *r, struct record_fields *f)
{
    int64_t length = record_read_int(r);
    if (r->failed || length < RECORD_MIN_SIZE - 1 || (uint64_t)length > reader_left(r))
        return false;

    struct reader body = {r->at, r->at + length, false};
    r->at = body.end;
    body.at++; /* Skip the attributes. */
    f->timestamp_delta = reader_varint(&body);
    f->offset_delta = record_read_int(&body);
    f->key = record_read_nullable(&body, &f->key_size);
    f->value = record_read_nullable(&body, &f->value_size);
    int64_t header_count = record_read_int(&body);
    if (body.failed || header_count < 0 ||
        (uint64_t)header_count > reader_left(&body) / RECORD_HEADER_MIN_SIZE)
        return false;
    f->header_count = (size_t)header_count;
    f->headers = body;
    return f->header_count > 0 || reader_left(&body) == 0;
}

/* Returns the timestamp that the producer gave the record. The sum wraps around, as it does in the Java
 * client. */
static inline int64_t record_create_time(const struct batch_header *header, const struct record_fields *f)
{
    return (int64_t)((uint64_t)header->base_timestamp_ms + (uint64_t)f->timestamp_delta);
}

static inline bool record_header_read(struct reader *r, struct record_header *h)
{
    int64_t length = record_read_int(r);
    if (length < 0)
        return false;
    h->key_size = (size_t)length;
    h->key = (const char *)reader_bytes(r, h->key_size);
    h->value = record_read_nullable(r, &h->value_size);
    return !r->failed;
}

/* Fills in the key, value and headers of `record`. The headers are stored in `*headers`, which grows as
 * needed. Returns false if they are malformed or exceed RECORD_DECODED_HEADERS_MAX. */
static inline bool record_decode(struct record_fields *f, struct record_header **headers, size_t *capacity,
                                 struct record *record)
{
    const size_t count = f->header_count;
    if (count > RECORD_DECODED_HEADERS_MAX)
        return false;
    if (count > *capacity) {
        *headers = realloc(*headers, count * sizeof(**headers));
        if (*headers == NULL)
            abort();
        *capacity = count;
    }
    for (size_t i = 0; i < count; i++)
        if (!record_header_read(&f->headers, &(*headers)[i]))
            return false;
    record->key = f->key;
    record->key_size = f->key_size;
    record->value = f->value;
    record->value_size = f->value_size;
    record->headers = *headers;
    record->header_count = count;
    return reader_left(&f->headers) == 0;
}

/* Lets a caller inspect the records of a batch during the pass that validates them. */
struct record_visitor {
    void (*visit)(struct record_visitor *visitor, uint32_t index, const struct record_fields *record);
};

struct record_limits {
    size_t header_count;
    size_t size; /* In bytes, without compression. */
};

/* Works like batch_validate_records, and passes each well-formed record, without its headers, to `visitor`
 * unless that is NULL. Returns ERR_TOO_LARGE for a record that exceeds `limits`. Sets
 * `has_restricted` to true if a header satisfies header_may_be_restricted. */
int batch_visit_records(const struct batch_header *header, const void *records, size_t size,
                        struct record_limits limits, struct record_visitor *visitor,
                        struct batch_timestamps *timestamps, bool *has_restricted, struct error *error);

/* Copies the headers that stay to `kept`, which has space for all, and returns their number. It may replace a
 * value with one that is no longer and lasts until the next call. */
typedef size_t header_filter_fn(void *data, const struct record *record, struct record_header *kept);

/* Passes each of the uncompressed, well-formed records to `filter`. Returns false if all headers stay as they
 * are, and has then copied nothing. Otherwise appends all records to `out`, where they take no more bytes. */
bool records_filter(const void *records, size_t size, int64_t base_timestamp_ms, header_filter_fn *filter,
                    void *data, struct bytes *out);

#endif
