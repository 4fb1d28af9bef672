/* The state of a fetch in progress, shared by fetch.c (waiting) and fetch_pass.c (reading). */
#ifndef SERVICE_DATA_FETCH_OP_H
#define SERVICE_DATA_FETCH_OP_H

#include "node/partition/partition.h"
#include "node/service/data/fetch.h"
#include "node/service/service.h"
#include "node/session/access.h"
#include "proto/util/minmax.h"

/* A fetch repeats its pass while the node's access rules are behind (rpc/access_order.h). */
enum { FETCH_ACCESS_RETRY_MS = 20, FETCH_ACCESS_RETRIES_MAX = 250 };

struct fetch_item {
    struct fetch_op *fetch;
    struct fetch_partition *partition;
    struct topic_access access;
    struct slice *chunks;
    unsigned chunk_count, chunk_capacity;
    struct aborted_list aborted;
    struct partition_watcher watcher;
    const struct partition *watched; /* NULL unless `watcher` is registered. */
    struct bucket_wait bucket_wait;
    bool on_follower; /* True if the last fetch_resolve chose a follower. */
};

/* The result of fetch_limits.acquire_memory. */
enum fetch_memory { FETCH_MEMORY_NONE, FETCH_MEMORY_AWAITED, FETCH_MEMORY_HELD, FETCH_MEMORY_DENIED };

struct fetch_op {
    struct fetch_call *call;
    struct service *service;
    const struct session *session; /* NULL once the fetch is canceled. */
    size_t max_bytes;              /* The lowest of three limits: the caller's, the node's and the quota's. */
    size_t min_bytes;
    struct partition_call leader_wait;
    bool awaiting_leader;
    enum fetch_memory memory;
    bool expired;
    bool outwaits_bucket; /* The fetch does not end empty at its deadline while the bucket may still deliver.
                           */
    uint64_t deadline_ms;
    bool has_waited;
    unsigned access_retries;
    bool is_withheld;                /* The pass has skipped records because of the quota. */
    struct access_observer observer; /* Added when `has_waited` is set. */
    struct env_timer deadline;
    struct env_timer delayed_pass;
    struct env_timer follower_check;
    struct env_task pass;

    /* The state of the current pass over the partitions. */
    bool failed; /* True if a partition has an error or a redirect. */
    bool full;   /* True if more records exist than fit into the result, or if it passes only hidden ones. */
    unsigned loading;       /* The number of partitions that wait for the bucket. */
    unsigned passed_remote; /* The number of partitions whose records were loaded, and did not fit. */
    bool bucket_failed;     /* True if a partition has ERR_REMOTE_UNAVAILABLE, which does not set `failed`. */
    bool bucket_responded;  /* True if a wait for the bucket has ended during the pass. */
    bool awaits_access;     /* True if records were skipped because the access rules are behind. */
    uint64_t started_ms;
    unsigned next_item;
    struct list reads; /* Reads in flight. */
    unsigned read_count;
    size_t reserved_bytes; /* Bytes reserved for the reads in flight. */
    size_t size_bytes;     /* Total size of the chunks. It is also counted in the service's fetched_bytes. */
    size_t filler_bytes;   /* The part of it that only leads a Kafka client to the end of a partition. */
    /* Bytes that were read and dropped because they were hidden or exceeded a limit of the caller. */
    size_t discarded_bytes;
    unsigned chunk_count;

    struct fetch_item items[];
};

/* Returns the size that counts towards min_bytes. KafkaJS does not advance by a batch without records, so it
 * would repeat its fetch without a pause if such a batch ended the wait. */
static inline size_t fetch_useful_bytes(const struct fetch_op *f)
{
    return f->size_bytes - f->filler_bytes;
}

/* ---- fetch_pass.c ---- */

/* Reads the available records of all partitions, within the limits. Calls fetch_pass_done at the end,
 * possibly before it returns. The fetch must not hold any chunks. */
void fetch_pass_start(struct fetch_op *f);
void fetch_pass_abort(struct fetch_op *f);
void fetch_drop_chunks(struct fetch_op *f);
/* Moves the chunks of all partitions into one array, which the caller frees. */
struct slice *fetch_take_chunks(struct fetch_op *f);
/* Calls partition_router_resolve for the item, and updates its route. Also returns 0 for a follower that may
 * serve the client. */
int fetch_resolve(struct fetch_item *item, struct partition **partition);

/* ---- fetch_offsets_topic.c ---- */

/* Returns true if the partition's records must be translated for the fetch's client. */
bool fetch_translates(const struct fetch_op *f, const struct partition *partition);
/* Lets the coordinator prepare the log for a client that reads at `offset`. */
void fetch_prepare_translation(struct partition *partition, int64_t offset);
/* Replaces the batches of a read with Kafka's format. It keeps only the first ones if they exceed
 * `max_bytes`, but at least one. Returns 0, or an error after which the read has no batches. */
int fetch_translate(const struct fetch_op *f, struct partition *partition, struct log_read_req *read,
                    int64_t offset, size_t max_bytes);

/* ---- fetch.c ---- */

void fetch_pass_done(struct fetch_op *f);
void fetch_on_bucket(struct bucket_wait *w);

#endif
