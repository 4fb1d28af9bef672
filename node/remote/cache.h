/* The verified ranges of remote objects that a node has in memory, and their downloads. Private to
 * node/remote. All functions and callbacks run on the event loop.
 *
 *     QUEUED -> LOADING -> READY or FAILED
 *
 * A download starts only after its memory has been freed, so the entries and the downloads together stay
 * within the budget. The exception is a range that is larger than the budget, which has the cache to itself
 * until it has been read. A FAILED entry stays for a moment, so that retries do not reach the bucket. */
#ifndef REMOTE_CACHE_H
#define REMOTE_CACHE_H

#include "node/base/hash.h"
#include "node/remote/chunk.h"

struct remote_store;

enum range_kind { RANGE_LISTING, RANGE_BLOCK, RANGE_FILTER };
enum range_state { RANGE_QUEUED, RANGE_LOADING, RANGE_READY, RANGE_FAILED };

struct remote_range {
    uint64_t raft_group_id;
    enum range_kind kind;
    struct remote_part part; /* For a filter, the chunk with the filter's position and size. */
};

static inline struct remote_range remote_range_of(uint64_t raft_group_id, const struct remote_part *part)
{
    return (struct remote_range){raft_group_id, part->level == REMOTE_BLOCK ? RANGE_BLOCK : RANGE_LISTING,
                                 *part};
}

struct range_content {
    struct slice bytes; /* A block's batches, or a filter. */
    struct remote_block block;
    uint32_t *positions; /* Of each batch in `bytes`. */
    size_t batch_count;
    struct remote_listing listing;
};

struct range_key {
    uint64_t raft_group_id, term, sequence;
    uint32_t nonce, position;
};

struct range_entry {
    struct remote_range range; /* This field and the next three are read-only. */
    enum range_state state;
    struct range_content content;
    char *message; /* Why it has FAILED. The code is always ERR_REMOTE_UNAVAILABLE. */

    struct range_key key;
    UT_hash_handle hh;
    struct list node; /* In the list that its state selects. */
    struct list pins;
    uint64_t charge_bytes;
    uint64_t ticket;  /* The lowest of its pins, while it is queued. */
    uint64_t used_ms; /* For a FAILED entry, the time of the failure. */
    uint64_t held_until_ms;
    bool is_prefetched; /* No request has needed it yet. */
    struct block_download *download;
};

/* Keeps an entry in the cache. It starts out zeroed. */
struct range_pin {
    struct range_entry *entry;
    struct list node;
    uint64_t ticket; /* Downloads start in the order of the tickets. */
    /* Runs when the entry becomes READY or FAILED. It must not use the cache. */
    void (*settled)(struct range_pin *pin);
};

struct range_cache {
    uint64_t budget_bytes, used_bytes;
    uint64_t retained_bytes; /* The part of `used_bytes` from remote_set_retained. */
    uint64_t listing_bytes;  /* Of those that are READY. */
    struct range_entry *entries;
    struct list queue, loading;
    struct list listings, blocks, prefetched; /* The settled entries, least recently used first. */
    unsigned downloads;
    bool is_failing; /* No download has succeeded since one has found the bucket unavailable. */
    uint64_t resume_ms;
    uint64_t successes;
    struct env_task task;
    struct env_timer timer;
};

void range_cache_init(struct range_cache *c, uint64_t budget_bytes);
void range_cache_close(struct remote_store *s); /* No entry may be pinned. */

/* Returns the entry if it is READY or FAILED, and otherwise NULL. It is valid until the next prefetch or the
 * end of the caller's callback. */
struct range_entry *range_cache_find(struct remote_store *s, const struct remote_range *range);
/* Returns the held block that has the offset, or NULL. The listings that lead to it may have been evicted. */
const struct range_entry *range_cache_find_held(struct remote_store *s, uint64_t raft_group_id,
                                                int64_t offset);
/* Pins the range's entry, and downloads it if necessary. Returns true if it is already READY or FAILED. */
bool range_cache_pin(struct remote_store *s, struct range_pin *pin, const struct remote_range *range);
/* Has no effect without an entry. A downloaded block is held for a moment until a pin ends with `is_read`,
 * because a reader that could not wait for it will return. */
void range_cache_unpin(struct remote_store *s, struct range_pin *pin, bool is_read);
/* Starts the download if that delays no request and displaces no other prefetch. Returns false if the range
 * is neither in the cache nor on its way. It never evicts a listing. */
bool range_cache_prefetch(struct remote_store *s, const struct remote_range *range);

/* Stops the requests to the buckets, whose list is about to change. They start again afterwards. */
void range_cache_requeue(struct remote_store *s);

#endif
