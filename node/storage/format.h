/* File names and small on-disk structures, as specified in docs/reference/disk-format.md. All integers are
 * big-endian. */
#ifndef STORAGE_FORMAT_H
#define STORAGE_FORMAT_H

#include "node/storage/position.h"
#include "proto/bytes.h"

enum {
    FORMAT_PATH_MAX = 1024,     /* Maximum size of any path that this module builds, including the NUL. */
    FORMAT_DIRECTORY_MAX = 960, /* Maximum length of a directory path passed to this module. */
    FORMAT_INDEX_HEADER_SIZE = 52,
    FORMAT_INDEX_RECORD_SIZE = 84,
    FORMAT_MARKER_SIZE = 68,
    /* The maximum number of unsynced bytes in one log. A crash can therefore tear only this many bytes at the
     * end of the log. Recovery uses this limit to distinguish a torn tail from corruption. */
    FORMAT_FLUSH_MAX_BYTES = 16 * 1024 * 1024,
    /* Readers accept batches of at least this size, so Raft's own entries fit regardless of the topic's
     * limit. */
    FORMAT_BATCH_LIMIT_MIN = 1024 * 1024,
};

/* ---- names ---- */

#define FORMAT_TRACE_SUFFIX ".trace"
#define FORMAT_SYNCED_NAME  "synced"

void format_path(char out[FORMAT_PATH_MAX], const char *directory, const char *name);
/* Writes the directory that contains `path`, which must not end with a slash. */
void format_parent_path(char out[FORMAT_PATH_MAX], const char *path);
/* Writes "<directory>/<base index, 20 digits><suffix>" to `out`. */
void format_segment_path(char out[FORMAT_PATH_MAX], const char *directory, uint64_t base_index,
                         const char *suffix);
/* Returns true and sets `base_index` if the name is a positive 20-digit number followed by exactly
 * `suffix`. */
bool format_segment_name_parse(const char *name, const char *suffix, uint64_t *base_index);

/* ---- index file ---- */

struct segment_header {
    uint64_t base_index;
    int64_t base_offset;
    uint64_t previous_term; /* Term of the entry before base_index; 0 if there is none. */
    int64_t created_ms;
    uint64_t raft_group_id; /* The owning Raft group, which reveals a file from another log. */
};

void format_index_header_encode(struct bytes *out, const struct segment_header *header);
/* Decodes an index header. Returns 0, or ERR_CORRUPT, also for another version. */
int format_index_header_decode(const void *data, size_t size, struct segment_header *header);
/* The checksums of a segment's first and last batch. They reveal that the file was replaced by another one,
 * even if all its batches are valid. */
struct segment_fingerprint {
    bool has_first;
    bool has_last;
    uint32_t first_crc;
    uint32_t last_crc;
    uint64_t last_position;
};
/* Returns true if the fingerprint records a checksum other than `crc` for the batch at `position`. */
bool format_fingerprint_mismatch(const struct segment_fingerprint *fingerprint, uint64_t position,
                                 uint32_t crc);

/* A transaction that an abort marker has ended. */
struct log_abort {
    int64_t producer_id;
    int64_t first_offset;
    int64_t marker_offset;
};

/* The values are stored on disk. */
enum index_record_kind { INDEX_ENTRY = 1, INDEX_ABORT = 2, INDEX_CHECKPOINT = 3 };

struct index_record {
    enum index_record_kind kind;
    struct log_position at;                 /* For INDEX_ABORT, that of the next checkpoint. */
    uint32_t abort_count;                   /* Of the segment, before this abort or checkpoint. */
    struct log_abort abort;                 /* For INDEX_ABORT. */
    struct segment_fingerprint fingerprint; /* For INDEX_CHECKPOINT. */
};
void format_index_record_encode(struct bytes *out, const struct segment_header *header,
                                const struct index_record *record);
/* Decodes FORMAT_INDEX_RECORD_SIZE bytes. Returns false if they are corrupt or of another segment. */
bool format_index_record_decode(const void *data, const struct segment_header *header,
                                struct index_record *record);

/* ---- clean shutdown marker ---- */

struct clean_marker {
    uint64_t base_index;     /* Base index of the last segment. */
    struct log_position end; /* end.position equals the segment's file size. */
};
void format_marker_encode(struct bytes *out, const struct clean_marker *marker);
int format_marker_decode(const void *data, size_t size, struct clean_marker *marker);

#endif
