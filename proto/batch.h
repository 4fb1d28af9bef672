/* Encodes, decodes and validates record batches. The format is Kafka's message format v2, byte for byte
 * (https://kafka.apache.org/documentation/#recordbatch). The same bytes are one Raft entry, are stored in a
 * segment file and are returned by a fetch. All integers are big-endian:
 *
 *    offset size field
 *         0    8 baseOffset            set by the leader; not covered by the CRC
 *         8    4 batchLength           bytes after this field
 *        12    4 partitionLeaderEpoch  the Raft term; set by the leader; not covered by the CRC
 *        16    1 magic                 2
 *        17    4 crc                   CRC-32C of everything from offset 21 on
 *        21    2 attributes            bits 0-2 codec, 3 log-append time, 4 transactional, 5 control,
 *                                      6 delete horizon, 7 skip, 8-13 time fraction, 14 sparse
 *        23    4 lastOffsetDelta       records - 1; -1 in control batches, which use no offset
 *        27    8 baseTimestamp         ms since the epoch
 *        35    8 maxTimestamp
 *        43    8 producerId            -1 if the producer is not idempotent
 *        51    2 producerEpoch
 *        53    4 baseSequence
 *        57    4 recordCount
 *        61      records               compressed together by the codec
 *
 * A control batch stores either a Raft-internal entry (barrier or configuration change) or a command of the
 * partition's leader (advance the log start offset, expire idempotent producers, or change the state of its
 * queues). It is never served to a client.
 * Its record count is 0, its lastOffsetDelta and producer id are -1, and its body is:
 *
 *        61    2 type                  enum batch_control_type
 *        63    2 zero                  a new layout takes a new type
 *        65    8 index                 Raft index of this entry
 *        73    8 term                  Raft term of this entry
 *        81    8 nextOffset            offset of the next data batch (equals baseOffset)
 *        89      payload               BARRIER, CHANGE: opaque libraft bytes. START: the offset (8) of the
 *                                      first record kept. EXPIRE_PRODUCERS: an offset (8); producers whose
 *                                      last batch begins below it expire. Both are at most nextOffset.
 *                                      RECLAIM: an offset (8), below which replicas free removed records.
 *                                      EVICT: an offset (8), below which only the bucket keeps records.
 *                                      STATE: a state entry, which begins with an enum batch_state_kind.
 *                                      COMPACT: the first four numbers (8 each) of struct batch_compact.
 *
 * Compaction leaves two kinds of batches behind. A thinned batch has lost some or all of its records but
 * keeps its range of offsets. A GAP replaces a run of entries of one term. Its index and nextOffset are those
 * of the first entry, and its payload is the index (8) and the offset (8) after the last. A GAP that
 * replaces lost entries may be padded with zeros to their size.
 *
 * A migration (migration.h) proposes batches that are thinned from the start. They have the sparse bit, which
 * Kafka leaves unused and its clients ignore, until compaction rewrites them.
 *
 * A skip is a sparse batch without records that uses up the offsets of lost records. Its baseTimestamp is the
 * number of those offsets, which lastOffsetDelta could not hold. It is never served to a client.
 *
 * A time fraction other than 0 gives each record an *exact time*: the log append time, plus 16 microseconds
 * times the fraction, plus one microsecond times its offset delta. Kafka's clients ignore it. JetStream's
 * readers resume just after the time of their last message, so no two records may have the same time.
 *
 * Every term begins with a control batch, the leader's barrier. When a log is read back, the epoch and base
 * offset of the data batches, which their CRC does not cover, are checked against the CRC-protected copy in
 * that control batch. */
#ifndef PROTO_BATCH_H
#define PROTO_BATCH_H

#include "proto/bytes.h"
#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    BATCH_HEADER_SIZE = 61,
    BATCH_LENGTH_OFFSET = 12,     /* Size of baseOffset and batchLength, which batchLength excludes. */
    BATCH_CONTROL_BODY_SIZE = 28, /* Size of a control batch's body without its payload. */
    BATCH_COMMAND_SIZE = BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 8,
    BATCH_GAP_SIZE = BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 16,
    BATCH_COMPACT_SIZE = BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 32,
    /* The limit for a stored batch, and for its records after decompression. */
    BATCH_MAX_SIZE = 64 * 1024 * 1024,
    BATCH_NO_TIMESTAMP = -1,
    BATCH_FRACTION_US = 16,
};

