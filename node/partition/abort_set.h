/* The aborted transactions that overlap one read, for checking each of its batches in logarithmic time. A
 * search of the log for each batch would take quadratic time if many aborted transactions overlap. */
#ifndef PARTITION_ABORT_SET_H
#define PARTITION_ABORT_SET_H

#include "node/partition/read.h"
#include "proto/batch.h"

/* All zeros is an empty set. The fields are private. */
struct abort_set {
    struct log_abort *items; /* Sorted by producer id, and then by offset. */
    size_t count;
    size_t capacity;
};

/* Fills an empty set for the stable batches of a read. Returns 0 or an error of partition_read_each_abort. */
int abort_set_load(struct abort_set *set, const struct partition_read *read);
void abort_set_close(struct abort_set *set);
/* Returns true if the data batch belongs to one of the transactions. */
bool abort_set_has(const struct abort_set *set, const struct batch_header *header);

#endif
