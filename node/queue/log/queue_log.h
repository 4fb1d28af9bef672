/* A queue log is the storage under one queue engine: a replica of a partition (partition_log.h), or the
 * memory of a transient queue (memory_log.h). It holds record batches and, in the same order, the engine's
 * state entries, which have an index but no offset.
 *
 * Normally only records below the stable offset can be read, and some offsets have no message (holes.h). A
 * reported batch that is transactional is a marker or still undecided, so the listener must not use its
 * records.
 *
 * The log reports to a listener, which is the engine. Only `plan` and `leading` may call back into the log's
 * propose, append and read operations; the accessors are always allowed. Everything runs on the event loop.
 */
#ifndef QUEUE_LOG_QUEUE_LOG_H
#define QUEUE_LOG_QUEUE_LOG_H

#include "node/cluster/metadata/topic_config.h"
#include "node/env/env.h"
#include "node/partition/kept_entries.h"
#include "node/partition/lost_offsets.h"
#include "node/partition/produce_req.h"
#include "node/partition/skips.h"
#include "node/storage/segment/fragment.h"
#include "proto/batch.h"

enum { QUEUE_STATE_ENTRY_MAX = 1024 * 1024 };

struct marker;
struct queue_log;
struct read_index_req;
struct transaction_join_req;

struct queue_log_listener {
    /* ---- on every replica, in index order ---- */
    /* These two return 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. An error stops the replica. A state
     * entry of size 0 stands for lost ones. */
    int (*batch_applied)(void *data, uint64_t index, const struct batch_header *header,
                         const struct slice *batch);
    int (*state_applied)(void *data, uint64_t index, const void *entry, size_t size);
    /* Appends the state as of the last applied entry. Appends nothing for the empty state. */
    void (*snapshot)(void *data, struct bytes *out);
    /* Replaces the state. A size of 0 selects the empty state. Returns the same errors. The log's accessors
     * may not reflect the snapshot yet. */
    int (*restore)(void *data, const void *state, size_t size);
    /* Returns the lowest offset that committed state still needs, or INT64_MAX. Retention by age stops there,
     * and a private log is trimmed up to it. struct partition_extension explains `overdue_offset`. */
    int64_t (*held_offset)(void *data, int64_t overdue_offset);
    /* These two work like those of struct partition_extension. Only a private partition calls them. */
    int64_t (*settled_end)(void *data);
    void (*release_below)(void *data, int64_t offset);
    void (*add_kept)(void *data, struct kept_entries *kept); /* Adds its own to `kept`. May be NULL. */
    /* Returns true if committed state needs one of the offsets from `first` to before `end`. Only a log with
     * `has_gaps` asks. */
    bool (*is_held)(void *data, int64_t first, int64_t end);
    /* Reports that compaction may have removed records, so the results of earlier reads are outdated. */
    void (*compacted)(void *data);
    /* Reports that the replica has started or stopped being the ready leader. The calls alternate. After a
     * start, every earlier entry is applied. A stop precedes every apply of another leader's entry, and must
     * not propose. */
    void (*leading)(void *data, bool leads, uint64_t term);

    /* ---- on the leader ---- */
    /* Decides about a batch of `append` that is about to be proposed. A retry of a stored batch does not get
     * here. Returns 0, or an error with which the request fails without consuming its sequence numbers. */
    int (*admit)(void *data, struct produce_req *req, const struct batch_header *header,
                 const struct slice *batch);
    /* Works like `admit_key` of struct partition_extension. */
    int (*admit_key)(void *data, struct produce_req *req, const struct batch_header *header,
                     const struct slice *batch);
    /* Returns NULL, or a state entry for the index before the batch that was just admitted. The log proposes
     * both or neither. */
    const struct bytes *(*tied_entry)(void *data);
    /* Works like `before_marker` of struct partition_extension, and may propose. */
    int (*before_marker)(void *data, const struct marker *marker);
    /* Reports a proposed batch of any origin. Its offsets are assigned. */
    void (*batch_proposed)(void *data, const struct batch_header *header, const struct slice *batch);
    /* Called after one or more batch_proposed, before those batches are written and sent. A state entry that
     * is proposed here commits together with them. */
    void (*plan)(void *data);
    /* Reports offsets that the leader has just removed, each of them once. */
    void (*removing)(void *data, int64_t first, int64_t end);
    /* Reports that `retention` has changed. It may call back into the log like `plan`. */
    void (*retention_changed)(void *data);
};

/* The caller owns the request and keeps it in place until the callback. */
struct queue_read {
    void *data;
    /* Reads up to the high watermark, and includes aborted records. Not for a private log. */
    bool is_uncommitted;
    /* Unless it is NULL, it is copied, contains the offset, and the log may return only these records, as a
     * batch. They must be visible to this kind of read, which must not be a background one. */
    const struct log_fragment *fragment;
    /* Receives 0 and complete, consecutive batches, of which the first contains the requested offset. A batch
     * may be thinned, even to no records. A slice may hold several batches. The slices are valid during the
     * callback; use slice_ref to keep one. A log with `has_gaps` leaves out the batches that it has deleted
     * behind its start. */
    void (*cb)(struct queue_read *read, int status, const struct slice *slices, unsigned count);
    void *private_;
};

