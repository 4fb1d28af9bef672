/* Reads the committed records of the source's partitions, without a consumer group. One thread uses it. */
#ifndef CLI_MIGRATE_KAFKA_READER_H
#define CLI_MIGRATE_KAFKA_READER_H

#include "client/cli/migrate/kafka/connection.h"
#include "proto/batch.h"

struct kafka_reader;

/* A record, or the current end of a partition. It is valid until the next poll. */
struct kafka_read {
    void *data;  /* As passed to kafka_reader_start. */
    bool is_end; /* Only `record.offset` is set. No unread record precedes it. */
    bool is_append_time;
    int32_t broker; /* The id of the broker that has sent the record; -1 at the end. */
    struct record record;
};

/* Returns NULL on failure. A reader that `takes_samples` fetches little at a time. */
struct kafka_reader *kafka_reader_create(const struct migration *m, bool takes_samples,
                                         struct kafka_error *e);
void kafka_reader_destroy(struct kafka_reader *r); /* Accepts NULL. */
/* Starts a partition that is not being read. If the partition lacks `offset`, it is read from its start.
 * `data` must not be NULL. */
void kafka_reader_start(struct kafka_reader *r, const char *topic, uint32_t partition, int64_t offset,
                        void *data);
/* Stops a partition if it is being read, and discards what has been fetched from it. */
void kafka_reader_stop(struct kafka_reader *r, const char *topic, uint32_t partition);
/* Returns 1 after filling in `read`, 0 if nothing has arrived, or -1 after an error that ends the reading. */
int kafka_reader_poll(struct kafka_reader *r, int timeout_ms, struct kafka_read *read, struct kafka_error *e);

#endif
