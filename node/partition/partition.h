/* The partition module implements a partition as clients see it: produce with the requested durability,
 * idempotent producers, reads of committed records, notification of waiting readers, and retention. It is
 * independent of protocols and connections.
 *
 * `struct broker` holds one `struct partition` for each replica on this node, and each partition owns its
 * Raft group. Invariants: only the ready leader serves clients, except for reads from a readable follower;
 * readers never see records at or above the high watermark; and the producer table is derived from the
 * committed log, so it is the same on every replica.
 *
 * The files of this folder are the replica, and only they see its struct. It is built from producers/,
 * removal/ and transactions/, which know no partition. cleaner/ is above it, and uses cleaner_access.h.
 *
 * Every request calls its callback exactly once, even on an error, and never from inside the submitting call.
 * The caller owns the request struct and must keep it in place until then. All functions must be called on
 * the event loop. */
#ifndef PARTITION_PARTITION_H
#define PARTITION_PARTITION_H

#include "node/cluster/cluster.h"
#include "node/partition/produce_req.h"
#include "node/partition/read.h"
#include "node/partition/transactions/isolation.h"
#include "node/storage/throttle.h"

struct disk_reserve;
struct partition;
struct remote_store;
struct broker;

/* A state machine that every replica of an internal topic drives with its committed records, such as the
 * committed offsets of consumer groups. Its state is stored in the partition's snapshot. */
struct partition_state_machine {
    void *(*create)(void *data, struct partition *p);
    void (*destroy)(void *state);
    /* Receives data batches and transaction markers. Returns 0, or an error for raft_group_reject_entry. */
    int (*apply)(void *state, const struct batch_header *header, const struct slice *batch);
    void (*snapshot)(void *state, struct bytes *out);
    /* Replaces the whole state. A size of 0 selects the empty state. */
    int (*restore)(void *state, const void *bytes, size_t size);
    /* Reports whether this replica is the ready leader of `term`. It may be called repeatedly with the same
     * values, and it may call partition_produce. */
    void (*leading)(void *state, bool leads, uint64_t term);
    void *data;
};

struct broker_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct consensus *consensus;
    const struct disk_reserve *reserve; /* May be NULL. */
    struct throttle *throttle;          /* Limits scrubbing and fetches that read from disk. */
    struct remote_store *remote;        /* May be NULL if no partition has a remote log. */
    struct data_dir *data_dir;
    struct journal *journal; /* Has the scrubber's position, and the record of a replica to erase. */
    uint64_t cache_bytes;    /* Size of each partition's tail cache. */
    /* Node-wide limit on proposed but uncommitted bytes. Batches that exceed it fail with ERR_OVERLOADED. */
    uint64_t produce_bytes;
    uint64_t producer_expiry_ms;         /* Idle time after which an idempotent producer expires. */
    uint64_t producer_state_bytes;       /* Node-wide memory limit for producer tables (producer_limits.c). */
    uint64_t transaction_max_timeout_ms; /* The longest timeout that a coordinator grants. */
    uint64_t retention_check_ms;         /* Interval between retention checks; 0 disables them. */
    uint64_t scrub_interval_ms;          /* Interval between scrub passes; 0 disables scrubbing. */
    uint64_t scrub_bytes_per_s;
    batch_admit_fn *admit; /* For clients' batches. May be NULL. */
    void *admit_data;
    /* Returns true if a rule denies the user to write to the topic from anywhere. It receives `admit_data`,
     * and may be NULL. */
    bool (*is_denied)(void *data, const char *user, const char *topic);
};

/* ---- broker.c: the partitions of this node ---- */

struct broker *broker_create(const struct broker_options *options);
/* All partitions must be stopped first. Pending produce callbacks run inside this call. */
void broker_destroy(struct broker *b);
/* Attaches `machine` to every replica of the internal topic. Call it at most once per topic, before the first
 * replica starts. Both arguments must outlive the broker. */
