/* Private types and functions of the partition module. */
#ifndef PARTITION_INTERNAL_H
#define PARTITION_INTERNAL_H

#include "node/base/id_map.h"
#include "node/base/log_limit.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/partition/cleaner_access.h"
#include "node/partition/extension.h"
#include "node/partition/gate.h"
#include "node/partition/give_up.h"
#include "node/partition/large_reads.h"
#include "node/partition/metrics.h"
#include "node/partition/partition.h"
#include "node/partition/produce_queue.h"
#include "node/partition/producers/producer_state.h"
#include "node/partition/removal_replica.h"
#include "node/partition/scrub.h"
#include "node/partition/skips.h"
#include "node/partition/tiering_replica.h"
#include "node/partition/validation.h"
#include "node/partition/verification.h"
#include "node/security/fair_pool.h"

struct state_machine_entry {
    const char *topic;
    const struct partition_state_machine *machine;
};

struct broker {
    struct broker_options options;
    struct env *env; /* Shorthand for options.env. */
    struct cluster *cluster;
    struct state_machine_entry *state_machines;
    size_t state_machine_count;
    const struct partition_extension *extension; /* May be NULL. */
    void *extension_data;
    struct list partitions; /* All replicas, including those that are opening or closing. */
    struct id_map by_group; /* The same replicas, by Raft group id. */
    /* Bytes that produce requests have proposed and that are not committed yet. */
    size_t in_flight_bytes;
    size_t critical_bytes; /* Tied batches that were proposed during the current DISK_SPACE_CRITICAL. */
    size_t producer_count; /* Number of clients' entries in the producer tables of all replicas. */
    size_t reading_bytes;  /* Memory held by fetches that have not called back yet. */
    struct large_reads large_reads;
    struct list completed; /* Produce requests that are finished and await their callback. */
    struct env_task complete;
    /* Numbers of produce responses that were queued and delivered. Responses are delivered in queue order. */
    uint64_t responses_queued, responses_delivered;
    struct list searches; /* list_offset_reqs that wait to start a timestamp search. */
    unsigned searching;
    struct remote_loads loads;
    struct produce_workers workers;
    struct verifier verifier;
    struct uploads uploads;
    struct env_timer retention;
    struct env_task review_users;
    struct log_limit producer_log_limit;
    bool has_leftovers; /* See broker_has_leftovers. */
    struct scrub scrub;
    struct give_ups give_ups;
    struct broker_metrics metrics;
};

/* The lifecycle of a partition. A failed open goes directly to CLOSING.
 *
 *    OPENING --> RUNNING --> CLOSING --> freed
 *       \--------------------^ */
enum partition_phase { PARTITION_OPENING, PARTITION_RUNNING, PARTITION_CLOSING };

struct partition {
    struct broker *broker;
    struct raft_group *group; /* NULL after the Raft group has closed. */
    enum partition_phase phase;
    /* The open Raft group holds one reference, and so does each request that is pending in the group or the
     * log. */
    unsigned references;
    uint64_t raft_group_id;
    uint32_t index;
    char *topic;
    char *name; /* Name for log messages, such as "orders/3". */
    struct topic_config config;
    bool has_spare; /* See partition_has_spare. */

