/* A queue log that keeps its batches in an array, on a simulated host, for the tests of node/queue/records.
 * It supports only reads and the accessors. The test moves the start and the high watermark. */
#ifndef TESTS_QUEUE_HELPER_ARRAY_LOG_H
#define TESTS_QUEUE_HELPER_ARRAY_LOG_H

#include "node/queue/log/queue_log.h"
#include "proto/queue/message.h"
#include "tests/sim/env/env_sim.h"

#include "tests/runner/c_test.h"

struct array_batch {
    struct batch_header header;
    struct slice bytes;
};

struct array_log {
    struct queue_log log; /* Its directory is "/log". */
    struct sim *sim;
    struct sim_host *host;
    struct batch_builder builder;
    struct array_batch *batches;
    size_t count;
    int64_t start_offset;
    int64_t high_watermark;
    int64_t end_offset;
    int64_t time_ms;
    unsigned failing_reads; /* This many of the next reads fail with ERR_IO. */
    unsigned reads;
    size_t read_bytes;
};

void array_log_init(struct array_log *a, uint64_t seed);
void array_log_close(struct array_log *a);
/* Adds a record to the next batch. The arguments 0 and MESSAGE_NO_PRIORITY omit their headers. */
void array_log_add(struct array_log *a, size_t body_size, int64_t due_ms, int priority);
/* Returns the next batch, with the current time as its append time. The caller must release its bytes. */
struct array_batch array_log_build(struct array_log *a, enum batch_codec codec);
/* Builds and stores the next batch. It does not commit it. */
struct array_batch array_log_append(struct array_log *a, enum batch_codec codec);
/* Frees all batches, after which a read fails the test. */
void array_log_discard(struct array_log *a);
void array_log_run(struct array_log *a, uint64_t duration_ms);

#endif
