/* The journal's on-disk format (docs/reference/disk-format.md). A frame holds the records of one flush and is
 * covered by one CRC. Only the last frame can be torn, so a valid frame after an invalid one proves
 * corruption. */
#ifndef STORAGE_JOURNAL_JOURNAL_FORMAT_H
#define STORAGE_JOURNAL_JOURNAL_FORMAT_H

#include "node/storage/journal/journal.h"
#include "proto/bytes.h"

enum {
    JOURNAL_HEADER_SIZE = 36,
    JOURNAL_FRAME_HEADER_SIZE = 24,
    JOURNAL_RECORD_HEADER_SIZE = 13,
    JOURNAL_COPIES = 2,
};

/* The file name suffix of each copy. */
extern const char *const journal_copy_suffix[JOURNAL_COPIES];

/* Flags of a CORRUPT record. */
enum journal_corrupt_flag { JOURNAL_IS_CORRUPT = 1, JOURNAL_IS_WIPED = 2, JOURNAL_IS_FROZEN = 4 };

/* Every payload but that of a snapshot is a fixed number of u64. */
enum journal_record_type {
    JOURNAL_HARD_STATE = 1,    /* Payload: term and vote. */
    JOURNAL_SNAPSHOT = 2,      /* Payload: a packed SnapshotRecord. */
    JOURNAL_DURABLE_INDEX = 3, /* Payload: the durable index. */
    /* Payload: flags, and the term and index at which the log ended before the corruption, or zeros. */
    JOURNAL_CORRUPT = 4,
    JOURNAL_DELETE = 5, /* No payload. */
    /* Payload: the first fetched index, and the term of the entry before it. */
    JOURNAL_FETCHED = 6,
    JOURNAL_COMMIT = 7, /* Payload: index and term. */
    JOURNAL_MARK = 8,   /* Payload: enum journal_mark as u64, possibly with JOURNAL_MUST_SKIP. */
    /* Payload: the three offsets of struct log_cleaning. */
    JOURNAL_CLEANING = 9,
    JOURNAL_INCARNATION = 10, /* Payload: journal_group.wal_incarnation. */
    JOURNAL_WAL = 11,         /* Payload: struct journal_wal, and the WAL's version. It has no group. */
    /* Payload: the fields of struct journal_members, as u64. */
    JOURNAL_MEMBERS = 12,
    JOURNAL_SCRUB = 13, /* Payload: the index of struct journal_scrub. It replaces that of any group. */
    JOURNAL_DOUBT = 14, /* Payload: the fields of struct journal_doubt. */
    JOURNAL_CUT = 15,   /* Payload: the fields of struct journal_cut. */
    JOURNAL_CORRUPTION_TIME = 16, /* Payload: milliseconds since 1970. It has no group. */
    JOURNAL_HOLDING = 17,         /* Payload: the fields of struct journal_holding, as u64. */
    JOURNAL_ERASURE_TIME = 18,    /* Payload: milliseconds since 1970. It has no group. */
};
enum {
    JOURNAL_MUST_SKIP = 0x100,
    JOURNAL_CORRUPT_SIZE = 24,
    JOURNAL_MEMBERS_SIZE = 24,
    JOURNAL_DOUBT_SIZE = 24,
    JOURNAL_CLEANING_SIZE = 24,
    JOURNAL_WAL_NUMBERS = 8,
    JOURNAL_WAL_SIZE = 8 * JOURNAL_WAL_NUMBERS
};

struct journal_record {
    enum journal_record_type type;
    uint64_t raft_group_id;
    const unsigned char *payload;
    size_t payload_size;
    uint64_t numbers[JOURNAL_WAL_NUMBERS]; /* The payload's integers, in order. */
};

struct journal_wal journal_wal_of(const struct journal_record *record); /* Its type must be JOURNAL_WAL. */
struct journal_members journal_members_of(const struct journal_record *record); /* For JOURNAL_MEMBERS. */
void journal_members_encode(unsigned char payload[JOURNAL_MEMBERS_SIZE], struct journal_members members);

struct journal_header {
    uint64_t first_frame_number;
    uint64_t owner; /* identity_owner of the data directory; 0 if unknown. */
    /* Random, and the beginning of every frame. No client knows it, so none can forge a frame inside a
     * snapshot. */
    uint64_t id;
};
void journal_header_encode(struct bytes *out, struct journal_header header);
/* Decodes a file header. Returns 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int journal_header_decode(const void *data, size_t size, struct journal_header *header);

void journal_record_encode(struct bytes *out, enum journal_record_type type, uint64_t raft_group_id,
                           const void *payload, size_t payload_size);
/* Decodes the next record. Returns 1 on success, 0 at the end of the frame, ERR_CORRUPT, or
 * ERR_UNSUPPORTED_VERSION for a type, size, flag or mark that only a later version writes. */
int journal_record_decode(struct reader *r, struct journal_record *record);

/* Replaces the contents of `frame` with a frame header followed by `body`. */
void journal_frame_encode(struct bytes *frame, uint64_t id, uint64_t frame_number, const struct bytes *body);
/* Decodes the frame at `data`. Returns 0 and sets its number and body, or returns ERR_CORRUPT. */
int journal_frame_decode(const void *data, size_t size, uint64_t id, uint64_t *frame_number,
                         struct reader *body);
/* Returns the first position at or after `from` that holds a valid frame with at least the given number, or
 * -1 if there is none. */
int64_t journal_find_frame(const void *data, size_t size, size_t from, uint64_t id, uint64_t frame_number);

#endif