    int64_t deleted_below; /* Records below this offset were deleted by DeleteRecords. */
    /* The log start offset as committed in the partition's log. It is the same on every leader and never
     * decreases. */
    int64_t start_offset;
    struct proposal start_proposal;
    bool start_is_proposed;
    /* The offset up to which deletions have been reported in the node's log messages. */
    int64_t retention_logged_offset;
    bool is_private;             /* The topic belongs to a queue, and keeps only the records that it holds. */
    bool is_internal;            /* Only the nodes write to the topic. */
    struct env_timer trim_timer; /* Runs while a private partition applies entries, or a disk is full. */
    uint64_t trim_checked_index; /* The applied index at the last check of a private partition. */
    uint64_t trim_delayed_until_ms; /* For an internal topic; see trim_delay.h. */
    struct cleaner_replica cleaner;
    struct removals removals;
    struct offset_set skips;
    struct noted_overtaking *deletions, *rejected_reads; /* See overtaking.c. Each may be NULL. */
    uint64_t role_ms; /* The env_now_ms of the opening or the last change of role, and the log end then. */
    int64_t role_end_offset;
    struct bytes skip_epochs;   /* The leader epoch (u32) and the first offset (u64) of each skip. */
    int32_t skipped_floor_term; /* The highest term floor that a skip has named, or 0. */
    struct lost_offsets lost_offsets;
    struct log_floor floor;
    struct tiering tiering;
    int64_t high_watermark;
    /* The high watermark at the time this replica last became the ready leader. */
    int64_t leader_start_offset;
    uint64_t leader_start_term;
    /* The high watermark that is currently being reported to watchers. */
    int64_t announced_high_watermark;
    /* The position of the last retriable rejection (overload or lost leadership) in the broker's response
     * queue; see broker.responses_queued. */
    uint64_t rejection_position;
    int rejection_error; /* The error of the last rejection for overload or lost leadership. */
    int64_t applied_time_us, proposed_time_us; /* The last exact times (proto/batch.h), or 0. */
    struct produce_queue produce_queue;
    struct fair_hold in_flight_share; /* Its part of broker.in_flight_bytes. */
    bool has_had_markers;
    struct offset_set hidden;           /* See partition_known_hidden. */
    struct offset_run uncommitted_tail; /* The last applied batches, if transactional and without a commit. */
    struct producer_table *producers;
    struct verifications verifications;
    struct proposal expiry_proposal;
    bool expiry_is_proposed;
    const struct partition_state_machine *machine; /* NULL unless the topic is internal. */
    void *state;
    const struct partition_extension *extension; /* NULL if the topic is internal. */
    void *extension_state;
    struct partition_gate *gate; /* May be NULL. */
    struct list held_responses;  /* Those that the gate delays, in order. */

    struct list watchers;  /* Watchers, sorted by the last high watermark that each was notified of. */
    struct list throttled; /* Fetches that are waiting for the background I/O throttle. */
    struct list remote_calls, loads; /* See remote_call.h and read.h. */
    struct bytes known_times;        /* See known_times.h. */
    struct env_task wake;
    struct env_timer more_wakes; /* Continues the notification of watchers in the next loop iteration. */
    struct partition_metrics metrics;

    bool stop_wanted; /* A stop was requested, possibly while the partition was still opening. */
    bool erase;       /* The replica's files are removed after it closes. */
    int open_status;
    void (*opened)(struct partition *p, int status);
    void (*closed)(struct partition *p);
    struct list node; /* Link in broker.partitions. */
};

/* ---- partition.c ---- */

struct partition *partition_create(struct broker *b, const struct topic_meta *topic,
                                   const struct partition_meta *meta);
void partition_destroy(struct partition *p);
/* Opens the partition's Raft group. If this returns 0, `opened` is called later on the event loop. The caller
 * must close the partition even if `opened` reports an error. */
int partition_open(struct partition *p, const struct partition_meta *meta, struct replica_start start,
                   void (*opened)(struct partition *p, int status));
/* Fails all waiting requests and closes the Raft group. Calls `closed` when the last reference is
 * released. */
void partition_close(struct partition *p, void (*closed)(struct partition *p));
void partition_configure(struct partition *p, const struct topic_config *config);
/* Hides the records below `offset` from readers. Their segments are deleted once the snapshot covers them. */
void partition_delete_below(struct partition *p, int64_t offset);

static inline bool partition_is_running(const struct partition *p)
{
    return p->phase == PARTITION_RUNNING;
}

/* ---- state.c: the partition's snapshot (PartitionState of proto/schema/storage.proto) ---- */

void partition_state_encode(const struct partition *p, struct bytes *out);
/* Replaces the producer table and the states of the state machine and the extension with those of a
 * snapshot. A `size` of 0 selects the empty state. Returns 0, or ERR_CORRUPT with all of them left empty. */
int partition_state_decode(struct partition *p, const void *data, size_t size);
/* Returns the end of a snapshot's remote log, but at least its start offset, or 0 without a remote log. */
int64_t partition_state_remote_end(const void *data, size_t size);

/* ---- waking watchers and throttled fetches (watch.c, fetch.c) ---- */

/* Notifies up to `limit` watchers that have not seen announced_high_watermark. Returns true if none
 * remain. */
bool watch_wake(struct partition *p, unsigned limit);
/* These two functions fail up to `limit` watchers or throttled fetches with ERR_NOT_LEADER. They return true
 * if none remain. */
