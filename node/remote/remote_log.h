/* The replicated description of the records that a partition has in the bucket
 * (docs/internals/remote-storage.md). This module performs no I/O.
 *
 * The records form a tree whose nodes all have the same summary, so one descent finds an offset, a time, a
 * leader epoch or a size:
 *
 *     struct remote_log   page ............ page ............ chunk  chunk      in the snapshot
 *     level 2 and above   chunk ... chunk                                       one object each
 *     level 1             block ... block                                       one object each
 *     level 0             aborts, batches                                       a range of its chunk
 *
 * Invariants: sibling parts are in offset order, without a hole or an overlap. Objects are immutable, and
 * hold no log start offset. Only a committed change alters the log, so Raft fences a deposed leader. */
#ifndef REMOTE_REMOTE_LOG_H
#define REMOTE_REMOTE_LOG_H

#include "node/bucket/bucket.h"
#include "proto/bytes.h"
#include "proto/schema/remote.pb-c.h"

#define REMOTE_FOLDER "remote/"

enum { REMOTE_BLOCK = 0, REMOTE_CHUNK = 1, REMOTE_LEVEL_MAX = 32 };

/* With the Raft group's id, this names an object. No attempt to upload reuses a name. */
struct remote_object {
    uint64_t term;     /* That of the leader that wrote it. */
    uint64_t sequence; /* That of the change that adds it. */
    uint32_t nonce;    /* Random. */
};

struct remote_part {
    uint32_t level;
    struct remote_object object; /* For a block, its chunk's. */
    uint32_t position, size;     /* In the object: a block's bytes, or the Listing of any other part. */
    int64_t first_offset, end_offset;
    uint64_t first_byte, end_byte; /* Sums of the sizes of all earlier batches of the remote log. */
    int64_t max_timestamp_ms;      /* -1 if no record has a timestamp. */
    int32_t last_epoch;            /* The leader epoch of the last batch. */
    uint32_t listing_crc;          /* It shows whether a rebuilt chunk or page has the same children. */
};

/* All zeros is an empty log. All fields are read-only. */
struct remote_log {
    uint64_t sequence; /* The number of changes so far. */
    /* The first chunk that has not been trimmed begins here. It can lie inside a page. Readers must use the
     * partition's start offset instead, which is never lower while they need the remote log. */
    int64_t first_offset;
    uint64_t first_byte;
    uint64_t end_index; /* The Raft index at which the next chunk begins. */
    struct remote_part *parts;
    size_t count;
};

void remote_log_close(struct remote_log *log); /* Leaves the log empty. */
void remote_log_copy(struct remote_log *empty, const struct remote_log *log);
static inline bool remote_log_is_empty(const struct remote_log *log)
{
    return log->count == 0;
}
/* These two return first_offset and first_byte for an empty log. */
int64_t remote_log_end_offset(const struct remote_log *log);
uint64_t remote_log_end_byte(const struct remote_log *log);
static inline uint64_t remote_log_bytes(const struct remote_log *log)
{
    return remote_log_end_byte(log) - log->first_byte;
}

/* Finds the first run of `fanout` parts of one level, which should become a page. Returns its position, or
 * `count`. Replacing such runs keeps the snapshot logarithmic in the size of the log. */
size_t remote_log_full_run(const struct remote_log *log, size_t fanout);
/* Returns the summary of consecutive parts, one level above the highest, without an object. */
struct remote_part remote_parts_summarize(const struct remote_part *parts, size_t count);

/* ---- changes, which are state entries of the partition's log ---- */

enum remote_change_kind {
    REMOTE_ADD_CHUNK, /* The chunk must continue the log, unless that is empty. */
    REMOTE_ADD_PAGE,  /* The page replaces the parts that it covers exactly. */
    REMOTE_TRIM,      /* The chunks below `first_offset` are dropped. It may drop none. */
};

struct remote_change {
    enum remote_change_kind kind;
    uint64_t sequence; /* One more than the log's. */
    struct remote_part part;
    uint64_t end_index;   /* With a chunk. */
    int64_t first_offset; /* This field and the next are for a trim, and give a boundary between chunks. */
    uint64_t first_byte;
};

/* Appends a state entry. */
void remote_change_encode(const struct remote_change *change, struct bytes *out);
/* Applies a state entry. Returns 0, ERR_CORRUPT if it is malformed, ERR_UNSUPPORTED_VERSION, or ERR_CONFLICT
 * if it does not fit the log. After an error, the log is unchanged on every replica. */
int remote_log_apply(struct remote_log *log, const void *entry, size_t size);

/* ---- encoding ---- */

void remote_part_to_message(const struct remote_part *part, Flotilla__Remote__Part *m);
/* Returns false if the message is invalid. */
bool remote_part_from_message(const Flotilla__Remote__Part *m, struct remote_part *part);

/* Appends a packed Log, or nothing if the log has never changed. */
void remote_log_encode(const struct remote_log *log, struct bytes *out);
/* Replaces the log. Returns 0, or ERR_CORRUPT and leaves it empty. */
int remote_log_decode(struct remote_log *log, const void *data, size_t size);

/* The children of a page or a chunk. The owner frees `parts`. */
struct remote_listing {
    struct remote_part *parts;
    size_t count;
    uint32_t filter_position, filter_size; /* A chunk's filter of trace ids; the size is 0 without one. */
};
void remote_listing_encode(const struct remote_listing *listing, struct bytes *out);
/* Returns 0, or ERR_CORRUPT unless the children add up to `parent`. May run on any thread. */
int remote_listing_decode(const struct remote_part *parent, const void *data, size_t size,
                          struct remote_listing *listing);
/* Derives the summary of a chunk or a page from its entire object. Returns false if that has no Listing. */
bool remote_part_from_content(struct remote_object object, const unsigned char *data, size_t size,
                              struct remote_part *part);

/* Writes the object's name, and returns `name`. The names of one Raft group are adjacent in a listing. */
const char *remote_object_name(uint64_t raft_group_id, struct remote_object object,
                               char name[BUCKET_NAME_SIZE]);
/* Returns false for any other name. */
bool remote_parse_name(const char *name, uint64_t *raft_group_id, struct remote_object *object);

#endif