enum batch_attribute {
    BATCH_LOG_APPEND_TIME = 0x08,
    BATCH_TRANSACTIONAL = 0x10,
    BATCH_CONTROL = 0x20,
    BATCH_SKIP = 0x80,
    BATCH_TIME_FRACTION = 0x3f00,
    BATCH_SPARSE = 0x4000
};
enum batch_codec { BATCH_NONE = 0, BATCH_GZIP = 1, BATCH_SNAPPY = 2, BATCH_LZ4 = 3, BATCH_ZSTD = 4 };
/* A higher type is a command of a later version. The log stores it, and a replica stops instead of applying
 * it. */
enum batch_control_type {
    BATCH_CONTROL_BARRIER = 1,
    BATCH_CONTROL_CHANGE = 2,
    BATCH_CONTROL_START = 3,
    BATCH_CONTROL_EXPIRE_PRODUCERS = 4,
    BATCH_CONTROL_STATE = 5,
    BATCH_CONTROL_GAP = 6,
    BATCH_CONTROL_COMPACT = 7,
    BATCH_CONTROL_RECLAIM = 8,
    BATCH_CONTROL_EVICT = 9,
};

/* The first byte of a state entry. docs/reference/disk-format.md specifies the rest. */
enum batch_state_kind {
    BATCH_STATE_QUEUE = 1, /* Operations on the partition's queues. */
    BATCH_STATE_TIED = 2,  /* The same, but they take effect only together with the next batch. */
    BATCH_STATE_IDS = 3,   /* The message ids or idempotency keys of the next batch. */
    BATCH_STATE_KEPT = 4,  /* A chunk of older ids. Snapshots refer to this entry, so compaction keeps it. */
    BATCH_STATE_REMOVAL = 5, /* The offsets of removed records. */
    BATCH_STATE_REMOTE = 6,  /* A change of the remote log. */
    BATCH_STATE_CHAIN = 7,   /* The owner of a chained producer. */
    BATCH_STATE_USER = 8,    /* The user of a producer. */
};
/* Returns the first byte, which may be a kind of a later version, or 0 for an empty entry. */
static inline enum batch_state_kind batch_state_kind_of(const void *entry, size_t size)
{
    return (enum batch_state_kind)(size > 0 ? *(const unsigned char *)entry : 0);
}

struct batch_header {
    int64_t base_offset;
    uint32_t size; /* Size of the batch in bytes, including the header. */
    int32_t leader_epoch;
    int8_t magic;
    uint32_t crc;
    uint16_t attributes;
    int32_t last_offset_delta;
    int64_t base_timestamp_ms;
    int64_t max_timestamp_ms;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t base_sequence;
    int32_t record_count;
};

/* Decodes the fixed header without checking the CRC. Returns 0, or ERR_CORRUPT if fewer than
 * BATCH_HEADER_SIZE bytes are available, magic is not 2, or the length is smaller than the header or larger
 * than `max_size`. */
int batch_header_decode(const void *data, size_t available, size_t max_size, struct batch_header *header);

