/* Helpers for building and checking record batches in tests. */
#ifndef TESTS_PROTO_HELPER_BATCH_H
#define TESTS_PROTO_HELPER_BATCH_H

#include "proto/batch.h"
#include "proto/bytes.h"

enum { BATCH_TEST_MAX = 16 * 1024 * 1024 };

struct batch_options batch_plain_options(enum batch_codec codec);
/* Appends a batch of `count` small, compressible records that include keys, nulls and headers. */
void batch_make(struct bytes *out, enum batch_codec codec, int count);
/* Validates the header, and the records if they are not compressed. */
int batch_check(const struct bytes *batch);
/* Reads all records and returns their count, or an error. */
int batch_walk(const struct bytes *batch);
/* Recomputes the CRC after a test has modified the batch. */
void batch_reseal(struct bytes *batch);
/* Builds a batch from arbitrary `records` bytes, with a valid CRC and a record count of 1. */
void batch_forge(struct bytes *out, enum batch_codec codec, const void *records, size_t size);

#endif
