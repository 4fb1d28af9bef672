/* A partition as clients see it: produce with its durability, idempotent producers, committed records for
 * reading, waiting readers, retention. One struct partition per replica on this node; it owns the replica's
 * Raft group.
 *
 * It knows no protocol and no connection.
 *
 * Callback rule for requests: they call back exactly once, never from inside the submitting call, also with
 * an error. The request struct belongs to the caller and must stay in place until then. Loop only. */
#ifndef PARTITION_PARTITION_H
#define PARTITION_PARTITION_H

#include "node/cluster/cluster.h"
#include "node/partition/produce_req.h"
#include "node/storage/throttle.h"

struct partition;
struct broker;

/* State that an internal topic derives from its own committed records, on every replica (the committed
 * offsets of groups). It travels in the partition's snapshot. */
struct partition_state_machine {
    void *(*create)(void *data, struct partition *p);
    void (*destroy)(void *state);
    void (*apply)(void *state, const struct batch_header *header, const struct slice *batch);
    void (*snapshot)(void *state, struct bytes *out);
    int (*restore)(void *state, const void *bytes, size_t size); /* replaces everything; size 0: empty */
    /* This replica is the ready leader of `term`, or not; said again now and then. It may produce from
     * inside. */
    void (*leading)(void *state, bool leads, uint64_t term);
    void *data;
};

struct broker_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct consensus *consensus;
    struct throttle *throttle; /* limits scrubbing, and fetches that read the disk */
    struct data_dir *data_dir;
    struct journal *journal;       /* an erased replica's record is taken out of it */
    uint64_t cache_bytes;          /* tail cache per partition */
    uint64_t produce_bytes;        /* proposed and not yet committed, whole node; over it: ERR_OVERLOADED */
    uint64_t producer_expiry_ms;   /* idle time after which an idempotent producer expires */
    uint64_t producer_state_bytes; /* producer tables of the whole node; see producer_limits.c */
    uint64_t retention_check_ms;   /* 0: never */
    uint64_t scrub_interval_ms;    /* 0: never */
    uint64_t scrub_bytes_per_s;
};

/* ---- broker.c: the partitions of this node ---- */

struct broker *broker_create(const struct broker_options *options);
void broker_destroy(struct broker *b); /* no partition may run; answers that are still due are given now */
/* Attaches `machine` to every replica of the internal topic. Call it at most once per topic, before the first
 * replica starts. Both arguments must outlive the broker. */
void broker_register_state_machine(struct broker *b, const char *topic,
                                   const struct partition_state_machine *machine);
/* The cluster is created after the broker and drives it through these callbacks. */
void broker_set_cluster(struct broker *b, struct cluster *cluster);
extern const struct cluster_replica_callbacks broker_replica_callbacks; /* data = the broker */
/* NULL when this node runs no such replica. */
struct partition *broker_partition(struct broker *b, uint64_t raft_group_id);
void broker_each_partition(struct broker *b, void (*each)(void *data, struct partition *p), void *data);
/* One round of retention now, besides the regular ones. */
void broker_retain(struct broker *b);

/* ---- one partition; a pointer is good until the loop turn ends: look it up again afterwards ---- */

uint64_t partition_group_id(const struct partition *p);
const char *partition_topic(const struct partition *p);
uint32_t partition_index(const struct partition *p);
struct raft_group *partition_group(const struct partition *p);
struct env *partition_env(const struct partition *p);
/* cluster_time_ms and cluster_clock_trusted of the partition's node. */
int64_t partition_time_ms(const struct partition *p);
bool partition_clock_trusted(const struct partition *p);
void *partition_state(const struct partition *p); /* of its state machine, or NULL */
/* Its records are the nodes' own, which no client may write. */
bool partition_is_internal(const struct partition *p);
/* Committed; never goes back on a ready leader. Equals the last stable offset (no transactions yet). */
int64_t partition_high_watermark(const struct partition *p);
int64_t partition_start_offset(const struct partition *p);
int64_t partition_end_offset(const struct partition *p);
size_t partition_in_flight_bytes(const struct partition *p); /* proposed and not yet committed */
/* ERR_NOT_LEADER / ERR_LEADER_NOT_AVAILABLE unless this node is the ready leader; fills who is (0: nobody)
 * and the epoch. */
int partition_check_leader(const struct partition *p, uint32_t *leader_id, int32_t *leader_epoch);

/* ---- produce ---- */