/* The caller owns the request and keeps it in place until the callback. */
struct queue_search {
    void (*cb)(struct queue_search *search, int status, int64_t offset);
    void *private_;
};

/* The caller owns the request and keeps it in place until the callback. */
struct queue_listing {
    const char *patterns; /* Each is followed by a zero byte. They are needed only during the call. */
    size_t patterns_size;
    int64_t first, end;
    uint32_t limit;
    bool is_latest; /* Lists only the last message below `end` of each subject. */
    /* `offsets` has 8 bytes for each, big-endian and ascending, and is complete up to `listed_end`. */
    void (*cb)(struct queue_listing *listing, int status, const struct bytes *offsets, int64_t listed_end);
    void *private_;
};

/* Receives 0 and a state entry that is valid during the call, ERR_NOT_FOUND if the log has none at that
 * index, or another error. */
typedef void queue_entry_cb(void *data, int status, const void *entry, size_t size);

struct queue_log_ops {
    /* Proposes a state entry of at most QUEUE_STATE_ENTRY_MAX bytes, which is copied. The limits on bytes in
     * flight and the disk's reserve do not apply. Returns 0, after which the entry is applied in the order of
     * the calls, unless `leading` reports a stop first. After an error nothing was proposed, and the caller
     * may try again later: the cause can be a leadership transfer that fails, or a full disk. */
    int (*propose)(struct queue_log *log, const void *entry, size_t size);
    /* Proposes a state entry and, at the next index, a valid uncompressed batch without a producer id, or
     * neither. The batch may be modified in place. Besides the errors of `propose`, it fails with
     * ERR_OVERLOADED, and with ERR_READ_ONLY when so little of the disk's reserve is left that only state
     * entries may use it. */
    int (*propose_tied)(struct queue_log *log, const void *entry, size_t size, const struct slice *batch);
    /* Works like partition_produce with ACKS_ALL. */
    void (*append)(struct queue_log *log, struct produce_req *req, const struct slice *batch,
                   void (*cb)(struct produce_req *req, int status));
    /* Reads committed batches, on any replica: about `max_bytes`, and at least one. `offset` must be below
     * the stable offset. The callback runs exactly once unless the read is canceled, and never from inside
     * this call. It receives ERR_OFFSET_OUT_OF_RANGE if the offset has been deleted. Only a background read
     * is subject to the node's throttle. */
    void (*read)(struct queue_log *log, struct queue_read *read, int64_t offset, size_t max_bytes,
                 bool is_background);
    /* Prevents the callback of a pending read. The request may be freed immediately. */
    void (*stop_read)(struct queue_log *log, struct queue_read *read);

    int64_t (*start_offset)(const struct queue_log *log);
    /* Returns the offset below which all records are committed and all transactions are decided. */
    int64_t (*stable_offset)(const struct queue_log *log);
    /* These two return cluster_time_ms and cluster_clock_trusted. */
    int64_t (*time_ms)(const struct queue_log *log);
    bool (*clock_trusted)(const struct queue_log *log);
    int64_t (*paused_ms)(const struct queue_log *log); /* Returns cluster_paused_ms. May be NULL. */
    /* These two work like partition_time_of and partition_timestamp_of. */
    int64_t (*time_of)(const struct queue_log *log, int64_t timestamp_ms);
    int64_t (*timestamp_of)(const struct queue_log *log, int64_t time_ms);

    const char *(*owner)(const struct queue_log *log); /* Works like partition_owner. May be NULL. */

    /* Only a log with files has these eight. */
    /* Works like raft_group_read_index. */
    int (*read_index)(struct queue_log *log, struct read_index_req *req,
                      void (*cb)(struct read_index_req *req, int status));
    /* Keeps the replica from being destroyed and erased until `unref`. Returns false unless it is running. */
    bool (*ref)(struct queue_log *log);
    void (*unref)(struct queue_log *log);
    void (*count_loading)(struct queue_log *log, int change); /* Works like consensus_count_loading. */
    void (*yield_leadership)(struct queue_log *log);          /* Works like cluster_yield_leadership. */
    /* Reads a kept entry. `cb` runs exactly once, possibly inside this call. */
    void (*read_entry)(struct queue_log *log, uint64_t index, queue_entry_cb *cb, void *data);
    uint64_t (*carry_below)(struct queue_log *log); /* Works like partition_carry_below. */
    /* Works like partition_resume_key. */
    void (*resume_append)(struct queue_log *log, struct produce_req *req, const struct slice *batch);

