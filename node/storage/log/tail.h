/* The tail cache: a ring buffer of a log's newest entries, in index order. It holds all entries that are not
 * written yet, and older ones up to the size limit. Reads of these entries need no file access.
 *
 * A state entry leaves the cache as soon as it is written, because no consumer reads it and it would push
 * records out. No other entries are missing. */
#ifndef STORAGE_LOG_TAIL_H
#define STORAGE_LOG_TAIL_H

#include "node/base/buf.h"
#include "node/storage/position.h"

struct tail_entry {
    struct log_position at; /* Log position before the batch. */
    uint64_t next_index;
    int64_t next_offset; /* Equals at.offset for a control batch other than a gap. */
    struct slice bytes;  /* Holds one reference. */
    bool is_state;
};

struct tail {
    struct tail_entry *ring;
    size_t capacity; /* A power of two, or 0. */
    size_t head;
    size_t count;
    uint64_t first_state_index; /* No cached state entry has a lower index; 0 if none is cached. */
    /* The offset after the newest gap or thinned batch. Reads below it use the files, because finding the
     * next record may require decompression. */
    int64_t readable_offset;
    uint64_t bytes; /* Memory used by the batches and their ring entries, except state entries. */
};

void tail_init(struct tail *t);
void tail_close(struct tail *t);
/* Appends the batch that lies between `at` and `after`, and takes over the reference in `bytes`. */
void tail_push(struct tail *t, const struct log_position *at, const struct log_position *after,
               const struct batch_header *header, struct slice bytes);
struct tail_entry *tail_at(const struct tail *t, size_t i); /* Entry 0 is the oldest. */
/* Returns the entry or gap that contains this Raft index, or NULL if it is not cached. */
struct tail_entry *tail_find(const struct tail *t, uint64_t index);
/* Returns the newest cached entry up to this Raft index, or NULL. */
struct tail_entry *tail_find_or_earlier(const struct tail *t, uint64_t index);
/* Returns the position of the first entry that contains or follows `offset`. Returns t->count if there is
 * none, or if the cache cannot serve `offset`. */
size_t tail_position_of_offset(const struct tail *t, int64_t offset);
/* tail_truncate drops the entries from `index` on. tail_drop_through drops those up to and including
 * `index`. */
void tail_truncate(struct tail *t, uint64_t index);
void tail_drop_through(struct tail *t, uint64_t index);
/* Drops the state entries, and then the oldest entries until at most `limit` bytes are left. Keeps all
 * entries above `written_index`. */
void tail_evict(struct tail *t, uint64_t limit, uint64_t written_index);
/* Drops the oldest entries until at most `limit` bytes are left, but none above `index` and none that ends
 * after `offset`. An empty cache frees its ring. */
void tail_expire(struct tail *t, uint64_t limit, uint64_t index, int64_t offset);

#endif
