/* Defines the accumulator's state. This header is private to accumulator.c and accumulator_report.c. */
#ifndef CLIENT_CORE_PRODUCER_ACCUMULATOR_INTERNAL_H
#define CLIENT_CORE_PRODUCER_ACCUMULATOR_INTERNAL_H

#include "client/core/base/notify.h"
#include "client/core/base/wait.h"
#include "client/core/producer/accumulator.h"
#include <stdatomic.h>

enum {
    REPORT_CHARGE = 16, /* Bytes that each undelivered report counts against buffer.bytes. */
};

struct accumulator_topic {
    TAILQ_ENTRY(accumulator_topic) link;
    char name[CORE_TOPIC_SIZE];
    bool requested;     /* The metadata request has been passed to the core. */
    struct error error; /* With the code 0 and no partitions, the metadata is not known yet. */
    struct accumulator_partition **partitions;
    /* Length of `partitions`. It exceeds partition_count if the topic was re-created with fewer
     * partitions. */
    uint32_t partitions_allocated;
    uint32_t partition_count;
    uint32_t wanted;         /* One more than the highest partition for which a thread waits. */
    bool is_count_confirmed; /* The core has confirmed that the topic has no more partitions. */
    unsigned waiting;        /* Number of threads that wait for this topic's metadata. */
    uint32_t sticky;         /* The current partition for records without a key. */
    size_t sticky_bytes;     /* Bytes appended to the sticky partition since it was selected. */
};

struct accumulator {
    struct client_settings settings;
    struct accumulator_hooks hooks;
    flotilla_delivery_cb cb;
    void *cb_data;
    pthread_mutex_t lock; /* Protects all fields below. */
    pthread_cond_t changed;
    unsigned waiting; /* Number of threads that wait on `changed`. */
    TAILQ_HEAD(, accumulator_topic) topics;
    struct accumulator_topic *last; /* Caches the topic of the previous record. */
    TAILQ_HEAD(, accumulator_partition) dirty;
    bool has_topic_requests;
    size_t buffered_bytes;
    atomic_ullong pending;                  /* Number of unreported records. Also read without the lock. */
    struct core_batch_list pending_batches; /* Unreported batches, oldest first. */
    uint64_t batches;                       /* Number of batches created so far. */
    uint64_t completed;                     /* Number of batches that the core has completed. */
    unsigned flushing;
    struct core_batch_list done;
    struct notify notify; /* Readable while `done` is not empty. */
    struct core_batch_list spare;
    unsigned spare_count;
    uint64_t random;
    int fatal;                   /* The code with which all appends fail, or 0. */
    struct error append_failure; /* Explains `fatal`, or why the last append has failed. */
    struct error
        first_failure;        /* The first since the last flush, which returns it if there is no callback. */
    struct error unreachable; /* Why no node is reachable. Its code is 0 until the core has tried. */
};

/* Waits for a state change. Returns false if the deadline has passed. */
static inline bool wait_changed(struct accumulator *a, const struct wait_deadline *deadline)
{
    a->waiting++;
    bool in_time = wait_until(&a->changed, &a->lock, deadline);
    a->waiting--;
    return in_time;
}

static inline void broadcast_changed(struct accumulator *a)
{
    if (a->waiting > 0)
        pthread_cond_broadcast(&a->changed);
}

static inline void unlock_and_wake(struct accumulator *a, bool wake)
{
    pthread_mutex_unlock(&a->lock);
    if (wake)
        a->hooks.wake(a->hooks.data);
}

void accumulator_batch_free(struct core_batch *batch);
/* Runs the delivery callback for all completed batches. The caller holds the lock, which is released during
 * the callbacks. Returns the number of records. */
int accumulator_deliver(struct accumulator *a);
/* A marker that is stored as the opaque pointer of a synchronously produced record. The delivery callback is
 * not called for such records. */
extern const char accumulator_awaited[1];

#endif
