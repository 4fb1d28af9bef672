/* Copies records from the source to the target, on a thread of its own.
 *
 * It sends batches without waiting for their responses. The target stores a batch only where its log ends,
 * which makes a restart safe, and a second tool harmless. A job ends at a given offset or at its first
 * failure, so that the caller can check the source before the copy grows further. */
#ifndef CLI_MIGRATE_KAFKA_COPIER_H
#define CLI_MIGRATE_KAFKA_COPIER_H

#include "client/cli/migrate/kafka/target.h"
#include "proto/batch.h"

struct copier;
struct copier_stream; /* Runs the jobs of one partition. */

struct copier_job {
    struct target_partition partition; /* The topic's name must outlive the copier. */
    int64_t source_start, target_end;
    int64_t source_end; /* The job ends when it has reached or passed this offset. */
    int32_t broker;     /* Records from another broker end the job. With -1, the first record sets it. */
    enum batch_codec codec;
    size_t batch_bytes_max; /* Only a single record may exceed it. */
};

enum copier_state { COPIER_DONE, COPIER_BUSY, COPIER_FAILED };

struct copier *copier_create(const struct migration *m, struct kafka_error *e); /* NULL on failure. */
/* Waits for the batches in flight. Accepts NULL. */
void copier_destroy(struct copier *c);
/* Returns a new stream, which the copier owns. */
struct copier_stream *copier_add_stream(struct copier *c);
/* Starts a job on a stream that is not busy. */
void copier_start(struct copier_stream *s, const struct copier_job *job);
/* Makes the stream's last job fail. These two accept NULL, which counts as done. */
void copier_cancel(struct copier_stream *s);
enum copier_state copier_state(struct copier_stream *s);
/* Returns the bytes that the target has stored. */
uint64_t copier_bytes(struct copier *c);
/* Returns false if copying has failed since the last call. It continues unless the error is permanent. */
bool copier_check(struct copier *c, struct kafka_error *e);

#endif
