/* Recovery of a replica's directory at start-up (docs/reference/disk-format.md). It has two steps, so
 * corruption can be recorded in the journal before any file changes: recovery_inspect only reads and fills in
 * `struct recovery`, and recovery_repair then truncates, renames and rebuilds files. */
#ifndef STORAGE_RECOVERY_RECOVERY_H
#define STORAGE_RECOVERY_RECOVERY_H

#include "node/storage/recovery/hole.h"

struct recovery {
    /* Inputs. */
    struct env *env;
    const char *directory;
    uint64_t raft_group_id;
    int64_t now_ms; /* Becomes the creation time of a segment without an index header. */
    size_t max_batch_bytes;
    uint64_t recorded_durable_index;
    /* True if the log is known to be corrupt. Indexes and the marker are then not trusted, and every batch is
     * checked. */
    bool verify_all;
    /* True if the segments are synced up to recorded_durable_index, which an incomplete replay of the WAL
     * does not ensure. */
    bool is_replayed;
    /* True if reads can deal with holes. An unreadable sector then counts as corruption, and not as an error.
     */
    bool may_be_patched;
    bool keeps_holes;        /* True if corruption leads to recovery_find_hole, and not to recovery_repair. */
    uint64_t needed_index;   /* Retention cannot have deleted the entries from this one on. 0 if unknown. */
    uint64_t snapshot_index; /* Only for recovery_find_hole, like the offset after that entry; 0 if none. */
    int64_t snapshot_offset;

    /* Results of recovery_inspect. */
    struct log_recovery report;
    int status;           /* Set by recovery_fail, together with report.error. */
    struct list segments; /* Queue of the segments to keep, each up to its `end`. */
    bool marker_valid;
    struct log_position end; /* End of the recovered log. */
    bool directory_missing;
    /* The highest index that a tail can have held that is either torn or corrupt; 0 without such a tail. */
    uint64_t doubtful_index;

    /* Results of recovery_find_hole. */
    struct hole_span hole;
    uint64_t least_end_index; /* See struct log_hole. */

    /* Private: the work for recovery_repair. */
    struct recovery_file *files; /* The .log files in ascending order. */
    unsigned file_count;
    unsigned kept_count; /* Number of leading files to keep. The others are renamed to *.damaged. */
    uint64_t *orphans;   /* Base indexes of .idx and .trace files that have no .log file. */
    unsigned orphan_count;
    bool needs_truncation; /* True if the last kept file must be truncated at the end of the log. */
    bool next_is_foreign;  /* True if the file after the kept ones belongs to another log. */
    bool marker_found;
    bool is_synced; /* See segment_mark_synced. */
};

struct recovery_file {
    uint64_t base_index;
    bool header_missing; /* True if no usable index header gives the segment's base offset and term. */
    bool has_checkpoint; /* True if the index has a trusted checkpoint, which is at `unsynced`. */
    bool has_excess;     /* True if the index file may have other records than those up to it. */
    bool has_slack;      /* True if the segment file is longer than its valid batches. */
    /* Start of the data that may be unsynced. An index covers only synced data. */
    struct log_position unsynced;
};

void recovery_init(struct recovery *r, struct env *env, const char *directory, size_t max_batch_bytes,
                   uint64_t recorded_durable_index);
void recovery_close(struct recovery *r); /* Releases the segments that are still in the list. */
/* Records that `action`, such as "read", failed on `path`, and returns `status`, which must not be 0. */
int recovery_fail(struct recovery *r, int status, const char *action, const char *path);
/* Finishes or discards an interrupted swap (segment/swap.h), and replaces lost oldest segments with empty
 * files. Neither changes an index or an offset. It must precede recovery_inspect. [worker] */
void recovery_prepare(struct recovery *r);
/* Examines the directory without changing it, and stores the results in `r`. [worker] */
void recovery_inspect(struct recovery *r);
/* Applies the repairs that recovery_inspect planned and makes the kept entries durable. After a process
 * crash, the newest entries may exist only in the page cache. [worker] */
void recovery_repair(struct recovery *r);

/* The result of checking a file against the fingerprint in its finalized index (recovery_index.c). FOREIGN
 * means that the file has an intact batch other than the expected one. [worker] */
enum recovery_match { RECOVERY_MATCHES, RECOVERY_CORRUPT, RECOVERY_FOREIGN };
enum recovery_match recovery_check_fingerprint(const struct recovery *r, struct env_file *file,
                                               const struct segment_fingerprint *fingerprint);
/* Reads the batch header at `position`. Returns false if it cannot be read or decoded. [worker] */
bool recovery_read_header(const struct recovery *r, struct env_file *file, uint64_t position,
                          struct batch_header *header);

/* Fills in report.known_end_term and report.known_end_index if it is certain where the log ended before the
 * corruption (recovery_end.c). [worker] */
void recovery_find_end(struct recovery *r);
/* Returns true if a credible later batch contradicts the offset or term of the data batch that begins the
 * file and ends at `end`. [worker] */
bool recovery_first_is_outvoted(const struct recovery *r, struct env_file *file, uint64_t file_size,
                                const struct log_position *end);
/* Sets `at` to the beginning of a segment after `end`, whose offset may be unknown. Returns false if the
 * segment cannot continue the log. [worker] */
bool recovery_find_segment_begin(const struct recovery *r, uint64_t base_index, struct log_position *at);
/* Describes the hole at which recovery_inspect has stopped. It changes no file, except that it renames a
 * segment of another log in the hole to *.damaged. [worker] */
void recovery_find_hole(struct recovery *r);
int recovery_set_aside(struct recovery *r, uint64_t base_index); /* [worker] */
/* Returns true if the invalid batch may be a gap, which stands for any number of entries. [worker] */
bool recovery_may_be_gap(struct env_file *file, uint64_t position, const struct batch_header *header);

/* Describes the data after the last valid batch of the last segment (recovery_tail.c). */
struct recovery_tail {
    uint64_t garbage; /* Number of bytes up to the last nonzero one; 0 if all are zero. */
    /* True if a valid batch follows more than one flush's size later, which rules out a torn tail. */
    bool has_distant_batch;
    uint64_t valid_position;
};
/* Examines the file from `at` to its end. Returns 0 or an I/O error. [worker] */
int recovery_tail_inspect(struct env_file *file, const struct log_position *at, size_t max_batch_bytes,
                          struct recovery_tail *tail);
/* Returns the highest index that the `garbage` bytes at `at` can have held. [worker] */
uint64_t recovery_tail_last_index(struct env_file *file, const struct log_position *at, uint64_t garbage,
                                  size_t max_batch_bytes);
/* Finds the first valid batch in [from, end) that could follow `at`. Returns true and sets `position` if
 * there is one. [worker] */
bool recovery_tail_search(struct env_file *file, const struct log_position *at, uint64_t from, uint64_t end,
                          size_t max_batch_bytes, uint64_t *position);
/* Sets `spliced` if the valid data batch at `last` may hold the records of another batch, judging by the
 * invalid data that follows at `at`. Returns 0 or an I/O error. [worker] */
int recovery_tail_check_splice(struct env_file *file, const struct log_position *last,
                               const struct log_position *at, size_t max_batch_bytes, bool *spliced);

#endif
