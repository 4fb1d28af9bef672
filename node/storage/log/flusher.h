/* The flusher's interface for logs, private to storage. The flusher limits the number of concurrent flushes
 * and decides which log flushes next. It also limits the files that stay open. A `struct flusher_client` is
 * in at most one queue at a time. */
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
    bool has_synced;
    bool sync_failed;
};

void flusher_client_init(struct flusher_client *client, void (*start)(struct flusher_client *client));
static inline bool flusher_client_is_queued(const struct flusher_client *client)
{
    return !list_empty(&client->node);
}
/* Queues the log for a flush, unless it is already queued. `start` is called at the end of this loop
 * iteration, or later if the concurrency limit is reached. A log's first flush has lower priority than the
 * flushes of other logs. */
void flusher_submit(struct flusher *f, struct flusher_client *client);
/* Removes the log from the queue, if flusher_submit put it there and its flush has not started yet. */
void flusher_withdraw(struct flusher *f, struct flusher_client *client);
/* Reports the end of the flush that `start` began. `result` is NULL if `start` had nothing to flush. */
void flusher_finished(struct flusher *f, const struct flush_result *result);

/* ---- background work ---- */

/* Each lane runs a few jobs at a time, in order, so it cannot slow down the appends much. */
enum flusher_lane {
    FLUSHER_WRITE_BEHIND,
    FLUSHER_CHECKPOINT,
    FLUSHER_MAINTENANCE, /* Rolls, trims and swaps. */
    FLUSHER_CLOSE,       /* Releasing preallocated space. */
    FLUSHER_LANES
};
/* These are like the functions above. */
void flusher_submit_background(struct flusher *f, struct flusher_client *client, enum flusher_lane lane);
void flusher_withdraw_background(struct flusher_client *client);
void flusher_background_finished(struct flusher *f, enum flusher_lane lane,
                                 const struct flush_result *result);

/* ---- open files ---- */

/* The permission to keep one file open between flushes. Linux may forget a failed write-back once a file has
 * no descriptor, so a log without the permission must sync before it closes the file. */
struct flusher_file {
    bool is_held;     /* Read-only. */
    struct list node; /* private from here */
    void (*close)(struct flusher_file *file);
};
void flusher_file_init(struct flusher_file *file, void (*close)(struct flusher_file *file));
/* Obtains or keeps the permission if possible, and protects it. At the limit, it is taken from the file that
 * has been idle the longest, whose `close` is called. */
void flusher_hold_file(struct flusher *f, struct flusher_file *file);
/* Allows the permission to be taken, because the file is synced and no flush is running. */
void flusher_idle_file(struct flusher *f, struct flusher_file *file);
void flusher_release_file(struct flusher *f, struct flusher_file *file);

#endif
