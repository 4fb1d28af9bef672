/* An appender appends the messages of all of this node's publishers to one queue log, in order and exactly
 * once. It merges the messages of a loop iteration into one batch, and sends its batches as an idempotent
 * producer (node/partition/producers/producer_state.h). It exists until its log is deleted, because it owns
 * the sequence numbers.
 */
#ifndef SERVICE_QUEUE_ROUTER_APPENDER_H
#define SERVICE_QUEUE_ROUTER_APPENDER_H

#include "node/queue/dedup/id_check.h"
#include "node/service/queue_router/log_client.h"
#include "proto/queue/stream_record.h"

struct append_outcome {
    int status;
    const char *text; /* Explains an error. */
    enum stream_rejection rejection;
    bool is_duplicate;
    bool is_dead_letter;     /* With ERR_QUEUE_FULL: the queue has stored the message to dead-letter it. */
    bool is_log_deleted;     /* The message succeeded only in the sense of appenders_check_logs. */
    bool may_be_stored;      /* With is_log_deleted: the outcome of an attempt is unknown. */
    int64_t offset;          /* As in struct publish_result. */
    uint64_t original_nonce; /* Likewise. */
    /* The queue, if the error follows from its own settings or its owner's quota (declines.h). Otherwise 0.
     */
    uint64_t declined_by;
    bool is_back_pressure; /* With `declined_by`: the cause is a retention limit of the stream's topic. */
};

/* A wait for one message. It may be added to several appenders, and each of them calls `done` once, never
 * from inside appender_add. The callbacks must not call an appender. */
struct append_req {
    void (*done)(struct append_req *req, const struct append_outcome *outcome);
    /* Reports that the message waits for disk space or for a stalled leader. If NULL, it fails instead. */
    void (*blocked)(struct append_req *req, const char *reason);
    bool is_abandoned;    /* The owner sets this to allow the appender to give up. */
    uint64_t fingerprint; /* Of a message with an idempotency key, or 0. */
};

struct subscription;

/* Marks a copy as the dead letter of a queue that has declined it. */
struct declined_letter {
    bool is_letter;
    bool is_routed;   /* It has passed that queue's dead-letter exchange. */
    bool scopes_id;   /* Its target has a dedup-window; see fan_out_redriven_id. */
    uint32_t decline; /* An index into the placement's declines. */
};

/* The queue log that a message goes to. */
struct append_target {
    uint64_t log_id;
    uint64_t queue_id;     /* 0 for a topic. */
    size_t envelope_bytes; /* What an envelope adds to this copy. */
    uint32_t partition;
    int64_t first_offset; /* The offset under which clients see the log's first record. */
    size_t max_batch_bytes;
    bool is_screened;        /* See queue_settings_screen_publishes. */
    int64_t dedup_window_ms; /* 0 unless the log must check the message's id. */
    enum id_check id_check;

    /* These fields apply only to a topic. */
    bool is_for_all_queues; /* Every attached queue that this node knows must get the message. */
    struct stream_conditions conditions;
    int64_t delay_ms; /* The queue's `delay`, if it applies to the message; see placer_copy_for. */
    bool
        is_exchange_delay; /* `delay_ms` is that of a delayed exchange instead, and the copy gets its mark. */
    const struct subscription *wrapped_for; /* If not NULL, the copy has its envelope. */
    bool is_for_subscription;
    bool scopes_id;                          /* See fan_out_scope_id. */
    const struct subscription *redriven_for; /* See fan_out_redriven_id. */
    struct declined_letter letter;
};

/* Copies the record. `size` is its batch_record_size_bound. */
void appender_add(struct queue_router *r, const struct append_target *target, const struct record *record,
                  size_t size, struct append_req *req);

/* Returns the highest id of the queues that are attached to the log's topic and must start before an append,
 * or 0. */
uint64_t appender_newest_queue(const struct queue_router *r, uint64_t log_id);

/* These serve a transaction, which has its own appender for each log. The claim stays valid until
 * appender_close, which completes the pending messages with `status`. */
struct transaction_claim;
struct appender *appender_open(struct queue_router *r, uint64_t log_id,
                               const struct transaction_claim *claim);
void appender_add_to(struct appender *a, const struct append_target *target, const struct record *record,
                     size_t size, struct append_req *req);
const char *appender_rejection(const struct appender *a); /* As in struct log_client. */
void appender_close(struct appender *a, int status);

/* Frees the appenders of deleted logs, after at most a second's wait for a pending result. Their messages
 * complete with `is_log_deleted`. */
void appenders_check_logs(struct queue_router *r);
void appenders_check_log(struct queue_router *r, uint64_t log_id);
/* Fails all messages with ERR_SHUTTING_DOWN, and frees the appenders. */
void appenders_stop(struct queue_router *r);

#endif