static inline enum batch_codec batch_codec_of(const struct batch_header *h)
{
    return (enum batch_codec)(h->attributes & 7);
}
/* Returns true for Flotilla's own control batches, which are never served. */
static inline bool batch_is_control(const struct batch_header *h)
{
    return (h->attributes & (BATCH_CONTROL | BATCH_TRANSACTIONAL)) == BATCH_CONTROL;
}
/* Returns true for a transaction marker (marker.h), which is stored and replicated like a data batch. */
static inline bool batch_is_marker(const struct batch_header *h)
{
    return (h->attributes & (BATCH_CONTROL | BATCH_TRANSACTIONAL)) == (BATCH_CONTROL | BATCH_TRANSACTIONAL);
}
/* Returns true for a data batch or marker that has fewer records than offsets, possibly none. */
static inline bool batch_is_thinned(const struct batch_header *h)
{
    return h->record_count <= h->last_offset_delta;
}
/* Returns true for a thinned batch that differs from the Raft entry that was proposed. */
static inline bool batch_is_rewritten(const struct batch_header *h)
{
    return batch_is_thinned(h) && (h->attributes & BATCH_SPARSE) == 0;
}
static inline bool batch_is_log_append_time(const struct batch_header *h)
{
    return (h->attributes & BATCH_LOG_APPEND_TIME) != 0;
}
static inline uint8_t batch_time_fraction(const struct batch_header *h)
{
    return (uint8_t)((h->attributes & BATCH_TIME_FRACTION) >> 8);
}
/* Returns `extra_us` of struct record. */
static inline uint32_t batch_extra_us(uint8_t time_fraction, int64_t offset_delta)
{
    return time_fraction != 0 ? time_fraction * (uint32_t)BATCH_FRACTION_US + (uint32_t)offset_delta : 0;
}
static inline bool batch_is_transactional(const struct batch_header *h)
{
    return (h->attributes & BATCH_TRANSACTIONAL) != 0;
}
static inline bool batch_is_skip(const struct batch_header *h)
{
    return (h->attributes & BATCH_SKIP) != 0;
}
/* Returns true for a batch that readers receive. */
static inline bool batch_is_served(const struct batch_header *h)
{
    return !batch_is_control(h) && !batch_is_skip(h);
}
static inline int64_t batch_offset_count(const struct batch_header *h)
{
    return batch_is_skip(h) ? h->base_timestamp_ms : (int64_t)h->last_offset_delta + 1;
}
/* Returns the offset after the batch's last record, which is base_offset for a control batch. */
static inline int64_t batch_next_offset(const struct batch_header *h)
{
    /* Use unsigned arithmetic, because a client's arbitrary base offset could overflow a signed sum. */
    return (int64_t)((uint64_t)h->base_offset + (uint64_t)batch_offset_count(h));
}

/* Compares two sequence numbers of one producer. They wrap from INT32_MAX to 0, so `a` is before `b` if `b`
 * is less than half of the range ahead (serial number arithmetic, RFC 1982). */
static inline bool sequence_is_before(int32_t a, int32_t b)
{
    uint32_t ahead = ((uint32_t)b - (uint32_t)a) & INT32_MAX;
    return ahead != 0 && ahead <= INT32_MAX / 2;
}

/* Returns true if the header->size bytes at `data` match the batch's CRC. */
bool batch_crc_ok(const void *data, const struct batch_header *header);

/* Validates a batch from a client, except for its records. The size and CRC must match, the codec must be
 * known, it must not be a control batch, and count = lastOffsetDelta + 1 >= 1 must hold. Returns 0;
 * ERR_CORRUPT if the bytes are not a batch or were changed in transit; or ERR_INVALID_ARGUMENT if the batch
 * is intact but may not be produced. `header` is filled in unless the result is ERR_CORRUPT. */
int batch_validate(const void *data, size_t size, struct batch_header *header, struct error *error);

/* The range of the record timestamps of a batch. Records with BATCH_NO_TIMESTAMP are left out; if there are
 * no others, min_ms > max_ms. */
struct batch_timestamps {
    int64_t min_ms;
    int64_t max_ms;
};

/* Validates the uncompressed records of a batch in one pass: each record and each of its headers parses, the
 * offset deltas count up from 0, and exactly header->record_count records fill the `size` bytes. Derives
 * `timestamps` from the records. Returns 0, or ERR_INVALID_ARGUMENT. */
int batch_validate_records(const struct batch_header *header, const void *records, size_t size,
                           struct batch_timestamps *timestamps, struct error *error);

/* Returns the position of the first of these validated records that has a null key, or -1. */
int32_t batch_find_keyless(const void *records, size_t size);

/* Writes `header` before the records, which start at data + BATCH_HEADER_SIZE, and computes the CRC. Ignores
 * the `magic` and `crc` fields of `header`. */
void batch_seal(void *data, const struct batch_header *header);

/* Both functions write a batch without records for the offsets from `first` to before `end`. The empty one is
 * for readers, and spans only the last INT32_MAX of them. */
void batch_empty_encode(unsigned char out[BATCH_HEADER_SIZE], int64_t first, int64_t end, int32_t epoch);
void batch_skip_encode(unsigned char out[BATCH_HEADER_SIZE], int64_t first, int64_t end, int32_t epoch);

