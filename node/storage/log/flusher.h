/* The flusher's interface for logs, private to storage. The flusher limits the number of concurrent flushes
 * and decides which log flushes next. Each log embeds one `struct flusher_client`, which is in at most one
 * queue at a time. */
#ifndef STORAGE_LOG_FLUSHER_H
#define STORAGE_LOG_FLUSHER_H

#include "node/storage/log/log.h"

struct flusher_client {
    struct list node; /* private */
    bool has_started; /* private */
    void (*start)(struct flusher_client *client);
};

struct flush_result {
    uint64_t bytes;
    uint64_t write_ns;
    uint64_t sync_ns;
    bool sync_failed;
};

void flusher_client_init(struct flusher_client *client, void (*start)(struct flusher_client *client));
/* Queues the log for a flush, unless it is already queued. `start` is called at the end of this loop
 * iteration, or later if the concurrency limit is reached. A log's first flush has lower priority than the
 * flushes of other logs. */
void flusher_submit(struct flusher *f, struct flusher_client *client);
/* Removes the log from the queue, if flusher_submit put it there and its flush has not started yet. */
void flusher_withdraw(struct flusher *f, struct flusher_client *client);
/* Reports the end of the flush that `start` began. `result` is NULL if `start` had nothing to flush. */
void flusher_finished(struct flusher *f, const struct flush_result *result);

/* Queues low-priority work that would slow down other I/O if run concurrently, such as releasing disk space.
 * Only one log at a time runs such work, and it must call flusher_serial_finished when it is done. */
void flusher_submit_serial(struct flusher *f, struct flusher_client *client);
void flusher_serial_finished(struct flusher *f);

#endif