bool watch_fail(struct partition *p, unsigned limit);
bool fetch_fail_throttled(struct partition *p, unsigned limit);

/* ---- isolation.c ---- */

/* Filters the result of a successful read, or lists its aborted transactions. Returns 0,
 * ERR_OFFSET_NOT_AVAILABLE, or an error of partition_read_each_abort. */
int isolation_apply(struct fetch_req *req);
/* Reports an applied batch, which the high watermark and the producer table must include. */
void isolation_note_batch(struct partition *p, const struct batch_header *header, const struct slice *bytes);

/* ---- gate.c ---- */

/* Completes a request whose records end at `end_offset` and are durable enough, once the gate allows it. */
void gate_acknowledge(struct partition *p, struct produce_req *req, int64_t end_offset);

/* ---- produce.c ---- */

/* Queues the request's callback. Callbacks run together at the end of the loop iteration, outside the Raft
 * group's callbacks, so they may safely propose, close partitions and write to connections. */
void produce_complete(struct broker *b, struct produce_req *req, int status);
/* Calls the callbacks of all finished produce requests. */
void produce_complete_due(struct broker *b);
/* Returns 0 if the request's acks are valid and this node has led the partition since the request arrived. */
int produce_check_partition(const struct partition *p, struct produce_req *req);
/* Returns 0, or the retriable error of an earlier batch whose callback has not run yet. */
int produce_check_order(const struct partition *p, struct produce_req *req);
/* The produce queue passes every request to exactly one of these two functions. */
void produce_reject(struct partition *p, struct produce_req *req, int status);
void produce_submit(struct partition *p, struct produce_req *req, const struct slice *batch,
                    const struct validation *validation);
/* Submits or rejects a request that has waited for the verification of a transaction. */
void produce_resubmit(struct partition *p, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header);
/* Reports a proposed batch or marker to the partition's extension, if it has one. */
void produce_report_proposed(struct partition *p, const struct slice *batch);

/* ---- producer_limits.c ---- */

/* Returns 0 if the leader may add a producer to this partition's table, else ERR_LIMIT_REACHED. */
int producers_admit(struct partition *p, int64_t id, const char *user, struct error *error);
/* Makes the producer of a proposed batch or marker count for `user`. Here and above, that may be NULL. */
void producers_note_user(struct partition *p, int64_t id, const char *user);
/* Returns true if the leader may add a producer for a marker. `user` is from user_tag_format. */
bool producers_admit_marker(struct partition *p, int64_t id, const char *user);
/* Passes the numbers of producers to the table of limits. */
void producers_report(const struct partition *p);
/* On a leader, proposes the expiry of idle producers. Does nothing on other replicas. */
void producers_expire_idle(struct partition *p);

/* ---- orphans.c ---- */

/* On a leader, aborts the transactions whose end was lost together with a majority. */
void orphans_abort(struct partition *p);

/* ---- retention.c ---- */

uint64_t retention_kept_index(void *partition); /* Implements `kept_index` of the Raft group. */
/* Returns the oldest timestamp that a limit keeps, or -1 if nothing may be deleted by age. */
int64_t retention_oldest_ms(const struct partition *p, int64_t limit_ms);
/* Applies the topic's limits, if this replica may do so now. */
void retention_check(struct partition *p);
/* Has no effect while an earlier proposal is pending. */
void retention_propose_start(struct partition *p, int64_t offset);
void retention_start(struct broker *b);
void retention_stop(struct broker *b);
/* Trims the log to the partition's start offset. A leader also proposes that offset if it is not committed
 * yet, so that later leaders do not serve records that this one has reported as deleted. */
void retention_apply_start(struct partition *p);
/* Schedules a check of a private partition, whose held offset or log start offset may have moved. */
void retention_note_change(struct partition *p);
/* Checks the partition every second, for as long as the disk of one of its replicas is full. */
void retention_hurry(struct partition *p);

/* ---- erase.c ---- */

/* Removes a closed replica's files on a worker thread, then removes its journal record, and then calls
 * `done`. A failure is logged, and the removal is retried at the next startup. */
void erase_replica(struct broker *b, uint64_t raft_group_id,
                   void (*done)(struct broker *b, uint64_t raft_group_id));

/* Returns the state machine that is registered for the topic, or NULL. */
const struct partition_state_machine *broker_state_machine(const struct broker *b, const char *topic);

#endif
