/* Reads the committed batches of a queue log in order, for the modules that derive data from all records.
 * Workers decompress. */
#ifndef QUEUE_RECORDS_LOG_SCAN_H
#define QUEUE_RECORDS_LOG_SCAN_H

#include "node/queue/log/queue_log.h"

struct log_scan {
    /* The owner zeroes the struct and sets these three fields. */
    struct queue_log *log;
    /* Receives each batch of a step. It is still compressed only if it cannot be decompressed. A large batch
     * arrives as a smaller one, which the next step continues. */
    void (*batch)(struct log_scan *scan, const struct batch_header *header, const struct slice *batch);
    /* Ends a step, and may start the next one or free the scan. A step that fails, for example
     * because its offset was deleted, delivers no batch and ends after a delay. */
    void (*done)(struct log_scan *scan);

    /* During `batch`: the size of the stored batch's records that precede the delivered ones. */
    size_t skipped_bytes;
    bool is_running; /* Read-only. */
    bool is_reading; /* The remaining fields are private. */
    int64_t offset;
    struct queue_read read;
    struct scan_job *job;
    struct env_timer retry;
};

/* Starts one step: a limited number of batches, of which the first contains `offset`. The offset must be
 * below the stable offset, and the scan must not be running. */
void log_scan_step(struct log_scan *scan, int64_t offset, bool is_background);
/* Prevents further callbacks, after which the scan may be freed. It must not be called from `batch`. */
void log_scan_stop(struct log_scan *scan);

#endif
