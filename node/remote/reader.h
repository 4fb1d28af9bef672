/* Reads and searches a remote log through the node's cache. The rules of store.h apply to all requests. A
 * request copies what it needs of `log`, which may change meanwhile.
 *
 * Concurrent requests for one range share a download. Requests wait in order while the cache's budget is in
 * flight, and a prefetch never delays or displaces a range that a request waits for. */
#ifndef REMOTE_READER_H
#define REMOTE_READER_H

#include "node/remote/store.h"
#include "node/storage/log/log_aborts.h"

/* ---- finding a part ---- */

/* A search finds the first part of `level` that ends above `from_offset` and for which all of the conditions
 * hold. A zeroed condition holds for every part. */
struct remote_query {
    uint32_t level; /* REMOTE_BLOCK or REMOTE_CHUNK. */
    int64_t from_offset;
    bool has_timestamp;
    int64_t timestamp_ms; /* With has_timestamp, max_timestamp_ms must be at least this. */
    int32_t epoch;        /* last_epoch must be at least this. */
    uint64_t byte;        /* end_byte must be at least this. */
};

struct remote_req {
    void *data;
    uint32_t owner;     /* Set by the caller: the owner of any decompression (env/turn_queue.h). */
    bool is_cache_miss; /* Set by remote_read when it is submitted: the request waits for the bucket. */
    /* The results. Each function names those that it sets. They are valid during the callback. */
    bool is_found;
    struct remote_part part;
    int64_t offset, timestamp_ms;
    struct slice bytes; /* The callback takes over the reference. The cache shares it, so it is read-only. */
    const struct log_abort *aborts;
    size_t abort_count;
    const struct error *error;          /* NULL after a success. */
    struct remote_operation *operation; /* private */
};
/* The request may be freed or submitted again inside the callback, once its results have been used. */
typedef void (*remote_cb)(struct remote_req *req, int status);

/* Identifies a remote log. */
struct remote_source {
    struct remote_store *store;
    uint64_t raft_group_id;
    const struct remote_log *log;
};

/* Sets `is_found` and `part`. It reads one Listing for each level. */
void remote_find(struct remote_source source, struct remote_req *req, struct remote_query query,
                 remote_cb cb);

/* ---- reading ---- */

/* Works like log_read within one block, also at holes. `offset` must lie in the remote log and below
 * `limit_offset`. Sets `bytes` to the batches, `offset` to the offset after them, and `aborts` to those of
 * the block. A read that continues an earlier one prefetches the following blocks. */
void remote_read(struct remote_source source, struct remote_req *req, int64_t offset, int64_t limit_offset,
                 size_t max_bytes, remote_cb cb);
/* Returns true if remote_read would need no request to the bucket. Otherwise it starts the download, so a
 * caller that cannot wait may return later. */
bool remote_prepare_read(struct remote_source source, int64_t offset);

/* Works like log_find_timestamp, and sets `is_found`, `offset` and `timestamp_ms`. */
void remote_find_timestamp(struct remote_source source, struct remote_req *req, int64_t target_ms,
                           int64_t from_offset, int64_t limit_offset, remote_cb cb);

/* Sets `part` to the chunk that has `offset`, and `bytes` to its filter of trace ids, which may be empty. */
void remote_read_filter(struct remote_source source, struct remote_req *req, int64_t offset, remote_cb cb);

void remote_req_stop(struct remote_req *req); /* Has no effect on an idle request. */

/* ---- memory ---- */

uint64_t remote_cache_budget(const struct remote_store *s); /* In bytes. */
/* Sets the size of the results that the caller keeps for later readers. The cache makes room for them, and
 * downloads may wait until they are released, which must therefore happen soon. */
void remote_set_retained(struct remote_store *s, uint64_t bytes);

#endif
