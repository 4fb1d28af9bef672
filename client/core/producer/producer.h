/* The core producer takes batches from the accumulator and sends them to partition leaders. This header is
 * private to client/core/producer.
 *
 * A struct core_producer holds one struct core_producer_partition for each partition that it has written to.
 * A partition keeps at most in.flight unacknowledged batches, in sequence order. producer.c lists the rules
 * that prevent reordering and duplicates. */
#ifndef CLIENT_CORE_PRODUCER_PRODUCER_H
#define CLIENT_CORE_PRODUCER_PRODUCER_H

#include "client/core/producer/accumulator.h"
#include "client/core/producer/producers.h"

/* How long a leader may try to reach a quorum before it responds with an error. */
enum { PRODUCER_REQUEST_TIMEOUT_MS = 30000 };

struct core_producer_partition {
    struct core_work work;
    TAILQ_ENTRY(core_producer_partition) link;
    struct core_timer timer;
    struct core_producer *producer;
    struct accumulator_partition *shared;
    struct core_topic *topic;
    uint32_t index;
    uint8_t topic_id[CORE_TOPIC_ID_SIZE]; /* Id of the topic to which the current sequence belongs. */
    struct core_batch_list in_flight;     /* Unacknowledged batches, in sequence order. */
    unsigned count;
    unsigned sent; /* Number of batches in `in_flight` that have is_sent set. */
    /* Time of the last acknowledgement. Sending a batch while none is outstanding also resets it. */
    uint64_t progress_ns;
    uint64_t ack_latency_ns;    /* How long the partition waited for the last acknowledgement. */
    uint64_t leader_checked_ns; /* When metadata was last requested because no acknowledgement arrived. */
    uint64_t missing_since_ns;  /* When this partition disappeared from the topic's metadata, or 0. */
    bool recovering;
    bool renew; /* A new sequence must start, with the next epoch or a new producer id. */
    /* Serial number of the connection on which a batch of this sequence was last acknowledged, or 0. A leader
     * on any other connection may have no state for the sequence. */
    uint64_t acked_connection;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t next_sequence;
    uint64_t failing_since_ns; /* Start of the current series of failures, or 0 after a success. */
    unsigned sequence_errors;
    uint64_t retry_ns;
    int last_error;
    char last_message[CORE_MESSAGE_SIZE];
};
TAILQ_HEAD(core_producer_partition_list, core_producer_partition);

struct core_wanted {
    struct core_topic *topic;
    uint32_t partitions; /* The minimum partition count that the accumulator needs. */
    uint64_t since_ns;
};

struct core_producer {
    TAILQ_ENTRY(core_producer) link;
    struct core *core;
    struct client_settings settings;
    struct accumulator *accumulator;
    struct core_producer_partition_list partitions;
    struct core_wanted *wanted; /* Topics whose metadata the accumulator is waiting for. */
    size_t wanted_count;
    int acks;
    bool idempotent;
    bool id_requested;
    bool id_known; /* A producer id has been received. */
    bool closing;
    int64_t producer_id;
    int16_t producer_epoch;
    struct producer_id_call *id_call;
    /* NULL without a transactional id. Otherwise the transactions provide the producer id and the epoch. */
    struct core_transaction *transaction;
    /* After INIT_PRODUCER is denied, batches fail with this error until `id_retry_ns`. */
    struct error id_denial;
    uint64_t id_retry_ns;
};

/* ---- producer.c ---- */
/* Fails the producer permanently. All unacknowledged batches fail, and new records are rejected. */
void core_producer_fail(struct core_producer *producer, int status, const char *message);
/* Fails all unacknowledged batches, including those that wait in the accumulator. */
void core_producer_fail_batches(struct core_producer *producer, int status, const char *message);
/* Passes a batch whose report fields are filled in to the accumulator, and its result to the transaction. */
void core_producer_complete(struct core_producer *producer, struct core_batch *batch);
/* Returns true if batches are due without waiting for linger.ms. */
bool core_producer_is_flushing(struct core_producer *producer);
/* Queues the work of all partitions, including those that only the accumulator knows so far. */
void core_producer_wake_partitions(struct core_producer *producer);

/* ---- partition.c ---- */
struct core_producer_partition *core_producer_partition_get(struct core_producer *producer,
                                                            struct accumulator_partition *shared);
/* Frees a partition, which must hold no batches. */
void core_producer_partition_close(struct core_producer_partition *p);
/* Fails the partition's unacknowledged batches and those that wait in the accumulator. */
void core_producer_partition_fail_all(struct core *core, struct core_producer_partition *p, int status,
                                      const char *why);

/* ---- batch.c ---- */
void core_producer_batch_send(struct core *core, struct core_producer_partition *p, struct core_batch *batch,
                              struct core_endpoint *e);
void core_producer_batch_unsend(struct core_batch *batch);
/* Fails a batch with `status`, or with ERR_OUTCOME_UNKNOWN if it may have been written. This leaves a gap in
 * the sequence, so an idempotent partition starts a new one. */
void core_producer_batch_fail(struct core *core, struct core_producer_partition *p, struct core_batch *batch,
                              int status, const char *why);
uint64_t core_producer_batch_deadline(const struct core_producer_partition *p,
                                      const struct core_batch *batch);
void core_producer_on_produce(struct core *core, struct core_request *request, int status,
                              const struct core_frame *frame);

/* ---- rejection.c ---- */
/* Moves the records that the response names from the batch's builder to its `rejections`, and discards the
 * encoded batch. Returns false and changes nothing if the response has no valid list of records. */
bool core_producer_batch_remove_rejected(struct core *core, struct core_batch *batch,
                                         const Flotilla__ProduceResponse *m);

/* ---- sequence.c ---- */
void core_producer_request_id(struct core_producer *producer);
void core_producer_cancel_id_request(
    struct core_producer *producer); /* Discards the result of an INIT_PRODUCER call in flight. */
/* Returns true if the partition has a producer id or needs none. Starts a new sequence or requests an id if
 * necessary. */
bool core_producer_partition_has_id(struct core *core, struct core_producer_partition *p);
/* Encodes the batch, or updates an encoded batch with its current sequence number. Returns 0 or an error. */
int core_producer_batch_finish(struct core_batch *batch, struct core_producer_partition *p);
/* Queues the work of all producers. */
void core_producers_wake(struct core *core);

#endif
