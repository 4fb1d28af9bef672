/* Declarations shared by the inspect*.c files. */
#ifndef STORAGE_INSPECT_INSPECT_INTERNAL_H
#define STORAGE_INSPECT_INSPECT_INTERNAL_H

#include "node/base/hash.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/segment/segment.h"
#include "node/storage/segment/swap.h"

enum { INSPECT_BATCH_MAX = 128 * 1024 * 1024, INSPECT_UNCOMPRESSED_MAX = 256 * 1024 * 1024 };

/* Consecutive bytes of a segment that intact WAL records hold. */
struct inspect_wal_range {
    uint64_t segment_index;
    uint64_t position;
    struct log_position end;
};

/* The state of one replica in the journal and in the WAL. */
struct inspect_replica {
    uint64_t raft_group_id;
    uint64_t durable_index;
    uint64_t wal_incarnation;
    struct inspect_wal_range *ranges;
    size_t range_count;
    bool is_inspected;
    UT_hash_handle hh;
};

struct inspect {
    struct env *env;
    const struct inspect_callbacks *callbacks;
    void *data;
    struct inspect_summary *summary;
    struct error *error; /* May be NULL. */
    /* The journal's state, if an entire data directory is inspected. */
    struct inspect_replica *replicas;
    struct journal_wal wal;
};

__attribute__((format(printf, 5, 6))) void inspect_problem(struct inspect *in, enum inspect_severity severity,
                                                           const char *path, uint64_t position,
                                                           const char *format, ...);
/* Sets the error for `path` and returns `status`. */
int inspect_failed(struct inspect *in, int status, const char *path);

/* ---- inspect_journal.c ---- */
int inspect_journal(struct inspect *in, const char *path);
/* Inspects both copies in a data directory. */
int inspect_journals(struct inspect *in, const char *directory);
struct inspect_replica *inspect_find_replica(const struct inspect *in, uint64_t raft_group_id); /* Or NULL. */
void inspect_free_replicas(struct inspect *in);

/* ---- inspect_wal.c ---- */
/* Inspects the files that the journal names. Call it after inspect_journals and before the segments. */
int inspect_wal(struct inspect *in, const char *data_directory);
int inspect_wal_file(struct inspect *in, const char *path, uint64_t number);
/* Returns true if the WAL holds the bytes at `at`, and moves `at` past them. `replica` may be NULL. */
bool inspect_skip_wal_range(const struct inspect_replica *replica, uint64_t segment_index,
                            struct log_position *at);

/* ---- inspect_segment.c ---- */
struct inspect_chain {
    struct swap swap; /* The directory's unfinished swap; base_index is 0 if there is none. */
    uint64_t raft_group_id;
    bool known; /* True if `at` holds the end of the previous segment. */
    bool last;  /* True if no segment follows. */
    uint64_t recorded_durable_index;
    const struct inspect_replica *replica; /* NULL if the journal was not read or lacks the group. */
    struct log_position at;                /* Result: the log position after the last valid batch. */
};
int inspect_segment(struct inspect *in, const char *directory, uint64_t base_index,
                    struct inspect_chain *chain);
int inspect_index(struct inspect *in, const char *path);
/* Reports a valid batch at `at`, and its records. */
void inspect_show_batch(struct inspect *in, const struct inspect_segment *segment,
                        const struct log_position *at, uint64_t term, const struct batch_header *header,
                        const unsigned char *bytes);

#endif
