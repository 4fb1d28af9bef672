/* What recovery finds in a log's files. The log passes it on to its owner (log/log.h, log/log_holes.h). */
#ifndef STORAGE_RECOVERY_FINDINGS_H
#define STORAGE_RECOVERY_FINDINGS_H

#include "proto/error.h"
#include <stdbool.h>
#include <stdint.h>

/* The result of recovery. */
struct log_recovery {
    bool clean; /* True if a valid clean shutdown marker made scanning unnecessary. */
    uint64_t scanned_bytes;
    uint64_t torn_bytes; /* Size of the torn tail that was discarded. */
    bool misread;        /* True if a checksum mismatch disappeared when the data was read again. */
    /* True if synced entries are corrupt or missing. The log is blocked there (log_holes.h), unless it cannot
     * be patched or its owner has marked it with journal_put_corrupt_frozen. Then it was truncated, and the
     * removed data was kept in *.damaged files. */
    bool corrupt;
    uint64_t corrupt_index;
    /* The term and index at which the log ended before it was truncated. They come from intact batches after
     * the corrupt part. The index is 0 if the end is unknown. */
    uint64_t known_end_term;
    uint64_t known_end_index;
    char corruption[256]; /* Describes the first corruption that was found, for the node's log. */
    /* Why the log did not open, or NULL. It is valid only during the callback that receives it. */
    struct error *error;
};

#define LOG_HOLE_UNKNOWN UINT64_MAX

/* Valid data batches inside a hole whose indexes nothing reveals. They may also come from a misdirected
 * write, so they count as entries only once a patch, or the replacement of lost entries, has reached them. */
struct log_island {
    uint64_t position; /* In the file. 0 if there is no island. */
    int64_t offset, end_offset;
    uint64_t term;
    uint64_t least_index, most_index; /* The range for the first batch that the known entries allow. */
    bool is_confirmed;                /* It is too long for a misdirected page. */
    uint64_t searched_index; /* It hides no other island up to this entry, which a patch has reached. */
};

#endif
