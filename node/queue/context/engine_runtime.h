/* What the node provides to its queue engines (engine.h), besides their logs. runtime.c implements it, and so
 * do the tests of an engine. */
#ifndef QUEUE_CONTEXT_ENGINE_RUNTIME_H
#define QUEUE_CONTEXT_ENGINE_RUNTIME_H

#include "node/base/logger.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/served_time.h"
#include "node/queue/context/link.h"
#include "node/queue/log/queue_log.h"
#include "proto/queue/death.h"
#include "proto/queue/stats.h"

/* Time for which the leases of a holder outlive an election or the loss of its connection. */
enum { HOLDER_GRACE_MS = 5000 };
/* Time after which a leader has the fence of a conditional deletion lifted. */
enum { FENCE_MS = 3000 };

struct record_budget;
struct schema_compiler;
struct stored_event;
struct subscription;

struct queue_log_leader {
    uint32_t node_id; /* 0 if no leader is known. */
    uint64_t term;
};

/* The thresholds for appending waiting messages again, which frees the start of a private log. */
struct relocation_limits {
    uint64_t min_bytes; /* A relocation frees at least this much. */
    int64_t wait_ms;    /* A message that is due sooner stays in place. Also the time between two attempts. */
};
#define RELOCATION_LIMITS_DEFAULT ((struct relocation_limits){.min_bytes = 1024 * 1024, .wait_ms = 10000})

/* The messages that wait in the outputs of all engines (LIMIT_TRANSIT_BYTES). Private to leader/outputs.c. */
struct queue_transit {
    size_t bytes;
    /* The log that has waited longest for room has priority, as long as it renews this claim. */
    uint64_t claim_since_ns, claim_until_ns;
};

/* The services of the node, shared by its engines. No function calls back into an engine. */
struct queue_engine_runtime {
    void *data;
    struct logger *logger;
    struct record_budget *records;
    struct schema_compiler *compiler;
    struct queue_transit *transit;
    uint64_t *ranges; /* The sum of queue_table_ranges over the committed tables. The engines update it. */
    uint64_t *duplicates; /* The engines add those that they drop. May be NULL. */
    struct relocation_limits relocation;
    uint64_t transaction_max_timeout_ms;
    struct forwarding_guard guard; /* For dead letters. */

    /* Returns the cluster metadata. The mover uses it to route dead letters. */
    const struct metadata *(*metadata)(void *data);
    bool (*may_route)(void *data);         /* Works like cluster_may_route. */
    enum cluster_role (*role)(void *data); /* Works like cluster_role. */
    /* Returns true once a cluster_catch_up has succeeded that began after the first call with this ticket,
     * which the caller zeroes. It starts one if necessary, and the caller polls. */
    bool (*has_caught_up)(void *data, uint64_t *ticket);
    /* Returns true if a filter of this author, which may be NULL, may decode with a stored schema. */
    bool (*may_read_schema)(void *data, const Flotilla__Author *author, int32_t id);
    /* Reports that a filter cannot decide about a record. May be NULL. */
    void (*undecodable)(void *data, const struct queue_log *log, uint64_t queue_id, int64_t offset,
                        const char *cause);
    /* Works like cluster_served_time. */
    struct served_time (*served_time)(void *data);
    /* Calls `each` for every queue that reads the log. `partitions` is the number of the queue's logs. */
    void (*each_queue)(void *data, uint64_t log_id,
                       void (*each)(void *each_data, const struct queue_meta *q, uint32_t partitions),
                       void *each_data);
    bool (*queue_was_deleted)(void *data, uint64_t queue_id);
    struct queue_log_leader (*leader)(void *data, uint64_t log_id);
    /* Returns true if a majority of the log's voters run, but too few of them have disk space. May be NULL.
     */
    bool (*lacks_space)(void *data, uint64_t log_id);
    /* Returns true if the process is known to have ended. */
    bool (*has_ended)(void *data, struct queue_peer process);
    /* Returns true if it is the latest process of its node that this one has met. May be NULL. */
    bool (*is_current)(void *data, struct queue_peer process);
    /* Returns 0 if the log may store `size` bytes of another log's messages now. May be NULL. */
    int (*admit_move)(void *data, uint64_t log_id, size_t size);
    /* Has the queue, or this node for the id 0, count a dropped copy, and logs the reason. Without a reason,
     * it marks the queue's totals as estimates instead. May be NULL. */
    void (*declined)(void *data, uint64_t queue_id, const char *reason);
    /* Works like fan_out_letter. May be NULL. */
    const struct record *(*notify)(void *data, const struct subscription *s, const struct queue_meta *q,
                                   const struct record *letter, bool *has_envelope);
    /* Returns true if an attached queue's `hold` has no effect now. May be NULL. */
    bool (*hold_yields)(void *data, uint64_t log_id, uint64_t queue_id, bool delays_erasure);
    /* Works like queue_link_backlog_bytes. May be NULL. */
    size_t (*backlog_bytes)(void *data, uint32_t node_id);
    /* Works like queue_link_send. */
    void (*send)(void *data, struct queue_peer to, const Flotilla__QueueFrame *frame,
                 const struct slice *payload, unsigned payload_count);

    /* These requests change definitions. The runtime retries them, and ignores repetitions. */
    void (*create_dead_letter_queue)(void *data, uint64_t queue_id);
    void (*create_keeper)(void *data, uint64_t queue_id); /* See declined_keeper. */
    void (*create_inbox)(void *data, uint64_t queue_id);
    void (*trip_breaker)(void *data, uint64_t queue_id);
    void (*lift_fence)(void *data, uint64_t log_id, uint64_t queue_id,
                       uint64_t number); /* See struct fence. */
    /* Reports, repeatedly, that `auto-delete` or `expires` has come into effect in this log. See
     * cluster_clean_up_queue. */
    void (*delete_unused)(void *data, uint64_t queue_id, uint64_t cause_version);
    /* Returns the env_now_ns of the last such report that another log has refuted, or 0. */
    uint64_t (*found_in_use_ns)(void *data, uint64_t queue_id);
    /* Returns true if the queue is transient, and its owner is ending it. */
    bool (*is_ending)(void *data, uint64_t queue_id);
    /* Reports an event that the log has committed. If it is NULL, the engines record none. */
    void (*record_event)(void *data, const struct stored_event *event, bool leads);
    bool exports_spans; /* The events must include MESSAGE_SAMPLED. */
    /* Reports that queue_engine_each_stats may differ from its last call. May be NULL. */
    void (*stats_changed)(void *data, uint64_t log_id);
    /* Reports that a rule has removed `count` more messages from a queue in this log, and `total` since its
     * creation. Returns false if the report must be repeated later. */
    bool (*removed)(void *data, const struct queue_log *log, uint64_t queue_id, enum queue_rule rule,
                    uint64_t count, uint64_t total);
};

#endif