/* These two functions modify a batch in place. batch_stamp changes only fields outside the CRC.
 * batch_set_log_append_time sets the timestamp and the log-append-time bit, and recomputes the CRC. */
void batch_stamp(void *data, int64_t base_offset, int32_t leader_epoch);
void batch_set_log_append_time(void *data, size_t size, int64_t timestamp_ms);
/* Works like batch_set_log_append_time, and gives the first record the earliest possible exact time from
 * `time_us` on. Returns the log append time in ms. */
int64_t batch_set_exact_time(void *data, size_t size, int64_t time_us);
/* Returns the exact time of the batch's last offset, or -1 if it has none. */
int64_t batch_last_time_us(const struct batch_header *h);

/* The arguments of a COMPACT command. The target is at most nextOffset, and the other offsets are at most the
 * target. */
struct batch_compact {
    int64_t target_offset;  /* Replicas keep only the latest record of each key below this offset. */
    int64_t horizon_offset; /* Replicas remove the tombstones and markers below this offset. */
    /* Every replica had compacted below this offset at the cluster time `time_ms`; 0 if there is no news. */
    int64_t checkpoint_offset;
    int64_t time_ms;
    uint64_t term; /* That of the command's entry. Only batch_control_decode sets it. */
};

/* The decoded body of a control batch. */
struct batch_control {
    enum batch_control_type type;
    uint64_t index;
    uint64_t term;
    int64_t next_offset;
    const unsigned char *payload; /* Points into the batch. */
    size_t payload_size;
    int64_t offset;               /* Of START, EXPIRE_*, RECLAIM or EVICT; set by batch_control_decode. */
    struct batch_compact compact; /* The arguments of COMPACT; set by batch_control_decode. */
};
/* Returns true for the types that a leader proposes and the state machine applies. The other types store
 * libraft's own entries and gaps. */
static inline bool batch_control_is_command(enum batch_control_type type)
{
    return type != BATCH_CONTROL_BARRIER && type != BATCH_CONTROL_CHANGE && type != BATCH_CONTROL_GAP;
}
/* Appends a complete control batch to `out`. */
void batch_control_encode(struct bytes *out, const struct batch_control *control);
/* Appends a START, EXPIRE_* or RECLAIM command, of BATCH_COMMAND_SIZE bytes, with its argument `offset`. */
void batch_command_encode(struct bytes *out, enum batch_control_type type, uint64_t index, uint64_t term,
                          int64_t next_offset, int64_t offset);
/* Appends a COMPACT command, of BATCH_COMPACT_SIZE bytes. */
void batch_compact_encode(struct bytes *out, uint64_t index, uint64_t term, int64_t next_offset,
                          const struct batch_compact *compact);
/* Decodes a complete control batch whose CRC the caller has checked. Returns 0 or ERR_CORRUPT. */
int batch_control_decode(const void *data, size_t size, struct batch_control *control);

/* The entries [index, end_index) and their offsets [offset, end_offset). There is at least one entry. */
struct batch_gap {
    uint64_t index;
    uint64_t end_index;
    uint64_t term;
    int64_t offset;
    int64_t end_offset;
};
/* Appends a GAP of BATCH_GAP_SIZE bytes to `out`. */
void batch_gap_encode(struct bytes *out, const struct batch_gap *gap);
/* Returns true and fills in `gap` if the complete batch is a valid GAP. Does not check the CRC. */
bool batch_gap_decode(const void *data, size_t size, struct batch_gap *gap);

/* ---- records ---- */

struct record_header {
    const char *key; /* Not zero-terminated. */
    size_t key_size;
    const unsigned char *value; /* NULL for a null value. */
    size_t value_size;
};

struct record {
    int64_t offset;
    int64_t timestamp_ms;
    const unsigned char *key; /* NULL for a null key, which differs from an empty key. */
    size_t key_size;
    const unsigned char *value; /* NULL for a null value (a tombstone). */
    size_t value_size;
    const struct record_header *headers;
    size_t header_count;
    uint32_t extra_us; /* Set by readers: the exact time minus the timestamp, or 0 without an exact time. */
};
/* Returns the exact time, or else the timestamp, or -1. It is limited so that it also fits in nanoseconds. */
int64_t record_time_us(const struct record *record);

