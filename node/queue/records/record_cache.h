/* The leader's cache of parsed batches. It gives the engine synchronous access to a record by its offset, and
 * loads missing ones from the queue log, with read-ahead. Workers decompress. All caches of a node share one
 * memory budget, and evict the least recently used batches.
 *
 * A cached record is valid until the end of the current callback of the event loop. Its `encoded` slice can
 * be referenced for longer. */
#ifndef QUEUE_RECORDS_RECORD_CACHE_H
#define QUEUE_RECORDS_RECORD_CACHE_H

#include "node/queue/log/queue_log.h"
#include "proto/queue/message.h"

struct record_cache;
struct record_budget;

struct record_budget *record_budget_create(size_t limit_bytes);
void record_budget_destroy(struct record_budget *budget); /* All its caches must be destroyed. */
size_t record_budget_used_bytes(const struct record_budget *budget);

/* `loaded` is called when it is worth repeating a call that returned RECORD_LOADING. */
struct record_cache *record_cache_create(struct queue_log *log, struct record_budget *budget,
                                         void (*loaded)(void *data), void *data);
/* Makes a new cache show the records of open and aborted transactions, up to the high watermark. */
void record_cache_show_uncommitted(struct record_cache *cache);
/* Cancels the reads. It may be called while a worker is busy for the cache. */
void record_cache_destroy(struct record_cache *cache);

/* Adds a proposed batch, which need not be committed and must not be transactional. The cache must be
 * destroyed when leadership ends. */
void record_cache_add(struct record_cache *cache, const struct batch_header *header,
                      const struct slice *batch);
/* Reports that the stable offset may have advanced, so evicted batches below it can be read again. */
void record_cache_committed(struct record_cache *cache);
/* Evicts the batches that `offset` has passed since the last call. One that is loaded again stays until the
 * budget evicts it, because its reader may have to wait for a turn before it can use the record. */
void record_cache_release_below(struct record_cache *cache, int64_t offset);
/* Evicts all batches immediately and cancels the reads. No cached record may be in use. */
void record_cache_invalidate(struct record_cache *cache);

struct cached_record {
    struct message_facts facts;
    /* The record as a run of one. The bytes of consecutive records of a batch are adjacent. The slice holds
     * no reference of its own. */
    struct record_run run;
    struct slice encoded;
    bool is_reopened;           /* Only served_queue_read sets it. The timestamp is then that of a redrive. */
    int64_t first_timestamp_ms; /* If `is_reopened`: the timestamp of the record itself. */
    int64_t hole_end;           /* Set instead of the other fields for an offset without a record. */
};

enum { RECORD_LOADING = 1 };

/* Returns true if a read at the offset `from` probably returns the record at `offset` too. */
static inline bool record_is_nearby(int64_t from, int64_t offset)
{
    enum { NEARBY_RECORDS = 64 };
    return from <= offset && offset - from < NEARBY_RECORDS;
}

/* Finds a record that has been proposed. Returns 0; RECORD_LOADING; ERR_OFFSET_OUT_OF_RANGE if it has been
 * deleted; ERR_NOT_FOUND if the offsets from it to before `hole_end` have no record or are removed; or
 * ERR_CORRUPT if its batch cannot be parsed. A batch that was loaded stays cached until `loaded` has
 * returned, whatever the budget, so a caller that retries there always makes progress. */
int record_cache_get(struct record_cache *cache, int64_t offset, struct cached_record *record);
/* Remembers where a record is that will be needed out of order, so that a miss reads only the record. It must
 * not belong to an aborted transaction. */
void record_cache_locate(struct record_cache *cache, const struct log_fragment *fragment);
/* Returns the number of calls of record_cache_prefetch that are useful after a miss. It is 0 until the reads
 * of the earlier calls have ended. */
unsigned record_cache_prefetch_limit(const struct record_cache *cache);
/* Starts to read a record that will be needed after the one at `previous`, unless read-ahead covers it. */
void record_cache_prefetch(struct record_cache *cache, int64_t previous, int64_t offset);
/* Returns true if record_cache_get needs no read for the offset. */
bool record_cache_has(struct record_cache *cache, int64_t offset);
/* Decodes a cached record. The header array is valid like the record, but at most until the next call
 * for this cache. */
void record_cache_decode(struct record_cache *cache, const struct cached_record *cached,
                         struct record *record);
/* Returns the HEADER_BCC that the last record_cache_decode has left out, or zeros. */
struct record_header record_cache_bcc(const struct record_cache *cache);

#endif