/* Validates the batch (one complete v2 batch, see validation.h), checks the idempotent producer's sequence,
 * and proposes it. Takes a reference of `batch` and may rewrite its header in place, on a worker thread: the
 * caller must not access the bytes before the callback. Calls back with 0, or an error; with acks = 0 as soon
 * as the batch is proposed, so that the caller can free the request. A retry of a batch that is not committed
 * yet waits for that batch.
 *
 * The batches of one partition are proposed or rejected in the order of the calls.
 *
 * A batch that leaves a gap in its producer's sequence fails with ERR_EARLIER_BATCH_MISSING (retriable) if
 * `earlier` or a change of leader explains the gap, else with ERR_OUT_OF_ORDER_SEQUENCE. The first batch of a
 * producer may fail with ERR_TOO_MANY_PRODUCERS (retriable). A repeat of a committed batch whose offset is no
 * longer known fails with ERR_DUPLICATE_SEQUENCE. */
void partition_produce(struct partition *p, struct produce_req *req, const struct slice *batch, int acks,
                       void (*cb)(struct produce_req *req, int status));

/* ---- watchers: all who wait for records ---- */

struct partition_watcher {
    void *data;
    /* The high watermark moved, or (status != 0) this partition is no longer served here and the watcher is
     * removed. Called on the loop at most once per turn. It may unwatch any watcher. */
    void (*cb)(struct partition_watcher *w, int status);
    struct queue node; /* private from here */
    int64_t seen;      /* the high watermark that it was last woken for */
};
/* 0, or partition_check_leader's error. */
int partition_watch(struct partition *p, struct partition_watcher *w,
                    void (*cb)(struct partition_watcher *w, int status));
void partition_unwatch(struct partition_watcher *w); /* removed already: no effect */

/* ---- fetch ---- */

enum fetch_state { FETCH_READING = 1, FETCH_CONFIRMING, FETCH_THROTTLED, FETCH_DONE };

struct fetch_req {
    void *data;
    struct log_read_req read; /* results: slices (owned by the callee of cb), size, next_offset */
    int64_t high_watermark;
    int64_t start_offset;
    void (*cb)(struct fetch_req *req, int status); /* private from here */
    size_t (*room)(struct fetch_req *req, size_t wanted);
    struct queue throttled_node; /* in partition.throttled */
    struct env_task task;
    struct read_index_req read_index;
    struct throttle_req permit;
    struct partition *partition;
    struct broker *broker;
    int64_t offset;
    size_t max_bytes;
    size_t held_bytes;    /* of the broker's reading_bytes */
    int64_t limit_offset; /* the high watermark when the read started */
    enum fetch_state state;
    int status;
    bool confirmed; /* a majority has said that this node leads */
    bool canceled;
};
/* Reads committed records from `offset` on: up to `max_bytes`, but at least one batch. From the high
 * watermark up to the end offset, the result is 0 with no slices. Fails with ERR_OFFSET_OUT_OF_RANGE below
 * the log start offset or above the end offset; the latter only after a ReadIndex round, because a deposed
 * leader's log ends before its successor's.
 *
 * A read from a file may start much later. `room` is called then, and returns how many of the `wanted` bytes
 * fit into memory; it may be NULL. */
void partition_fetch(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                     size_t (*room)(struct fetch_req *req, size_t wanted),
                     void (*cb)(struct fetch_req *req, int status));
/* Calls back with ERR_CANCELED and no slices, later. Only while the callback is still due. */
void partition_fetch_cancel(struct fetch_req *req);
/* Memory of fetches that are reading, or have read and not called back yet. */
size_t broker_reading_bytes(const struct broker *b);

/* ---- offsets ---- */

enum { OFFSET_END = -1, OFFSET_START = -2, OFFSET_MAX_TIMESTAMP = -3 };

struct list_offset_req {
    void *data;
    int64_t offset; /* results; -1: no such record */
    int64_t timestamp_ms;
    int64_t end_offset; /* of what was looked through */
    int32_t leader_epoch;
    void (*cb)(struct list_offset_req *req, int status); /* private from here */
    struct queue node;                                   /* of those that wait for their search */
    int64_t target_ms;
    struct log_find_req find;
    struct read_index_req read_index;
    struct env_task task;
    struct partition *partition;
    int status;
};
/* The offset for a time: of the first record at or after `timestamp_ms` that is committed, or OFFSET_END (the
 * high watermark), OFFSET_START, OFFSET_MAX_TIMESTAMP. Linearizable: what a deposed leader could be wrong
 * about, the end and that no (younger) record exists, is told after a ReadIndex round. */
void partition_list_offset(struct partition *p, struct list_offset_req *req, int64_t timestamp_ms,
                           void (*cb)(struct list_offset_req *req, int status));

#endif
