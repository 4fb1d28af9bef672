/* Converts the times in a sender's headers, for published messages and produced batches alike.
 *
 * HEADER_DUE arrives as a wall time, and is stored as a cluster time, because all replicas must sort the
 * delayed messages alike whatever steps they know (decision 13). HEADER_EXPIRES stands for a lifetime from
 * the greater of that number and the timestamp (struct message_facts), so it moves with that start. */
#ifndef SERVICE_DATA_DUE_TIMES_H
#define SERVICE_DATA_DUE_TIMES_H

#include "node/cluster/clock/timestamps.h"
#include "proto/batch.h"

struct due_times {
    char due[24], expires[24];
};

/* Points the converted headers to values in `texts`. A positive `delay_ms` stands for a HEADER_DUE that the
 * caller adds afterwards. Runs on any thread. */
void due_times_convert(struct due_times *texts, struct deadline_converter converter,
                       struct record_header *headers, size_t count, int64_t timestamp_ms, int64_t delay_ms);

#endif