void broker_register_state_machine(struct broker *b, const char *topic,
                                   const struct partition_state_machine *machine);
/* Sets the cluster, which is created after the broker and controls it through broker_replica_callbacks. */
void broker_set_cluster(struct broker *b, struct cluster *cluster);
extern const struct cluster_replica_callbacks broker_replica_callbacks; /* `data` is the broker. */
/* Returns the running replica with this Raft group id, or NULL if there is none. */
struct partition *broker_partition(struct broker *b, uint64_t raft_group_id);
void broker_each_partition(struct broker *b, void (*each)(void *data, struct partition *p), void *data);
/* Runs a retention check on all partitions now, in addition to the periodic checks. */
void broker_retain(struct broker *b);

/* ---- Accessors. A partition pointer is valid only until the end of the current loop iteration. ---- */

uint64_t partition_group_id(const struct partition *p);
const char *partition_topic(const struct partition *p);
uint32_t partition_index(const struct partition *p);
struct raft_group *partition_group(const struct partition *p);
struct env *partition_env(const struct partition *p);
/* These functions return cluster_time_ms and cluster_clock_trusted for this node. */
int64_t partition_time_ms(const struct partition *p);
bool partition_clock_trusted(const struct partition *p);
/* Returns the timestamp for a record that is appended now. */
int64_t partition_timestamp_ms(const struct partition *p);
/* These two convert a record's timestamp to the cluster time, and back (cluster/clock/timestamps.h). */
int64_t partition_time_of(const struct partition *p, int64_t timestamp_ms);
int64_t partition_timestamp_of(const struct partition *p, int64_t time_ms);
void *partition_state(const struct partition *p); /* Returns the state machine's state, or NULL. */
/* Returns true if the partition belongs to an internal topic, to which clients may not write. */
bool partition_is_internal(const struct partition *p);
/* Returns the offset after the last committed record. It never decreases on a ready leader. */
int64_t partition_high_watermark(const struct partition *p);
/* Returns the high watermark or the last stable offset, whichever ends the partition for the reader. */
int64_t partition_readable_end(const struct partition *p, struct isolation isolation);
int64_t partition_start_offset(const struct partition *p);
/* Returns the offset below which the records are deleted on every replica. This replica's start offset can be
 * higher, because a replica with a full disk applies retention on its own. */
int64_t partition_committed_start_offset(const struct partition *p);
int64_t partition_end_offset(const struct partition *p);
/* Returns the size of the log's segments, without those that hold only deleted or settled records. */
uint64_t partition_retained_bytes(const struct partition *p);
/* Returns the proposed but uncommitted bytes. */
size_t partition_in_flight_bytes(const struct partition *p);
/* Returns the user for whose shares the partition counts, or NULL. It is valid until the metadata changes. */
const char *partition_owner(const struct partition *p);
/* Reports that a user may have been deleted or denied, so that the leaders free its producers. */
void broker_review_users(struct broker *b);
/* Returns 0 if this node is the ready leader, ERR_LEADER_NOT_AVAILABLE if no leader is known or ready, and
 * ERR_NOT_LEADER otherwise. Always stores the leader's id (0 if unknown) and the leader epoch. */
int partition_check_leader(const struct partition *p, uint32_t *leader_id, int32_t *leader_epoch);
/* Returns true if the replica is running and raft_group_is_readable_follower. */
bool partition_is_readable_follower(const struct partition *p);

/* ---- produce ---- */

