/* Reads the WAL's files, and finds what is missing from them. It changes nothing.
 *
 * Only one frame is written at a time, so only the last one can be torn. Any other invalid frame or record is
 * corruption, and so is one that the journal knows to be synced. */
#ifndef STORAGE_WAL_WAL_SCAN_H
#define STORAGE_WAL_WAL_SCAN_H

#include "node/storage/journal/journal.h"
#include "node/storage/wal/wal_format.h"

enum wal_problem_kind {
    WAL_FILE_MISSING,
    WAL_FILE_TRUNCATED,
    WAL_SECTOR_UNREADABLE, /* The first of its file. Other problems tell what it has cost. */
    WAL_FRAMES_MISSING,    /* It is unknown which logs had records in them. */
    WAL_RECORD_CORRUPT,    /* It affects one log. */
    WAL_DIRECTORY_CORRUPT, /* The other copy is intact, so nothing is lost. */
};
const char *wal_problem_text(enum wal_problem_kind kind);

struct wal_problem {
    enum wal_problem_kind kind;
    uint64_t file;
    uint64_t position;
    uint64_t frame; /* The frame that has the problem, or 0 if it concerns more than one. */
};

enum { WAL_PROBLEMS_MAX = 16 };

struct wal_scan {
    /* Inputs. */
    struct env *env;
    const char *directory;
    const char *path; /* If not NULL, it replaces the usual path of the only file. */
    struct journal_wal state;
    bool is_live; /* The WAL is being written, so the frames after `state.synced_frame` are ignored. */
    /* Returns true if the record is to be checked and passed to `visit`. */
    bool (*selects)(void *data, const struct wal_record *record);
    /* Receives the selected records in order. `bytes` is NULL if they are torn or corrupt. A result other
     * than 0 ends the scan. */
    int (*visit)(void *data, const struct wal_frame *frame, const struct wal_record *record,
                 const unsigned char *bytes);
    void *data;

    /* Results. */
    uint64_t synced_frame; /* The frames up to this one had been synced. The next one may be torn. */
    /* The highest frame that may be missing as a whole: 0 if none, UINT64_MAX if the WAL's end is unknown. */
    uint64_t lost_frame;
    bool is_torn;
    struct wal_problem problems[WAL_PROBLEMS_MAX]; /* The first ones. A torn frame is not a problem. */
    unsigned problem_count;
    uint64_t failed_file; /* The file that could not be read, or 0. */
};

/* Returns 0, an I/O error, or the error of `visit`. It needs memory for one file. [worker] */
int wal_scan_run(struct wal_scan *scan);

#endif
