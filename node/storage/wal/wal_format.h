/* The WAL's on-disk format (docs/reference/disk-format.md). A frame consists of a directory, the bytes of its
 * records, and a copy of the directory. The copy tells recovery which logs are affected if a part of the
 * frame is corrupt (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018). */
#ifndef STORAGE_WAL_WAL_FORMAT_H
#define STORAGE_WAL_WAL_FORMAT_H

#include "node/storage/format.h"

enum {
    WAL_ALIGNMENT = 512, /* Of both directories of a frame. */
    WAL_FILE_MAX_BYTES = 8 * 1024 * 1024,
    WAL_FILES_MAX = 8192,
    /* A file is left for the next one only when the largest backlog of one log might not fit. */
    WAL_BACKLOGS_PER_FILE_MIN = 6,
};

/* A range of bytes of a segment file, which holds complete batches. */
struct wal_record {
    uint64_t raft_group_id;
    uint64_t incarnation;
    uint64_t segment_index; /* The base index of the segment. */
    uint64_t position;
    uint64_t last_index; /* The entry with which the range ends. */
    int64_t created_ms;  /* From the header of the segment. */
    uint32_t size;
    uint32_t crc;
};

/* A frame names its own place, so a misdirected write or a file's previous content never passes as current.
 */
struct wal_frame {
    /* Random. No client knows it, so no client can forge a frame inside a record. */
    uint64_t wal_id;
    uint64_t file;
    uint64_t number; /* Consecutive across files. */
    uint32_t position;
    uint32_t record_count;
    uint32_t record_bytes;
};

/* Writes "<directory>/<number, 20 digits>.wal" to `out`. */
void wal_file_path(char out[FORMAT_PATH_MAX], const char *directory, uint64_t number);

/* These return positions in the file. */
uint64_t wal_frame_bytes_position(const struct wal_frame *frame);
uint64_t wal_frame_copy_position(const struct wal_frame *frame);
uint64_t wal_frame_end(const struct wal_frame *frame);

/* Replaces the contents of `out` with the directory of `frame->record_count` records, without padding. */
void wal_directory_encode(struct bytes *out, const struct wal_frame *frame, const struct wal_record *records);
/* Decodes the directory at `data`, which is followed by `size` bytes. Returns false if its CRC does not match
 * or the sizes of its records do not add up. */
bool wal_directory_decode(const unsigned char *data, size_t size, struct wal_frame *frame);
/* Returns false if `data` cannot be a directory of this WAL, without the cost of a CRC. */
bool wal_directory_has_id(const unsigned char *data, size_t size, uint64_t wal_id);
/* Returns a record of a directory that wal_directory_decode has accepted. */
struct wal_record wal_directory_record(const unsigned char *data, uint32_t i);

#endif