/* Validates the batch (one complete v2 batch, see validation.h), checks the idempotent producer's sequence,
 * and proposes it. Takes a reference to `batch`. A worker thread may rewrite the batch's header in place, so
 * the caller must not access the bytes before the callback.
 *
 * The callback receives 0 or an error. With acks=0 it runs as soon as the batch is proposed, so the caller
 * can free the request. A retry of an uncommitted batch waits for the original. The batches of one partition
 * are proposed or rejected in the order of the calls.
 *
 * Idempotent producers can get these errors:
 * - ERR_EARLIER_BATCH_MISSING (retriable): the sequence has a gap, which an unacknowledged batch (`earlier`)
 *   or a leader change explains.
 * - ERR_OUT_OF_ORDER_SEQUENCE: the sequence has any other gap.
 * - ERR_LIMIT_REACHED: the producer is new and the producer limit is reached.
 * - ERR_DUPLICATE_SEQUENCE: the batch is already committed, but its offset is no longer known.
 * - ERR_INVALID_TRANSACTION_STATE: the producer has an open transaction, and the batch is not part of it.
 *
 * The first batch of a transaction waits for its verification (transactions.h), and can get the
 * errors of partition_join_transaction. Batches of other producers overtake it meanwhile. */
void partition_produce(struct partition *p, struct produce_req *req, const struct slice *batch, int acks,
                       void (*cb)(struct produce_req *req, int status));

/* ---- watchers, which wait for new records ---- */

struct partition_watcher {
    void *data;
    /* Called with status 0 when the high watermark has advanced. A nonzero status means that this node no
     * longer serves the partition and that the watcher has been removed. The callback runs at most once per
     * loop iteration and may unwatch any watcher. */
    void (*cb)(struct partition_watcher *w, int status);

    /* The remaining fields are private. */
    struct list node;
    int64_t seen; /* The high watermark that the watcher was last notified of. */
};
/* Registers a watcher. Returns 0, or the error from partition_check_leader. */
int partition_watch(struct partition *p, struct partition_watcher *w,
                    void (*cb)(struct partition_watcher *w, int status));
/* Registers a watcher on a readable follower. Its callback runs once, with a nonzero status, when the high
 * watermark or the role changes. It does not run when the follower merely falls behind. */
void partition_watch_follower(struct partition *p, struct partition_watcher *w,
                              void (*cb)(struct partition_watcher *w, int status));
void partition_unwatch(struct partition_watcher *w); /* Does nothing if `w` is already removed. */

/* ---- fetch ---- */

enum fetch_state { FETCH_READING = 1, FETCH_CONFIRMING, FETCH_THROTTLED, FETCH_DONE };

struct fetch_req {
    void *data;
    struct isolation isolation; /* Set by the caller. */
    bool is_probe; /* Set by the caller if no client gets the records, which then do not count as fetched. */
    bool shows_removed; /* Set by the caller if it needs the batches as they are stored. */
    /* Set by the caller with read_committed and no filter. If the result has transactional batches, the fetch
     * adds the aborted transactions that overlap it. It fails with ERR_OFFSET_NOT_AVAILABLE if compaction has
     * removed the marker of a transaction that is listed already: the response must then end. */
    struct aborted_list *aborted;
    /* The caller may set `skips_bucket` and `bucket_wait_ms` here, and then checks `needs_bucket`. */
    struct partition_read source;
    /* The result is in read.slices, read.size and read.next_offset. The callback must release the slices.
     * With a filter, next_offset can advance although there are none. */
    struct log_read_req read;
    size_t hidden_bytes;  /* Bytes that were read and removed by the filter. */
    int64_t readable_end; /* See partition_readable_end. */
    int64_t start_offset;
    void (*cb)(struct fetch_req *req, int status);