/* Builds a batch: call init, add for each record, finish and close. batch_builder_reset keeps the buffer and
 * the codec context, so reuse one builder for many batches. */
struct codec_encoder;
struct batch_builder {
    struct bytes bytes;            /* Private: space for the header, followed by the records. */
    struct codec_encoder *encoder; /* Private: created on first use. */
    int64_t base_timestamp_ms;     /* Private. */
    int64_t max_timestamp_ms;      /* Private. */
    int32_t count;                 /* Read-only: number of records added. */
};

struct batch_options {
    enum batch_codec codec;
    int level; /* Compression level; 0 selects the codec's default. */
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t base_sequence;
    uint16_t attributes; /* Bits of enum batch_attribute. */
};

void batch_builder_init(struct batch_builder *b);
void batch_builder_close(struct batch_builder *b);
void batch_builder_reset(struct batch_builder *b);
/* Discards the records and offers `memory` for the next batch. The builder takes ownership of that buffer if
 * it is larger than its own. Only a reset or close may follow. */
void batch_builder_recycle(struct batch_builder *b, struct bytes *memory);
void batch_builder_add(struct batch_builder *b, int64_t timestamp_ms, const void *key, size_t key_size,
                       const void *value, size_t value_size, const struct record_header *headers,
                       size_t header_count);
/* Returns the size that the finished batch would have without compression. */
size_t batch_builder_size(const struct batch_builder *b);
/* Returns an upper bound on the number of bytes that such a record adds to a batch. */
size_t batch_record_size_bound(size_t key_size, size_t value_size, const struct record_header *headers,
                               size_t header_count);
/* Appends the finished batch (base offset 0, epoch -1, CRC set) to `out`, uncompressed if compression does
 * not reduce its size. The builder must hold at least one record. Returns 0, ERR_OUT_OF_MEMORY, or
 * ERR_TOO_LARGE if the size overflows the length field. `out` is unchanged after an error. */
int batch_builder_finish(struct batch_builder *b, const struct batch_options *options, struct bytes *out);
/* Works like batch_builder_finish, but `out` must be empty. For an uncompressed batch, it swaps buffers with
 * `out` instead of copying. Only a reset or close may follow. */
int batch_builder_finish_into(struct batch_builder *b, const struct batch_options *options,
                              struct bytes *out);

/* Iterates over the records of a complete batch whose CRC has been checked. A control batch has no records.
 * Uncompressed records are read in place, so the batch must outlive the reader. Compressed records are
 * decompressed at init into the reader's buffer, up to `max_uncompressed` bytes. */
struct batch_reader {
    struct batch_header header; /* Read-only. */
    struct bytes uncompressed;  /* The remaining fields are private. */
    struct reader at;
    int32_t index;
    int64_t last_delta;
    struct record_header *headers;
    size_t header_capacity;
};

/* Returns 0, ERR_CORRUPT, ERR_TOO_LARGE (a decompression bomb), ERR_OUT_OF_MEMORY, or ERR_UNSUPPORTED for an
 * unknown codec. After an error nothing needs closing, but closing is harmless. */
int batch_reader_init(struct batch_reader *r, const void *data, size_t size, size_t max_uncompressed);
/* Starts reading another batch. Equivalent to close followed by init, but reuses the reader's memory. */
int batch_reader_reset(struct batch_reader *r, const void *data, size_t size, size_t max_uncompressed);
/* Reads the next record. Returns 1 on success, 0 at the end of the batch, or ERR_CORRUPT. The key and value
 * are valid until reset or close, and the headers until the next call. */
int batch_reader_next(struct batch_reader *r, struct record *record);
void batch_reader_close(struct batch_reader *r);

/* Returns the number of headers in a valid, uncompressed batch, without allocating memory for them. */
size_t batch_count_headers(const void *data, size_t size);

/* Returns the codec with the given name, such as BATCH_GZIP for "gzip", or -1 for an unknown name. */
int batch_codec_parse(const char *name);
const char *batch_codec_name(enum batch_codec codec);

#endif
