/* The accumulator collects records from application threads into batches for the client core, and passes
 * delivery reports back. It is the only part of a producer that threads share, and one briefly held mutex
 * protects it.
 *
 * Each partition has a queue of full batches and at most one open batch. Batch memory is reused, so a record
 * normally needs no allocation or system call. Records count against buffer.bytes until they are reported,
 * and every batch is completed exactly once.
 *
 * Functions marked [app] run on application threads. Functions marked [io] run on the core's thread. */
#ifndef CLIENT_CORE_PRODUCER_ACCUMULATOR_H
#define CLIENT_CORE_PRODUCER_ACCUMULATOR_H

#include "client/core/base/state.h"
#include "proto/batch.h"
#include "proto/error.h"
#include <pthread.h>

struct accumulator;
struct accumulator_topic;

/* A thread that waits in flotilla_produce_sync for one record. The struct is on that thread's stack. */
struct accumulator_waiter {
    struct accumulator_waiter *next;
    int32_t index; /* Index of the record in its batch. */
    bool is_done;
    int status;
    int64_t offset;
    struct error *error; /* Receives a failure; may be NULL. */
};

/* One batch of records, from its first append to its delivery report. */
struct core_batch {
    TAILQ_ENTRY(core_batch) link;
    TAILQ_ENTRY(core_batch) pending_link;
    uint64_t number; /* Serial number in order of creation. */
    struct accumulator_partition *partition;
    struct batch_builder builder;
    void **opaques; /* One pointer per record, if there is a delivery callback. */
    size_t opaque_capacity;
    size_t charged_bytes; /* Bytes counted against buffer.bytes. */
    struct accumulator_waiter *waiters;
    uint64_t created_ns;

    /* The client core owns the following fields. */
    struct core_request request;
    struct core_producer_partition *owner;
    struct core_endpoint *sent_to; /* The endpoint of the last attempt. */
    struct core_wire *wire;        /* The encoded batch, or NULL before the first attempt. */
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t sequence;
    bool is_sent;    /* The batch is queued on a connection or awaits its response. */
    bool is_unknown; /* An earlier attempt may have been written. */

    /* The following fields form the delivery report. */
    int status;
    int64_t base_offset;
    int64_t append_time_ms;
    int durability;
    char message[CORE_MESSAGE_SIZE]; /* For the delivery reports. A struct error is too large for a batch. */
    /* NULL, or an entry for each appended record: NULL, or why it violates the topic's contract. The batch
     * owns the messages. These `rejected` records have left the builder, and `status` is not about them. */
    char **rejections;
    int32_t rejected;
};
TAILQ_HEAD(core_batch_list, core_batch);

/* Returns the number of records that were appended to the batch. */
static inline int32_t core_batch_records(const struct core_batch *batch)
{
    return batch->builder.count + batch->rejected;
}

/* Returns the message of the first rejected record. The batch must have one. */
const char *core_batch_first_rejection(const struct core_batch *batch);

struct accumulator_partition {
    struct accumulator_topic *topic;
    uint32_t index;
    struct core_producer_partition *owner; /* Used only on the core's thread. */
    struct core_batch *open; /* This field and the following ones are private to the accumulator. */
    struct core_batch_list full;
    unsigned taken; /* Number of batches that the core has taken and not completed. */
    bool dirty;
    TAILQ_ENTRY(accumulator_partition) dirty_link;
};

struct accumulator_hooks {
    void *data;
    void (*wake)(void *data); /* Wakes the core to call accumulator_collect. Called without the lock. */
    uint64_t (*now_ns)(void *data);
};

struct accumulator *accumulator_create(const struct client_settings *settings,
                                       const struct accumulator_hooks *hooks, flotilla_delivery_cb cb,
                                       void *cb_data, uint64_t seed);
void accumulator_destroy(struct accumulator *a); /* The core producer must be destroyed first. */

struct accumulator_record {
    const char *topic;
    int32_t partition;
    int64_t timestamp_ms;
    const void *key;
    size_t key_size;
    const void *value;
    size_t value_size;
    const struct record_header *headers;
    size_t header_count;
    void *opaque;
    struct accumulator_waiter *waiter; /* NULL unless a thread waits for this record. */
    struct error *error;               /* Receives a failure; may be NULL. */
};
/* [app] Appends a record and waits for its result. Returns 0 and sets `offset`, or returns an error. */
int accumulator_append_and_wait(struct accumulator *a, struct accumulator_record *record, int64_t *offset);
int accumulator_fd(struct accumulator *a); /* [app] See flotilla_producer_fd. */
/* [app] Copies a record into a batch, waiting up to block.ms for metadata and space. Returns 0 or an error.
 */
int accumulator_append(struct accumulator *a, const struct accumulator_record *record);
/* [app] See flotilla_producer_poll. */
int accumulator_poll(struct accumulator *a, int timeout_ms);
/* [app] See flotilla_producer_flush. */
int accumulator_flush(struct accumulator *a, int timeout_ms, struct error *error);
/* [app] Returns the number of records that are accepted and not yet reported. */
uint64_t accumulator_pending(const struct accumulator *a);

/* [io] Reports the changes since the last call: topics that need metadata, and partitions with a new or newly
 * full batch. The callbacks run with the lock held. */
void accumulator_collect(struct accumulator *a,
                         void (*topic)(void *data, const char *name, uint32_t partitions),
                         void (*partition)(void *data, struct accumulator_partition *p), void *data);
/* [io] Sets a topic's partition count. If `status` is ERR_UNKNOWN_PARTITION, the count is confirmed and any
 * higher partition does not exist. Any other error means that the topic does not exist, and `message` says
 * why. */
void accumulator_set_topic(struct accumulator *a, const char *topic, uint32_t partition_count, int status,
                           const char *message);
/* [io] Stores why no node is reachable, for the error message of threads that wait for metadata. */
void accumulator_set_unreachable_reason(struct accumulator *a, const struct error *cause);
const char *accumulator_topic_name(const struct accumulator_topic *t);
/* The state of a partition's oldest unsent batch. accumulator_peek [io] returns it with the batch's creation
 * time. */
enum accumulator_waiting {
    WAITING_NONE,
    WAITING_SINGLE_RECORD, /* An open batch with one record. */
    WAITING_OPEN,
    WAITING_AWAITED, /* An open batch with a record for which a thread waits. */
    WAITING_FULL
};
enum accumulator_waiting accumulator_peek(struct accumulator *a, struct accumulator_partition *p,
                                          uint64_t *created_ns);
/* [io] Removes and returns the partition's oldest batch, even if it is still open. Returns NULL if there is
 * none. */
struct core_batch *accumulator_take(struct accumulator *a, struct accumulator_partition *p);
/* [io] Returns true while a thread waits in accumulator_flush. */
bool accumulator_is_flushing(struct accumulator *a);
/* [io] Takes back a completed batch and reports its records. The caller must fill in the report fields
 * first. */
void accumulator_complete(struct accumulator *a, struct core_batch *batch);
/* [io] Returns true if the core has completed every batch. */
bool accumulator_is_complete(struct accumulator *a);
/* [io] Makes all current and future appends fail with `status`, until accumulator_resume. */
void accumulator_fail(struct accumulator *a, int status, const char *message);
/* [io] Accepts appends again, and clears the failure that the next flush would return. */
void accumulator_resume(struct accumulator *a);

#endif