    /* The remaining fields are private. */
    size_t (*available_bytes)(struct fetch_req *req, size_t wanted);
    struct list throttled_node; /* Link in partition.throttled. */
    struct env_task task;
    struct read_index_req read_index;
    struct throttle_req permit;
    struct env_timer expiry_timer;
    unsigned expiry_checks;
    struct env_timer memory_timer;
    unsigned memory_checks;
    struct large_read *large_read; /* NULL unless the batch has needed one. */
    int64_t read_ms, expired_end; /* The time of the read, and the offset below which messages had expired. */
    struct partition *partition;
    struct broker *broker;
    int64_t offset;
    size_t max_bytes;
    size_t held_bytes;    /* This request's share of broker.reading_bytes. */
    int64_t limit_offset; /* The readable end at the time the read started. */
    enum fetch_state state;
    int status;
    bool confirmed; /* A majority has confirmed this node's leadership (ReadIndex). */
    bool canceled;
    bool on_follower;
};
/* Reads committed records starting at `offset`: up to `max_bytes`, but at least one batch. An offset between
 * the readable end and the log end offset succeeds with no slices. An offset below the log start offset or
 * above the log end offset fails with ERR_OFFSET_OUT_OF_RANGE. In the second case the leader first confirms
 * its leadership with ReadIndex, because a deposed leader's log may be shorter than its successor's.
 *
 * The batches lack the removed records (removal.h). A read from the bucket can fail with
 * ERR_REMOTE_UNAVAILABLE.
 *
 * A read from a file may start much later than this call. `available_bytes` is called at that point and
 * returns how many of the `wanted` bytes fit into memory. It may be NULL. */
void partition_fetch(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                     size_t (*available_bytes)(struct fetch_req *req, size_t wanted),
                     void (*cb)(struct fetch_req *req, int status));
/* Works like partition_fetch, on a readable follower. An offset at or above the high watermark succeeds with
 * no slices. The fetch fails with ERR_NOT_LEADER instead of ERR_OFFSET_OUT_OF_RANGE, because the leader
 * may have the offset. */
void partition_fetch_follower(struct partition *p, struct fetch_req *req, int64_t offset, size_t max_bytes,
                              size_t (*available_bytes)(struct fetch_req *req, size_t wanted),
                              void (*cb)(struct fetch_req *req, int status));
/* Cancels a fetch whose callback has not run yet. The callback still runs, with ERR_CANCELED and no slices.
 */
void partition_fetch_cancel(struct fetch_req *req);
/* Returns the memory held by fetches that are reading or that await their callback. */
size_t broker_reading_bytes(const struct broker *b);

/* ---- offsets ---- */

enum {
    OFFSET_END = -1,
    OFFSET_START = -2,
    OFFSET_MAX_TIMESTAMP = -3,
    OFFSET_LOCAL_START = -4,
    OFFSET_LAST_REMOTE = -5,
};

struct list_offset_req {
    void *data;
    struct isolation isolation; /* Set by the caller. */
    uint32_t bucket_wait_ms;    /* The caller may set it to replace BUCKET_WAIT_MS. */
    int64_t offset;             /* The offset that was found, or -1 if there is no such record. */
    int64_t timestamp_ms;
    int64_t end_offset; /* The readable end at the time of the lookup. */
    int32_t leader_epoch;
    void (*cb)(struct list_offset_req *req, int status);

    /* The remaining fields are private. */
    struct list node; /* Link in broker.searches. */
    int64_t target_ms;
    struct bytes ranges; /* A stack of the struct offset_run that remain to be searched. */
    struct log_find_req find;
    struct read_index_req read_index;
    struct env_task task;
    struct partition *partition;
    int status;
};
/* Finds the offset of the first committed record with a timestamp at or after `timestamp_ms`. The special
 * values OFFSET_END, OFFSET_START and OFFSET_MAX_TIMESTAMP select the readable end, partition_first_offset
 * and the record with the highest timestamp. OFFSET_LOCAL_START selects the first offset on the disk, and
 * OFFSET_LAST_REMOTE the last one in the bucket. A search can fail with ERR_REMOTE_UNAVAILABLE.
 *
 * The result is linearizable. Results that a deposed leader could get wrong (the end offset, the highest
 * timestamp, and "no such record") are returned only after a ReadIndex round. */
void partition_list_offset(struct partition *p, struct list_offset_req *req, int64_t timestamp_ms,
                           void (*cb)(struct list_offset_req *req, int status));

#endif
