/* The drill's checker compares what the cluster has acknowledged with what its readers have received.
 *
 * Each record has a sequence number, which counts from 0 in its partition. The checker keeps sets of these
 * numbers, so its memory grows with the faults and not with the records. A missing record is a fault only if
 * a reader has provably passed its place; otherwise it is unverified. The checker does no I/O, and needs the
 * caller's lock. */
#ifndef CLI_DRILL_CHECKER_H
#define CLI_DRILL_CHECKER_H

#include "client/cli/drill/ranges.h"

enum { CHECKER_PARTITIONS_MAX = 128 };

enum checker_reader {
    READER_GROUP, /* All members of the consumer group. It may receive a record again. */
    READER_QUEUE, /* The attached queue. It may receive a record again, and in any order. */
    READER_TAIL,  /* Follows the log during the load, and so covers what retention deletes later. */
    READER_AUDIT, /* Reads the retained log after the load, and so finds records that have disappeared. */
    READERS
};

struct checker_reads {
    struct ranges seen;
    uint64_t repeated, reordered;
    bool is_complete;    /* The reader has received everything that it will ever get. */
    bool was_far_behind; /* Retention may have overtaken the reader. */
};

struct checker_partition {
    struct ranges acknowledged, failed;
    struct checker_reads reads[READERS];
};

/* Start with a zeroed struct, and set the first two fields. */
struct checker {
    unsigned partition_count;
    uint64_t retained; /* Retention keeps at least this many of the newest records of each partition. */
    uint64_t acknowledged, failed, altered;
    struct ranges altered_numbers;
    bool is_topic_deleted;      /* What the readers have found or missed then proves nothing. */
    uint64_t received[READERS]; /* Distinct records. */
    bool is_full;               /* A set has so many gaps that the load must end. */
    struct checker_partition partitions[CHECKER_PARTITIONS_MAX];
};

struct checker_result {
    /* The faults. */
    uint64_t lost;       /* Acknowledged, and not in the log. */
    uint64_t duplicated; /* In the log more than once. */
    uint64_t reordered;
    uint64_t altered;
    uint64_t skipped[READER_QUEUE + 1]; /* In the log, but the group or the queue has passed over them. */

    uint64_t unverified; /* Acknowledged records that some reader has not reached. */
    uint64_t redelivered[READER_QUEUE + 1];
};

/* Records the producer's result for a record. */
void checker_produced(struct checker *c, unsigned partition, uint64_t sequence, bool is_acknowledged);
void checker_received(struct checker *c, enum checker_reader reader, unsigned partition, uint64_t sequence);
/* Counts a record that was not sent like this, once for each `number`, which is unique in the topic. */
void checker_altered(struct checker *c, uint64_t number);
/* Returns true if an acknowledged record is newer than all that the reader has received. */
bool checker_is_behind(const struct checker *c, enum checker_reader reader, unsigned partition);
bool checker_is_complete(const struct checker *c, enum checker_reader reader);
struct checker_result checker_check(const struct checker *c);
bool checker_has_fault(const struct checker_result *r);
void checker_close(struct checker *c);

#endif