    /* A private log need not have the remaining operations. */
    /* Works like partition_join_transaction. */
    void (*join)(struct queue_log *log, struct transaction_join_req *req,
                 void (*cb)(struct transaction_join_req *req, int status));
    int64_t (*high_watermark)(const struct queue_log *log);
    /* Returns cleaner_target_offset. Only a log with `is_compacted` needs it. */
    int64_t (*compacted_end)(const struct queue_log *log);
    bool (*may_delete)(const struct queue_log *log, int64_t offset); /* cleaner_may_delete. May be NULL. */
    /* Returns an offset below which all records are older than `time_ms`. It reads no file, and returns -1
     * if newer records may be in the bucket, where only `search` can find them. */
    int64_t (*offset_before)(const struct queue_log *log, int64_t time_ms);
    /* Returns true if only the bucket has the record. It is NULL in a log that has no remote storage. */
    bool (*is_remote)(const struct queue_log *log, int64_t offset);
    /* Finds the first stable record with a timestamp at or after `time_ms`, or else the stable offset. Only
     * the leader of a log that is not private may call it. The rules of `read` and `stop_read` apply. */
    void (*search)(struct queue_log *log, struct queue_search *search, int64_t time_ms);
    void (*stop_search)(struct queue_log *log, struct queue_search *search);
    /* Lists the offsets from `first` to before `end` that have a matching subject. The results are
     * those of stream_call_start. Only the leader may call it. */
    int (*list_offsets)(struct queue_log *log, struct queue_listing *listing);
    void (*stop_listing)(struct queue_log *log, struct queue_listing *listing);
    /* These three work like partition_remove, partition_skip_removed and partition_count_removed, and include
     * the uncommitted removals. A read can still return a removed record. */
    void (*remove)(struct queue_log *log, int64_t first, int64_t end);
    int64_t (*skip_removed)(const struct queue_log *log, int64_t offset);
    uint64_t (*count_removed)(const struct queue_log *log, int64_t first, int64_t end);
    bool (*may_remove)(const struct queue_log *log, int64_t first, int64_t end); /* partition_may_remove */
    /* Returns true if the removal of one of these offsets is not committed yet. */
    bool (*is_removing)(const struct queue_log *log, int64_t first, int64_t end);
    /* These work like partition_note_silent and partition_release_silent. `removing` may call the first. */
    void (*note_silent)(struct queue_log *log, int64_t first, int64_t end);
    void (*release_silent)(struct queue_log *log);
};

/* All fields are read-only for the engine. */
struct queue_log {
    const struct queue_log_ops *ops;
    struct env *env;
    uint64_t id;        /* See queue_log_id. */
    uint32_t partition; /* The index within its topic. */
    const char *name;   /* For log messages. */
    const char
        *directory;    /* Where derived files may be kept. They are erased with the replica. May be NULL. */
    bool is_private;   /* True if the log belongs to one queue, and uses log append time. */
    bool has_gaps;     /* True if the log also deletes batches behind its start, once they are not held. */
    bool has_holes;    /* Becomes true once the log is known to be compacted or to have transactions. */
    bool has_markers;  /* On the leader: a transaction has ended in the log. */
    bool is_compacted; /* Becomes true, like `has_holes`, once the log is known to be compacted. */
    bool has_removals; /* Becomes true, like `has_holes`, with the first removed record. */
    uint64_t stalled_until_ns;       /* Lies in the future if the bucket has just failed to deliver a read. */
    const struct offset_set *silent; /* partition_silent_removals, if the log can have removals. */
    const struct offset_set *skips;  /* partition_skips, or NULL. They do not set `has_holes`. */
    const struct lost_offsets *losses; /* May be NULL. */
    enum topic_retention retention;
    /* The owner (env/turn_queue.h) of the work for all of the log's queues: that of the first one that
     * the leader has served, or 0. */
    uint32_t turn_owner;
    struct stream_index *index; /* NULL unless the log is a topic's partition. */
    /* The creator of the log sets these two before the log reports anything. */
    const struct queue_log_listener *listener;
    void *listener_data;
};

/* Creates a log's `directory`, which is missing while a new log is only in the write-ahead log. The caller
 * holds a reference to the replica. Returns 0 or the error of a file operation. [worker] */
int queue_log_create_directory(struct env *env, const char *directory);

static inline const char *queue_log_owner(const struct queue_log *log)
{
    return log->ops->owner != NULL ? log->ops->owner(log) : NULL;
}

static inline const struct offset_set *queue_log_skips(const struct queue_log *log)
{
    static const struct offset_set none;
    return log->skips != NULL ? log->skips : &none;
}

static inline const struct lost_offsets *queue_log_losses(const struct queue_log *log)
{
    static const struct lost_offsets none;
    return log->losses != NULL ? log->losses : &none;
}

/* Returns the number of offsets from `first` to before `end`, without those that the log has skipped. */
static inline int64_t queue_log_distance(const struct queue_log *log, int64_t first, int64_t end)
{
    return skips_distance(queue_log_skips(log), first, end);
}

#endif
