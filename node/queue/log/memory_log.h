/* The queue log (queue_log.h) of a transient queue. It keeps batches in memory and commits at the end of the
 * loop iteration. It is private, always leads in term 1, and frees the batches that the listener does not
 * hold, wherever they are.
 *
 * While half of the node's budget is used, the largest log *spills* its oldest batches to files. */
#ifndef QUEUE_LOG_MEMORY_LOG_H
#define QUEUE_LOG_MEMORY_LOG_H

#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/queue/log/queue_log.h"

struct disk_reserve;

/* The memory and the directory that all transient queues of a node share. */
struct memory_log_budget {
    struct env *env;
    struct logger *logger;        /* May be NULL. */
    struct disk_reserve *reserve; /* May be NULL. */
    const char *directory;        /* Is created when it is needed. */
    size_t limit_bytes;
    batch_admit_fn *admit; /* For clients' batches. May be NULL. */
    void *admit_data;

    size_t used_bytes; /* This field and the next two are read-only. */
    uint64_t spilled_bytes;
    struct traffic appended;

    struct list logs; /* The remaining fields are private. */
    struct memory_entry *writing;
    struct env_timer retry;
    int write_status;
    uint64_t files;
};

/* The caller has set the first seven fields, and zeroed the others. Removes the directory, blocking. The
 * budget needs no close after its logs are destroyed. */
void memory_log_budget_init(struct memory_log_budget *budget);

struct memory_log_options {
    struct env *env;
    uint64_t id;
    const char *name; /* Copied. */
    int64_t first_offset;
    /* Without memory, an append fails with ERR_OVERLOADED, or with ERR_READ_ONLY if the disk is full too. */
    struct memory_log_budget *budget;
    int64_t (*time_ms)(void *data);
    bool (*clock_trusted)(void *data);
    /* See struct queue_log_ops. If they are NULL, timestamps equal times. */
    int64_t (*time_of)(void *data, int64_t timestamp_ms);
    int64_t (*timestamp_of)(void *data, int64_t time_ms);
    void *data;
    const char *owner; /* NULL, or the user for whose shares the log counts. Copied. */
};

/* The caller must set the listener and then call memory_log_start. */
struct queue_log *memory_log_create(const struct memory_log_options *options);
/* Reports leadership to the listener. */
void memory_log_start(struct queue_log *log);
/* Returns the size of the log's files. */
uint64_t memory_log_spilled_bytes(const struct queue_log *log);
/* Reports the end of leadership to the listener, and fails the pending appends with ERR_UNKNOWN_QUEUE from
 * inside this call. */
void memory_log_stop(struct queue_log *log);
/* The log must be stopped. Fails the pending reads with ERR_UNKNOWN_QUEUE from inside this call. */
void memory_log_destroy(struct queue_log *log);

#endif
