/* Declarations shared by the inspect*.c files. */
#ifndef STORAGE_INSPECT_INSPECT_INTERNAL_H
#define STORAGE_INSPECT_INSPECT_INTERNAL_H

#include "node/storage/inspect/inspect.h"
#include "node/storage/segment/segment.h"
#include "node/storage/segment/swap.h"

enum { INSPECT_BATCH_MAX = 128 * 1024 * 1024, INSPECT_UNCOMPRESSED_MAX = 256 * 1024 * 1024 };

struct inspect_durable_index {
    uint64_t raft_group_id;
    uint64_t index;
};

struct inspect {
    struct env *env;
    const struct inspect_callbacks *callbacks;
    void *data;
    struct inspect_summary *summary;
    char *message;
    size_t message_size;
    /* Durable indexes from the journal, if an entire data directory is inspected. */
    struct inspect_durable_index *durable_indexes;
    size_t durable_index_count;
};

__attribute__((format(printf, 5, 6))) void inspect_problem(struct inspect *in, enum inspect_severity severity,
                                                           const char *path, uint64_t position,
                                                           const char *format, ...);
/* Stores an error message for `path` and returns `status`. */
int inspect_failed(struct inspect *in, int status, const char *path);

/* ---- inspect_journal.c ---- */
int inspect_journal(struct inspect *in, const char *path);
/* Inspects both copies in a data directory. */
int inspect_journals(struct inspect *in, const char *directory);
uint64_t inspect_durable_index_of(const struct inspect *in, uint64_t raft_group_id);

/* ---- inspect_segment.c ---- */
struct inspect_chain {
    struct swap swap; /* The directory's unfinished swap; base_index is 0 if there is none. */
    uint64_t raft_group_id;
    bool known; /* True if `at` holds the end of the previous segment. */
    bool last;  /* True if no segment follows. */
    uint64_t recorded_durable_index;
    struct log_position at; /* Result: the log position after the last valid batch. */
};
int inspect_segment(struct inspect *in, const char *directory, uint64_t base_index,
                    struct inspect_chain *chain);
int inspect_index(struct inspect *in, const char *path);

#endif
