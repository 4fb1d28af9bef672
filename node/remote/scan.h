/* Searches the records in the verified batches of a block. Private to node/remote. The functions that take a
 * job run in the decode pool, and may be repeated with the same arguments after they have set `needs_more`.
 */
#ifndef REMOTE_SCAN_H
#define REMOTE_SCAN_H

#include "node/env/decode_pool.h"
#include "proto/batch.h"

struct remote_scan {
    struct slice batches; /* They begin with the first batch that ends above `from_offset`. */
    int64_t from_offset, limit_offset;
    int64_t offset, timestamp_ms; /* Results of the searches by time. */
};

/* Decodes the header at `position`. Returns false at the end of the batches. */
bool scan_header(const struct remote_scan *s, size_t position, struct batch_header *header);

/* Returns the position of the first batch that has a record at or after `from_offset`, or the end. Some Kafka
 * clients stall on a response that has only older records. Without a job, it returns SIZE_MAX if it would
 * have to read the records of a batch. */
size_t scan_first_batch(const struct remote_scan *s, struct decode_job *job);
/* Sets the results to the first record of the range with a timestamp of at least `target_ms`, or `offset` to
 * -1. Unreadable records are treated as in log_find_timestamp. */
void scan_find_timestamp(struct remote_scan *s, struct decode_job *job, int64_t target_ms);
/* Sets `timestamp_ms` to the greatest timestamp of the range, or -1. */
void scan_greatest_timestamp(struct remote_scan *s, struct decode_job *job);

#endif
