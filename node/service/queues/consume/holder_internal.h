/* The functions that holder.c and holder_buffer.c share. */
#ifndef SERVICE_QUEUES_CONSUME_HOLDER_INTERNAL_H
#define SERVICE_QUEUES_CONSUME_HOLDER_INTERNAL_H

#include "node/service/queues/consume/holder.h"

/* Queues an outcome for the leader, unless the holder has ended. Copies `error`, which may be empty. */
void holder_add_settlement(struct receiver_holder *h, struct lease_range range, enum message_outcome outcome,
                           int64_t delay_ms, const char *error);

/* Buffers a run whose validated leases are `range`, and takes over the reference of `bytes`. */
void holder_buffer_run(struct receiver_holder *h, const Flotilla__RecordRun *wire, struct lease_range range,
                       struct slice bytes);
/* Frees the buffered messages without settling them. */
void holder_drop_runs(struct receiver_holder *h);

#endif
