/* What the files of tiering share. Nothing here is replicated, and a new leader begins without it. */
#ifndef PARTITION_TIERING_WORK_H
#define PARTITION_TIERING_WORK_H

#include "node/partition/internal.h"
#include "node/partition/tiering.h"

/* An EVICT command that no durable snapshot is known to cover. */
struct uncovered_eviction {
    uint64_t index; /* 0 if there is none. */
    int64_t offset;
};

/* A search for the block at which the total retention limits end. */
struct remote_expiry {
    struct remote_req req;
    enum { EXPIRY_IDLE, EXPIRY_BY_SIZE, EXPIRY_BY_AGE, EXPIRY_BY_LAST_TIMESTAMP, EXPIRY_REPORTING } phase;
    uint64_t excess_byte; /* The blocks that end at or below this byte exceed retention.bytes. */
    int64_t oldest_ms;
    int64_t young_offset, low, high, probe; /* See tiering_expiry.c. */
    int64_t size_offset, age_offset;        /* The results. */
    /* The first block that each limit keeps. No search is needed while that block is within the limit. */
    struct remote_part kept_by_size, kept_by_age;
    struct remote_part young; /* Becomes kept_by_age once the search has succeeded. */
};

enum { TIERING_METRICS = 4 };

struct tiering_work {
    struct partition *partition;
    struct env_task step;
    struct env_timer tick; /* Runs while records arrive, or a change waits to be repeated. */
    uint64_t unchecked_bytes;
    bool has_metrics;
    struct metric metrics[TIERING_METRICS];

    struct upload *repair; /* On any replica. */

    /* Eviction, on every replica. */
    struct uncovered_eviction oldest, newest;
    int64_t covered_offset;
    struct env_timer poll;
    unsigned polls_left;

    /* The leader's. At most one of `upload`, `trim` and `change` is pending, because each of them claims the
     * remote log's next sequence number. */
    uint64_t term;           /* 0 unless this replica is the ready leader. */
    int64_t hole_offset;     /* The end of a hole that only the bucket can fill, or 0. */
    int64_t due_offset;      /* Local retention would evict the records below this offset. */
    int64_t headroom_offset; /* The records below this offset have used half of the local retention. */
    struct upload *upload;
    uint64_t claimed_sequence; /* That of the last upload of this term, or 0. */
    struct remote_req trim;
    bool is_trimming, has_trim_failed;
    int64_t next_trim_offset; /* A lower start offset frees no chunk. */
    struct proposal change, evict;
    bool is_changing, is_evicting;
    uint64_t retry_ns;
    unsigned failures;
    struct remote_expiry expiry;
};

/* ---- tiering.c ---- */

struct tiering_work *tiering_work(struct partition *p); /* Creates it at the first call. */
void tiering_step_later(struct tiering_work *w);
/* These two return a topic's local limit, or -1 if it has none. */
int64_t tiering_local_bytes(const struct partition *p);
int64_t tiering_local_ms(const struct partition *p);

/* ---- tiering_leader.c ---- */

/* Applies the local limits to the log. The active segment counts only if `with_active` is true, because
 * evicting it costs a small chunk and a new segment. */
void leader_measure(struct tiering_work *w, bool with_active);
/* Starts whatever the measurements and the start offset require. */
void leader_step(struct tiering_work *w);
/* Cancels the searches and discards the measurements. */
void leader_reset(struct tiering_work *w);
/* Returns the size at which a chunk is worth uploading before its eviction is due. */
size_t leader_full_chunk_bytes(const struct partition *p);
/* Ends an upload. `change` adds its object, or is NULL after a failure. */
void leader_note_uploaded(struct tiering_work *w, const struct remote_change *change, const char *failure);

/* ---- tiering_upload.c ---- */

/* Both functions set w->upload, which ends with leader_note_uploaded unless it is stopped. */
/* Uploads about `bytes` of the batches between the offsets, the first of which must be local. */
void upload_chunk(struct tiering_work *w, int64_t from_offset, int64_t limit_offset, size_t bytes);
void upload_page(struct tiering_work *w, const struct remote_part *parts, size_t count);
/* Stops w->upload or w->repair, and sets it to NULL. Has no effect if it is NULL. */
void upload_stop(struct upload **upload);

/* ---- tiering_eviction.c ---- */

/* Deletes the segments that the durable snapshot allows, and polls for the others. */
void eviction_step(struct tiering_work *w);

/* ---- tiering_expiry.c ---- */

void expiry_reset(struct remote_expiry *e);

#endif
