/* The definition of struct remote_store, which is private to node/remote. */
#ifndef REMOTE_INTERNAL_H
#define REMOTE_INTERNAL_H

#include "node/base/log_limit.h"
#include "node/remote/cache.h"
#include "node/remote/problems.h"
#include "node/remote/reader.h"
#include "node/remote/walk.h"

enum { REMOTE_DAMAGES_MAX = 16, REMOTE_STREAMS_MAX = 64, REMOTE_METRICS = 9 };

/* A problem that remote_store_health shows. See problems.c. */
struct remote_problem {
    uint64_t until_ms, recheck_ms;
    struct remote_range range; /* That of a failed read. */
    struct error error;
};

/* A reader, as recognized by its offsets. */
struct remote_stream {
    uint64_t raft_group_id;
    int64_t offset, next_offset; /* Of its last read. */
    uint64_t used_ms;
    unsigned window_blocks; /* 0 until a read has continued another. */
};

struct remote_store {
    struct env *env;
    struct logger *logger;
    const struct archive_config *config;
    struct bucket *bucket;
    struct inherited_archive {
        char *url;
        struct bucket *bucket; /* NULL until a read needs it. */
    } inherited[REMOTE_SOURCES_MAX - 1];
    size_t inherited_count;

    char anchor[BUCKET_NAME_SIZE];
    bool has_written; /* The last write succeeded. */
    uint64_t write_resume_ms;
    unsigned pending_writes;

    struct range_cache cache;
    uint64_t tickets;
    struct list detached; /* The reads that continue without a request (reader.c). */
    size_t detached_count;
    struct remote_stream streams[REMOTE_STREAMS_MAX];

    struct remote_damage {
        struct remote_problem problem;
        struct range_key key;
        bool is_missing;
    } damages[REMOTE_DAMAGES_MAX];
    remote_damage_cb watcher;
    void *watcher_data;
    remote_exempt_cb exempts;
    void *exempts_data;
    struct remote_problem read_failure, write_failure;
    struct range_pin recheck;
    struct env_timer tick; /* Runs while there is a problem. */
    struct log_limit log_limit;

    struct {
        uint64_t read_bytes, written_bytes, reads, writes, read_failures, write_failures, hits, misses;
    } counts;
    bool has_metrics;
    struct metric metrics[REMOTE_METRICS];
};

/* ---- store.c ---- */

/* Gets the archive that reads try in place `index`. Returns 0, ERR_NOT_FOUND after the last one, or
 * ERR_INVALID_CONFIG. */
int remote_store_source(struct remote_store *s, size_t index, struct bucket **bucket, struct error *error);

/* ---- problems.c ---- */

/* These two record the result of a transfer for the log, the metrics and the health. `error` is NULL after
 * a success. That of a read is one of bucket.h. */
void remote_store_note_read(struct remote_store *s, const struct range_entry *e, const struct error *error);
void remote_store_note_write(struct remote_store *s, const struct error *error);
void remote_problems_close(struct remote_store *s);

/* ---- reader.c ---- */

void remote_drop_detached(struct remote_store *s);

/* ---- prefetch.c ---- */

/* Notes that a reader is at `offset`, and prefetches if it has come there sequentially. */
void remote_stream_advance(struct remote_source source, int64_t offset, bool is_cached);
/* Notes where the read at `offset` has ended. */
void remote_stream_extend(struct remote_store *s, uint64_t raft_group_id, int64_t offset,
                          int64_t next_offset);

#endif
