/* The queue log (queue_log.h) of a transient queue. It keeps batches in memory and commits at the end of the
 * loop iteration. It is private, always leads in term 1, and frees the batches that the listener does not
 * hold, wherever they are. */
#ifndef QUEUE_LOG_MEMORY_LOG_H
#define QUEUE_LOG_MEMORY_LOG_H

#include "node/base/metrics.h"
#include "node/queue/log/queue_log.h"

/* The memory that all transient queues of a node share. */
struct memory_log_budget {
    size_t limit_bytes;
    size_t used_bytes;       /* Read-only. */
    struct traffic appended; /* Read-only. */
};

struct memory_log_options {
    struct env *env;
    uint64_t id;
    const char *name; /* Copied. */
    /* An append fails with ERR_QUEUE_FULL if the budget is used up, or if this log has a quarter of it. */
    struct memory_log_budget *budget;
    int64_t (*time_ms)(void *data);
    bool (*clock_trusted)(void *data);
    void *data;
};

/* The caller must set the listener and then call memory_log_start. */
struct queue_log *memory_log_create(const struct memory_log_options *options);
/* Reports leadership to the listener. */
void memory_log_start(struct queue_log *log);
/* Stores new references to the committed batches from `offset` on: about `max_bytes`, and at least one if
 * there is any. Returns their number. */
unsigned memory_log_peek(const struct queue_log *log, int64_t offset, size_t max_bytes, struct slice *slices,
                         unsigned max_slices);
/* Reports the end of leadership to the listener, and fails the pending appends with ERR_UNKNOWN_QUEUE from
 * inside this call. */
void memory_log_stop(struct queue_log *log);
/* The log must be stopped, and its reads canceled. */
void memory_log_destroy(struct queue_log *log);

#endif
