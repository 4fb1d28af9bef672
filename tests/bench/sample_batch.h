/* Builds the record batch that the raw producer and the stub broker send repeatedly. */
#ifndef BENCH_SAMPLE_BATCH_H
#define BENCH_SAMPLE_BATCH_H

#include "proto/bytes.h"

/* Fills `batch` with one record batch of about `size` bytes, made of 1 KiB records with a random value.
 * Returns the number of records. Exits the program on an error. */
int32_t sample_batch_build(struct bytes *batch, size_t size);

#endif
